//! The broker's top-level modules form layers: a module imports only from lower ones, so there is no import cycle.

use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

/// From the lowest layer to the highest, as listed in `src/lib.rs`.
const LAYERS: [&[&str]; 10] = [
    &["config", "log_levels", "metric_names", "node_authorizer"],
    &["control_plane"],
    &["peers"],
    &["clients", "schema_cache"],
    &["coordinators", "partitions"],
    &["monitoring", "mirroring", "share", "tiered_storage"],
    &["context"],
    &["cordons", "relay", "serving_node"],
    &["audit"],
    &["service"],
];

fn files(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries.flat_map(|entry| files(entry.unwrap().path())).collect(),
        Err(_) => vec![path],
    }
}

fn layer(module: &str) -> usize {
    let layer = LAYERS.iter().position(|layer| layer.contains(&module));
    layer.unwrap_or_else(|| panic!("{module} is in no layer"))
}

/// The first segment of each path in a `{…}` group that starts `text`.
fn group_heads(text: &str) -> Vec<&str> {
    let (mut heads, mut depth) = (Vec::new(), 0);
    for (at, character) in text.char_indices() {
        depth += i32::from(character == '{') - i32::from(character == '}');
        if depth == 0 {
            break;
        }
        if depth == 1 && matches!(character, '{' | ',') {
            heads.extend(text[at + 1..].trim_start().split([':', ',', '}']).next());
        }
    }
    heads.retain(|head| !head.is_empty());
    heads
}

#[test]
fn top_level_modules_import_only_from_lower_layers() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let path = Regex::new(r"\b(crate::|(?:super::)+)(\w*)").unwrap();
    let (mut imports, mut violations) = (0, Vec::new());
    for file in files(source.clone())
        .into_iter()
        .filter(|file| !file.ends_with("lib.rs"))
    {
        let relative = file.strip_prefix(&source).unwrap().with_extension("");
        let own = relative.iter().next().unwrap().to_str().unwrap();
        let depth = relative.iter().count() - usize::from(relative.ends_with("mod"));
        let text = fs::read_to_string(&file).unwrap();
        let code: Vec<&str> = text
            .lines()
            .filter(|line| !line.trim_start().starts_with("//"))
            .collect();
        let code = code.join("\n");
        let tests_start = code.find("mod tests {").unwrap_or(code.len());
        for found in path.captures_iter(&code) {
            let name = found.get(2).unwrap();
            let depth = depth + usize::from(name.start() > tests_start);
            if &found[1] != "crate::" && found[1].matches("super").count() < depth {
                continue;
            }
            let targets = if name.is_empty() {
                group_heads(&code[name.start()..])
            } else {
                vec![name.as_str()]
            };
            for target in targets.into_iter().filter(|&target| target != own) {
                imports += 1;
                if layer(target) >= layer(own) {
                    violations.push(format!("{} imports {target}", file.display()));
                }
            }
        }
    }
    assert!(imports > 100, "only {imports} imports were found");
    assert_eq!(violations, Vec::<String>::new());
}
