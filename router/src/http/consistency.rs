//! The headers of bounded staleness and sessions in responses. Pure.

use axum::http::HeaderValue;
use axum::response::Response;

use crate::consistency::{ConsistencyReport, SESSION_HEADER, STALENESS_HEADER};

/// Adds the headers. A failure has a token too, because a part of a write may be stored.
pub(super) fn add_report(response: &mut Response, report: ConsistencyReport) {
    let staleness = report.staleness.filter(|_| response.status().is_success());
    let staleness = staleness.map(|staleness| format!("{}ms", staleness.as_nanos().div_ceil(1_000_000)));
    for (name, text) in [(STALENESS_HEADER, staleness), (SESSION_HEADER, report.token)] {
        if let Some(text) = text {
            response.headers_mut().insert(name, HeaderValue::try_from(text).expect("both are printable ASCII"));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn staleness_is_rounded_up() {
        for (nanos, text) in [(0, "0ms"), (1, "1ms"), (5_000_000_000, "5000ms")] {
            let mut response = Response::default();
            add_report(&mut response, ConsistencyReport { staleness: Some(Duration::from_nanos(nanos)), token: None });
            assert_eq!(response.headers()[STALENESS_HEADER], text);
        }
    }
}
