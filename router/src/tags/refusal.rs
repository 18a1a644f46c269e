//! Error text for a name that is no tag. Says if the name is a field, and lists the tags that exist. Pure.

use meridian_client::Tags;
use meridian_query::{MatchOp, Matcher};

use super::TagRequest;
use crate::clip::clip;

/// Limit on the bytes of one name or value in the text.
const NAME_BYTES_MAX: usize = 100;

/// Limit on the bytes of the list of tags in the text.
const LIST_BYTES_MAX: usize = 400;

/// Returns the whole text. `is_field` is true if the measurement has a field of this name.
pub(super) fn text(request: TagRequest<'_>, name: &str, is_field: bool, tags: &Tags) -> String {
    let quoted = |name| format!("{:?}", clip(name, NAME_BYTES_MAX));
    let Some(measurement) = request.measurement() else {
        return format!("{} is not a tag of any measurement in this database: names are case-sensitive", quoted(name));
    };
    let (name_quoted, measurement) = (quoted(name), quoted(measurement));
    if !is_field {
        return format!("{name_quoted} is not a tag of {measurement}: {}", list(tags));
    }
    let matcher = request.matchers().iter().find(|matcher| matcher.tag() == name);
    let instead = match (request, matcher) {
        (TagRequest::Delete(_), _) => format!("a delete takes conditions on tags only; {}", list(tags)),
        (TagRequest::Query(_), None) => format!("only tags can be grouped by; {}", list(tags)),
        (TagRequest::Query(_), Some(matcher)) => as_field_condition(matcher),
    };
    format!("{name_quoted} is a field of {measurement}, not a tag: {instead}")
}

/// Lists the tags of the measurement.
fn list(tags: &Tags) -> String {
    let (mut list, mut has_more) = (String::new(), tags.has_more);
    for name in &tags.some {
        if list.len() + name.len() > LIST_BYTES_MAX {
            has_more = true;
            break;
        }
        list += if list.is_empty() { "" } else { ", " };
        list += name;
    }
    match (&*list, has_more) {
        ("", false) => "its series have no tags".into(),
        ("", true) => "the names of its tags are too long to be listed".into(),
        (_, false) => format!("its tags are {list}"),
        (_, true) => format!("its tags are {list}, and more"),
    }
}

/// Advises the user to write the condition as one on a field.
fn as_field_condition(matcher: &Matcher) -> String {
    let sign = match matcher.op() {
        MatchOp::Eq => "==",
        MatchOp::NotEq => "<>",
        MatchOp::Re | MatchOp::NotRe => return "values of fields have no patterns, but > >= < <= == and <>".into(),
    };
    let value = clip(matcher.value(), NAME_BYTES_MAX);
    let is_plain = |c: char| c.is_alphanumeric() || "_.-+:".contains(c);
    let is_bare = !value.is_empty() && value.chars().all(is_plain);
    let value = if is_bare { value.to_owned() } else { format!("{value:?}") };
    format!("write {}{sign}{value} for its values", clip(matcher.tag(), NAME_BYTES_MAX))
}

#[cfg(test)]
mod tests {
    use meridian_query::{Plan, Selection};
    use meridian_types::{FieldType, TimeRange};

    use super::*;

    fn tags(some: &[&str], has_more: bool) -> Tags {
        let some = some.iter().map(|name| (*name).to_owned()).collect();
        Tags { has_series: true, some, has_more, ..Tags::default() }
    }

    fn matcher(tag: &str, op: MatchOp, value: &str) -> Matcher {
        Matcher::new(tag, op, value).expect("valid")
    }

    #[test]
    fn queries_are_told_what_to_write() {
        let message = |op, value, name, is_field, tags: &Tags| {
            let plan = Plan::builder("web", TimeRange::ALL).fields([("v".to_owned(), FieldType::F64)]);
            let plan = plan.matchers([matcher("state", op, value)]).group_by(["up".to_owned()]);
            text(TagRequest::Query(&plan.build().expect("valid")), name, is_field, tags)
        };
        let two = tags(&["az", "host"], false);
        assert_eq!(
            message(MatchOp::Eq, "a", "state", false, &two),
            "\"state\" is not a tag of \"web\": its tags are az, host"
        );
        assert_eq!(
            message(MatchOp::Eq, "a", "state", false, &tags(&[], false)),
            "\"state\" is not a tag of \"web\": its series have no tags"
        );
        for (op, value, instead) in [
            (MatchOp::NotEq, "ok", "write state<>ok for its values"),
            (MatchOp::Eq, "", "write state==\"\" for its values"),
            (MatchOp::Eq, "all is well", "write state==\"all is well\" for its values"),
            (MatchOp::Re, "o.", "values of fields have no patterns, but > >= < <= == and <>"),
        ] {
            assert_eq!(
                message(op, value, "state", true, &two),
                format!("\"state\" is a field of \"web\", not a tag: {instead}")
            );
        }
        let group = "\"up\" is a field of \"web\", not a tag: only tags can be grouped by; its tags are az, host";
        assert_eq!(message(MatchOp::Eq, "a", "up", true, &two), group);
    }

    #[test]
    fn deletes_are_told_which_tags_there_are() {
        let message = |measurement: Option<&str>, is_field, tags: &Tags| {
            let selection = Selection::builder(TimeRange::ALL).measurement(measurement.map(str::to_owned));
            let selection = selection.matchers([matcher("hots", MatchOp::NotEq, "a")]).build().expect("valid");
            text(TagRequest::Delete(&selection), "hots", is_field, tags)
        };
        let more = tags(&["host"], true);
        assert_eq!(message(Some("web"), false, &more), "\"hots\" is not a tag of \"web\": its tags are host, and more");
        assert_eq!(
            message(Some("web"), true, &more),
            "\"hots\" is a field of \"web\", not a tag: a delete takes conditions on tags only; its tags are \
             host, and more"
        );
        assert_eq!(
            message(None, false, &more),
            "\"hots\" is not a tag of any measurement in this database: names are case-sensitive"
        );
        let long = "x".repeat(LIST_BYTES_MAX);
        let text = message(Some(&"m".repeat(60_000)), false, &tags(&["host", &long], false));
        assert!(text.ends_with("its tags are host, and more") && text.len() < 300, "{text}");
    }
}
