//! The routes that return lists. Each leaves out the subjects that the caller may not read, and then applies `offset` and
//! `limit`.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};

use super::request::QueryParameters;
use super::{SubjectFilter, with_version};
use crate::limits::LISTING_BYTES;
use crate::registry::VersionSelector;
use crate::subject::{self, DEFAULT_CONTEXT};
use crate::{Registry, RegistryError, RegistryErrorCode, SchemaVersion};

type ListResult = Result<Value, RegistryError>;

/// Whether a version is listed, according to `deleted` and `deletedOnly`.
fn is_listed(version: &SchemaVersion, query: &QueryParameters) -> bool {
    if query.flag("deletedOnly") {
        version.deleted
    } else {
        !version.deleted || query.flag("deleted")
    }
}

pub(super) fn contexts(
    registry: &Registry,
    query: &QueryParameters,
    is_visible: SubjectFilter<'_>,
) -> ListResult {
    let has_visible_subject = |context: &&str| {
        *context == DEFAULT_CONTEXT
            || registry
                .versions_with_prefix(&subject::qualify(context, ""))
                .any(|version| is_visible(&version.subject))
    };
    Ok(query
        .page(registry.contexts().filter(has_visible_subject))?
        .collect())
}

pub(super) fn subjects(
    registry: &Registry,
    query: &QueryParameters,
    is_visible: SubjectFilter<'_>,
) -> ListResult {
    let versions = registry.versions_with_prefix(query.get("subjectPrefix").unwrap_or(":*:"));
    let mut previous = None;
    let names = versions
        .filter(|version| is_listed(version, query))
        .map(|version| &*version.subject);
    let names = names.filter(|name| previous.replace(*name) != Some(*name) && is_visible(name));
    let names =
        names.filter(|name| !query.flag("deletedOnly") || registry.versions_of(name, false).next().is_none());
    Ok(query.page(names)?.collect())
}

pub(super) fn versions(registry: &Registry, subject: &str, query: &QueryParameters) -> ListResult {
    registry.select(
        subject,
        VersionSelector::Latest,
        query.flag("deleted") || query.flag("deletedOnly"),
    )?;
    let versions = registry
        .versions_of(subject, true)
        .filter(|version| is_listed(version, query));
    Ok(query.page(versions.map(|version| version.version))?.collect())
}

pub(super) fn schemas(
    registry: &Registry,
    query: &QueryParameters,
    is_visible: SubjectFilter<'_>,
) -> ListResult {
    let versions = registry.versions_with_prefix(query.get("subjectPrefix").unwrap_or_default());
    let mut versions = versions.filter(|version| is_listed(version, query)).peekable();
    let latest_only = query.flag("latestOnly");
    let versions = std::iter::from_fn(|| {
        let mut version = versions.next()?;
        while let Some(later) = versions.next_if(|later| latest_only && later.subject == version.subject) {
            version = later;
        }
        Some(version)
    });
    let mut bytes = 0;
    let listed = query
        .page(versions.filter(|version| is_visible(&version.subject)))?
        .map(|version| {
            /// The memory of one listed schema, apart from its own size.
            const ITEM_BYTES: usize = 256;
            // A page of one schema always fits.
            bytes += (ITEM_BYTES + version.size()).min(LISTING_BYTES);
            if bytes > LISTING_BYTES {
                let message = format!(
                    "The schemas exceed {LISTING_BYTES} bytes; list them in pages, with offset and limit."
                );
                return Err(RegistryErrorCode::BadRequest.error(message));
            }
            let mut body = with_version(json!(*version.definition), version);
            body["guid"] = json!(version.guid);
            Ok(body)
        });
    listed.collect()
}

/// The ids of the schemas that refer to a version.
pub(super) fn referrers(
    registry: &Registry,
    version: &SchemaVersion,
    query: &QueryParameters,
    is_visible: SubjectFilter<'_>,
) -> ListResult {
    let referrers = registry
        .referrers_of(version)
        .filter(|referrer| !referrer.deleted && is_visible(&referrer.subject));
    let ids: BTreeSet<i32> = referrers.map(|referrer| referrer.id).collect();
    Ok(query.page(ids.into_iter())?.collect())
}

/// The subjects, or the subjects and numbers, of the versions that share a schema.
pub(super) fn users<'a>(
    versions: impl Iterator<Item = &'a Arc<SchemaVersion>>,
    with_numbers: bool,
    query: &QueryParameters,
) -> ListResult {
    let versions = versions.filter(|version| is_listed(version, query));
    let users: BTreeSet<_> = versions
        .map(|version| (&*version.subject, with_numbers.then_some(version.version)))
        .collect();
    let describe = |(subject, version): (&str, Option<i32>)| match version {
        Some(version) => json!({ "subject": subject, "version": version }),
        None => subject.into(),
    };
    Ok(query.page(users.into_iter())?.map(describe).collect())
}
