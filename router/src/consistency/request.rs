//! Reads the staleness bound and the session token of a request, from HTTP headers or gRPC fields. Pure.

use std::borrow::Cow;
use std::time::Duration;

use axum::http::HeaderMap;
use meridian_types::{Code, Failure, parse_duration};

use super::token::SessionToken;
use super::{MAX_STALENESS_HEADER, SESSION_HEADER};
use crate::clip::clip;

/// A bound and a token that are well-formed, but not yet compared with the cluster.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct ConsistencyRequest {
    pub(crate) max_staleness: Option<Duration>,
    pub(super) session: Option<RequestedSession>,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum RequestedSession {
    New,
    Continued(SessionToken),
}

impl ConsistencyRequest {
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Self, Failure> {
        Ok(Self {
            max_staleness: single_header(headers, MAX_STALENESS_HEADER)?.as_deref().map(parse_bound).transpose()?,
            session: single_header(headers, SESSION_HEADER)?.as_deref().map(parse_session).transpose()?,
        })
    }

    pub(crate) fn bounded(max_staleness: Option<Duration>) -> Self {
        Self { max_staleness, session: None }
    }

    pub(crate) fn from_fields(max_staleness_nanos: Option<i64>, session_token: &str) -> Result<Self, Failure> {
        Ok(Self {
            max_staleness: max_staleness_nanos.map(bound_of_nanos).transpose()?,
            session: (!session_token.is_empty()).then(|| parse_session(session_token)).transpose()?,
        })
    }
}

fn single_header<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<Cow<'a, str>>, Failure> {
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (value, None) => Ok(value.map(|value| String::from_utf8_lossy(value.as_bytes()))),
        _ => Err(Failure::new(Code::BadRequest, format!("the header {name} is given twice: give one"))),
    }
}

fn parse_bound(text: &str) -> Result<Duration, Failure> {
    let bound = parse_duration(text).map_err(|_| {
        let remedy = "use a whole number with a unit, such as 5s, 1500ms or 2m";
        Failure::new(Code::BadRequest, format!("{MAX_STALENESS_HEADER} is {:?}: {remedy}", clip(text, 32)))
    })?;
    bound_of_nanos(bound.nanos())
}

fn bound_of_nanos(nanos: i64) -> Result<Duration, Failure> {
    u64::try_from(nanos)
        .map(Duration::from_nanos)
        .map_err(|_| Failure::new(Code::BadRequest, format!("max_staleness is {nanos}ns: use 0 or more")))
}

fn parse_session(text: &str) -> Result<RequestedSession, Failure> {
    Ok(if text == "new" { RequestedSession::New } else { RequestedSession::Continued(SessionToken::decode(text)?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(headers: &[(&str, &str)]) -> Result<ConsistencyRequest, Failure> {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.as_bytes().try_into().unwrap()));
        ConsistencyRequest::from_headers(&headers.collect())
    }

    #[test]
    fn headers_and_fields_mean_the_same() {
        let both = parse(&[(MAX_STALENESS_HEADER, "1m30s"), (SESSION_HEADER, "new")]).unwrap();
        assert_eq!(ConsistencyRequest::from_fields(Some(90_000_000_000), "new"), Ok(both));
        assert_eq!(ConsistencyRequest::from_fields(None, ""), Ok(parse(&[]).unwrap()));
    }

    #[test]
    fn malformed_values_are_refused_by_name() {
        for bound in ["", "5", "-5s", "1.5s", "5 s", "5s, 6s", "é", "99999999999w"] {
            let failure = parse(&[(MAX_STALENESS_HEADER, bound)]).unwrap_err();
            assert!(failure.message.starts_with(&format!("Meridian-Max-Staleness is {bound:?}")), "{failure}");
        }
        for token in ["", "NEW", "é"] {
            assert_eq!(parse(&[(SESSION_HEADER, token)]).unwrap_err().code, Code::BadSessionToken);
        }
        assert!(parse(&[(SESSION_HEADER, "new"); 2]).unwrap_err().message.contains("twice"));
        assert!(ConsistencyRequest::from_fields(Some(-1), "").unwrap_err().message.contains("-1ns"));
    }
}
