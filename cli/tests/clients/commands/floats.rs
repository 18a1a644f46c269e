//! Tests that a field, once changed from integers to floats through one router, takes and shows floats through every
//! router at once.

use meridian_trial::DATABASE;

use crate::commands::run;

/// Runs a command that must end with `code`, and returns its output.
fn ends(server: &str, args: &[&str], stdin: &str, code: i32) -> String {
    let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
    let output = run(server, &args, stdin.as_bytes());
    let said = String::from_utf8_lossy(&output.stderr).into_owned() + &String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(code), "{args:?}: {said}");
    said
}

pub(crate) fn integers_become_floats(fronts: &[String]) {
    let (one, other) = (&*fronts[0], &*fronts[fronts.len() - 1]);
    let write = ["write", "--db", DATABASE];
    let query = ["query", "room", "--db", DATABASE, "--fields", "degrees"];
    ends(one, &write, "room degrees=21i 1700000000000000000", 0);
    let refused = ends(one, &write, "room degrees=21.5 1700000001000000000", 3);
    assert!(refused.contains("--float"), "{refused}");
    // The other router caches the type, which it must not rely on later.
    assert!(ends(other, &query, "", 0).contains(" 21\n"));
    ends(one, &["db", "alter", DATABASE, "--float", "room", "degrees"], "", 0);
    ends(other, &write, "room degrees=21.5 1700000001000000000\nroom degrees=22i 1700000002000000000", 0);
    for front in fronts {
        let found = ends(front, &query, "", 0);
        for value in ["21.0", "21.5", "22.0"] {
            assert!(found.contains(value), "{value} in {found}");
        }
    }
}
