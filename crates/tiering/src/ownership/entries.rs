//! The objects in `CLUSTER/owner`, and the pure decision of who owns the cluster's directory. Their names say everything, so one
//! listing is a complete check.

use std::time::Duration;

use protocol::LineageId;
use protocol::grpc::v1::TierOwner;

use crate::store::ListedObject;

/// The number of renewal intervals after which a silent owner counts as stopped.
pub(super) const SILENT_INTERVALS: u32 = 6;

/// Who has written an entry. Within a generation, the greatest one wins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Holder {
    /// A copy of the directory's own cluster, which renews its entry at this interval.
    Cluster { token: u64, interval_ms: u32 },
    /// The cluster with this directory, which was restored from the objects.
    Adopter(String),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OwnerEntry {
    pub(super) generation: u64,
    pub(super) holder: Holder,
    pub(super) modified_ms: i64,
}

pub(super) fn owner_directory(cluster: &str) -> String {
    format!("{cluster}/owner")
}

pub(super) fn entry_key(cluster: &str, generation: u64, holder: &Holder) -> String {
    let name = match holder {
        Holder::Cluster { token, interval_ms } => format!("{token:016x}.{interval_ms}.owner"),
        Holder::Adopter(adopter) => format!("{adopter}.adopted"),
    };
    format!("{}/{generation:020}.{name}", owner_directory(cluster))
}

/// The object with which a copy that is not the owner shows that it is running.
pub(super) fn dispute_key(cluster: &str, token: u64) -> String {
    format!("{}/{token:016x}.dispute", owner_directory(cluster))
}

/// Stands for the restores with read-only credentials, which leave no trace in the store.
pub(super) const UNKNOWN_RESTORE: &str = "unknown";

/// The object that makes an adopter of `cluster` keep its objects for another restore.
pub(super) fn restore_key(cluster: &str, restore: &str) -> String {
    format!("{}/{restore}.restore", owner_directory(cluster))
}

impl OwnerEntry {
    fn parse(cluster: &str, object: &ListedObject) -> Option<Self> {
        let parts: Vec<_> = object.key.rsplit('/').next()?.split('.').collect();
        let holder = match parts[..] {
            [_, token, interval_ms, "owner"] => Holder::Cluster {
                token: u64::from_str_radix(token, 16).ok()?,
                interval_ms: interval_ms.parse().ok()?,
            },
            [_, adopter, "adopted"] if adopter.parse::<LineageId>().is_ok() => {
                Holder::Adopter(adopter.to_owned())
            }
            _ => return None,
        };
        let generation: u64 = parts[0].parse().ok()?;
        let is_valid = generation < u64::MAX / 2 && entry_key(cluster, generation, &holder) == object.key;
        is_valid.then_some(Self {
            generation,
            holder,
            modified_ms: object.modified_ms,
        })
    }

    /// Whether another cluster than `owner` has written the entry, and `owner` has not superseded it.
    pub(super) fn is_foreign(&self, owner: &TierOwner) -> bool {
        let has_token = |own: u64| matches!(self.holder, Holder::Cluster { token, .. } if token == own);
        match owner.generation.checked_sub(self.generation) {
            None => true,
            Some(0) => !has_token(owner.token),
            Some(1) => !has_token(owner.previous_token),
            Some(_) => false,
        }
    }
}

/// A cluster's relation to its own directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Standing {
    #[default]
    Owner,
    /// It is the owner, and another copy of it has run recently.
    Disputed,
    Superseded(OwnerEntry),
}

/// One listing of `CLUSTER/owner`.
#[derive(Clone, Debug, Default)]
pub(super) struct OwnerListing {
    /// Oldest first.
    pub(super) entries: Vec<OwnerEntry>,
    pub(super) disputes: Vec<ListedObject>,
    /// The other restores for which an adopter keeps the objects, each with the time of the adoption.
    pub(super) restores: Vec<(String, i64)>,
}

impl OwnerListing {
    pub(super) fn parse(cluster: &str, mut listed: Vec<ListedObject>) -> Self {
        let mut entries: Vec<_> = listed
            .iter()
            .filter_map(|object| OwnerEntry::parse(cluster, object))
            .collect();
        entries.sort_unstable();
        let restores = listed.iter().filter_map(|object| {
            let name = object.key.rsplit('/').next()?.strip_suffix(".restore")?;
            Some((name.to_owned(), object.modified_ms))
        });
        let restores = restores.collect();
        listed.retain(|object| object.key.rsplit('.').next() == Some("dispute"));
        Self {
            entries,
            disputes: listed,
            restores,
        }
    }

    pub(super) fn newest(&self) -> Option<&OwnerEntry> {
        self.entries.last()
    }

    /// Whether another copy of the cluster has been the owner, and so may have written its backup. An adopter writes none.
    pub(super) fn has_other_copy(&self, owner: &TierOwner) -> bool {
        self.entries
            .iter()
            .any(|entry| matches!(entry.holder, Holder::Cluster { .. }) && entry.is_foreign(owner))
    }

    /// Whether the dispute was written less than `lifetime` before the last renewal. Both times are the store's.
    pub(super) fn is_recent(&self, dispute: &ListedObject, lifetime: Duration) -> bool {
        self.newest().is_none_or(|newest| {
            u128::from(newest.modified_ms.abs_diff(dispute.modified_ms)) < lifetime.as_millis()
                || dispute.modified_ms > newest.modified_ms
        })
    }

    pub(super) fn standing(&self, owner: &TierOwner, dispute_lifetime: Duration) -> Standing {
        if let Some(newest) = self.newest().filter(|newest| newest.is_foreign(owner)) {
            Standing::Superseded(newest.clone())
        } else if self.entries.iter().any(|entry| entry.is_foreign(owner))
            || self
                .disputes
                .iter()
                .any(|dispute| self.is_recent(dispute, dispute_lifetime))
        {
            Standing::Disputed
        } else {
            Standing::Owner
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The standing of generation 5 with token 50, after token 40. The entries were written at the time 10,000.
    fn standing(entries: &[(u64, u64)], dispute_ms: Option<i64>) -> &'static str {
        let keys = entries.iter().map(|&(generation, token)| {
            (
                entry_key(
                    "c",
                    generation,
                    &Holder::Cluster {
                        token,
                        interval_ms: 1000,
                    },
                ),
                10_000,
            )
        });
        let keys = keys
            .chain(dispute_ms.map(|ms| (dispute_key("c", 1), ms)))
            .chain([("c/owner/9.txt".to_owned(), 0)]);
        let listed = keys.map(|(key, modified_ms)| ListedObject {
            key,
            bytes: 1,
            modified_ms,
        });
        let owner = TierOwner {
            generation: 5,
            token: 50,
            previous_token: 40,
            ..TierOwner::default()
        };
        match OwnerListing::parse("c", listed.collect()).standing(&owner, Duration::from_secs(6)) {
            Standing::Owner => "owner",
            Standing::Disputed => "disputed",
            Standing::Superseded(_) => "superseded",
        }
    }

    #[test]
    fn the_newest_entry_decides_and_a_running_rival_causes_doubt() {
        assert_eq!(standing(&[], None), "owner");
        assert_eq!(standing(&[(3, 7), (4, 40)], None), "owner");
        assert_eq!(standing(&[(5, 50)], Some(4_000)), "owner");
        assert_eq!(standing(&[(5, 50)], Some(4_001)), "disputed");
        assert_eq!(standing(&[(5, 49), (5, 50)], None), "disputed");
        assert_eq!(standing(&[(5, 50), (5, 51)], None), "superseded");
        assert_eq!(standing(&[(4, 41)], None), "superseded");
        assert_eq!(standing(&[(5, 50), (6, 1)], None), "superseded");
    }
}
