//! Explains why a query found no row: names the conditions on tags that no series fulfils, and suggests a correction.

use meridian_proto::v1;
use meridian_proto::v1::data_client::DataClient;

use super::conditions::written;
use crate::server::{RouterChannel, Server};

/// Asks the router for these conditions. Returns an empty text if there are none or the router cannot tell.
pub(super) async fn unfulfilled(
    server: &Server,
    mut data: DataClient<RouterChannel>,
    asked: v1::CountRequest,
) -> String {
    let (measurement, matchers) = (asked.measurement.clone(), asked.matchers.clone());
    match server.ask(data.count(asked)).await {
        Ok(reply) => sentence(&measurement, &matchers, &reply.into_inner().unfulfilled),
        // The query itself was answered, so this failure is not reported.
        Err(_) => String::new(),
    }
}

fn sentence(measurement: &str, matchers: &[v1::Matcher], unfulfilled: &[u32]) -> String {
    let blamed: Vec<&v1::Matcher> = unfulfilled.iter().filter_map(|number| matchers.get(*number as usize)).collect();
    if blamed.is_empty() {
        return String::new();
    }
    let list: Vec<String> = blamed.iter().map(|matcher| written(matcher)).collect();
    let meant = blamed.into_iter().find_map(one_of).unwrap_or_default();
    format!("no series of {measurement} has {}{meant}", list.join(" or "))
}

/// Suggests a condition for several values, if the value looks like a list of them.
fn one_of(matcher: &v1::Matcher) -> Option<String> {
    let is_plain = |c: char| c.is_alphanumeric() || "_-:/, ".contains(c);
    let is_list = matcher.op() == v1::MatchOp::Eq && matcher.value.contains(',') && matcher.value.chars().all(is_plain);
    let values = || matcher.value.split(',').map(str::trim).collect::<Vec<_>>().join("|");
    is_list.then(|| format!("; for one of several values: --where '{}=~{}'", matcher.tag, values()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_conditions_to_blame_are_named() {
        let matcher = |tag: &str, op: v1::MatchOp, value: &str| v1::Matcher {
            tag: tag.into(),
            op: op.into(),
            value: value.into(),
        };
        let two = [matcher("host", v1::MatchOp::Eq, "h1,h2"), matcher("az", v1::MatchOp::Re, "x.*")];
        assert_eq!(sentence("cpu", &two, &[]), "");
        assert_eq!(sentence("cpu", &two, &[1]), "no series of cpu has az=~\"x.*\"");
        assert_eq!(
            sentence("cpu", &two, &[0, 1]),
            "no series of cpu has host=\"h1,h2\" or az=~\"x.*\"; for one of several values: --where 'host=~h1|h2'"
        );
    }
}
