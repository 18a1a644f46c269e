//! Tests of the files of recording and alerting rules.

use meridian_types::Timestamp;
use meridian_types::limits::RULES_BYTES_MAX;

use super::metric_settings::upgraded;
use super::*;
use crate::RuleFileChange;

fn load(files: &[(&str, &str)], second: i64) -> Command {
    let files = files.iter().map(|(name, groups)| ((*name).to_owned(), (*groups).to_owned())).collect();
    Command::RuleFiles(RuleFileChange::Load { database: "a".into(), files, now: Timestamp::new(second).unwrap() })
}

#[test]
fn files_change_together_or_not_at_all_and_end_with_their_database() {
    let (mut catalogue, large) = (upgraded(), "x".repeat(RULES_BYTES_MAX));
    let drop_both =
        Command::RuleFiles(RuleFileChange::Drop { database: "a".into(), files: vec!["f".into(), "g".into()] });
    for (command, refusal, version) in [
        (load(&[("f", "1")], 1), Some(Code::NoDatabase), 0),
        (create("a", false), None, 0),
        (load(&[("f", "1")], 2), None, 1),
        (load(&[("f", "1")], 3), None, 1),
        (load(&[("f", "2"), ("g", &large)], 4), Some(Code::OverLimit), 1),
        (drop_both, Some(Code::NoRuleFile), 1),
        (Command::RuleFiles(RuleFileChange::SaveProgress(vec![7])), None, 1),
    ] {
        assert_eq!((apply_stored(&mut catalogue, &command), catalogue.rules_version()), (refusal, version));
    }
    assert!(catalogue.rule_files().values().map(|file| (&*file.groups, file.loaded.nanos())).eq([("1", 2)]));
    assert_eq!(apply_stored(&mut catalogue, &drop_("a")), None);
    assert!(catalogue.rule_files().is_empty() && catalogue.rule_progress().is_empty());
}
