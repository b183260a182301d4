//! The options with which `ottla schemas register` and `check` name a schema.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use schemas::limits::SCHEMA_BYTES;
use schemas::{SchemaDefinition, SchemaReference, SchemaType};
use serde_json::Value;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum SchemaTypeArg {
    Avro,
    Protobuf,
    Json,
}

/// A schema in a file, for a subject.
#[derive(Debug, clap::Args)]
pub(super) struct SchemaSubmission {
    /// The subject, such as orders-value for the values of the topic orders.
    pub(super) subject: String,
    /// The file with the schema, or - for standard input.
    file: PathBuf,
    /// The schema's type. [default: protobuf for a .proto file, json for a .json file, and otherwise avro]
    #[arg(long = "type", value_enum, value_name = "TYPE")]
    schema_type: Option<SchemaTypeArg>,
    /// A schema that this one refers to. The name is an Avro type, an import path or the URL of a $ref.
    #[arg(long = "reference", value_name = "NAME=SUBJECT[@VERSION]", value_parser = reference)]
    references: Vec<SchemaReference>,
    /// Ignore the order of fields, imports and properties when comparing with registered schemas.
    #[arg(long)]
    pub(super) normalize: bool,
}

/// Splits `SUBJECT[@VERSION]`. The version is -1 for the latest one.
pub(crate) fn subject_and_version(text: &str) -> (&str, i32) {
    match text.rsplit_once('@') {
        Some((subject, "latest")) => (subject, -1),
        Some((subject, version)) => version.parse().map_or((text, -1), |version| (subject, version)),
        None => (text, -1),
    }
}

fn reference(text: &str) -> anyhow::Result<SchemaReference> {
    let (name, rest) = text
        .split_once('=')
        .context("expected NAME=SUBJECT or NAME=SUBJECT@VERSION")?;
    let (subject, version) = subject_and_version(rest);
    Ok(SchemaReference {
        name: name.to_owned(),
        subject: subject.to_owned(),
        version,
    })
}

fn read(path: &Path) -> anyhow::Result<String> {
    let source: Box<dyn Read> = if path == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    source.take(SCHEMA_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() <= SCHEMA_BYTES,
        "a schema may have at most {SCHEMA_BYTES} bytes"
    );
    let text = String::from_utf8(bytes).ok().context("it is not UTF-8")?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

impl SchemaSubmission {
    /// Reads the file, and returns the body of the request.
    pub(super) fn body(&self) -> anyhow::Result<Value> {
        let text = read(&self.file).with_context(|| format!("cannot read {}", self.file.display()))?;
        let extension = self.file.extension().and_then(|extension| extension.to_str());
        let extension = extension.map(str::to_ascii_lowercase);
        let schema_type = match (self.schema_type, extension.as_deref()) {
            (Some(SchemaTypeArg::Protobuf), _) | (None, Some("proto")) => SchemaType::Protobuf,
            (Some(SchemaTypeArg::Json), _) | (None, Some("json")) => SchemaType::Json,
            _ => SchemaType::Avro,
        };
        Ok(serde_json::to_value(SchemaDefinition {
            references: self.references.clone(),
            ..SchemaDefinition::new(schema_type, text)
        })?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_number_after_the_last_at_sign_is_a_version() {
        let parsed = ["a", "a@2", "a@b", "a@b@latest"].map(subject_and_version);
        assert_eq!(parsed, [("a", -1), ("a", 2), ("a@b", -1), ("a@b", -1)]);
    }
}
