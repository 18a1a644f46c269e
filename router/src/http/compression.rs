//! Compresses an answer with gzip, part by part, if its client accepts that.

use std::io::Write as _;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::{TryStreamExt, stream};
use http_body::Body as _;
use meridian_env::{Class, Work, run};

/// A shorter answer fits one packet as it is.
const COMPRESSED_BYTES_MIN: u64 = 1 << 10;
/// Larger parts are compressed on the threads of queries, so that they do not delay connections.
const INLINE_BYTES_MAX: usize = 32 << 10;
const INFALLIBLE: &str = "a Vec takes everything";

/// True if `Accept-Encoding` has gzip, with a weight above zero.
pub(super) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let lists = headers.get_all(header::ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, ""));
        let weight = weight.split_once('=').and_then(|(_, weight)| weight.trim().parse::<f32>().ok());
        coding.trim().eq_ignore_ascii_case("gzip") && weight != Some(0.0)
    })
}

/// Compresses a successful answer, unless it is short or compressed already. One that breaks off still does so.
pub(super) fn compress(work: &Arc<dyn Work>, mut response: Response) -> Response {
    response.headers_mut().append(header::VARY, HeaderValue::from_static("accept-encoding"));
    let is_short = response.body().size_hint().upper().is_some_and(|bytes| bytes < COMPRESSED_BYTES_MIN);
    if is_short || response.status() != StatusCode::OK || response.headers().contains_key(header::CONTENT_ENCODING) {
        return response;
    }
    response.headers_mut().remove(header::CONTENT_LENGTH);
    response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    let encoder = GzEncoder::new(Vec::new(), Compression::fast());
    response.map(|body| {
        let start = Some((body.into_data_stream(), encoder, Arc::clone(work)));
        Body::from_stream(stream::try_unfold(start, async |state| {
            let Some((mut parts, mut encoder, work)) = state else { return Ok::<_, axum::Error>(None) };
            let Some(part) = parts.try_next().await? else {
                return Ok(Some((Bytes::from(encoder.finish().expect(INFALLIBLE)), None)));
            };
            let is_small = part.len() <= INLINE_BYTES_MAX;
            let job = move || encoder.write_all(&part).map(|()| encoder).expect(INFALLIBLE);
            let mut encoder = if is_small { job() } else { run(&*work, Class::Scan, job).await };
            Ok(Some((std::mem::take(encoder.get_mut()).into(), Some((parts, encoder, work)))))
        }))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_is_accepted_by_name_and_weight() {
        for (list, expected) in [("gzip", true), ("br, GZIP ;q=0.5", true), ("gzip;q=0", false), ("identity", false)] {
            let headers = HeaderMap::from_iter([(header::ACCEPT_ENCODING, list.parse().unwrap())]);
            assert_eq!(accepts_gzip(&headers), expected, "{list}");
        }
    }
}
