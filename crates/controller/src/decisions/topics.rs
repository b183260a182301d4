//! Creates and deletes topics, and adds partitions.

use std::collections::BTreeSet;

use metadata::configs::default_replication::{configured_factor, default_factor, is_user_topic};
use metadata::{
    AssignmentOrigin, ClusterImage, ConfigResource, PartitionRegistration,
    configs::{
        ConfigScope, NodeDefaults, TopicSettings, audit_topic, describe, is_protected_from_deletion,
        min_insync_replicas, node_keys, node_setting,
        policies::{PolicyCheck, TopicPolicy, TopicState},
        stored_value, to_kafka_form, topic_keys, undelete_period_ms,
    },
    records,
};
use protocol::{
    BrokerId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId, TopicName, TopicPartition,
    grpc::v1::{
        ConfigEntry, CreatePartitionsRequest, CreateTopicsRequest, CreatedTopic, DeleteTopicsRequest,
        DeletedTopic, FactorOrigin, MetadataRecord, MoveReason, NamedError, NewPartitions, NewTopic,
        RemoveTopicRecord, ReplicaAssignment, TopicRef, metadata_record::Record,
    },
};

use super::{
    ControllerResult, DecisionContext, ReplicaPlacer, TopicError, internal_topics, kafka_error, success,
};

/// The maximum number of partitions that one request may create, as in Kafka.
pub const MAX_PARTITIONS_PER_REQUEST: usize = 10_000;

/// The name under which tools see the metadata log. No topic may have it.
pub(super) const METADATA_TOPIC: &str = "__cluster_metadata";

/// The internal topics, which the coordinators create when they first need them.
const INTERNAL_TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];

/// Creates the request's topics, each separately, so that a rejected topic does not affect the others. `seed` breaks
/// placement ties, and `fresh_id` returns a new random id on each call. With `validate_only`, the response is the same
/// but nothing is created.
pub fn create_topics(
    view: DecisionContext<'_>,
    request: &CreateTopicsRequest,
    seed: u64,
    fresh_id: &mut dyn FnMut() -> TopicId,
) -> ControllerResult<Vec<CreatedTopic>> {
    let mut working = TopicRequestWorkingState::new(view, seed);
    working.policies = (!request.is_restore).then(|| PolicyCheck::new(view.defaults));
    let named_twice = repeated(request.topics.iter().map(|topic| topic.name.as_str()));
    let results = request.topics.iter().map(|requested_change| {
        let new_records = if named_twice.contains(requested_change.name.as_str()) {
            Err(TopicError::NamedTwice)
        } else {
            create_topic(&mut working, requested_change, request.auto_create, fresh_id)
        };
        new_records.unwrap_or_else(|error| CreatedTopic {
            name: requested_change.name.clone(),
            error: Some(kafka_error(&error)),
            topic_id: TopicId::ZERO.to_vec().into(),
            partitions: -1,
            replication_factor: -1,
            configs: Vec::new(),
            config_sources: Vec::new(),
        })
    });
    let reply = results.collect();
    working.outcome(request.validate_only, reply)
}

fn create_topic(
    working: &mut TopicRequestWorkingState<'_>,
    requested_change: &NewTopic,
    auto_create: bool,
    fresh_id: &mut dyn FnMut() -> TopicId,
) -> Result<CreatedTopic, TopicError> {
    let name = TopicName::new(&requested_change.name)?;
    check_name(&working.image, working.view.defaults, &name, auto_create)?;
    let mut requested_change = requested_change.clone();
    if let Some(policy) = TopicPolicy::deciding(&working.image, &name).filter(|_| working.policies.is_some())
    {
        policy.fill_in_defaults(&mut requested_change, auto_create);
    }
    let requested_change = &requested_change;
    let resource = ConfigResource::Topic(name.clone());
    let mut config_records = Vec::new();
    for config in &requested_change.configs {
        let value = config
            .value
            .as_deref()
            .ok_or_else(|| TopicError::NullValue(config.key.clone()))?;
        let key = metadata::configs::stored_topic_key(&config.key);
        let value = stored_value(ConfigScope::Topic, key, value)?;
        config_records.push(records::config_record(&resource, key, Some(&value)));
    }
    let assignments = if requested_change.assignments.is_empty() {
        let configured = working.image.speculate(&config_records)?;
        working.place_new(requested_change, &name, &configured)?
    } else {
        working.check_count(requested_change.assignments.len())?;
        working.assigned_new(requested_change)?
    };
    // The cluster cannot work without its internal topics, so they are exempt from the replica limit.
    if !INTERNAL_TOPICS.contains(&name.as_str()) {
        working.check_replica_limits(&assignments)?;
    }
    let id = fresh_id();
    let mut new_records = vec![records::topic_record(id, &name)];
    new_records.extend(config_records);
    if name.is_internal()
        && !requested_change
            .configs
            .iter()
            .any(|config| config.key == topic_keys::CLEANUP_POLICY.name)
    {
        // The topic is being created manually, before its coordinator does. It must not inherit the default, which is
        // `delete`.
        new_records.push(records::config_record(
            &resource,
            topic_keys::CLEANUP_POLICY.name,
            Some("compact"),
        ));
    }
    let configured = working.image.speculate(&new_records)?;
    if name.is_internal() {
        internal_topics::check_cleanup_policy(&working.image, &configured, working.view.defaults)?;
    }
    TopicSettings::check(&configured, &name, working.view.defaults)?;
    new_records.extend(super::tiering::records_for_config(
        &configured,
        &name,
        working.view.defaults,
    )?);
    let is_explicit = !requested_change.assignments.is_empty();
    let is_default = !is_explicit
        && requested_change.replication_factor == -1
        && configured_factor(&configured, working.view.defaults).is_none();
    let origin = if is_default || working.is_factor_capped {
        FactorOrigin::Cluster
    } else {
        FactorOrigin::Operator
    };
    new_records.extend(working.partition_records(&configured, id, 0, &assignments, is_explicit, origin));
    working.add(&name, new_records, assignments.len())?;
    let mut described = describe(&working.image, &resource, working.view.defaults);
    to_kafka_form(&resource, &mut described);
    Ok(CreatedTopic {
        name: requested_change.name.clone(),
        error: Some(success()),
        topic_id: id.to_vec().into(),
        partitions: assignments.len() as i32,
        replication_factor: assignments.first().map_or(0, Vec::len) as i32,
        config_sources: described.iter().map(|config| config.source as i32).collect(),
        configs: described
            .into_iter()
            .map(|config| ConfigEntry {
                key: config.name.into_owned(),
                value: config.value,
            })
            .collect(),
    })
}

pub(super) fn check_name(
    image: &ClusterImage,
    defaults: &NodeDefaults,
    name: &TopicName,
    auto_create: bool,
) -> Result<(), TopicError> {
    let reserved = name.as_str() == METADATA_TOPIC || auto_create && INTERNAL_TOPICS.contains(&name.as_str());
    if reserved {
        return Err(TopicError::Reserved(name.clone()));
    }
    if image.topic_ids.contains_key(name) {
        return Err(TopicError::Exists(name.clone()));
    }
    // Only a name with `.` or `_` can collide with another.
    if name.as_str().contains(['.', '_'])
        && image
            .topic_ids
            .keys()
            .any(|existing| name.collides_with(existing))
    {
        return Err(TopicError::Collides { name: name.clone() });
    }
    let has_same_letters = |existing: &&TopicName| existing.as_str().eq_ignore_ascii_case(name.as_str());
    if defaults.storage_ignores_case
        && let Some(existing) = image.topic_ids.keys().find(has_same_letters)
    {
        return Err(TopicError::CollidesInCase {
            name: name.clone(),
            existing: existing.clone(),
        });
    }
    Ok(())
}

/// Adds partitions to topics, deciding each topic separately.
pub fn create_partitions(
    view: DecisionContext<'_>,
    request: &CreatePartitionsRequest,
    seed: u64,
) -> ControllerResult<Vec<NamedError>> {
    let mut working = TopicRequestWorkingState::new(view, seed);
    working.policies = Some(PolicyCheck::new(view.defaults));
    let named_twice = repeated(request.topics.iter().map(|topic| topic.name.as_str()));
    let results = request.topics.iter().map(|requested_change| {
        let new_records = if named_twice.contains(requested_change.name.as_str()) {
            Err(TopicError::NamedTwice)
        } else if is_written_elsewhere(view.image, &requested_change.name) {
            Err(TopicError::Mirrored(requested_change.name.clone()))
        } else if is_schema_registry(&working.image, &requested_change.name) {
            Err(TopicError::Partitions(format!(
                "{} must keep its one partition, in which the schema registry orders its changes",
                requested_change.name
            )))
        } else {
            add_partitions(&mut working, requested_change)
        };
        NamedError {
            name: requested_change.name.clone(),
            error: Some(
                new_records
                    .err()
                    .map_or_else(success, |error| kafka_error(&error)),
            ),
        }
    });
    let reply = results.collect();
    working.outcome(request.validate_only, reply)
}

fn is_schema_registry(image: &ClusterImage, name: &str) -> bool {
    let topic = image.topic(name);
    topic.is_some_and(|topic| metadata::configs::is_registry_topic(image, &topic.name))
}

/// Whether the topic is a mirror, or is read-only because it is about to become one.
fn is_written_elsewhere(image: &ClusterImage, name: &str) -> bool {
    let mirrors = &image.mirrors;
    let id = image.topic_ids.get(name);
    id.is_some_and(|id| mirrors.unpromoted(*id).is_some() || mirrors.read_only_topics.contains(id))
}

/// The records that create one topic with the given id.
pub(super) fn new_topic_records(
    view: DecisionContext<'_>,
    topic: &NewTopic,
    id: TopicId,
    seed: u64,
) -> Result<Vec<MetadataRecord>, TopicError> {
    let mut working = TopicRequestWorkingState::new(view, seed);
    create_topic(&mut working, topic, false, &mut || id)?;
    Ok(working.records)
}

/// Like [`new_topic_records`], for a topic whose replication factor was capped at the number of brokers. It grows later.
pub(super) fn new_capped_topic_records(
    view: DecisionContext<'_>,
    topic: &NewTopic,
    id: TopicId,
    seed: u64,
) -> Result<Vec<MetadataRecord>, TopicError> {
    let mut working = TopicRequestWorkingState::new(view, seed);
    working.is_factor_capped = true;
    create_topic(&mut working, topic, false, &mut || id)?;
    Ok(working.records)
}

/// The records that add partitions to one topic, even if it is a mirror.
pub(super) fn new_partition_records(
    view: DecisionContext<'_>,
    partitions: &NewPartitions,
    seed: u64,
) -> Result<Vec<MetadataRecord>, TopicError> {
    let mut working = TopicRequestWorkingState::new(view, seed);
    add_partitions(&mut working, partitions)?;
    Ok(working.records)
}

fn add_partitions(
    working: &mut TopicRequestWorkingState<'_>,
    requested_change: &NewPartitions,
) -> Result<(), TopicError> {
    let topic = working
        .image
        .topic(&requested_change.name)
        .cloned()
        .ok_or_else(|| TopicError::UnknownName(requested_change.name.clone()))?;
    if INTERNAL_TOPICS.contains(&requested_change.name.as_str())
        || audit_topic::is_named(&working.image, &requested_change.name)
    {
        // The partition count determines which partition holds each group and transaction.
        return Err(TopicError::Partitions(format!(
            "the number of partitions of {} cannot be changed",
            requested_change.name
        )));
    }
    let present = topic.partitions.len();
    let wanted = usize::try_from(requested_change.count).unwrap_or(0);
    if wanted == present {
        return Err(TopicError::Partitions(format!(
            "topic already has {present} partitions"
        )));
    }
    let Some(more) = wanted.checked_sub(present) else {
        return Err(TopicError::Partitions(format!(
            "topic has {present} partitions; {} would not be an increase",
            requested_change.count
        )));
    };
    working.check_count(more)?;
    let held: Vec<_> = topic.partitions.values().map(|p| p.replicas.clone()).collect();
    let first = TopicPartition::new(topic.id, PartitionIndex(0));
    let mut replication_factor = working
        .image
        .partition(first)
        .map_or(1, |first| first.target().len());
    if working.image.has_default_factor(first)
        && requested_change.assignments.is_empty()
        && replication_factor > working.image.brokers_for_replicas()
    {
        replication_factor = working.default_factor(&working.image, &topic.name);
    }
    let assignments = if requested_change.assignments.is_empty() {
        let leader_racks = working.image.leader_racks(&requested_change.name);
        working
            .placer
            .place(&held, more, replication_factor, &leader_racks)
            .map_err(|error| TopicError::ReplicationFactor(error.to_string()))?
    } else {
        if requested_change.assignments.len() != more {
            return Err(TopicError::Assignment(format!(
                "{more} partitions are added, but {} replica assignments were given",
                requested_change.assignments.len()
            )));
        }
        let assigned = working.assigned(&requested_change.assignments)?;
        if assigned
            .iter()
            .any(|replicas| replicas.len() != replication_factor)
        {
            return Err(TopicError::Assignment(format!(
                "an assignment does not have the topic's {replication_factor} replicas"
            )));
        }
        assigned
    };
    working.check_replica_limits(&assignments)?;
    let image = working.image.clone();
    let is_explicit = !requested_change.assignments.is_empty();
    let origin = if is_explicit {
        FactorOrigin::Operator
    } else {
        image.partition_factor_origin(first)
    };
    let new_records = working.partition_records(&image, topic.id, present, &assignments, is_explicit, origin);
    working.add(&topic.name, new_records, more)
}

/// Deletes topics by name or by id. A topic that is created later under the same name is a different topic and is not
/// affected.
pub fn delete_topics(
    view: DecisionContext<'_>,
    request: &DeleteTopicsRequest,
) -> ControllerResult<Vec<DeletedTopic>> {
    let mut new_records = Vec::new();
    // Naming a topic once by name and once by id also counts as a duplicate. Neither deletion is carried out.
    let found = request.topics.iter().filter_map(|named| find(view, named).ok());
    let named_twice = repeated(found.map(|(id, _)| id));
    let results = request.topics.iter().map(|named| {
        let result = find(view, named).and_then(|(id, name)| {
            if named_twice.contains(&id) {
                Err(TopicError::NamedTwice)
            } else {
                deletion_record(view, id, &name).map(|record| (id, name, record))
            }
        });
        match result {
            Ok((id, name, record)) => {
                new_records.push(record);
                DeletedTopic {
                    name: name.to_string(),
                    topic_id: id.to_vec().into(),
                    error: Some(success()),
                }
            }
            Err(error) => DeletedTopic {
                name: named.name.clone(),
                topic_id: named.topic_id.clone(),
                error: Some(kafka_error(&error)),
            },
        }
    });
    let reply = results.collect();
    ControllerResult {
        records: new_records,
        reply,
    }
}

/// The record that deletes a topic, unless the topic is protected.
pub(super) fn deletion_record(
    view: DecisionContext<'_>,
    id: TopicId,
    name: &TopicName,
) -> Result<MetadataRecord, TopicError> {
    internal_topics::check_deletion(view, name)?;
    if audit_topic::is_protected(view.image, name.as_str()) {
        return Err(TopicError::Audit(name.clone()));
    }
    if is_protected_from_deletion(view.image, name) {
        return Err(TopicError::Protected(name.clone()));
    }
    // The coordinators create their topics again at once, and older state would contradict what they have done since.
    Ok(
        if undelete_period_ms(view.image, view.defaults) > 0 && !name.is_internal() {
            metadata::undelete::retain_record(view.image, id)
        } else {
            records::record(Record::RemoveTopic(RemoveTopicRecord {
                topic_id: id.to_vec().into(),
            }))
        },
    )
}

pub(super) fn find(view: DecisionContext<'_>, named: &TopicRef) -> Result<(TopicId, TopicName), TopicError> {
    if !node_setting(view.image, view.defaults, node_keys::DELETE_TOPIC_ENABLE) {
        return Err(TopicError::DeletionDisabled);
    }
    let topic = if named.name.is_empty() {
        let id = TopicId::from_slice(&named.topic_id).unwrap_or_default();
        let found = view.image.topics.get(&id);
        found.ok_or_else(|| TopicError::UnknownId(id.to_string()))?
    } else {
        let found = view.image.topic(&named.name);
        found.ok_or_else(|| TopicError::UnknownName(named.name.clone()))?
    };
    Ok((topic.id, topic.name.clone()))
}

fn repeated<T: Ord + Copy>(named: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    named.filter(|name| !seen.insert(*name)).collect()
}

/// The working state of one request. Each topic is decided on an image that includes the request's earlier topics.
struct TopicRequestWorkingState<'a> {
    view: DecisionContext<'a>,
    image: ClusterImage,
    placer: ReplicaPlacer<'a>,
    records: Vec<MetadataRecord>,
    partitions: usize,
    /// `None` for mirrors, restores and the audit topic, which a topic policy must never block or change.
    policies: Option<PolicyCheck<'a>>,
    /// Whether the request's replication factor is the number of brokers, and nobody's choice.
    is_factor_capped: bool,
}

impl<'a> TopicRequestWorkingState<'a> {
    fn new(view: DecisionContext<'a>, seed: u64) -> Self {
        Self {
            view,
            image: view.image.clone(),
            placer: ReplicaPlacer::new(view, seed),
            records: Vec::new(),
            partitions: 0,
            policies: None,
            is_factor_capped: false,
        }
    }

    /// Accepts the records that create or extend a topic, unless a topic policy rejects their result.
    fn add(
        &mut self,
        topic: &TopicName,
        records: Vec<MetadataRecord>,
        partitions: usize,
    ) -> Result<(), TopicError> {
        let next = self.image.speculate(&records)?;
        if let Some(policies) = &mut self.policies {
            let [before, after] = [&self.image, &next].map(|image| TopicState::of(image, topic));
            policies.check(topic, &before, &after)?;
        }
        self.image = next;
        self.records.extend(records);
        self.partitions += partitions;
        Ok(())
    }

    fn outcome<R>(self, validate_only: bool, reply: R) -> ControllerResult<R> {
        ControllerResult {
            records: if validate_only { Vec::new() } else { self.records },
            reply,
        }
    }

    /// Rejects a partition count that exceeds the limit per request, alone or together with the earlier topics.
    fn check_count(&self, partitions: usize) -> Result<(), TopicError> {
        if partitions > MAX_PARTITIONS_PER_REQUEST {
            return Err(TopicError::Partitions(format!(
                "{partitions} partitions exceed the limit of {MAX_PARTITIONS_PER_REQUEST} per request"
            )));
        }
        if self.partitions + partitions > MAX_PARTITIONS_PER_REQUEST {
            return Err(TopicError::TooMany(MAX_PARTITIONS_PER_REQUEST));
        }
        Ok(())
    }

    /// Rejects assignments that would exceed a broker's replica limit.
    fn check_replica_limits(&self, assignments: &[Vec<BrokerId>]) -> Result<(), TopicError> {
        Ok(self.view.replica_limits.check(&self.image, assignments)?)
    }

    fn default_number(&self, key: &str) -> usize {
        let value = self.view.defaults.value_or_default(key);
        value.and_then(|value| value.trim().parse().ok()).unwrap_or(1)
    }

    /// The replication factor that the cluster chooses for a topic whose settings are in `image`.
    fn default_factor(&self, image: &ClusterImage, topic: &TopicName) -> usize {
        let live = image
            .brokers
            .keys()
            .filter(|&&id| image.takes_replicas(id) && self.view.is_eligible(id));
        default_factor(
            image,
            self.view.defaults,
            topic,
            image.brokers_for_replicas(),
            live.count(),
        )
    }

    /// Places a new topic by number of partitions and replication factor. `configured` has its settings.
    fn place_new(
        &mut self,
        requested_change: &NewTopic,
        name: &TopicName,
        configured: &ClusterImage,
    ) -> Result<Vec<Vec<BrokerId>>, TopicError> {
        let replication_factor = match requested_change.replication_factor {
            -1 => configured_factor(configured, self.view.defaults)
                .unwrap_or_else(|| self.default_factor(configured, name)),
            factor if factor > 0 => factor as usize,
            factor => {
                return Err(TopicError::ReplicationFactor(format!(
                    "replication factor {factor} must be larger than 0, or -1 for the default"
                )));
            }
        };
        let partitions = match requested_change.partitions {
            -1 => self.default_number(node_keys::NUM_PARTITIONS.name),
            count if count > 0 => count as usize,
            count => {
                return Err(TopicError::Partitions(format!(
                    "number of partitions {count} must be larger than 0, or -1 for the default"
                )));
            }
        };
        self.check_count(partitions)?;
        self.placer
            .place(
                &[],
                partitions,
                replication_factor,
                &configured.leader_racks(name.as_str()),
            )
            .map_err(|error| TopicError::ReplicationFactor(error.to_string()))
    }

    /// Takes a new topic's assignment from the request.
    fn assigned_new(&self, requested_change: &NewTopic) -> Result<Vec<Vec<BrokerId>>, TopicError> {
        if requested_change.replication_factor != -1 {
            return Err(TopicError::Contradiction(
                "the replication factor must be -1 if a replica assignment is given",
            ));
        }
        if requested_change.partitions != -1 {
            return Err(TopicError::Contradiction(
                "the number of partitions must be -1 if a replica assignment is given",
            ));
        }
        let mut assignments = requested_change.assignments.clone();
        assignments.sort_by_key(|assignment| assignment.partition);
        let consecutive = assignments
            .iter()
            .enumerate()
            .all(|(i, assignment)| usize::try_from(assignment.partition) == Ok(i));
        if !consecutive {
            return Err(TopicError::Assignment(
                "the partitions of an assignment must be 0, 1, 2 and so on".to_owned(),
            ));
        }
        self.assigned(&assignments)
    }

    /// Validates a request's explicit replica assignments against the registered brokers and against each other.
    fn assigned(&self, assignments: &[ReplicaAssignment]) -> Result<Vec<Vec<BrokerId>>, TopicError> {
        let mut placed: Vec<Vec<BrokerId>> = Vec::with_capacity(assignments.len());
        for assignment in assignments {
            let replicas: Vec<_> = assignment.brokers.iter().copied().map(BrokerId).collect();
            let reject = |what: String| {
                Err(TopicError::Assignment(format!(
                    "partition {}: {what}",
                    assignment.partition
                )))
            };
            if replicas.is_empty() {
                return reject("the replica list is empty".to_owned());
            }
            if replicas.iter().collect::<BTreeSet<_>>().len() != replicas.len() {
                return reject("a broker appears twice in the replica list".to_owned());
            }
            let unknown = replicas.iter().find(|id| !self.image.brokers.contains_key(*id));
            if let Some(unknown) = unknown {
                return reject(format!("broker {unknown} is not registered"));
            }
            if let Some(id) = replicas
                .iter()
                .find(|&&id| metadata::configs::cordons::covers_broker(&self.image, id))
            {
                return reject(format!(
                    "all log directories of broker {id} are in cordoned.log.dirs"
                ));
            }
            if !replicas.iter().any(|&id| self.view.is_eligible(id)) {
                return reject("all assigned brokers are fenced or shutting down".to_owned());
            }
            if placed.first().is_some_and(|first| first.len() != replicas.len()) {
                return reject("its number of replicas differs from the first partition's".to_owned());
            }
            placed.push(replicas);
        }
        Ok(placed)
    }

    /// Builds the records of new partitions, starting at index `first`. `image` must already have the topic and its
    /// configuration.
    ///
    /// Only live replicas start in the ISR. If they are fewer than `min.insync.replicas`, the others start in the ELR.
    /// Nothing can be acknowledged until the ISR is large enough, so the ELR members lack no records, and the partition
    /// survives the loss of its only live disk. Replicas that the request assigned explicitly are pinned, so that the
    /// balancer does not move them.
    fn partition_records(
        &mut self,
        image: &ClusterImage,
        topic: TopicId,
        first: usize,
        assignments: &[Vec<BrokerId>],
        is_explicit: bool,
        chosen_by: FactorOrigin,
    ) -> Vec<MetadataRecord> {
        let factor = match image.topics.get(&topic) {
            Some(topic) if !is_user_topic(&topic.name) => image.factor_origin_at_creation(topic),
            _ => chosen_by,
        };
        let mut new_records = Vec::with_capacity(assignments.len());
        for (index, replicas) in (first..).zip(assignments) {
            let tp = TopicPartition::new(topic, PartitionIndex(index as i32));
            let isr: Vec<_> = replicas
                .iter()
                .copied()
                .filter(|&id| self.view.is_eligible(id))
                .collect();
            let mut partition = PartitionRegistration {
                directories: replicas.iter().map(|&id| self.placer.directory(id, tp)).collect(),
                replicas: replicas.clone(),
                leader: isr.first().copied(),
                isr,
                elr: Vec::new(),
                leader_epoch: LeaderEpoch::ZERO,
                partition_epoch: PartitionEpoch::ZERO,
                adding: Vec::new(),
                removing: Vec::new(),
            };
            let enough = image
                .topics
                .get(&topic)
                .map_or(1, |topic| min_insync_replicas(image, &topic.name, &partition));
            if partition.isr.len() < enough {
                let others = replicas.iter().filter(|id| !partition.isr.contains(id));
                partition.elr = others.copied().collect();
            }
            let origin = AssignmentOrigin {
                reason: MoveReason::Created,
                pinned: if is_explicit { replicas.clone() } else { Vec::new() },
                named_while_drained: Vec::new(),
                factor,
            };
            let mut record = records::partition_record(tp, &partition);
            if let Some(Record::Partition(created)) = &mut record.record {
                created.origin = Some(origin.to_record());
            }
            new_records.push(record);
        }
        new_records
    }
}
