//! Decides what a registry takes from a backup that has changes which its log has lost.
//!
//! The lost records cannot simply be replayed, because their version numbers may have been assigned again. The two states
//! are compared instead. Changes made after the loss stay, and every id keeps its meaning.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use uuid::Uuid;

use super::records::{KeyType, RecordKey};
use super::{Registry, RegistryRecord, SchemaVersion, VersionKey};
use crate::{SchemaDefinition, subject};

/// The kind of a setting, and its subject or context.
type SettingKey = (KeyType, String);

/// A replayed log.
#[derive(Default)]
struct History<'a> {
    registry: Registry,
    /// The last value of each configuration and mode, and whether it was written after the loss.
    settings: BTreeMap<SettingKey, (Option<&'a [u8]>, bool)>,
    /// The versions whose last change was made after the loss.
    changed: HashSet<VersionKey>,
    /// The id and the GUID of every version that has existed.
    seen: HashSet<(VersionKey, i32, Uuid)>,
}

impl<'a> History<'a> {
    fn replay(records: impl Iterator<Item = (&'a RegistryRecord, bool)>) -> Self {
        let mut history = Self::default();
        for ((record, is_new), offset) in records.zip(0..) {
            let (registry, value) = (&mut history.registry, record.value.as_deref());
            let (Ok(()), Ok(key)) = (
                registry.apply(offset, &record.key, value),
                serde_json::from_slice::<RecordKey>(&record.key),
            ) else {
                continue;
            };
            let name = subject::canonical(key.subject.as_deref().unwrap_or_default());
            match key.keytype {
                KeyType::Schema => {
                    let key: VersionKey = (name.into(), key.version.unwrap_or_default());
                    history.seen.extend(
                        registry
                            .versions
                            .get(&key)
                            .map(|version| (version.key(), version.id, version.guid)),
                    );
                    if is_new {
                        history.changed.insert(key);
                    } else {
                        history.changed.remove(&key);
                    }
                }
                KeyType::DeleteSubject if is_new => {
                    history
                        .changed
                        .extend(registry.versions_of(&name, true).map(|version| version.key()));
                }
                KeyType::Config | KeyType::Mode => {
                    history.settings.insert((key.keytype, name), (value, is_new));
                }
                _ => {}
            }
        }
        history
    }
}

struct Merge<'a> {
    backup: &'a Registry,
    /// The versions and ids after `records`.
    merged: Registry,
    records: Vec<RegistryRecord>,
    /// The subjects with a later change that the backup lacks. A lost version must not become their latest one.
    diverged: HashSet<Arc<str>>,
    /// The versions of those subjects, the changed ones, and all that they refer to.
    kept: HashSet<VersionKey>,
    /// Where each visited version of the backup is in `merged`.
    places: HashMap<VersionKey, VersionKey>,
}

fn is_same(a: &SchemaVersion, b: &SchemaVersion) -> bool {
    a.id == b.id && a.definition == b.definition
}

impl<'a> Merge<'a> {
    fn new(own: &History<'_>, backup: &'a Registry) -> Self {
        let merged = own.registry.clone();
        // References are not compared, because an interrupted merge may have redirected them.
        let differs = |key: &&VersionKey| {
            let [here, there] = [&merged, backup].map(|registry| {
                registry
                    .versions
                    .get(*key)
                    .map(|version| (version.id, version.deleted, &version.definition.schema))
            });
            here != there
        };
        let diverged: HashSet<_> = own
            .changed
            .iter()
            .filter(differs)
            .map(|key| Arc::clone(&key.0))
            .collect();
        let of_diverged = merged.versions.keys().filter(|key| diverged.contains(&key.0));
        let mut pending: Vec<_> = of_diverged.chain(&own.changed).cloned().collect();
        let mut kept = HashSet::new();
        while let Some(key) = pending.pop() {
            if kept.insert(key.clone())
                && let Some(version) = merged.versions.get(&key)
            {
                pending.extend(version.referenced());
            }
        }
        Self {
            backup,
            merged,
            records: Vec::new(),
            diverged,
            kept,
            places: HashMap::new(),
        }
    }

    fn is_kept(&self, key: &VersionKey) -> bool {
        self.kept.contains(key) || self.diverged.contains(&key.0)
    }

    /// Takes the highest ids and the permanent deletions.
    fn take_deletions(&mut self, own: &Registry) {
        let is_deleted = |version: &&Arc<SchemaVersion>| {
            let key = version.key();
            !self.is_kept(&key)
                && self
                    .backup
                    .versions
                    .get(&key)
                    .is_none_or(|stored| !is_same(stored, version))
        };
        let deleted: Vec<_> = own.versions.values().filter(is_deleted).collect();
        for (context, &id) in &self.backup.highest_ids {
            if id > own.highest_id(context) || !deleted.is_empty() {
                self.merged.note_id(context, id);
                self.records.push(self.merged.highest_id_record(context));
            }
        }
        for version in deleted {
            self.records
                .extend(own.tombstones(&RecordKey::of_version(version)));
            self.merged.remove(&version.key());
        }
    }

    /// Takes a version after all that it refers to. A chain of references may be too long for recursion.
    fn take_with_references(&mut self, key: VersionKey) {
        let mut pending = vec![(key, false)];
        while let Some((key, has_references)) = pending.pop() {
            let Some(stored) = self.backup.versions.get(&key) else {
                continue;
            };
            if has_references {
                let place = self.take(stored);
                self.places.insert(key, place);
            } else if !self.places.contains_key(&key) {
                self.places.insert(key.clone(), key.clone());
                pending.push((key, true));
                pending.extend(stored.referenced().map(|referenced| (referenced, false)));
            }
        }
    }

    /// A copy of `stored` whose references follow the versions that have moved.
    fn redirected(&self, stored: &SchemaVersion) -> SchemaVersion {
        let mut version = stored.clone();
        for (index, key) in stored.referenced().enumerate() {
            if let Some(place) = self.places.get(&key).filter(|place| **place != key) {
                let reference = &mut Arc::make_mut(&mut version.definition).references[index];
                let (context, name) = subject::split(&place.0);
                reference.subject = if context == stored.context() {
                    name.to_owned()
                } else {
                    format!(":{context}:{name}")
                };
                reference.version = place.1;
            }
        }
        version
    }

    /// Adds a version unless it exists, and returns its place. If it conflicts with a later change, it gets a subject of
    /// its own, because records may have its id.
    fn take(&mut self, stored: &SchemaVersion) -> VersionKey {
        let (mut version, key) = (self.redirected(stored), stored.key());
        let existing = self.merged.versions.get(&key);
        if let Some(existing) = existing.filter(|existing| is_same(existing, &version)) {
            if existing.deleted != version.deleted && !self.is_kept(&key) {
                self.records
                    .push(RegistryRecord::of_version(existing, version.deleted));
            }
            return key;
        }
        let definition = Arc::clone(&version.definition);
        let is_other = |known: &Arc<SchemaVersion>| known.definition != definition;
        let is_id_taken = self
            .merged
            .versions_with_id(stored.context(), stored.id)
            .next()
            .is_some_and(is_other);
        if existing.is_some() || is_id_taken || self.is_kept(&key) {
            version.subject = format!("{}.lost-{}", stored.subject, stored.id).into();
            for known in self.merged.versions_of(&version.subject, true) {
                if !is_other(known) && (is_id_taken || known.id == stored.id) {
                    return known.key();
                }
                version.version = known.version.saturating_add(1);
            }
        }
        if is_id_taken {
            version.id = self.merged.highest_id(stored.context()).saturating_add(1);
        }
        // A GUID covers the version numbers of the references, and not their contents.
        if self
            .merged
            .versions_with_guid(version.guid)
            .next()
            .is_some_and(is_other)
        {
            let seed = format!("{} {} {}", version.guid, version.id, stored.context());
            version.guid = SchemaDefinition::new(definition.schema_type, seed).guid();
        }
        let place = version.key();
        self.records
            .push(RegistryRecord::of_version(&version, version.deleted));
        self.merged.insert(version);
        place
    }
}

impl Registry {
    /// The records that give `log` the changes which only `backup` has. Each record of `log` comes with whether it may have
    /// been written after the loss. Once the result is appended, another call returns nothing.
    pub fn merge_backup(log: &[(RegistryRecord, bool)], backup: &[RegistryRecord]) -> Vec<RegistryRecord> {
        let own = History::replay(log.iter().map(|(record, is_new)| (record, *is_new)));
        let backup = History::replay(backup.iter().map(|record| (record, false)));
        let mut merge = Merge::new(&own, &backup.registry);
        merge.take_deletions(&own.registry);
        for (key, version) in &backup.registry.versions {
            // A version that was deleted after the loss returns only if a lost one refers to it.
            if !(merge.is_kept(key) && own.seen.contains(&(key.clone(), version.id, version.guid))) {
                merge.take_with_references(key.clone());
            }
        }
        for (setting @ (keytype, name), &(value, _)) in &backup.settings {
            let (own_value, is_new) = own.settings.get(setting).copied().unwrap_or_default();
            if is_new || own_value == value {
                continue;
            }
            let key = RecordKey::new(*keytype, name, None);
            match value {
                Some(value) => merge.records.push(RegistryRecord {
                    key: key.to_bytes(),
                    value: Some(value.to_vec()),
                }),
                // The tombstone may belong to a deletion of the subject, which is not taken.
                None if merge.diverged.contains(name.as_str()) => {}
                None => merge.records.extend(own.registry.tombstones(&key)),
            }
        }
        merge.records
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn key(subject: &str, version: i32) -> RecordKey {
        RecordKey::new(KeyType::Schema, subject, Some(version))
    }

    fn schema(
        subject: &str,
        version: i32,
        id: i32,
        text: &str,
        references: &[(&str, i32)],
    ) -> RegistryRecord {
        let references: Vec<_> = references
            .iter()
            .map(|(subject, version)| json!({"name": "n", "subject": subject, "version": version}))
            .collect();
        key(subject, version).with_value(json!({"subject": subject, "version": version, "id": id, "schema": text, "references": references}))
    }

    fn tombstone(subject: &str, version: i32) -> RegistryRecord {
        RegistryRecord {
            key: key(subject, version).to_bytes(),
            value: None,
        }
    }

    fn soft_deletion(subject: &str, version: i32) -> RegistryRecord {
        RecordKey::new(KeyType::DeleteSubject, subject, None).with_value(json!({"version": version}))
    }

    /// Merges two histories that begin with version 1 of `a`, and checks that a second merge adds nothing.
    fn merged(lost: &[RegistryRecord], later: &[RegistryRecord]) -> Registry {
        let common = schema("a", 1, 1, "first", &[]);
        let backup = [std::slice::from_ref(&common), lost].concat();
        let mut log = vec![(common, false)];
        log.extend(later.iter().map(|record| (record.clone(), true)));
        let taken = Registry::merge_backup(&log, &backup);
        log.extend(taken.into_iter().map(|record| (record, true)));
        assert_eq!(Registry::merge_backup(&log, &backup), []);
        History::replay(log.iter().map(|(record, _)| (record, false))).registry
    }

    /// Each live version with its id, its text and the texts along its first references.
    fn listed(registry: &Registry) -> Vec<String> {
        let live = registry.versions.values().filter(|version| !version.deleted);
        live.map(|version| {
            let chain = std::iter::successors(Some(version), |known| {
                registry.versions.get(&known.referenced().next()?)
            });
            let texts: Vec<_> = chain.map(|known| known.definition.schema.as_str()).collect();
            format!(
                "{}/{} {} {}",
                version.subject,
                version.version,
                version.id,
                texts.join(">")
            )
        })
        .collect()
    }

    #[test]
    fn references_follow_a_version_whose_number_was_reused() {
        let registry = merged(
            &[
                schema("z", 1, 2, "lost", &[]),
                schema("b", 1, 3, "user", &[("z", 1)]),
                schema(":.eu:b", 1, 1, "far", &[(":.:z", 1)]),
            ],
            &[
                schema("z", 1, 50, "new", &[]),
                schema("c", 1, 51, "user", &[("z", 1)]),
            ],
        );
        assert_eq!(
            listed(&registry),
            [
                ":.eu:b/1 1 far>lost",
                "a/1 1 first",
                "b/1 3 user>lost",
                "c/1 51 user>new",
                "z/1 50 new",
                "z.lost-2/1 2 lost"
            ]
        );
        let guids: HashSet<_> = registry.versions.values().map(|version| version.guid).collect();
        assert_eq!(guids.len(), 6);
    }

    #[test]
    fn a_lost_deletion_spares_later_versions_and_their_references() {
        let lost = [schema("a", 2, 2, "lost", &[]), soft_deletion("a", 2)];
        assert!(listed(&merged(&lost, &[])).is_empty());
        assert_eq!(
            listed(&merged(&lost, &[schema("a", 2, 50, "new", &[])])),
            ["a/1 1 first", "a/2 50 new"]
        );
        let lost = [tombstone("a", 1), schema("a", 1, 2, "lost", &[])];
        assert_eq!(listed(&merged(&lost, &[])), ["a/1 2 lost"]);
        assert_eq!(
            listed(&merged(&lost, &[schema("b", 1, 50, "new", &[("a", 1)])])),
            ["a/1 1 first", "a.lost-2/1 2 lost", "b/1 50 new>first"]
        );
    }

    #[test]
    fn a_later_deletion_stays_and_spares_lost_versions_and_their_references() {
        let later = [
            tombstone("a", 1),
            schema("b", 1, 50, "new", &[]),
            tombstone("b", 1),
        ];
        assert!(listed(&merged(&[], &later)).is_empty());
        assert_eq!(
            listed(&merged(&[schema("b", 1, 2, "lost", &[("a", 1)])], &later)),
            ["a.lost-1/1 1 first", "b.lost-2/1 2 lost>first"]
        );
        assert_eq!(
            listed(&merged(
                &[schema("a", 2, 2, "lost", &[])],
                &[soft_deletion("a", 1)]
            )),
            ["a.lost-2/2 2 lost"]
        );
    }

    #[test]
    fn a_later_version_remains_the_latest() {
        let lost = [schema("a", 2, 2, "second", &[]), schema("a", 3, 3, "third", &[])];
        assert_eq!(
            listed(&merged(&lost, &[schema("a", 2, 50, "new", &[])])),
            [
                "a/1 1 first",
                "a/2 50 new",
                "a.lost-2/2 2 second",
                "a.lost-3/3 3 third"
            ]
        );
        // An interrupted merge is no later change.
        assert_eq!(
            listed(&merged(&lost, &lost[..1])),
            ["a/1 1 first", "a/2 2 second", "a/3 3 third"]
        );
    }

    #[test]
    fn an_id_that_both_have_assigned_keeps_its_schema() {
        let registry = merged(
            &[schema("b", 1, 2, "lost", &[])],
            &[schema("c", 1, 2, "new", &[])],
        );
        assert_eq!(
            listed(&registry),
            ["a/1 1 first", "b.lost-2/1 3 lost", "c/1 2 new"]
        );
    }

    #[test]
    fn lost_ids_stay_used_and_later_settings_win() {
        let mode = |subject, mode: &str| {
            RecordKey::new(KeyType::Mode, subject, None).with_value(json!({"mode": mode}))
        };
        let lost = [
            schema("b", 1, 7, "lost", &[]),
            tombstone("b", 1),
            mode("a", "READONLY"),
            mode("b", "READONLY"),
        ];
        let registry = merged(&lost, &[mode("a", "IMPORT")]);
        assert_eq!(registry.highest_id_of_all(), 7);
        assert_eq!(
            json!(registry.modes.values().collect::<Vec<_>>()),
            json!(["IMPORT", "READONLY"])
        );
    }
}
