//! Selects and deletes versions.

use std::sync::Arc;

use serde_json::json;

use super::records::{KeyType, RecordKey};
use super::{Registry, RegistryRecord, SchemaVersion};
use crate::{RegistryError, RegistryErrorCode, subject};

/// The version that a request names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VersionSelector {
    Latest,
    Number(i32),
}

impl std::str::FromStr for VersionSelector {
    type Err = RegistryError;

    fn from_str(text: &str) -> Result<Self, RegistryError> {
        match text.trim().parse() {
            Ok(number @ 1..) => Ok(Self::Number(number)),
            Ok(-1) => Ok(Self::Latest),
            _ if text.trim().eq_ignore_ascii_case("latest") => Ok(Self::Latest),
            _ => Err(RegistryErrorCode::InvalidVersion.error(format!(
                "The specified version '{text}' is not a valid version id. Allowed values are between [1, 2^31-1] and the \
                 string \"latest\""
            ))),
        }
    }
}

impl Registry {
    /// A version of a subject. Soft-deleted ones count only if `deleted` is set.
    pub(crate) fn select(
        &self,
        subject: &str,
        selector: VersionSelector,
        deleted: bool,
    ) -> Result<&Arc<SchemaVersion>, RegistryError> {
        let latest = self.versions_of(subject, deleted).next_back();
        let latest = latest.ok_or_else(|| RegistryError::subject_not_found(subject))?;
        match selector {
            VersionSelector::Latest => Ok(latest),
            VersionSelector::Number(number) => {
                let found = self
                    .version(subject, number)
                    .filter(|found| deleted || !found.deleted);
                found.ok_or_else(|| RegistryError::version_not_found(number))
            }
        }
    }

    /// Fails if a version that stays refers to `version`. A soft-deleted schema is still readable by id, so it needs
    /// its references until it is deleted permanently.
    fn check_unreferenced(
        &self,
        version: &SchemaVersion,
        permanent: bool,
        whole_subject: bool,
    ) -> Result<(), RegistryError> {
        let mut referrers = self
            .referrers_of(version)
            .filter(|referrer| permanent || !referrer.deleted);
        match referrers.find(|referrer| !whole_subject || referrer.subject != version.subject) {
            None => Ok(()),
            Some(referrer) => Err(RegistryErrorCode::StillReferenced.error(format!(
                "One or more references exist to the schema of subject '{}' version {}; first delete the schema with id {}{}.",
                version.subject,
                version.version,
                referrer.id,
                if permanent { " permanently" } else { "" },
            ))),
        }
    }

    /// Deletes one version, and returns its number.
    pub(crate) fn delete_version(
        &self,
        subject: &str,
        selector: VersionSelector,
        permanent: bool,
    ) -> Result<(i32, Vec<RegistryRecord>), RegistryError> {
        let version = self.select(
            subject,
            selector,
            permanent || selector != VersionSelector::Latest,
        )?;
        self.check_writable(subject)?;
        let number = version.version;
        if version.deleted && !permanent {
            return Err(RegistryErrorCode::VersionSoftDeleted.error(format!(
                "Subject '{subject}' Version {number} was soft deleted. Set permanent=true to delete permanently"
            )));
        }
        if permanent && !version.deleted {
            return Err(RegistryErrorCode::VersionNotSoftDeleted.error(format!(
                "Subject '{subject}' Version {number} was not deleted first before being permanently deleted"
            )));
        }
        self.check_unreferenced(version, permanent, false)?;
        if !permanent {
            return Ok((number, vec![RegistryRecord::of_version(version, true)]));
        }
        let mut records = vec![self.highest_id_record(version.context())];
        records.extend(self.tombstones(&RecordKey::of_version(version)));
        Ok((number, records))
    }

    /// Deletes a subject's versions and settings, and returns the versions' numbers.
    pub(crate) fn delete_subject(
        &self,
        subject: &str,
        permanent: bool,
    ) -> Result<(Vec<i32>, Vec<RegistryRecord>), RegistryError> {
        let last = self.select(subject, VersionSelector::Latest, true)?.version;
        self.check_writable(subject)?;
        match (permanent, self.versions_of(subject, false).next()) {
            (true, Some(_)) => {
                let message =
                    format!("Subject '{subject}' was not deleted first before being permanently deleted");
                return Err(RegistryErrorCode::SubjectNotSoftDeleted.error(message));
            }
            (false, None) => {
                let message =
                    format!("Subject '{subject}' was soft deleted. Set permanent=true to delete permanently");
                return Err(RegistryErrorCode::SubjectSoftDeleted.error(message));
            }
            _ => {}
        }
        let versions = || self.versions_of(subject, permanent);
        versions().try_for_each(|version| self.check_unreferenced(version, permanent, true))?;
        let deletion = RecordKey::new(KeyType::DeleteSubject, subject, None);
        let mut records = Vec::new();
        if permanent {
            records.push(self.highest_id_record(subject::split(subject).0));
            records.extend(versions().flat_map(|version| self.tombstones(&RecordKey::of_version(version))));
            records.extend(self.tombstones(&deletion));
        } else {
            records.push(deletion.with_value(json!({ "subject": subject, "version": last })));
        }
        records.extend(self.delete_config(subject)?);
        records.extend(self.delete_mode(subject));
        Ok((versions().map(|version| version.version).collect(), records))
    }
}
