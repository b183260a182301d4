//! Registers the source's schemas for the copy, and gives the records their new ids.
//!
//! The source's own subjects are copied with all versions in order, so that the copy's latest version is the same. Any other
//! schema is copied when a record names it, and the broker confirms that it decodes the record. Other binary data can begin
//! like a schema id, and must stay as it is.

use std::collections::{HashMap, HashSet};

use anyhow::Context;
use bytes::Bytes;
use protocol::grpc::v1::{FetchedRecord, FindRequest, SearchRange};
use schemas::payload::{FramedPayload, RecordPart, SchemaIdentifier};
use schemas::{RegistryError, SchemaDefinition};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Job;
use super::chunk::stored_headers;
use super::cluster::Cluster;
use crate::admin::schemas::client::{RegistryClient, encoded};
use crate::printable::eprint_line;

const PARTS: [RecordPart; 2] = [RecordPart::Key, RecordPart::Value];
/// Outside the source's own subjects, a higher id is taken for other data. Otherwise random bytes would cause many lookups.
const MAX_FOREIGN_ID: i32 = 1 << 24;
/// The number of remembered payloads that only look as if they had a schema.
const MAX_REJECTED: usize = 100_000;

/// A version of a subject, as the registry returns it.
#[derive(Clone, Debug, Deserialize)]
struct SubjectVersion {
    version: i32,
    id: i32,
    guid: Option<String>,
    #[serde(default)]
    deleted: bool,
    #[serde(flatten)]
    definition: SchemaDefinition,
}

pub(super) struct SchemaCopier<'a> {
    job: &'a Job<'a>,
    /// The new id for each identifier that names a schema, or `None` if the identifier stays valid.
    new_ids: HashMap<(RecordPart, SchemaIdentifier), Option<i32>>,
    /// The identifiers and the sizes of payloads that have no schema after all.
    rejected: HashSet<(RecordPart, SchemaIdentifier, usize)>,
    /// The copies of versions, by the source's subject and version, and the copy's subject.
    copies: HashMap<(String, i32, String), SubjectVersion>,
    has_warned: bool,
    /// The number of versions that this run has added.
    pub(super) registered: usize,
}

/// Calls a cluster's registry. The result is `None` if something that the path names does not exist.
async fn call<T: DeserializeOwned>(
    cluster: &Cluster,
    method: &str,
    path: &str,
    body: Option<Value>,
) -> anyhow::Result<Option<T>> {
    match RegistryClient(cluster.channel()).call(method, path, body).await {
        Err(error) if status_of(&error) == Some(404) => Ok(None),
        result => result.map(Some),
    }
}

fn status_of(error: &anyhow::Error) -> Option<u16> {
    error.downcast_ref::<RegistryError>().map(RegistryError::status)
}

impl<'a> SchemaCopier<'a> {
    /// Copies the source's own subjects. A replay must not change more of its destination's subjects than it needs.
    pub(super) async fn prepare(job: &'a Job<'a>) -> anyhow::Result<Self> {
        let mut copier = Self {
            job,
            new_ids: HashMap::new(),
            rejected: HashSet::new(),
            copies: HashMap::new(),
            has_warned: false,
            registered: 0,
        };
        for part in PARTS.into_iter().filter(|_| !job.args.append) {
            let (subject, new_subject) = (
                part.subject(job.source.name.as_str()),
                part.subject(job.destination.name.as_str()),
            );
            for (id, new_id) in copier.copy_subject(&subject, &new_subject).await? {
                copier
                    .new_ids
                    .insert((part, SchemaIdentifier::Id(id)), (new_id != id).then_some(new_id));
            }
            let named = job
                .destination
                .setting(&format!("ottla.protobuf.{part}.schema"))
                .split('#')
                .next();
            if let Some(subject) = named.filter(|subject| !subject.is_empty() && job.from.id != job.to.id) {
                copier.copy_subject(subject, subject).await?;
            }
        }
        Ok(copier)
    }

    /// Gives a record the copy's schema ids. Returns whether that has changed its key.
    pub(super) async fn rewrite(
        &mut self,
        partition: i32,
        record: &mut FetchedRecord,
    ) -> anyhow::Result<bool> {
        let mut has_new_key = false;
        for part in PARTS {
            let payload = if part == RecordPart::Key {
                &record.key
            } else {
                &record.value
            };
            let Some(payload) = payload else { continue };
            let header = record
                .headers
                .iter()
                .rposition(|header| header.key == part.header());
            let header = header.filter(|&index| record.headers[index].value.is_some());
            let in_header = header.and_then(|index| stored_headers(record).nth(index));
            let identifier =
                FramedPayload::parse(part, payload, in_header.as_slice()).map(|framed| framed.identifier);
            let Some(identifier) = identifier else { continue };
            let new_id = match self.new_ids.get(&(part, identifier)) {
                Some(&known) => known,
                None if self.is_other_data(part, identifier, payload.len()) => None,
                None => {
                    Box::pin(self.learn(part, identifier, payload.len(), (partition, record.offset))).await?
                }
            };
            let Some(new_id) = new_id else { continue };
            let framed = match (header, part) {
                (Some(index), _) => &mut record.headers[index].value,
                (None, RecordPart::Key) => &mut record.key,
                (None, RecordPart::Value) => &mut record.value,
            };
            let identifier_bytes = if matches!(identifier, SchemaIdentifier::Id(_)) {
                5
            } else {
                17
            };
            let rest = &framed.as_deref().unwrap_or_default()[identifier_bytes..];
            *framed = Some(Bytes::from(
                [&[0_u8][..], &new_id.to_be_bytes()[..], rest].concat(),
            ));
            has_new_key |= header.is_none() && part == RecordPart::Key;
        }
        Ok(has_new_key)
    }

    fn is_other_data(&self, part: RecordPart, identifier: SchemaIdentifier, size: usize) -> bool {
        matches!(identifier, SchemaIdentifier::Id(..=0 | MAX_FOREIGN_ID..))
            || self.rejected.contains(&(part, identifier, size))
    }

    /// Asks the source's broker to decode a record, and copies its schema if that succeeds.
    async fn learn(
        &mut self,
        part: RecordPart,
        identifier: SchemaIdentifier,
        size: usize,
        (partition, offset): (i32, i64),
    ) -> anyhow::Result<Option<i32>> {
        let job = self.job;
        let (source, destination) = (job.source.name.as_str(), job.destination.name.as_str());
        let range = SearchRange {
            partition,
            from_offset: Some(offset),
            until_offset: Some(offset + 1),
        };
        let request = FindRequest {
            raw: false,
            cut_to_bytes: Some(1 << 10),
            ..job.source.request(vec![range])
        };
        let record = job
            .from
            .find(request)
            .await?
            .collect()
            .await?
            .pop()
            .and_then(|found| found.record);
        let record = record.with_context(|| {
            format!("offset {offset} of {source}-{partition} was deleted while it was read")
        })?;
        let decoded = if part == RecordPart::Key {
            record.decoded_key
        } else {
            record.decoded_value
        };
        let decoded = decoded.unwrap_or_default();
        let is_own = decoded.subject == part.subject(source);
        let is_of_other_topic = !is_own
            && PARTS
                .iter()
                .any(|part| decoded.subject.ends_with(&part.subject("")));
        // Kafka's LongSerializer writes eight bytes that often begin like an id.
        if !is_own && (decoded.json.is_empty() || (size == 8 && is_of_other_topic)) {
            if !decoded.error.is_empty()
                && size != 8
                && job.from.id != job.to.id
                && !std::mem::replace(&mut self.has_warned, true)
            {
                eprint_line!(
                    "ottla: warning: the {part} of {source}-{partition} at offset {offset} is copied as it is, like others whose \
                     schema cannot be used: {}",
                    decoded.error
                );
            }
            if self.rejected.len() == MAX_REJECTED {
                self.rejected.clear();
            }
            self.rejected.insert((part, identifier, size));
            return Ok(None);
        }
        let new_subject = match decoded
            .subject
            .strip_prefix(source)
            .filter(|rest| rest.starts_with('-') && !is_of_other_topic)
        {
            Some(rest) => format!("{destination}{rest}"),
            None if is_of_other_topic && job.from.id != job.to.id => part.subject(destination),
            None => decoded.subject.clone(),
        };
        let copy = self
            .copy_version(&decoded.subject, decoded.version, &new_subject)
            .await?;
        let stays_valid = match identifier {
            SchemaIdentifier::Id(id) => id == copy.id,
            SchemaIdentifier::Guid(guid) => copy.guid == Some(guid.to_string()),
        };
        let new_id = (!stays_valid).then_some(copy.id);
        self.new_ids.insert((part, identifier), new_id);
        Ok(new_id)
    }

    /// Copies all versions of a subject, if it exists, and its compatibility level. Returns the old and the new ids.
    async fn copy_subject(&mut self, subject: &str, new_subject: &str) -> anyhow::Result<Vec<(i32, i32)>> {
        let (from, to) = (self.job.from, self.job.to);
        let versions = |subject: &str| format!("/subjects/{}/versions?deleted=true", encoded(subject));
        let numbers: Option<Vec<i32>> = call(from, "GET", &versions(subject), None).await?;
        if numbers.is_some()
            && call::<Value>(to, "GET", &versions(new_subject), None)
                .await?
                .is_none()
            && let Some(level) = compatibility(from, subject).await?
        {
            set_compatibility(to, new_subject, Some(&level)).await?;
        }
        let mut ids = Vec::new();
        for number in numbers.unwrap_or_default() {
            let id = version(from, subject, number).await?.id;
            ids.push((id, self.copy_version(subject, number, new_subject).await?.id));
        }
        Ok(ids)
    }

    /// Copies a version, after those that it refers to.
    async fn copy_version(
        &mut self,
        subject: &str,
        number: i32,
        new_subject: &str,
    ) -> anyhow::Result<SubjectVersion> {
        let key = (subject.to_owned(), number, new_subject.to_owned());
        if let Some(known) = self.copies.get(&key) {
            return Ok(known.clone());
        }
        let mut original = version(self.job.from, subject, number).await?;
        if self.job.from.id == self.job.to.id && subject == new_subject {
            return Ok(original);
        }
        for reference in &mut original.definition.references {
            let copy = Box::pin(self.copy_version(&reference.subject, reference.version, &reference.subject))
                .await?;
            reference.version = copy.version;
        }
        let copy = self.register(new_subject, &original).await;
        let copy = copy.with_context(|| {
            format!("version {number} of {subject} cannot be registered as {new_subject}")
        })?;
        self.copies.insert(key, copy.clone());
        Ok(copy)
    }

    async fn register(&mut self, subject: &str, original: &SubjectVersion) -> anyhow::Result<SubjectVersion> {
        let (to, path, body) = (
            self.job.to,
            format!("/subjects/{}", encoded(subject)),
            json!(original.definition),
        );
        let lookup = format!("{path}?deleted={}", original.deleted);
        if let Some(existing) = call(to, "POST", &lookup, Some(body.clone())).await? {
            return Ok(existing);
        }
        let versions = format!("{path}/versions");
        let mut added = call::<Value>(to, "POST", &versions, Some(body.clone())).await;
        // The source may have had another level when it accepted this version.
        let is_own = !self.job.args.append
            && PARTS
                .iter()
                .any(|part| part.subject(self.job.destination.name.as_str()) == subject);
        if is_own && added.as_ref().is_err_and(|error| status_of(error) == Some(409)) {
            let level = compatibility(to, subject).await?;
            set_compatibility(to, subject, Some("NONE")).await?;
            added = call(to, "POST", &versions, Some(body.clone())).await;
            set_compatibility(to, subject, level.as_deref()).await?;
        }
        added?;
        self.registered += 1;
        let copy: Option<SubjectVersion> = call(to, "POST", &lookup, Some(body)).await?;
        let copy = copy.context("the registry does not have it")?;
        if original.deleted && is_own {
            call::<Value>(to, "DELETE", &format!("{versions}/{}", copy.version), None).await?;
        }
        Ok(copy)
    }
}

async fn version(cluster: &Cluster, subject: &str, number: i32) -> anyhow::Result<SubjectVersion> {
    let path = format!("/subjects/{}/versions/{number}?deleted=true", encoded(subject));
    let found: Option<SubjectVersion> = call(cluster, "GET", &path, None).await?;
    found.with_context(|| format!("subject {subject} has no version {number}"))
}

/// The subject's own level, if it has one.
async fn compatibility(cluster: &Cluster, subject: &str) -> anyhow::Result<Option<String>> {
    let config: Option<Value> = call(cluster, "GET", &format!("/config/{}", encoded(subject)), None).await?;
    Ok(config.and_then(|config| config["compatibilityLevel"].as_str().map(str::to_owned)))
}

async fn set_compatibility(cluster: &Cluster, subject: &str, level: Option<&str>) -> anyhow::Result<()> {
    let (path, body) = (
        format!("/config/{}", encoded(subject)),
        level.map(|level| json!({ "compatibility": level })),
    );
    let method = if body.is_some() { "PUT" } else { "DELETE" };
    let changed = call::<Value>(cluster, method, &path, body).await;
    changed
        .map(drop)
        .with_context(|| format!("the compatibility level of {subject} cannot be set"))
}
