//! Checks that the workspace compiles everything once, and runs every test. See docs/internals/build-time.md.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

fn cargo(arguments: &str) -> String {
    let mut command = Command::new(env!("CARGO"));
    command
        .args(arguments.split(' '))
        .args(["--frozen", "--color=never"]);
    let output = command.current_dir(root()).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cargo {arguments}: {stderr}");
    String::from_utf8(output.stdout).unwrap()
}

fn members() -> Vec<Value> {
    let metadata: Value = serde_json::from_str(&cargo("metadata --format-version=1 --no-deps")).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

/// The builds of libraries for cargo's arguments in `selection`, as "name version:features".
fn libraries(selection: &str) -> BTreeSet<String> {
    let version = cargo("--version --verbose");
    let host = version
        .lines()
        .find_map(|line| line.strip_prefix("host: "))
        .unwrap();
    // Without a target, cargo merges the trees of build dependencies with the others, and hides some builds.
    let tree = format!("tree --target={host} --prefix=none --format={{p}}:{{f}} {selection}");
    cargo(&tree)
        .lines()
        .filter(|line| !line.is_empty() && !line.contains(root().to_str().unwrap()))
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
}

fn has_tests(path: &Path) -> bool {
    if path.is_dir() {
        return entries(path).any(|entry| has_tests(&entry));
    }
    path.extension().is_some_and(|extension| extension == "rs")
        && fs::read_to_string(path)
            .unwrap()
            .lines()
            .map(str::trim_start)
            .any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
}

#[test]
fn every_development_build_selects_the_same_features() {
    let tested = libraries("--workspace");
    // The least that `cargo test -p CRATE` selects, and the selection of `cargo ottla` and the scripts.
    for selection in [
        "--package=features --edges=no-dev --features=test-util",
        "--workspace --edges=no-dev --features=tokio/test-util",
    ] {
        let selected = libraries(selection);
        let differences: Vec<_> = tested.symmetric_difference(&selected).collect();
        assert!(
            differences.is_empty(),
            "`{selection}` builds other libraries than the workspace's tests. \
             Add the missing dependency or feature to tests/features/Cargo.toml: {differences:#?}"
        );
    }
}

#[test]
fn the_tests_of_every_member_depend_on_this_crate() {
    for member in members() {
        let name = member["name"].as_str().unwrap();
        // Users copy the example out of the workspace.
        if matches!(name, "features" | "rust-example") {
            continue;
        }
        let mut dependencies = member["dependencies"].as_array().unwrap().iter();
        assert!(
            dependencies.any(|dependency| dependency["name"] == "features" && dependency["kind"] == "dev"),
            "add `features.workspace = true` to the dev-dependencies of {name}"
        );
    }
}

#[test]
fn releases_get_no_test_feature() {
    let has_test_util = |selection| {
        libraries(selection)
            .iter()
            .any(|build| build.contains("test-util"))
    };
    assert!(has_test_util("--workspace"));
    assert!(!has_test_util("--workspace --edges=no-dev"));
    assert!(!has_test_util("--package=ottla --edges=no-dev"));
}

#[test]
fn each_member_has_at_most_one_integration_test_binary() {
    for member in members() {
        let targets = member["targets"].as_array().unwrap().iter();
        assert!(
            targets.filter(|target| target["kind"][0] == "test").count() <= 1,
            "make the integration tests of {} modules of tests/main.rs, as in crates/storage",
            member["name"]
        );
    }
}

#[test]
fn no_test_is_left_out_of_the_binaries() {
    for member in members() {
        let manifest = Path::new(member["manifest_path"].as_str().unwrap());
        let mut targets = member["targets"].as_array().unwrap().iter();
        let runs_unit_tests = targets.any(|target| target["kind"][0] != "test" && target["test"] == true);
        assert!(
            runs_unit_tests || !has_tests(&manifest.with_file_name("src")),
            "remove `test = false` from {}, because the crate has unit tests",
            manifest.display()
        );

        let directory = manifest.with_file_name("tests");
        let Ok(main) = fs::read_to_string(directory.join("main.rs")) else {
            continue;
        };
        for path in entries(&directory).filter(|path| !path.ends_with("main.rs") && has_tests(path)) {
            let declaration = format!("mod {};", path.file_stem().unwrap().display());
            assert!(
                main.lines().any(|line| line == declaration),
                "add `{declaration}` to {}/main.rs",
                directory.display()
            );
        }
    }
}
