//! Reads the YAML documents of `ottla apply`. Unknown keys are errors, so that a misspelling cannot change a meaning.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};
use metadata::configs::ConfigScope;
use serde::de::value::MapAccessDeserializer;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::Spanned;

use super::kinds::{DocumentKind, EntriesOfKind, UNRELATED_KINDS};
use super::strimzi::{ObjectMetadata, ResourceSpec};
use super::syntax_error;
use super::values::{self, ConfigValue};
use crate::printable::eprint_line;

const MAX_FILE_BYTES: u64 = 16 << 20;
const MAX_DOCUMENTS: usize = 100_000;
/// The keys of Ottla's own lists.
pub(super) const LISTS: [&str; 6] = ["topics", "groups", "users", "acls", "quotas", "policies"];

/// One YAML document: either Ottla's lists, or a Kubernetes resource.
#[derive(Default, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Document {
    pub(super) topics: Option<Vec<Spanned<TopicEntry>>>,
    pub(super) groups: Option<Vec<Spanned<GroupEntry>>>,
    pub(super) users: Option<Vec<Spanned<UserEntry>>>,
    pub(super) acls: Option<Vec<Spanned<AclEntry>>>,
    pub(super) quotas: Option<Vec<Spanned<QuotaEntry>>>,
    pub(super) policies: Option<Vec<Spanned<PolicyEntry>>>,

    #[serde(skip)]
    pub(super) kind: DocumentKind,
    pub(super) metadata: Option<ObjectMetadata>,
    pub(super) spec: Option<ResourceSpec>,
    pub(super) items: Option<Vec<Spanned<Self>>>,
    pub(super) data: Option<BTreeMap<String, String>>,
    pub(super) string_data: Option<BTreeMap<String, String>>,
    #[serde(rename = "status")]
    _status: Option<IgnoredAny>,
    #[serde(rename = "type")]
    _secret_type: Option<IgnoredAny>,
    #[serde(rename = "immutable")]
    _immutable: Option<IgnoredAny>,
}

impl<'de> Deserialize<'de> for Document {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(DocumentVisitor)
    }
}

struct DocumentVisitor;

impl<'de> Visitor<'de> for DocumentVisitor {
    type Value = Document;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a mapping")
    }

    fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Document, M::Error> {
        let mut entries = EntriesOfKind::new(map);
        let read = Document::deserialize(MapAccessDeserializer::new(&mut entries))?;
        let kind = entries.into_kind();
        let read = if matches!(kind, DocumentKind::Skipped(_)) {
            Document::default()
        } else {
            read
        };
        Ok(Document { kind, ..read })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct TopicEntry {
    pub(super) name: String,
    #[serde(default, deserialize_with = "values::partitions")]
    pub(super) partitions: Option<i32>,
    #[serde(default, deserialize_with = "values::replication_factor")]
    pub(super) replication_factor: Option<i32>,
    pub(super) config: Option<BTreeMap<String, Spanned<ConfigValue>>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct GroupEntry {
    pub(super) name: String,
    pub(super) config: Option<BTreeMap<String, Spanned<ConfigValue>>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct PolicyEntry {
    // A template's unset variable must not select the whole cluster.
    #[serde(default, deserialize_with = "prefix")]
    pub(super) prefix: Option<String>,
    pub(super) config: Option<BTreeMap<String, Spanned<ConfigValue>>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct UserEntry {
    pub(super) name: String,
    pub(super) mechanism: Option<String>,
    pub(super) password_file: Option<PathBuf>,
    pub(super) password_env: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct AclEntry {
    pub(super) principal: String,
    pub(super) resource_type: String,
    pub(super) name: Option<String>,
    #[serde(default, deserialize_with = "pattern_type")]
    pub(super) pattern_type: Option<String>,
    #[serde(default, deserialize_with = "values::operations")]
    pub(super) operations: Vec<String>,
    // A key without a value must not select these defaults, which allow the most.
    #[serde(default = "allow")]
    pub(super) permission: String,
    #[serde(default = "any_host")]
    pub(super) host: String,
}

/// Reads an optional key that selects what an entry applies to. A template's unset variable leaves such a key blank, which must
/// not count as absent. The word `null` does, because programs that write JSON or YAML use it for that.
fn selector<'de, D: Deserializer<'de>>(key: &str, deserializer: D) -> Result<Option<String>, D::Error> {
    let read = Spanned::<Option<String>>::deserialize(deserializer)?;
    // The parser reports a blank as `~`, so only the length in the file tells it from the word.
    if read.value.is_none() && read.defined.span().len() != "null".len() as u64 {
        return Err(serde::de::Error::custom(format_args!(
            "give `{key}` a value or remove the key, which is blank"
        )));
    }
    Ok(read.value)
}

/// Defines a function for `deserialize_with` that reads a [`selector`] and names its key.
macro_rules! selectors {
    ($($function:ident: $key:literal),*) => {$(
        pub(super) fn $function<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
            selector($key, deserializer)
        }
    )*};
}
selectors!(user: "user", client_id: "clientId", ip: "ip", pattern_type: "patternType", topic_name: "topicName", prefix: "prefix");

pub(super) fn allow() -> String {
    "allow".to_owned()
}

pub(super) fn any_host() -> String {
    "*".to_owned()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct QuotaEntry {
    #[serde(default, deserialize_with = "user")]
    pub(super) user: Option<String>,
    #[serde(default, deserialize_with = "client_id")]
    pub(super) client_id: Option<String>,
    #[serde(default, deserialize_with = "ip")]
    pub(super) ip: Option<String>,
    pub(super) config: BTreeMap<String, String>,
}

/// A document and the file that it came from.
pub(super) type FileDocument = (PathBuf, Spanned<Document>);

/// Formats the position of `entry` as `file:line`.
pub(super) fn position<T>(file: &Path, entry: &Spanned<T>) -> String {
    format!("{}:{}", file.display(), entry.referenced.line())
}

pub(super) fn read_all(paths: &[PathBuf]) -> anyhow::Result<Vec<FileDocument>> {
    read_files(paths).inspect(|documents| report_skipped(documents))
}

fn read_files(paths: &[PathBuf]) -> anyhow::Result<Vec<FileDocument>> {
    let mut documents = Vec::new();
    for path in paths {
        let unreadable = |path: &Path| format!("cannot read {}", path.display());
        let before = documents.len();
        for file in files_of(path).with_context(|| unreadable(path))? {
            documents.extend(parse(&file, &read(&file).with_context(|| unreadable(&file))?)?);
        }
        ensure!(
            documents.len() > before,
            "{} holds no YAML document",
            path.display()
        );
    }
    Ok(documents)
}

/// Names the kinds of the resources that do not concern the cluster.
fn report_skipped(documents: &[FileDocument]) {
    let kinds = documents
        .iter()
        .filter_map(|(_, document)| match &document.value.kind {
            DocumentKind::Skipped(kind) => Some(format!("{kind:.100}")),
            _ => None,
        });
    let kinds = Vec::from_iter(kinds.collect::<BTreeSet<_>>());
    if !kinds.is_empty() {
        eprint_line!(
            "note: resources of these kinds are skipped: {}",
            mirror::link::abridged(kinds).join(", ")
        );
    }
}

/// Reports the skipped documents that may declare something, which would be removed as if the files did not list it.
pub(super) fn check_skipped_for_removal(documents: &[FileDocument], problems: &mut Vec<String>) {
    for (file, document) in documents {
        if let DocumentKind::Skipped(kind) = &document.value.kind
            && !UNRELATED_KINDS.contains(&kind.as_str())
        {
            let next_step = match kind.as_str() {
                "Kustomization" => "apply the output of `kustomize build` instead",
                _ => "correct the kind or leave this document out",
            };
            problems.push(format!(
                "{}: unknown kind {kind:.100}; --prune and --previous would remove any topic, user or ACL that it declares, so \
                 {next_step}",
                position(file, document)
            ));
        }
    }
}

/// Reads the earlier version of the files. An empty directory says that there was none.
pub(super) fn read_previous(path: &Path) -> anyhow::Result<Vec<FileDocument>> {
    let files = files_of(path).with_context(|| format!("cannot read {}", path.display()))?;
    read_files(&files)
}

/// The file itself, or the YAML and JSON files in a directory and below it, without hidden ones.
fn files_of(path: &Path) -> std::io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in path.read_dir()? {
        let entry = entry?;
        let path = entry.path();
        let extension = path.extension().unwrap_or_default();
        let is_yaml = ["yaml", "yml", "json"]
            .iter()
            .any(|known| extension.eq_ignore_ascii_case(known));
        if (is_yaml || path.is_dir()) && !entry.file_name().as_encoded_bytes().starts_with(b".") {
            files.extend(files_of(&path)?);
        }
    }
    files.sort();
    Ok(files)
}

fn read(file: &Path) -> anyhow::Result<Vec<u8>> {
    let input: Box<dyn Read> = if file == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(File::open(file)?)
    };
    let mut bytes = Vec::new();
    let size = input.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    ensure!(
        size as u64 <= MAX_FILE_BYTES,
        "it is larger than {} MiB; split it",
        MAX_FILE_BYTES >> 20
    );
    Ok(bytes)
}

/// Parses a file, and replaces each Kubernetes List by its items.
pub(super) fn parse(file: &Path, bytes: &[u8]) -> anyhow::Result<Vec<FileDocument>> {
    // A byte order mark selects UTF-16, which PowerShell writes.
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    ensure!(
        !is_malformed,
        "{} is not valid text; save it as UTF-8",
        file.display()
    );
    let options = serde_saphyr::options! {
        // A snippet could show a Secret.
        with_snippet: false,
        strict_booleans: true,
        budget: serde_saphyr::budget! { max_documents: MAX_DOCUMENTS, enforce_alias_anchor_ratio: false },
    };
    let parsed: Vec<Option<Spanned<Document>>> = serde_saphyr::from_multiple_with_options(&text, options)
        .map_err(|error| anyhow!("{}: {}", file.display(), syntax_error::describe(&error, &text)))?;
    let mut documents = Vec::new();
    for document in parsed.into_iter().flatten() {
        flatten(file, document, &mut documents);
    }
    for (_, Spanned { value: document, .. }) in &mut documents {
        let listed = document
            .topics
            .iter_mut()
            .flatten()
            .map(|topic| &mut topic.value.config);
        for config in listed
            .chain(document.spec.as_mut().map(|spec| &mut spec.config))
            .flatten()
        {
            values::keep_as_typed(ConfigScope::Topic, config, &text);
        }
        let groups = document.groups.iter_mut().flatten();
        for config in groups.filter_map(|group| group.value.config.as_mut()) {
            values::keep_as_typed(ConfigScope::Group, config, &text);
        }
        let policies = document.policies.iter_mut().flatten();
        for config in policies.filter_map(|policy| policy.value.config.as_mut()) {
            values::keep_as_typed(ConfigScope::TopicPolicy, config, &text);
        }
    }
    Ok(documents)
}

fn flatten(file: &Path, mut document: Spanned<Document>, documents: &mut Vec<FileDocument>) {
    for item in document.value.items.take().into_iter().flatten() {
        flatten(file, item, documents);
    }
    documents.push((file.to_owned(), document));
}
