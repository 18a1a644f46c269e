//! Describes the headers of bounded staleness and sessions, on the routes on which the guard reads them. Pure.

use utoipa::openapi::RefOr;
use utoipa::openapi::header::Header;
use utoipa::openapi::path::Operation;
use utoipa::{IntoParams, PartialSchema};

use super::headers::{MaxStalenessHeader, SessionHeader};
use crate::consistency::{RequestKind, SESSION_HEADER, STALENESS_HEADER};

pub(super) fn add_headers(operation: &mut Operation, kind: RequestKind) {
    if kind == RequestKind::Read {
        let description = "Upper bound on the staleness of the result, such as `734ms`, if the request has a bound.";
        add_header_pair::<MaxStalenessHeader>(operation, STALENESS_HEADER, description);
    }
    let description = "The token for the next request, if this one has a token. Errors may have it too.";
    add_header_pair::<SessionHeader>(operation, SESSION_HEADER, description);
}

/// Adds the request header `H`, and the response header that answers it.
fn add_header_pair<H: IntoParams>(operation: &mut Operation, name: &str, description: &str) {
    operation.parameters.get_or_insert_default().extend(H::into_params(|| None).into_iter().map(RefOr::T));
    let mut header = Header::new(String::schema());
    header.description = Some(description.to_owned());
    for (status, response) in &mut operation.responses.responses {
        if let RefOr::T(response) = response
            && status.starts_with('2')
        {
            response.headers.insert(name.to_owned(), RefOr::T(header.clone()));
        }
    }
}
