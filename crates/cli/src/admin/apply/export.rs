//! `ottla apply --export`: writes a cluster's state in the format that `ottla apply` reads. The order is fixed, so that two
//! exports can be compared.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use human_units::setting;
use security::acl::{PatternType, Permission};
use security::scram::ScramMechanism;

use super::desired::DEFAULT_ENTITY;
use super::plan::CurrentState;
use crate::printable::{eprint_line, printable};

/// The name and the YAML text of each list.
pub(super) fn lists(state: &CurrentState) -> [(&'static str, String); 6] {
    [
        ("topics", topics(state)),
        ("groups", groups(state)),
        ("users", users(state)),
        ("acls", acls(state)),
        ("quotas", quotas(state)),
        ("policies", policies(state)),
    ]
    .map(|(name, lines)| {
        let entries = if lines.is_empty() {
            " []".to_owned()
        } else {
            format!("\n  {}", lines.join("\n  "))
        };
        (name, format!("{name}:{entries}\n"))
    })
}

/// Writes to standard output for `-`, to one file if `path` has a YAML extension, and otherwise to one file for each list.
pub(super) fn write(state: &CurrentState, path: &Path, overwrites: bool) -> anyhow::Result<()> {
    let mut lists = Vec::from(lists(state));
    // Few clusters have these lists, so an empty one is written only to replace an outdated file.
    if state.groups.is_empty() && !path.join("groups.yaml").exists() {
        lists.retain(|&(name, _)| name != "groups");
    }
    if state.policies.is_empty() && !path.join("policies.yaml").exists() {
        lists.retain(|&(name, _)| name != "policies");
    }
    let whole = || lists.iter().map(|(_, text)| text.as_str()).collect::<String>();
    if path == Path::new("-") {
        return crate::standard_output::write_document(whole().as_bytes());
    }
    let extension = path.extension().unwrap_or_default();
    let files = if ["yaml", "yml"]
        .iter()
        .any(|known| extension.eq_ignore_ascii_case(known))
    {
        vec![(path.to_owned(), whole())]
    } else {
        fs::create_dir_all(path)
            .with_context(|| format!("cannot create the directory {}", path.display()))?;
        lists
            .into_iter()
            .map(|(name, text)| (path.join(format!("{name}.yaml")), text))
            .collect()
    };
    for (file, _) in &files {
        ensure!(
            overwrites || !file.exists(),
            "{} exists, so nothing was written; add --yes to replace it",
            file.display()
        );
    }
    for (file, text) in files {
        // With --prune, a file that a full disk has cut short would delete the entries that it lacks.
        let temporary = file.with_extension(format!("{}.tmp", std::process::id()));
        fs::write(&temporary, text)
            .and_then(|()| fs::rename(&temporary, &file))
            .inspect_err(|_| drop(fs::remove_file(&temporary)))
            .with_context(|| format!("cannot write {}", file.display()))?;
        eprint_line!("wrote {}", file.display());
    }
    Ok(())
}

fn topics(state: &CurrentState) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, topic) in &state.topics {
        lines.push(format!("- name: {}", scalar(name)));
        lines.push(format!("  partitions: {}", topic.partitions));
        match Vec::from_iter(&topic.replication_factors)[..] {
            [] => {}
            [factor] => lines.push(format!("  replicationFactor: {factor}")),
            _ => lines.push("  # The partitions have different replication factors.".to_owned()),
        }
        // Throttles belong to a reassignment, whose tool removes them.
        let lasting = topic
            .configs
            .iter()
            .filter(|(key, _)| !key.ends_with(".throttled.replicas"));
        lines.extend(config(lasting));
    }
    lines
}

fn groups(state: &CurrentState) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, configs) in &state.groups {
        lines.push(format!("- name: {}", scalar(name)));
        lines.extend(config(configs.iter()));
    }
    lines
}

fn policies(state: &CurrentState) -> Vec<String> {
    let mut lines = Vec::new();
    for (prefix, keys) in &state.policies {
        lines.push(format!("- prefix: {}", scalar(prefix)));
        lines.extend(config(keys.iter()));
    }
    lines
}

fn users(state: &CurrentState) -> Vec<String> {
    let mut lines = Vec::new();
    if !state.users.is_empty() {
        lines.push(
            "# Passwords cannot be exported. To create these users, add passwordEnv or passwordFile."
                .to_owned(),
        );
    }
    for (name, logins) in &state.users {
        lines.push(format!("- name: {}", scalar(name)));
        match logins[..] {
            [(ScramMechanism::Sha512, _)] => {}
            [(mechanism, _)] => lines.push(format!("  mechanism: {}", mechanism.name())),
            _ => lines.push("  mechanism: SCRAM-SHA-512  # The user also has SCRAM-SHA-256.".to_owned()),
        }
    }
    lines
}

fn acls(state: &CurrentState) -> Vec<String> {
    let mut operations: BTreeMap<Vec<String>, Vec<String>> = BTreeMap::new();
    for acl in &state.acls {
        let mut entry = vec![
            format!("- principal: {}", scalar(acl.principal.as_str())),
            format!("  resourceType: {}", acl.resource_type.as_str().to_lowercase()),
            format!("  name: {}", scalar(&acl.resource_name)),
        ];
        entry.extend(
            (acl.pattern_type == PatternType::Prefixed).then(|| "  patternType: prefixed".to_owned()),
        );
        entry.extend((acl.permission == Permission::Deny).then(|| "  permission: deny".to_owned()));
        entry.extend((acl.host != "*").then(|| format!("  host: {}", scalar(&acl.host))));
        operations
            .entry(entry)
            .or_default()
            .push(acl.operation.as_str().to_lowercase());
    }
    operations
        .into_iter()
        .flat_map(|(entry, operations)| {
            entry
                .into_iter()
                .chain([format!("  operations: [{}]", operations.join(", "))])
        })
        .collect()
}

fn quotas(state: &CurrentState) -> Vec<String> {
    let mut lines = Vec::new();
    for (owner, values) in &state.quotas {
        let names = ["user", "clientId", "ip"].into_iter().zip(&owner.0);
        let names = names.filter_map(|(key, name)| Some((key, name.as_deref()?)));
        for (index, (key, name)) in names.enumerate() {
            let name = if name.is_empty() { DEFAULT_ENTITY } else { name };
            lines.push(format!(
                "{} {key}: {}",
                if index == 0 { '-' } else { ' ' },
                scalar(name)
            ));
        }
        lines.extend(config(values.iter()));
    }
    lines
}

fn config<'a>(values: impl Iterator<Item = (&'a String, impl ToString)>) -> Vec<String> {
    let mut lines = Vec::new();
    for (key, value) in values {
        let value = value.to_string();
        let is_plain = value.parse::<bool>().is_ok()
            || value
                .parse::<i64>()
                .is_ok_and(|number| number.to_string() == value);
        let text =
            setting::with_unit(key, &value).unwrap_or_else(|| if is_plain { value } else { scalar(&value) });
        lines.push(format!("    {}: {text}", scalar(key)));
    }
    if !lines.is_empty() {
        lines.insert(0, "  config:".to_owned());
    }
    lines
}

/// Quotes text unless every YAML parser reads it as that text. Invisible characters are escaped.
fn scalar(text: &str) -> String {
    const KEYWORDS: [&str; 9] = ["null", "true", "false", "yes", "no", "on", "off", "y", "n"];
    let is_plain = text.starts_with(|sign: char| sign.is_ascii_alphabetic())
        && !text.ends_with(':')
        && text
            .chars()
            .all(|sign| sign.is_ascii_alphanumeric() || "._-:=".contains(sign))
        && !KEYWORDS.iter().any(|keyword| text.eq_ignore_ascii_case(keyword));
    if is_plain {
        return text.to_owned();
    }
    let escape = |sign: char| match sign.to_string() {
        _ if matches!(sign, '"' | '\\') => format!("\\{sign}"),
        visible if sign < '\u{fffe}' && printable(&visible) == visible => visible,
        _ => format!("\\U{:08x}", u32::from(sign)),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
