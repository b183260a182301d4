//! The two clusters, the choice of events, and the clients' events.

use std::collections::BTreeSet;

use metadata::access;
use metadata::mirrors::WriteAccess;
use mirror::link::reversal::schema_id_floor;
use protocol::grpc::v1::{AlterLinkChange, mirror_change::Change};
use security::Principal;
use security::acl::{AclBinding, Operation, PatternType, Permission, ResourceType};

use crate::groups::{GROUPS, PositionKey};
use crate::site::{LogEntry, Site, TOMBSTONE_RETENTION};

pub(crate) const COMPACTED: &str = "users";
pub(crate) const SCHEMAS: &str = "_schemas";
/// The topics that the link copies.
pub(crate) const TOPICS: [&str; 3] = ["orders", COMPACTED, SCHEMAS];
pub(crate) const EXCLUDED: &str = "payroll";
pub(crate) const STANDBYS_OWN: &str = "reports";
const SHORT_RETENTION_MS: i64 = 1_000_000;
const EVENTS: usize = 150;

/// An error describes a violation.
pub(crate) type Verdict = Result<(), String>;

/// A part of the product whose effect a run can discard, to show that the model needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Safeguard {
    StoredGaps,
    OffsetOrigins,
    OffsetDeletion,
    LoweredPositions,
    LimitingDenials,
    OrphanedAcls,
    PromotedAcls,
    PromotedDeletions,
    ReversalMemory,
    SchemaIdGap,
}

impl Safeguard {
    /// Each safeguard, with the seed at which the search for a failure begins.
    pub(crate) const FAILING_SEEDS: [(Self, u64); 10] = [
        (Self::StoredGaps, 134),
        (Self::OffsetOrigins, 2),
        (Self::OffsetDeletion, 1),
        (Self::LoweredPositions, 7),
        (Self::LimitingDenials, 9),
        (Self::OrphanedAcls, 23),
        (Self::PromotedAcls, 5),
        (Self::PromotedDeletions, 21),
        (Self::ReversalMemory, 0),
        (Self::SchemaIdGap, 0),
    ];
}

/// What has happened since the link was created or turned around.
#[derive(Default)]
pub(crate) struct LinkHistory {
    /// The positions that the target's clients have written, and those of them that the source has not written since.
    pub(crate) written_here: BTreeSet<PositionKey>,
    pub(crate) latest_here: BTreeSet<PositionKey>,
    pub(crate) copied: BTreeSet<PositionKey>,
    pub(crate) deleted_topics: BTreeSet<&'static str>,
    pub(crate) is_source_lost: bool,
}

pub(crate) struct World {
    pub(crate) source: Site,
    /// The cluster that has the link.
    pub(crate) target: Site,
    pub(crate) now_ms: i64,
    pub(crate) turns: usize,
    pub(crate) link: LinkHistory,
    /// The records that each group has got, in either cluster.
    pub(crate) delivered: BTreeSet<(&'static str, i64)>,
    pub(crate) schema_ids: BTreeSet<i32>,
    pub(crate) history: Vec<String>,
    removed: Option<Safeguard>,
    random: u64,
}

impl World {
    pub(crate) fn new(seed: u64, removed: Option<Safeguard>) -> Self {
        let mut source = Site::new("east", &[&TOPICS[..], &[EXCLUDED]].concat());
        source.configure(COMPACTED, "cleanup.policy", "compact");
        source.configure(SCHEMAS, "cleanup.policy", "compact");
        source.configure(COMPACTED, TOMBSTONE_RETENTION, &SHORT_RETENTION_MS.to_string());
        Self {
            source,
            target: Site::new("west", &[STANDBYS_OWN]),
            now_ms: 1,
            turns: 0,
            link: LinkHistory::default(),
            delivered: BTreeSet::new(),
            schema_ids: BTreeSet::new(),
            history: Vec::new(),
            removed,
            random: seed,
        }
    }

    pub(crate) fn has(&self, safeguard: Safeguard) -> bool {
        self.removed != Some(safeguard)
    }

    /// A linear congruential generator, so that a seed means the same history in every build.
    fn below(&mut self, bound: usize) -> usize {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % bound
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    pub(crate) fn run(&mut self) -> Verdict {
        self.create_link()?;
        for _ in 0..EVENTS {
            self.now_ms += 1;
            self.step()?;
            self.check_positions()?;
            self.check_topics()?;
        }
        Ok(())
    }

    fn step(&mut self) -> Verdict {
        let topic = self.pick(&["orders", "orders", COMPACTED, COMPACTED, COMPACTED, SCHEMAS]);
        let (group, is_here, amount) = (self.pick(&GROUPS), self.below(4) == 0, self.below(4));
        let event = self.below(100);
        self.history.push(format!(
            "event {event}: {topic}, {group}, at the target: {is_here}, amount {amount}"
        ));
        match event {
            0..22 => self.produce(topic, amount)?,
            22..33 => self.move_group(is_here, (group, topic), i64::MAX),
            33..37 => self.move_group(is_here, (group, topic), amount as i64),
            37 => {
                self.source.groups.delete(group);
                self.link.latest_here.retain(|key| key.0 != group);
            }
            38..51 => self.fetch(topic, 1 + 2 * amount)?,
            51..61 => self.sync()?,
            61..70 => self.toggle_acl(),
            70..76 => self.compact(amount == 0),
            76..78 => self.restore_source(amount),
            78..82 => {
                self.target.groups.restart();
                self.target.progress.clear();
            }
            82..86 => {
                let change = AlterLinkChange {
                    paused: Some(amount == 0),
                    ..AlterLinkChange::default()
                };
                self.target.alter(self.now_ms, Change::AlterLink(change))?;
            }
            86..88 => self.resync()?,
            88..91 => self.promote(&[topic])?,
            91 => self.fail_over()?,
            92..96 => self.turn_around()?,
            96..98 => {
                self.promote(&TOPICS)?;
                self.turn_around()?;
            }
            98 => self.end_rehearsal()?,
            _ => self.delete_promoted(topic),
        }
        Ok(())
    }

    pub(crate) fn is_promoted(&self, topic: &str) -> bool {
        self.target.access(topic) == Some(WriteAccess::Clients) || self.link.deleted_topics.contains(topic)
    }

    /// The cluster to which the topic's producers write.
    fn primary(&mut self, topic: &str) -> &mut Site {
        if self.is_promoted(topic) {
            &mut self.target
        } else {
            &mut self.source
        }
    }

    fn produce(&mut self, topic: &'static str, amount: usize) -> Verdict {
        let (id, is_tombstone) = (self.now_ms, topic == COMPACTED && self.below(2) == 0);
        let site = self.primary(topic);
        let Some(tp) = site.partition(topic) else {
            return Ok(());
        };
        let key = if topic == SCHEMAS {
            site.log(topic)
                .iter()
                .map(|entry| entry.key)
                .fold(schema_id_floor(site.epoch(tp)), i32::max)
                + 1
        } else {
            amount as i32 % 2
        };
        site.logs.entry(topic).or_default().push(LogEntry {
            id,
            key,
            is_tombstone,
            is_compacted_away: false,
        });
        if topic == SCHEMAS && !self.schema_ids.insert(key) {
            return Err(format!("schema id {key} is assigned twice"));
        }
        Ok(())
    }

    /// Consumes up to an offset, or resets the group back to it.
    fn move_group(&mut self, is_here: bool, key: PositionKey, offset: i64) {
        let (group, topic) = key;
        let is_here = is_here || self.link.is_source_lost;
        let site = if is_here {
            &mut self.target
        } else {
            &mut self.source
        };
        if site.partition(topic).is_none() {
            return;
        }
        let (from, to) = (
            site.groups.positions().get(&key).copied().unwrap_or(0),
            offset.min(site.end(topic)),
        );
        self.delivered
            .extend((from..to).map(|offset| (group, site.log(topic)[offset as usize].id)));
        site.groups.set(key, to);
        if is_here {
            self.link.written_here.insert(key);
            self.link.latest_here.insert(key);
        } else {
            self.link.latest_here.remove(&key);
        }
    }

    /// Lets the short retention of tombstones pass, and compacts the primary. The operator may then raise that retention.
    fn compact(&mut self, raises_retention: bool) {
        self.now_ms += 2 * SHORT_RETENTION_MS;
        let site = self.primary(COMPACTED);
        let drops_tombstones = site.tombstone_retention_ms(COMPACTED) == SHORT_RETENTION_MS;
        let Some(log) = site.logs.get_mut(COMPACTED) else {
            return;
        };
        let mut seen = BTreeSet::new();
        for entry in log.iter_mut().rev().filter(|entry| !entry.is_compacted_away) {
            entry.is_compacted_away = !seen.insert(entry.key) || (entry.is_tombstone && drops_tombstones);
        }
        if raises_retention {
            site.configure(COMPACTED, TOMBSTONE_RETENTION, "1000000000000");
        }
    }

    /// The source loses its last records, and the commits for them.
    fn restore_source(&mut self, lost: usize) {
        let topic = "orders";
        if self.is_promoted(topic) && !self.link.is_source_lost {
            return;
        }
        let Some(log) = self.source.logs.get_mut(topic) else {
            return;
        };
        log.truncate(log.len().saturating_sub(lost));
        let end = self.source.end(topic);
        for (key, offset) in self.source.groups.positions() {
            if key.1 == topic && offset > end {
                self.source.groups.set(key, end);
                self.link.latest_here.remove(&key);
            }
        }
        self.target.progress.remove(topic);
    }

    fn toggle_acl(&mut self) {
        let name = self.pick(&[
            "*",
            "*",
            "or",
            "orders",
            COMPACTED,
            EXCLUDED,
            "__consumer_offsets",
        ]);
        let is_for_tokens = self.below(10) == 0;
        let acl = AclBinding {
            resource_type: if is_for_tokens {
                ResourceType::User
            } else {
                ResourceType::Topic
            },
            pattern_type: if name == "or" {
                PatternType::Prefixed
            } else {
                PatternType::Literal
            },
            resource_name: name.to_owned(),
            principal: Principal::parse(self.pick(&["User:eve", "User:eve", "User:*"])).unwrap(),
            host: "*".to_owned(),
            operation: Operation::All,
            permission: self.pick(&[Permission::Allow, Permission::Allow, Permission::Deny]),
        };
        let record = if self.source.image.acls.contains(&acl) {
            access::remove_acl_record(&acl)
        } else {
            access::acl_record(&acl)
        };
        self.history.push(format!("  toggles {acl}"));
        self.source.commit(&[record]);
    }
}
