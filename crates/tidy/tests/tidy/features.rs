//! Tests of the features that cargo resolves: one set for all builds, and no simulation in the binaries that ship.

use std::collections::BTreeSet;
use std::process::Command;

use crate::{assert_none, edges, tree};

/// Returns a line for each package that these arguments of `cargo tree` select, with its features at the end.
fn resolved(arguments: &[&str]) -> BTreeSet<String> {
    let mut command = Command::new(env!("CARGO"));
    command.args(["tree", "--frozen", "--color=never", "--prefix=none", "--format={p} [{f}]"]).args(arguments);
    // Without a target, the tree confuses a library of a build script with the same one of a test.
    command.arg("--target=host-tuple");
    let output = command.current_dir(tree::root()).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn tests_of_one_package_have_the_features_of_the_workspace() {
    let workspace = resolved(&["--workspace"]);
    let mut found = Vec::new();
    for package in edges::members() {
        let alone = resolved(&["--package", &package.name]);
        found.extend(alone.difference(&workspace).map(|line| format!("{}: {line}", package.name)));
    }
    let rule = "compiled again by `cargo test -p`: add the library that asks for more features to crates/features \
                (`cargo tree --workspace -e features -i NAME` shows it)";
    assert_none(rule, &found);
}

/// The binaries have no more than the features of the workspace, so any other line has fewer.
#[test]
fn the_binaries_that_ship_share_their_libraries_with_the_tests() {
    let workspace = resolved(&["--workspace"]);
    let builds: [&[&str]; 3] = [
        &["--package=meridian-cli"],
        &["--package=meridian-cli", "--no-default-features"],
        &["--package=meridian-connect"],
    ];
    let mut found = Vec::new();
    for build in builds {
        let shipped = resolved(&[&["--edges=normal,build"], build].concat());
        let libraries = shipped.difference(&workspace).filter(|line| !line.starts_with("meridian-"));
        found.extend(libraries.map(|line| format!("{build:?}: {line}")));
    }
    let rule = "compiled again by another build: turn on the missing features in crates/shipped-features \
                (`cargo tree --workspace -e features -i NAME` shows them)";
    assert_none(rule, &found);
}

#[test]
fn the_binaries_that_ship_cannot_simulate() {
    assert_eq!(simulating("meridian-chaos").len(), 2, "`env` and `types` have these features");
    assert_none("in the binary that ships", &simulating("meridian-cli"));
    assert_none("in the binary that ships", &simulating("meridian-connect"));
}

#[test]
fn the_server_links_neither_openssl_nor_librdkafka() {
    assert_none(
        "in the server, with all its features",
        &system_libraries(&["--package=meridian-cli", "--all-features"]),
    );
    let found = system_libraries(&["--package=meridian-connect"]);
    assert!(found.len() == 1 && found[0].starts_with("rdkafka-sys "), "OpenSSL needs the feature `tls`: {found:?}");
}

/// Returns the bindings of OpenSSL and librdkafka in a build.
fn system_libraries(arguments: &[&str]) -> Vec<String> {
    let lines = resolved(&[&["--edges=normal"], arguments].concat()).into_iter();
    lines.filter(|line| line.starts_with("openssl-sys ") || line.starts_with("rdkafka-sys ")).collect()
}

/// Returns the crates that have the feature `sim` or `mutants` in a build of this package.
fn simulating(package: &str) -> Vec<String> {
    let lines = resolved(&["--edges=normal", "--package", package]).into_iter();
    lines.filter(|line| line.split(['[', ',', ']']).any(|word| word == "sim" || word == "mutants")).collect()
}
