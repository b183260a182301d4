//! Applies metadata log entries to a cluster image.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use protocol::{
    BrokerEpoch, BrokerId, ClaimId, ClusterId, LeaderEpoch, Offset, PartitionEpoch, ProducerId, TopicId,
    TopicName, TopicPartition, features,
    grpc::v1::{
        AclRecord, BrokerChangeRecord, ClientQuotaRecord, ClusterRecord, ConfigRecord, FeatureRecord,
        MetadataEntry, MetadataRecord, PartitionChangeRecord, PartitionRecord, ProducerIdsRecord,
        RegisterBrokerRecord, RemoveTopicRecord, ScramCredentialRecord, TopicRecord, UnregisterBrokerRecord,
        metadata_record::Record,
    },
};

use crate::{
    AssignmentOrigin, BrokerRegistration, ClusterImage, ConfigResource, PartitionRegistration, Topic, access,
    records::{self, METADATA_FORMAT_VERSION},
};

/// The `metadata.version` from which the log records unclean elections. Every replay of an older log must give the same image, so
/// this comparison outlasts the floor.
pub(crate) const RECORDS_UNCLEAN_ELECTIONS: i16 = 9;

/// An entry that this version cannot apply. The node must stop, or its image would diverge from those of other nodes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// Written by a newer version.
    #[error(
        "metadata entry at offset {offset} has format version {found}; this binary reads up to {supported}"
    )]
    FormatVersion {
        /// The entry's offset.
        offset: Offset,
        /// The entry's version.
        found: u32,
        /// The newest version that is understood.
        supported: u32,
    },
    /// A record has an unknown type or a malformed id. [`ClusterImage::speculate`] also returns this for a record that
    /// contradicts the image.
    #[error("metadata entry at offset {offset} is damaged: {what}")]
    Damaged {
        /// The entry's offset.
        offset: Offset,
        /// A description of the problem, including the invalid value.
        what: String,
    },
    /// The cluster has finalized a feature level that this binary does not support (`protocol::features`).
    #[error(
        "this cluster is at {feature} {level}, and this binary knows it up to {known}: start this node with the \
         version of Ottla that the other nodes run"
    )]
    FeatureLevel {
        /// The feature.
        feature: String,
        /// The level that is finalized.
        level: i32,
        /// The highest level that this binary supports, or 0 if it does not know the feature.
        known: i16,
    },
}

/// The result of applying an entry to an image.
#[derive(Clone, Debug, PartialEq)]
pub struct AppliedEntry {
    /// The image after the entry.
    pub image: ClusterImage,
    /// One message for each record that was skipped because it contradicts the image.
    pub contradictions: Vec<String>,
}

/// Why a record could not be applied.
#[derive(Debug)]
pub(crate) enum RecordApplyError {
    /// The record cannot be decoded, so its effect is unknown.
    Unreadable(RecordDecodeError),
    /// The record changes something that does not exist, or creates something that already exists.
    Contradiction(String),
}

impl From<String> for RecordApplyError {
    fn from(what: String) -> Self {
        Self::Unreadable(RecordDecodeError::Damaged(what))
    }
}

/// Why a metadata record cannot be decoded. Any such error stops the node.
#[derive(Debug)]
pub(crate) enum RecordDecodeError {
    /// The record is malformed. The string describes the invalid value, and the caller adds the record's position.
    Damaged(String),
    /// A newer version of Ottla wrote the record. The error omits the record's position, because the remedy does not
    /// depend on it.
    Newer(ApplyError),
}

impl RecordDecodeError {
    fn at(self, offset: Offset) -> ApplyError {
        match self {
            Self::Damaged(what) => ApplyError::Damaged { offset, what },
            Self::Newer(error) => error,
        }
    }
}

pub(crate) fn contradiction<T>(what: String) -> Result<T, RecordApplyError> {
    Err(RecordApplyError::Contradiction(what))
}

pub(crate) type RecordApplyResult = Result<(), RecordApplyError>;

/// The origin of the metadata records that are being applied.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LogEntryOrSnapshot {
    /// The records come from the metadata log entry at this offset.
    Entry(Offset),
    /// A snapshot, whose records carry the offsets at which they originally took effect.
    Snapshot,
}

impl ClusterImage {
    /// Applies the entry at `offset`, written in controller epoch `epoch`. `None` stands for Raft's own entries, which
    /// only advance the offset.
    ///
    /// The function is deterministic and total: the same image and entry give the same result on every node.
    /// [`Self::fold`] also reports which records were skipped.
    pub fn apply(
        &self,
        offset: Offset,
        epoch: LeaderEpoch,
        entry: Option<&MetadataEntry>,
    ) -> Result<Self, ApplyError> {
        self.fold(offset, epoch, entry).map(|folded| folded.image)
    }

    /// Like [`Self::apply`], but also returns the skipped records.
    ///
    /// Two things only advance the offset:
    /// - An entry that does not carry the id of the current leadership claim (the log entry that made the controller
    ///   active), or that does not directly follow the last entry with that id. It was based on earlier entries that
    ///   never reached the log.
    /// - A record that contradicts the image. Controllers do not produce such records, but a log can contain them,
    ///   because commit b4c8e7f kept building on rejected entries. They are skipped individually, even inside a
    ///   metadata transaction, because a transaction only frames a change that is too large for one entry.
    pub fn fold(
        &self,
        offset: Offset,
        epoch: LeaderEpoch,
        entry: Option<&MetadataEntry>,
    ) -> Result<AppliedEntry, ApplyError> {
        self.clone().into_folded(offset, epoch, entry)
    }

    /// Like [`Self::fold`], but consumes the image, so that unshared parts are modified in place instead of copied.
    pub fn into_folded(
        self,
        offset: Offset,
        epoch: LeaderEpoch,
        entry: Option<&MetadataEntry>,
    ) -> Result<AppliedEntry, ApplyError> {
        let damaged = |what| ApplyError::Damaged { offset, what };
        if let Some(last) = self.offset.filter(|&last| offset <= last) {
            return Err(damaged(format!("the metadata image already holds offset {last}")));
        }
        let mut folded = AppliedEntry {
            image: self,
            contradictions: Vec::new(),
        };
        let next = &mut folded.image;
        next.offset = Some(offset);
        next.epoch = epoch;
        next.claim_history.record(offset, (epoch, next.claim));
        let Some(entry) = entry else {
            return Ok(folded);
        };
        check_version(offset, entry)?;
        let claim = ClaimId::from_slice(&entry.claim_id).ok_or_else(|| {
            damaged(format!(
                "the id in the controller's leadership record has {} bytes, not 16",
                entry.claim_id.len()
            ))
        })?;
        if entry.makes_claim {
            if claim.is_zero() {
                return Err(damaged(
                    "the id in the controller's leadership record is all zeroes".to_owned(),
                ));
            }
            next.claim = claim;
            next.claim_history.record(offset, (epoch, claim));
            // The controller that began this transaction can no longer end it.
            next.pending = None;
        } else if claim != next.claim || !next.is_followed_by(entry.sequence) {
            return Ok(folded);
        }
        next.claim_sequence = entry.sequence;
        next.fold_all(
            &entry.records,
            LogEntryOrSnapshot::Entry(offset),
            &mut folded.contradictions,
        )
        .map_err(|unreadable| unreadable.at(offset))?;
        Ok(folded)
    }

    /// Whether `sequence` is the next expected entry sequence number since the current leadership claim (the log entry
    /// that made the controller active). Unnumbered entries are accepted until the first numbered one.
    fn is_followed_by(&self, sequence: u64) -> bool {
        match (self.claim_sequence, sequence) {
            (0, 0) => true,
            (last, this) => last.checked_add(1) == Some(this),
        }
    }

    /// Returns the speculative metadata image that results from applying the uncommitted `records`. The offset, the
    /// controller epoch and the id of the active controller's leadership claim entry do not change. The active
    /// controller uses it to build on uncommitted records and to batch many changes into one entry. Records that cause
    /// an error must not be proposed.
    pub fn speculate(&self, records: &[MetadataRecord]) -> Result<Self, ApplyError> {
        let offset = self.offset.map_or(Offset::ZERO, Offset::next);
        let mut next = self.clone();
        next.fold_strictly(records, LogEntryOrSnapshot::Entry(offset))
            .map_err(|unreadable| unreadable.at(offset))?;
        Ok(next)
    }

    /// Applies records, and fails if any contradicts the image.
    pub(crate) fn fold_strictly(
        &mut self,
        records: &[MetadataRecord],
        source: LogEntryOrSnapshot,
    ) -> Result<(), RecordDecodeError> {
        let mut contradictions = Vec::new();
        self.fold_all(records, source, &mut contradictions)?;
        let first = contradictions.into_iter().next();
        first.map_or(Ok(()), |what| Err(RecordDecodeError::Damaged(what)))
    }

    /// Applies records, skipping those that contradict the image and reporting them in `contradictions`.
    fn fold_all(
        &mut self,
        records: &[MetadataRecord],
        source: LogEntryOrSnapshot,
        contradictions: &mut Vec<String>,
    ) -> Result<(), RecordDecodeError> {
        for record in records {
            let kind = record
                .record
                .as_ref()
                .map_or("unknown record", crate::record_kind);
            let _working = supervision::working_on(move || match source {
                LogEntryOrSnapshot::Entry(offset) => format!("the metadata's {kind} at offset {offset}"),
                LogEntryOrSnapshot::Snapshot => format!("a metadata snapshot's {kind}"),
            });
            match self.fold_or_buffer(record, source, contradictions) {
                Ok(()) => {}
                Err(RecordApplyError::Contradiction(what)) => contradictions.push(what),
                Err(RecordApplyError::Unreadable(why)) => return Err(why),
            }
        }
        Ok(())
    }

    /// Applies a record, or buffers it in `pending` during a transaction, so that an image shows only complete
    /// transactions.
    fn fold_or_buffer(
        &mut self,
        record: &MetadataRecord,
        source: LogEntryOrSnapshot,
        contradictions: &mut Vec<String>,
    ) -> RecordApplyResult {
        let Some(kind) = &record.record else {
            return Err("unknown metadata record type".to_owned().into());
        };
        match (kind, self.pending.take()) {
            (Record::BeginTransaction(_), None) => self.pending = Some(Vec::new()),
            (Record::BeginTransaction(_), Some(unfinished)) => {
                // The previous transaction's end marker never reached the log, so it can never complete.
                self.pending = Some(Vec::new());
                return contradiction(format!(
                    "a metadata transaction began before the previous one ended; dropping its {} records",
                    unfinished.len()
                ));
            }
            (Record::EndTransaction(_), Some(pending)) => {
                self.fold_all(&pending, source, contradictions)
                    .map_err(RecordApplyError::Unreadable)?;
            }
            (Record::AbortTransaction(_), Some(_)) => {}
            (Record::EndTransaction(_) | Record::AbortTransaction(_), None) => {
                return contradiction("a metadata transaction ended without having begun".to_owned());
            }
            (_, Some(mut pending)) => {
                pending.push(record.clone());
                self.pending = Some(pending);
            }
            (_, None) => self.fold_one(kind, source)?,
        }
        Ok(())
    }

    fn fold_one(&mut self, record: &Record, source: LogEntryOrSnapshot) -> RecordApplyResult {
        match record {
            Record::RegisterBroker(record) => self.register_broker(record),
            Record::BrokerChange(record) => self.change_broker(record),
            Record::UnregisterBroker(record) => self.unregister_broker(record),
            Record::Topic(record) => self.create_topic(record),
            Record::Partition(record) => self.create_partition(record),
            Record::PartitionChange(record) => self.change_partition(record),
            Record::RemoveTopic(record) => self.remove_topic(record),
            Record::RetainTopic(record) => self.retain_topic(record, source),
            Record::TopicDeletionTime(record) => self.set_deletion_time(record),
            Record::ReleaseTopic(record) => self.release_topic(record),
            Record::MissedMarker(record) => self.add_missed_marker(record),
            Record::UndeleteByDefault(_) => {
                self.undelete.is_on_by_default = true;
                Ok(())
            }
            Record::Config(record) => {
                let claim = self.groups_claim().map(str::to_owned);
                self.set_config(record)?;
                // A snapshot lists the settings after the deleted topics.
                if matches!(source, LogEntryOrSnapshot::Entry(_)) && self.groups_claim() != claim.as_deref() {
                    self.undelete.on_groups_claim_changed(&self.acls);
                }
                Ok(())
            }
            Record::ProducerIds(record) => self.allocate_producer_id_block(record),
            Record::Feature(record) => self.finalize_feature(record),
            Record::Cluster(record) => self.set_cluster_id(record, source),
            Record::Acl(record) => self.change_acl(record),
            Record::ScramCredential(record) => self.set_credential(record),
            Record::ClientQuota(record) => self.set_quota(record),
            Record::LeaderEpoch(record) => self.raise_leader_epoch(record),
            Record::ProducerIdRange(record) => self.set_producer_id_range(*record),
            Record::MirrorLink(record) => self.set_mirror_link(record),
            Record::MirrorTopic(record) => self.set_mirror_topic(record),
            Record::MirrorPartition(record) => self.set_mirror_partition(record),
            Record::MirrorOwnership(record) => self.set_mirror_ownership(record),
            Record::ReadOnlyTopic(record) => self.set_read_only(record),
            Record::TierStore(record) => self.set_tier_store(record),
            Record::TieredTopic(record) => self.set_tiered_topic(record),
            Record::TierPointer(record) => self.set_tier_pointer(record),
            Record::TierPurge(record) => self.set_tier_purge(record),
            Record::Table(record) => self.set_table(record),
            Record::TableHold(record) => self.set_table_hold(record),
            Record::TableErasure(record) => self.add_table_erasure(record),
            Record::TierReboot(record) => {
                self.tiering.set_reboot(record);
                Ok(())
            }
            Record::TierState(record) => {
                self.tiering.state = Arc::new(record.clone());
                Ok(())
            }
            Record::RestoreStep(record) => {
                self.tiering.restore_steps.insert(record.step.clone());
                Ok(())
            }
            Record::DelegationToken(record) => self.set_delegation_token(record),
            Record::RemoveDelegationToken(record) => self.remove_delegation_token(record),
            Record::BeginTransaction(_) | Record::EndTransaction(_) | Record::AbortTransaction(_) => {
                contradiction("a metadata transaction marker is nested in another transaction".to_owned())
            }
        }
    }

    fn register_broker(&mut self, record: &RegisterBrokerRecord) -> RecordApplyResult {
        let broker = records::broker_from_record(record)?;
        if let Some(old) = self
            .brokers
            .get(&broker.id)
            .filter(|old| old.epoch >= broker.epoch)
        {
            return contradiction(format!(
                "broker {} registers with epoch {}, but already had epoch {}",
                broker.id, broker.epoch, old.epoch
            ));
        }
        self.brokers.insert(broker.id, Arc::new(broker));
        Ok(())
    }

    /// The mutable registration of the broker with exactly this epoch.
    fn broker_mut(&mut self, id: i32, epoch: i64) -> Result<&mut BrokerRegistration, RecordApplyError> {
        let id = records::broker_id(id)?;
        let Some(broker) = self.brokers.get_mut(&id) else {
            return contradiction(format!("broker {id} is not registered"));
        };
        if broker.epoch != BrokerEpoch(epoch) {
            return contradiction(format!("broker {id} has epoch {}, not {epoch}", broker.epoch));
        }
        Ok(Arc::make_mut(broker))
    }

    fn change_broker(&mut self, record: &BrokerChangeRecord) -> RecordApplyResult {
        let broker = self.broker_mut(record.broker_id, record.broker_epoch)?;
        if let Some(fenced) = record.fenced {
            broker.fenced = fenced;
        }
        if let Some(leaving) = record.in_controlled_shutdown {
            broker.in_controlled_shutdown = leaving;
        }
        if let Some(online) = &record.log_dirs {
            broker.log_dirs = records::directories(&online.ids)?;
        }
        Ok(())
    }

    fn unregister_broker(&mut self, record: &UnregisterBrokerRecord) -> RecordApplyResult {
        let id = self.broker_mut(record.broker_id, record.broker_epoch)?.id;
        self.brokers.remove(&id);
        Ok(())
    }

    fn create_topic(&mut self, record: &TopicRecord) -> RecordApplyResult {
        let id = records::topic_id(&record.topic_id)?;
        let name = TopicName::new(&record.name).map_err(|error| error.to_string())?;
        if self.topics.contains_key(&id)
            || self.undelete.topics.contains_key(&id)
            || self.topic_ids.contains_key(&name)
        {
            return contradiction(format!("topic {name} ({id}) already exists"));
        }
        self.topic_ids.insert(name.clone(), id);
        let partitions = OrdMap::new();
        self.topics.insert(id, Arc::new(Topic { id, name, partitions }));
        Ok(())
    }

    fn create_partition(&mut self, record: &PartitionRecord) -> RecordApplyResult {
        let tp = records::topic_partition(&record.topic_id, record.partition)?;
        let partition = records::partition_from_record(record)?;
        if let Err(what) = partition.check() {
            return contradiction(format!("{tp}: {what}"));
        }
        let Some(topic) = self.topics.get_mut(&tp.topic_id) else {
            return contradiction(format!("topic {} of {tp} does not exist", tp.topic_id));
        };
        if usize::try_from(record.partition) != Ok(topic.partitions.len()) {
            return contradiction(format!("{tp} is not the topic's next partition"));
        }
        index_replicas(&mut self.partitions_by_broker, tp, &partition.replicas);
        self.replica_counts.add(&partition);
        self.leader_counts.add(&partition);
        if partition.is_reassigned() {
            self.reassigned.insert(tp);
        }
        if let Some(origin) = &record.origin {
            self.assignment_origins
                .insert(tp, AssignmentOrigin::from_record(origin));
        }
        if let Some(epoch) = record.log_reset_epoch {
            self.log_resets.insert(tp, LeaderEpoch(epoch));
        }
        Arc::make_mut(topic)
            .partitions
            .insert(tp.partition, Arc::new(partition));
        if let Some(election) = &record.election {
            self.set_election(tp, election);
        }
        Ok(())
    }

    fn change_partition(&mut self, record: &PartitionChangeRecord) -> RecordApplyResult {
        let tp = records::topic_partition(&record.topic_id, record.partition)?;
        let Some(slot) = self
            .topics
            .get_mut(&tp.topic_id)
            .and_then(|topic| Arc::make_mut(topic).partitions.get_mut(&tp.partition))
        else {
            return contradiction(format!("partition {tp} does not exist"));
        };
        let old = Arc::clone(slot);
        let new = changed_partition(&old, record).map_err(|error| error.of(tp))?;
        if new.replicas != old.replicas {
            unindex_replicas(&mut self.partitions_by_broker, tp, &old.replicas);
            index_replicas(&mut self.partitions_by_broker, tp, &new.replicas);
        }
        if new.replicas != old.replicas || new.directories != old.directories {
            self.replica_counts.remove(&old);
            self.replica_counts.add(&new);
        }
        self.leader_counts.remove(&old);
        self.leader_counts.add(&new);
        if new.is_reassigned() {
            self.reassigned.insert(tp);
        } else if old.is_reassigned() {
            self.reassigned.remove(&tp);
        }
        if let Some(origin) = &record.origin {
            self.assignment_origins
                .insert(tp, AssignmentOrigin::from_record(origin));
        } else if (new.replicas != old.replicas || new.removing != old.removing)
            && new.target() != old.target()
        {
            // An older controller changed the target, so the recorded origin no longer describes it.
            self.assignment_origins.remove(&tp);
        }
        if record.unclean && new.leader.is_some_and(|leader| !old.replicas.contains(&leader)) {
            self.log_resets.insert(tp, new.leader_epoch);
        }
        *slot = Arc::new(new);
        if let Some(election) = &record.election {
            self.set_election(tp, election);
        }
        Ok(())
    }

    fn remove_topic(&mut self, record: &RemoveTopicRecord) -> RecordApplyResult {
        let id = records::topic_id(&record.topic_id)?;
        if let Some(topic) = self.topics.get(&id) {
            let configs = self.configs.get(&ConfigResource::Topic(topic.name.clone()));
            self.remove_table_with_topic(id, &configs.cloned().unwrap_or_default());
        }
        self.detach_topic(id)?;
        self.undelete.markers.remove(&id);
        self.deleted_topics.insert(id);
        Ok(())
    }

    /// Removes a topic from everything that clients and replicas see.
    pub(crate) fn detach_topic(&mut self, id: TopicId) -> RecordApplyResult {
        let Some(topic) = self.topics.remove(&id) else {
            return contradiction(format!("topic {id} does not exist"));
        };
        for (&index, partition) in &topic.partitions {
            let tp = TopicPartition::new(id, index);
            unindex_replicas(&mut self.partitions_by_broker, tp, &partition.replicas);
            self.replica_counts.remove(partition);
            self.leader_counts.remove(partition);
            self.reassigned.remove(&tp);
            self.assignment_origins.remove(&tp);
            self.log_resets.remove(&tp);
            self.elections.remove(&tp);
        }
        self.topic_ids.remove(&topic.name);
        self.mirrors.remove_topic(id, topic.name.as_str());
        self.tiering.remove_topic(id);
        self.configs.remove(&ConfigResource::Topic(topic.name.clone()));
        Ok(())
    }

    fn set_config(&mut self, record: &ConfigRecord) -> RecordApplyResult {
        let resource = records::resource_from_record(record.resource_type, &record.resource_name)?;
        match &record.value {
            Some(value) => {
                let keys = self.configs.entry(resource).or_default();
                keys.insert(record.key.clone(), value.clone());
            }
            None => {
                if let Some(keys) = self.configs.get_mut(&resource) {
                    keys.remove(&record.key);
                    if keys.is_empty() {
                        self.configs.remove(&resource);
                    }
                }
            }
        }
        Ok(())
    }

    fn allocate_producer_id_block(&mut self, record: &ProducerIdsRecord) -> RecordApplyResult {
        let next = ProducerId(record.next_producer_id);
        if next < self.next_producer_id {
            return contradiction(format!(
                "next producer id {next} is below {}",
                self.next_producer_id
            ));
        }
        self.next_producer_id = next;
        Ok(())
    }

    fn finalize_feature(&mut self, record: &FeatureRecord) -> RecordApplyResult {
        let FeatureRecord { name, level } = record;
        let known = features::SUPPORTED.iter().find(|known| known.name == name);
        let known = known.map_or(0, |known| known.max);
        if *level > i32::from(known) {
            // Later entries may use formats that require this level.
            return Err(RecordApplyError::Unreadable(RecordDecodeError::Newer(
                ApplyError::FeatureLevel {
                    feature: name.clone(),
                    level: *level,
                    known,
                },
            )));
        }
        let level =
            i16::try_from(*level).map_err(|_| format!("feature {name:?} cannot have level {level}"))?;
        if name == features::METADATA_VERSION
            && self.metadata_version() < RECORDS_UNCLEAN_ELECTIONS
            && level >= RECORDS_UNCLEAN_ELECTIONS
        {
            // A replica outside the ISR may have missed an unclean election, which lower levels do not record.
            self.assume_unclean_elections(|partition| partition.isr.len() < partition.replicas.len());
        }
        if level == 0 {
            self.features.remove(name);
        } else {
            self.features.insert(name.clone(), level);
        }
        Ok(())
    }

    fn change_acl(&mut self, record: &AclRecord) -> RecordApplyResult {
        let acl = access::acl_from_record(record.acl.as_ref())?;
        let changed = if record.removed {
            self.mirrors.orphaned_acls.remove(&acl);
            self.acls.remove(&acl)
        } else {
            self.acls.insert(&acl)
        };
        if changed {
            self.undelete.on_acl_changed(&acl);
            Ok(())
        } else {
            let so = if record.removed { "not" } else { "already" };
            contradiction(format!("the ACL is {so} present: {acl}"))
        }
    }

    fn set_credential(&mut self, record: &ScramCredentialRecord) -> RecordApplyResult {
        let key = (record.user.clone(), access::mechanism(record.mechanism)?);
        match &record.credential {
            Some(credential) => {
                let credential = access::credential_from_record(credential);
                self.scram_credentials.insert(key, credential);
            }
            None => {
                self.scram_credentials.remove(&key);
            }
        }
        Ok(())
    }

    fn set_quota(&mut self, record: &ClientQuotaRecord) -> RecordApplyResult {
        let entity = access::entity_from_record(record.entity.as_ref());
        let key = access::quota_key(&record.key)?;
        if let Some(value) = record.value {
            self.client_quotas.entry(entity).or_default().insert(key, value);
        } else if let Some(values) = self.client_quotas.get_mut(&entity) {
            values.remove(&key);
            if values.is_empty() {
                self.client_quotas.remove(&entity);
            }
        }
        Ok(())
    }

    fn set_cluster_id(&mut self, record: &ClusterRecord, source: LogEntryOrSnapshot) -> RecordApplyResult {
        let id = ClusterId::new(&record.cluster_id).map_err(|error| error.to_string())?;
        let lineage = records::lineage_from_record(record, source)?;
        if let Some(known) = self.cluster_id.as_ref().filter(|known| **known != id) {
            return contradiction(format!("the cluster id {known} cannot change to {id}"));
        }
        match (self.lineage, lineage) {
            (Some(known), Some(new)) if known.id != new.id => {
                return contradiction(format!(
                    "the metadata log's unique id (lineage) {} cannot change to {}",
                    known.id, new.id
                ));
            }
            (None, Some(new)) => self.lineage = Some(new),
            _ => {}
        }
        self.cluster_id = Some(id);
        self.rest_proxy_by_default |= record.rest_proxy_by_default;
        Ok(())
    }
}

impl RecordApplyError {
    /// Adds the partition to the error message.
    fn of(self, tp: TopicPartition) -> Self {
        match self {
            Self::Unreadable(RecordDecodeError::Damaged(what)) => format!("{tp}: {what}").into(),
            Self::Unreadable(newer) => Self::Unreadable(newer),
            Self::Contradiction(what) => Self::Contradiction(format!("{tp}: {what}")),
        }
    }
}

/// Rejects an entry that this version cannot read. A message without a version decodes to version 0.
pub(crate) fn check_version(offset: Offset, entry: &MetadataEntry) -> Result<(), ApplyError> {
    match entry.format_version {
        1..=METADATA_FORMAT_VERSION => Ok(()),
        0 => Err(ApplyError::Damaged {
            offset,
            what: "the entry has no format version".to_owned(),
        }),
        found => Err(ApplyError::FormatVersion {
            offset,
            found,
            supported: METADATA_FORMAT_VERSION,
        }),
    }
}

/// The partition after one change. The partition epoch is always incremented, the leader epoch only if the record says
/// so.
fn changed_partition(
    old: &PartitionRegistration,
    change: &PartitionChangeRecord,
) -> Result<PartitionRegistration, RecordApplyError> {
    let ids = |ids: &Option<protocol::grpc::v1::BrokerIds>, old: &Vec<BrokerId>| match ids {
        Some(ids) => records::brokers(&ids.ids),
        None => Ok(old.clone()),
    };
    let epoch_end = || RecordApplyError::Contradiction("the partition's epochs are exhausted".to_owned());
    let new = PartitionRegistration {
        replicas: ids(&change.replicas, &old.replicas)?,
        directories: if change.directories.is_empty() {
            old.directories.clone()
        } else {
            records::directories(&change.directories)?
        },
        isr: ids(&change.isr, &old.isr)?,
        elr: ids(&change.elr, &old.elr)?,
        leader: match change.leader {
            Some(id) => records::leader(id)?,
            None => old.leader,
        },
        leader_epoch: if change.bump_leader_epoch {
            LeaderEpoch(old.leader_epoch.get().checked_add(1).ok_or_else(epoch_end)?)
        } else {
            old.leader_epoch
        },
        partition_epoch: PartitionEpoch(old.partition_epoch.get().checked_add(1).ok_or_else(epoch_end)?),
        adding: ids(&change.adding_replicas, &old.adding)?,
        removing: ids(&change.removing_replicas, &old.removing)?,
    };
    if new.leader != old.leader && !change.bump_leader_epoch {
        return contradiction("the partition's leader changes without a new leader epoch".to_owned());
    }
    new.check().map_err(RecordApplyError::Contradiction)?;
    Ok(new)
}

/// Maps each broker to the partitions that it has replicas of. Brokers without replicas have no entry.
type PartitionsByBroker = OrdMap<BrokerId, OrdSet<TopicPartition>>;

fn index_replicas(index: &mut PartitionsByBroker, tp: TopicPartition, replicas: &[BrokerId]) {
    for &id in replicas {
        index.entry(id).or_default().insert(tp);
    }
}

fn unindex_replicas(index: &mut PartitionsByBroker, tp: TopicPartition, replicas: &[BrokerId]) {
    for id in replicas {
        if let Some(partitions) = index.get_mut(id) {
            partitions.remove(&tp);
            if partitions.is_empty() {
                index.remove(id);
            }
        }
    }
}
