//! Checks that the pages, headings, files, metrics, alerts and messages that the manual refers to exist.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use regex::Regex;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .canonicalize()
        .unwrap()
}

/// The files under `dir` with this suffix, except for build output and downloaded dependencies.
fn files(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        if path.is_dir() {
            if !name.starts_with('.') && !["target", "data", "grown", "node_modules"].contains(&name.as_str())
            {
                found.extend(files(&path, ending));
            }
        } else if name.ends_with(ending) {
            found.push(path);
        }
    }
    found
}

/// The program's source files, without tests.
fn sources() -> Vec<String> {
    let mut sources = files(&root().join("crates"), ".rs");
    sources.retain(|path| !path.components().any(|part| part.as_os_str() == "tests"));
    let read = |path: &PathBuf| fs::read_to_string(path).unwrap();
    sources.iter().map(read).collect()
}

/// A heading's anchor, as GitHub makes it.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().to_lowercase();
    let kept = kept.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

fn anchors(page: &str) -> BTreeSet<String> {
    let headings = page.lines().filter(|line| line.starts_with('#'));
    headings
        .map(|line| anchor(line.trim_start_matches('#')))
        .collect()
}

#[test]
fn links_resolve() {
    let link = Regex::new(r"\]\(([^)\s]+)\)").unwrap();
    let code = Regex::new(r"(?s)```.*?```|`[^`]*`").unwrap();
    let mut broken = Vec::new();
    for page in files(&root(), ".md") {
        let text = fs::read_to_string(&page).unwrap();
        let text = code.replace_all(&text, "code");
        for target in link.captures_iter(&text).map(|found| found[1].to_owned()) {
            if target.contains("://") || target.starts_with("mailto:") {
                continue;
            }
            let (file, heading) = target.split_once('#').unwrap_or((&target, ""));
            let there = if file.is_empty() {
                page.clone()
            } else {
                page.parent().unwrap().join(file)
            };
            let known = heading.is_empty()
                || fs::read_to_string(&there).is_ok_and(|text| anchors(&text).contains(heading));
            if !there.exists() || !known {
                broken.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Contributors navigate by these paths, so they must be updated when a file moves.
#[test]
fn referenced_source_files_exist() {
    let there: Vec<PathBuf> = ["crates", "tests"]
        .iter()
        .flat_map(|dir| files(&root().join(dir), ".rs"))
        .collect();
    let source = Regex::new(r"`([\w/-]+\.rs)`").unwrap();
    let mut pages = files(&root().join("docs/internals"), ".md");
    pages.push(root().join("CONTRIBUTING.md"));
    let mut gone = Vec::new();
    for page in pages {
        let text = fs::read_to_string(&page).unwrap();
        for name in source.captures_iter(&text).map(|found| found[1].to_owned()) {
            if !there.iter().any(|path| path.ends_with(&name)) {
                gone.push(format!("{}: {name}", page.display()));
            }
        }
    }
    assert!(gone.is_empty(), "{gone:#?}");
}

#[test]
fn documented_metrics_exist() {
    let metric = Regex::new(r"\bottla_[a-z_]+[a-z]\b").unwrap();
    let names = |text: &str| -> BTreeSet<String> {
        metric
            .find_iter(text)
            .map(|name| name.as_str().to_owned())
            .collect()
    };
    let served: BTreeSet<_> = sources().iter().flat_map(|text| names(text)).collect();
    let shipped = ["deploy/alerts.yml", "deploy/monitoring/dashboard.json"].map(|path| root().join(path));
    for page in files(&root().join("docs"), ".md").into_iter().chain(shipped) {
        let mut named = names(&fs::read_to_string(&page).unwrap());
        // Prometheus derives this series from a histogram.
        named.retain(|name| !served.contains(name.trim_end_matches("_bucket")));
        // A pytest fixture.
        named.remove("ottla_cluster");
        assert!(named.is_empty(), "{}: {named:?}", page.display());
    }
}

#[test]
fn every_alert_has_its_section_and_its_test() {
    let names = |path: &str, pattern: &str| -> BTreeSet<String> {
        let (text, pattern) = (
            fs::read_to_string(root().join(path)).unwrap(),
            Regex::new(pattern).unwrap(),
        );
        pattern
            .captures_iter(&text)
            .map(|found| found[1].to_owned())
            .collect()
    };
    let shipped = names("deploy/alerts.yml", r"- alert: (\w+)");
    assert!(!shipped.is_empty());
    assert_eq!(
        names("docs/alerts.md", r"(?m)^### ((?:[A-Z][a-z]+){2,})$"),
        shipped
    );
    assert_eq!(names("deploy/alerts.test.yml", r#"alertname="(\w+)""#), shipped);
    let sections = shipped.iter().map(|alert| anchor(alert)).collect();
    assert_eq!(
        names("deploy/alerts.yml", r"runbook: docs/alerts.md#(\w+)"),
        sections
    );
}

/// `docs/error-messages.md` quotes log and error messages, with `…` in place of names and numbers.
#[test]
fn documented_messages_exist_in_the_source() {
    let continued = Regex::new(r"\\\n\s*").unwrap();
    let sources: String = sources()
        .iter()
        .map(|text| continued.replace_all(text, ""))
        .collect();
    let page = fs::read_to_string(root().join("docs/error-messages.md")).unwrap();
    let quoted = Regex::new("`([^`]+)`").unwrap();
    let mut unknown = Vec::new();
    let mut known = 0;
    for row in page.lines().filter(|line| line.starts_with("| `")) {
        let messages = row.split(" | ").next().unwrap_or_default();
        for message in quoted.captures_iter(messages) {
            let words = message[1]
                .split('…')
                .map(|part| part.trim_matches([' ', ',', ';', ':', '?']));
            for part in words.filter(|part| part.contains(' ')) {
                if sources.contains(part) {
                    known += 1;
                } else {
                    unknown.push(part.to_owned());
                }
            }
        }
    }
    assert!(unknown.is_empty(), "nothing says {unknown:#?}");
    assert!(known > 50, "{known} messages were found on the page");
}
