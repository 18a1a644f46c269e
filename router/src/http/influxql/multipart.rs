//! Reads a `multipart/form-data` body of texts, as `curl -F q=@file` sends it. Pure.

use meridian_types::Failure;

use crate::http::parameters::FormPairs;
use crate::http::write::bad_request;

/// Returns the boundary if a content type is that of such a form.
pub(in crate::http) fn boundary(content_type: &str) -> Option<&str> {
    let is_form = content_type.split(';').next()?.trim().eq_ignore_ascii_case("multipart/form-data");
    is_form.then(|| attribute(content_type, "boundary").unwrap_or_default())
}

/// Returns names and values. A form that is cut off is refused: half a `DELETE` may delete more than the whole.
pub(in crate::http) fn fields<'a>(body: &'a [u8], boundary: &str) -> Result<FormPairs<'a>, Failure> {
    let text = str::from_utf8(body).map_err(|error| bad_request(format!("the form is not UTF-8 text: {error}")))?;
    split(text, boundary).ok_or_else(|| {
        bad_request("the multipart form is malformed: it needs a name for each part, and its closing boundary".into())
    })
}

fn split<'a>(text: &'a str, boundary: &str) -> Option<FormPairs<'a>> {
    let delimiter = format!("\r\n--{boundary}");
    let mut rest = text.strip_prefix(&delimiter[2..]).or_else(|| Some(text.split_once(&delimiter)?.1))?;
    let mut fields = Vec::new();
    while !rest.starts_with("--") {
        let (part, behind) = rest.split_once(&delimiter)?;
        let (head, value) = part.split_once("\r\n\r\n")?;
        let mut headers = head.lines().filter_map(|line| line.split_once(':'));
        let (_, disposition) = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-disposition"))?;
        fields.push((attribute(disposition, "name")?.into(), value.into()));
        rest = behind;
    }
    (!boundary.is_empty()).then_some(fields)
}

fn attribute<'a>(header: &'a str, wanted: &str) -> Option<&'a str> {
    let mut attributes = header.split(';').filter_map(|attribute| attribute.trim().split_once('='));
    attributes.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim_matches('"'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_form_is_read() {
        let form = b"--x\r\nContent-Disposition: form-data; filename=\"f\"; name=\"q\"\r\n\r\na\r\n\r\n-- b\r\n\
                     --x\r\ncontent-disposition: form-data; name=db\r\n\r\nd\r\n--x--";
        let boundary = boundary("Multipart/Form-Data; boundary=\"x\"").expect("a form");
        let expected = [("q".into(), "a\r\n\r\n-- b".into()), ("db".into(), "d".into())];
        assert_eq!(fields(form, boundary).expect("whole"), expected);
        assert!((0..form.len()).all(|end| fields(&form[..end], boundary).is_err()));
    }
}
