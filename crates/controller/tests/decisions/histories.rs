//! Random histories of a cluster, checked against a model of which replicas have every acknowledged record.
//!
//! The model knows what the controller cannot: with enough replicas in sync, the high watermark may advance at any
//! moment, and then exactly the in-sync replicas have all records. Every member of the ISR or ELR must have all records
//! at all times, which is what makes a clean election safe (KIP-966).

use std::collections::{BTreeMap, BTreeSet};

use controller::decisions::{self, MonotonicTime, ProbeResult, ReportedLogs, SessionAction, SessionTracker};
use metadata::{PartitionRegistration, configs::min_insync_replicas};
use proptest::prelude::*;
use protocol::{
    BrokerEpoch, BrokerId, DirectoryId, ErrorCode, IncarnationId, Offset, TopicPartition,
    grpc::v1::{
        AlterConfig, AlterConfigsRequest, AlterConfigsResource, AlterPartitionReassignmentsRequest,
        AlterReassignment, AssignDirectoriesRequest, BrokerIds, ConfigOp, ConfigResourceType,
        CreatePartitionsRequest, DamagedPartition, DeleteTopicsRequest, DirectoryAssignment, DirectoryRuns,
        ElectLeadersRequest, NewPartitions, PartitionRef, ReplicaLogOutline, ReplicaLogReport, TopicRef,
    },
};

use super::cluster::{Cluster, b, code, dir};

const BROKERS: i32 = 4;
/// Log directories of each broker.
const DIRECTORIES: usize = 2;

/// How a broker comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Return {
    Whole,
    /// With an empty disk in place of this one, which is kept for later.
    Blank(usize),
    /// With a disk that was kept earlier: one that was missing, or a stale copy.
    Exchanged(usize, usize),
    /// It registers, and dies before it records its broker epoch.
    Immediate,
    /// Without this directory, which may be back the next time.
    Offline(usize),
    Booted,
    Damaged,
}

#[derive(Clone, Debug)]
enum Event {
    Register(i32, Return),
    Fence(i32),
    Unfence(i32),
    Shutdown(i32),
    Unregister(i32),
    FailReplicas(i32),
    /// The broker's failed replicas become usable again.
    RecoverReplicas(i32),
    FailDirectory(i32, usize),
    /// A directory is copied and the copy is kept, and then the broker restarts. A copy made since the last start could
    /// not be distinguished from the directory.
    Backup(i32, usize),
    /// A replica moves to another directory of its broker.
    Assign {
        broker: i32,
        replica: usize,
        directory: usize,
    },
    Acknowledge,
    SetIsr {
        topic: usize,
        isr: u8,
    },
    /// The partition is reassigned to these replicas, or back to its original ones.
    Reassign {
        topic: usize,
        target: Option<(u8, usize)>,
    },
    Elect,
    Rebalance(usize),
    CreateTopic {
        replicas: u8,
        min_isr: u8,
        cached: bool,
    },
    AddPartition(usize),
    DeleteTopic(usize),
    MinIsr {
        topic: Option<usize>,
        value: Option<u8>,
    },
}

fn event() -> impl Strategy<Value = Event> {
    let broker = 1..=BROKERS;
    let way = prop_oneof![
        6 => Just(Return::Whole),
        2 => (0..DIRECTORIES).prop_map(Return::Blank),
        4 => (0..DIRECTORIES, 0..4usize).prop_map(|(at, which)| Return::Exchanged(at, which)),
        1 => Just(Return::Immediate),
        2 => (0..DIRECTORIES).prop_map(Return::Offline),
        2 => Just(Return::Booted),
        1 => Just(Return::Damaged),
    ];
    prop_oneof![
        8 => (broker.clone(), way).prop_map(|(id, way)| Event::Register(id, way)),
        6 => broker.clone().prop_map(Event::Fence),
        16 => broker.clone().prop_map(Event::Unfence),
        2 => broker.clone().prop_map(Event::Shutdown),
        1 => broker.clone().prop_map(Event::Unregister),
        2 => broker.clone().prop_map(Event::FailReplicas),
        2 => broker.clone().prop_map(Event::RecoverReplicas),
        2 => (broker.clone(), 0..DIRECTORIES).prop_map(|(id, at)| Event::FailDirectory(id, at)),
        2 => (broker.clone(), 0..DIRECTORIES).prop_map(|(id, at)| Event::Backup(id, at)),
        3 => (broker, 0..4usize, 0..DIRECTORIES)
            .prop_map(|(broker, replica, directory)| Event::Assign { broker, replica, directory }),
        16 => Just(Event::Acknowledge),
        24 => (0..4usize, any::<u8>()).prop_map(|(topic, isr)| Event::SetIsr { topic, isr }),
        12 => (0..4usize, proptest::option::weighted(0.8, (1..16u8, 0..4usize)))
            .prop_map(|(topic, target)| Event::Reassign { topic, target }),
        2 => Just(Event::Elect),
        2 => (0..3usize).prop_map(Event::Rebalance),
        4 => (1..16u8, 0..4u8, any::<bool>())
            .prop_map(|(replicas, min_isr, cached)| Event::CreateTopic { replicas, min_isr, cached }),
        1 => (0..4usize).prop_map(Event::AddPartition),
        1 => (0..4usize).prop_map(Event::DeleteTopic),
        3 => (proptest::option::of(0..4usize), proptest::option::of(1..4u8))
            .prop_map(|(topic, value)| Event::MinIsr { topic, value }),
    ]
}

/// A log directory, or a copy of one: then both have the same id.
#[derive(Clone, Debug)]
struct Disk {
    /// A number that distinguishes the disk from its copies.
    number: u128,
    id: DirectoryId,
    /// The broker epoch that is recorded on the disk.
    epoch: BrokerEpoch,
    /// The processes that may have registered since the epoch was recorded.
    runs: Vec<IncarnationId>,
}

/// The cluster and what the controller cannot see.
struct World {
    cluster: Cluster,
    names: usize,
    disks: u128,
    /// Which disks have every acknowledged record.
    complete: BTreeMap<TopicPartition, BTreeSet<(BrokerId, u128)>>,
    /// Replicas that failed and wait for a restart.
    failed: BTreeSet<(BrokerId, TopicPartition)>,
    /// Topics that are acknowledged from the page cache.
    cached: BTreeSet<protocol::TopicId>,
    dirs: BTreeMap<i32, [Disk; DIRECTORIES]>,
    /// The disks that were removed from a broker and may return.
    put_by: Vec<(i32, usize, Disk)>,
    /// Brokers with a directory that failed, or could not be used at the start.
    troubled: BTreeSet<BrokerId>,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            cluster: Cluster::new(),
            names: 0,
            disks: 0,
            complete: BTreeMap::new(),
            failed: BTreeSet::new(),
            cached: BTreeSet::new(),
            dirs: BTreeMap::new(),
            put_by: Vec::new(),
            troubled: BTreeSet::new(),
        };
        for id in 1..=BROKERS {
            let blank = [world.blank(), world.blank()];
            world.dirs.insert(id, blank);
            world.register(id, Return::Whole);
            world.cluster.unfence(id);
        }
        world
    }

    fn blank(&mut self) -> Disk {
        self.disks += 1;
        Disk {
            number: self.disks,
            id: dir(self.disks),
            epoch: BrokerEpoch(-1),
            runs: Vec::new(),
        }
    }

    /// The disk that holds a replica, if the broker has that disk.
    fn disk_of(&self, id: BrokerId, tp: TopicPartition) -> Option<u128> {
        let directory = self.cluster.partition(tp).directory_of(id)?;
        let disk = self.dirs[&id.get()].iter().find(|disk| disk.id == directory)?;
        self.is_online(id, tp).then_some(disk.number)
    }

    fn partitions(&self) -> Vec<TopicPartition> {
        let topics = self.cluster.image.topics.iter();
        topics
            .flat_map(|(&id, topic)| topic.partitions.keys().map(move |&p| TopicPartition::new(id, p)))
            .collect()
    }

    fn nth_topic(&self, n: usize) -> Option<(protocol::TopicId, String)> {
        let topic = self.cluster.image.topics.values().nth(n)?;
        Some((topic.id, topic.name.to_string()))
    }

    fn replicas_of(&self, id: BrokerId) -> Vec<TopicPartition> {
        let held = self.cluster.image.partitions_by_broker.get(&id);
        held.into_iter().flatten().copied().collect()
    }

    /// Records that the broker's replica of the partition no longer has every acknowledged record.
    fn forget(&mut self, id: BrokerId, tp: TopicPartition) {
        let numbers = self.dirs[&id.get()].each_ref().map(|disk| disk.number);
        if let Some(complete) = self.complete.get_mut(&tp) {
            complete.retain(|(holder, disk)| *holder != id || !numbers.contains(disk));
        }
    }

    /// A replica that lost records may stay a member only if no registered broker could replace it.
    fn damage(&mut self, id: BrokerId, lost: &[TopicPartition], before: &metadata::ClusterImage) {
        for &tp in lost {
            let now = self.cluster.partition(tp);
            if now.isr.contains(&id) || now.elr.contains(&id) {
                let old = before.partition(tp).expect("it was there");
                let mut others = old.isr.iter().chain(&old.elr).filter(|&&other| other != id);
                assert!(
                    others.all(|other| !before.brokers.contains_key(other)),
                    "{old:?} became {now:?}"
                );
            } else {
                self.forget(id, tp);
            }
        }
    }

    fn happen(&mut self, event: &Event) {
        match *event {
            Event::Register(id, way) => self.register(id, way),
            Event::Fence(id) => self.cluster.fence(id),
            Event::Unfence(id) => {
                if self.cluster.image.brokers.contains_key(&b(id)) {
                    self.cluster.unfence(id);
                }
            }
            Event::Shutdown(id) => {
                let epoch = self.cluster.epoch(id);
                if let Ok(outcome) = decisions::begin_controlled_shutdown(self.cluster.view(), b(id), epoch) {
                    self.cluster.commit(outcome);
                    assert!(decisions::may_shut_down(&self.cluster.image, b(id)));
                }
            }
            Event::Unregister(id) => {
                if let Ok(outcome) = decisions::unregister(self.cluster.view(), b(id)) {
                    self.cluster.commit(outcome);
                }
            }
            Event::FailReplicas(id) => {
                let held = self.replicas_of(b(id));
                let epoch = self.cluster.epoch(id);
                let before = self.cluster.image.clone();
                if let Ok(outcome) = decisions::fail_replicas(self.cluster.view(), b(id), epoch, &held) {
                    self.cluster.commit(outcome);
                    self.damage(b(id), &held, &before);
                    self.failed.extend(held.iter().map(|&tp| (b(id), tp)));
                }
            }
            Event::RecoverReplicas(id) => {
                let epoch = self.cluster.epoch(id);
                let failed = self.failed.iter().filter(|(broker, _)| *broker == b(id));
                let failed: Vec<_> = failed.map(|&(_, tp)| tp).collect();
                if let Ok(outcome) = decisions::recover_replicas(self.cluster.view(), b(id), epoch, &failed) {
                    self.cluster.commit(outcome);
                    self.failed.retain(|(broker, _)| *broker != b(id));
                }
            }
            Event::FailDirectory(id, at) => {
                let registered = self.cluster.image.brokers.get(&b(id));
                if registered.is_none_or(|broker| broker.log_dirs.len() < DIRECTORIES) {
                    // A broker without any directory stops.
                    return;
                }
                let (epoch, offline) = (self.cluster.epoch(id), [self.dirs[&id][at].id]);
                if let Ok(outcome) = decisions::fail_directories(self.cluster.view(), b(id), epoch, &offline)
                {
                    self.cluster.commit(outcome);
                    self.troubled.insert(b(id));
                    assert!(!self.cluster.image.brokers[&b(id)].log_dirs.contains(&offline[0]));
                    let again = decisions::fail_directories(self.cluster.view(), b(id), epoch, &offline);
                    assert_eq!(again.expect("the same epoch").records, []);
                }
            }
            Event::Assign {
                broker,
                replica,
                directory,
            } => self.assign(broker, replica, self.dirs[&broker][directory].id),
            Event::Backup(id, at) if self.dirs[&id][at].runs.is_empty() => {
                let original = self.dirs[&id][at].clone();
                self.disks += 1;
                let number = self.disks;
                for complete in self.complete.values_mut() {
                    if complete.contains(&(b(id), original.number)) {
                        complete.insert((b(id), number));
                    }
                }
                self.put_by.push((id, at, Disk { number, ..original }));
                self.register(id, Return::Whole);
            }
            Event::Backup(..) => {}
            Event::Acknowledge => self.acknowledge(),
            Event::SetIsr { topic, isr } => self.set_isr(topic, isr),
            Event::Reassign { topic, target } => self.reassign(topic, target),
            Event::Elect => {
                let outcome = decisions::elect_leaders(self.cluster.view(), &ElectLeadersRequest::default());
                self.cluster.commit(outcome);
            }
            Event::Rebalance(max) => {
                let outcome = decisions::rebalance_leaders(self.cluster.view(), max);
                self.cluster.commit(outcome);
            }
            Event::CreateTopic {
                replicas,
                min_isr,
                cached,
            } => self.create(replicas, min_isr, cached),
            Event::AddPartition(n) => {
                let Some((_, name)) = self.nth_topic(n) else {
                    return;
                };
                let count = self.cluster.image.topic(&name).expect("there").partitions.len() + 1;
                let request = CreatePartitionsRequest {
                    topics: vec![NewPartitions {
                        name,
                        count: count as i32,
                        assignments: vec![],
                    }],
                    ..CreatePartitionsRequest::default()
                };
                let outcome = decisions::create_partitions(self.cluster.view(), &request, 3);
                self.cluster.commit(outcome);
            }
            Event::DeleteTopic(n) => {
                let Some((_, name)) = self.nth_topic(n) else {
                    return;
                };
                let topics = vec![TopicRef {
                    name,
                    ..TopicRef::default()
                }];
                let request = DeleteTopicsRequest {
                    topics,
                    timeout_ms: 0,
                };
                let outcome = decisions::delete_topics(self.cluster.view(), &request);
                self.cluster.commit(outcome);
            }
            Event::MinIsr { topic, value } => self.set_min_isr(topic, value),
        }
    }

    fn register(&mut self, id: i32, way: Return) {
        let held = self.replicas_of(b(id));
        let before = self.cluster.image.clone();
        self.exchange(id, way);
        let mut request = self.cluster.registration(id);
        let hello = request.hello.as_ref().expect("the collection is not empty");
        let incarnation = IncarnationId::from_slice(&hello.incarnation_id).expect("16 bytes");
        for (at, disk) in self
            .dirs
            .get_mut(&id)
            .expect("every broker has directories")
            .iter_mut()
            .enumerate()
        {
            if way == Return::Offline(at) {
                continue;
            }
            request.log_dirs.push(disk.id.to_vec().into());
            request.log_dir_epochs.push(disk.epoch.get());
            let incarnations = disk.runs.iter().map(|run| run.to_vec().into()).collect();
            request.log_dir_runs.push(DirectoryRuns { incarnations });
            disk.runs.push(incarnation);
        }
        // Remove the directory with the broker's id, which every broker in these tests has by default.
        request.log_dirs.remove(0);
        request.unusable_log_dirs = u32::from(matches!(way, Return::Offline(_)));
        request.may_have_lost_data = way == Return::Booted;
        if way == Return::Damaged {
            request.damaged = held
                .iter()
                .map(|tp| DamagedPartition {
                    topic_id: tp.topic_id.to_vec().into(),
                    partition: tp.partition.get(),
                })
                .collect();
        }
        let registered = self.cluster.register(&request);
        for (at, disk) in self.dirs.get_mut(&id).expect("there").iter_mut().enumerate() {
            if way != Return::Immediate && way != Return::Offline(at) {
                disk.epoch = registered.epoch;
                disk.runs.clear();
            }
        }
        match way {
            Return::Booted => {
                let is_cached = |tp: &TopicPartition| self.cached.contains(&tp.topic_id);
                let cached: Vec<_> = held.iter().copied().filter(is_cached).collect();
                self.damage(b(id), &cached, &before);
            }
            Return::Damaged => self.damage(b(id), &held, &before),
            _ => {}
        }
        for tp in held {
            assert_ne!(self.cluster.partition(tp).leader, Some(b(id)), "resumes an epoch");
        }
        self.failed.retain(|(failed, _)| *failed != b(id));
        self.troubled.remove(&b(id));
        if matches!(way, Return::Offline(_)) {
            self.troubled.insert(b(id));
        }
    }

    /// Replaces one of the broker's disks.
    fn exchange(&mut self, id: i32, way: Return) {
        let (at, disk) = match way {
            Return::Blank(at) => (at, self.blank()),
            Return::Exchanged(at, which) => {
                let fit = |(_, put_by): &(usize, &(i32, usize, Disk))| (put_by.0, put_by.1) == (id, at);
                let Some((found, _)) = self.put_by.iter().enumerate().filter(fit).nth(which) else {
                    return;
                };
                (at, self.put_by.remove(found).2)
            }
            _ => return,
        };
        let place = &mut self.dirs.get_mut(&id).expect("every broker has directories")[at];
        let before = std::mem::replace(place, disk);
        self.put_by.push((id, at, before));
    }

    /// The broker has moved a replica, with all its records, to another directory.
    fn assign(&mut self, id: i32, replica: usize, directory: DirectoryId) {
        let Some(&tp) = self.replicas_of(b(id)).get(replica) else {
            return;
        };
        let Some(from) = self.disk_of(b(id), tp) else {
            return;
        };
        let request = AssignDirectoriesRequest {
            broker_id: id,
            broker_epoch: self.cluster.epoch(id).get(),
            assignments: vec![DirectoryAssignment {
                topic_id: tp.topic_id.to_vec().into(),
                partition: tp.partition.get(),
                directory: directory.to_vec().into(),
            }],
        };
        if let Ok(outcome) = decisions::assign_directories(self.cluster.view(), &request) {
            let results = self.cluster.commit(outcome);
            let online = self.cluster.image.brokers[&b(id)].log_dirs.contains(&directory);
            assert_eq!(results[0].code == 0, online);
            let now = self.cluster.partition(tp).directory_of(b(id));
            assert_eq!(now == Some(directory), online);
            let complete = self.complete.entry(tp).or_default();
            let has_everything = complete.remove(&(b(id), from));
            if let Some(to) = self.disk_of(b(id), tp).filter(|_| has_everything) {
                self.complete.entry(tp).or_default().insert((b(id), to));
            }
        }
    }

    /// Whether the broker has the directory of its replica.
    fn is_online(&self, id: BrokerId, tp: TopicPartition) -> bool {
        let directory = self.cluster.partition(tp).directory_of(id);
        let broker = self.cluster.image.brokers.get(&id);
        broker.is_some_and(|broker| directory.is_some_and(|directory| broker.has_online(directory)))
    }

    fn disks_of(&self, members: &[BrokerId], tp: TopicPartition) -> BTreeSet<(BrokerId, u128)> {
        let disk = |&id: &BrokerId| Some((id, self.disk_of(id, tp)?));
        members.iter().filter_map(disk).collect()
    }

    /// Every partition that may acknowledge records does so, after which the replicas outside its ISR are incomplete.
    fn acknowledge(&mut self) {
        for tp in self.partitions() {
            let partition = self.cluster.partition(tp);
            let name = &self.cluster.image.topics[&tp.topic_id].name;
            let enough = min_insync_replicas(&self.cluster.image, name, &partition);
            if partition.leader.is_some() && partition.isr.len() >= enough {
                self.complete.insert(tp, self.disks_of(&partition.isr, tp));
            }
        }
    }

    /// A leader changes its ISR. Replicas that join have caught up.
    fn set_isr(&mut self, n: usize, wanted: u8) {
        let Some((id, _)) = self.nth_topic(n) else { return };
        for tp in self.partitions().into_iter().filter(|tp| tp.topic_id == id) {
            let partition = self.cluster.partition(tp);
            let Some(leader) = partition.leader else { continue };
            let isr: Vec<_> = partition
                .replicas
                .iter()
                .filter(|&&id| id == leader || wanted & (1 << id.get()) != 0)
                .filter(|&&id| !self.failed.contains(&(id, tp)) && self.is_online(id, tp))
                .map(|id| id.get())
                .collect();
            let altered = self.cluster.alter(&self.cluster.alter_request(tp, &isr));
            let code = code(altered.error.as_ref());
            if code == ErrorCode::None || code == ErrorCode::NewLeaderElected {
                let caught_up = self.disks_of(&self.cluster.partition(tp).isr, tp);
                self.complete.entry(tp).or_default().extend(caught_up);
                self.check_copies(tp, &partition);
            }
        }
    }

    /// An operator reassigns every partition of a topic.
    fn reassign(&mut self, n: usize, target: Option<(u8, usize)>) {
        let Some((id, name)) = self.nth_topic(n) else {
            return;
        };
        let target = target.map(|(brokers, first)| {
            let mut ids: Vec<_> = (1..=BROKERS)
                .filter(|id| brokers & (1 << (id - 1)) != 0)
                .collect();
            let first = first % ids.len();
            ids.rotate_left(first);
            BrokerIds { ids }
        });
        for tp in self.partitions().into_iter().filter(|tp| tp.topic_id == id) {
            let before = self.cluster.partition(tp);
            let partition = PartitionRef {
                name: name.clone(),
                partition: tp.partition.get(),
                ..PartitionRef::default()
            };
            let request = AlterPartitionReassignmentsRequest {
                partitions: vec![AlterReassignment {
                    partition: Some(partition),
                    target: target.clone(),
                    replication_factor: 0,
                    unpin: false,
                    may_mean_factor: false,
                }],
                allow_replication_factor_change: true,
            };
            let outcome = decisions::alter_reassignments(self.cluster.view(), &request, 5);
            let results = self.cluster.commit(outcome);
            let after = self.cluster.partition(tp);
            match (code(results.first()), &target) {
                (ErrorCode::None, Some(target)) => {
                    let wanted: Vec<_> = target.ids.iter().copied().map(BrokerId).collect();
                    assert_eq!(after.target(), wanted, "from {before:?}");
                }
                (ErrorCode::None, None) => assert!(!after.is_reassigned(), "{after:?}"),
                _ => assert_eq!(after, before),
            }
            if before.leader.is_some() {
                assert!(after.leader.is_some(), "{before:?} became {after:?}");
            }
            self.check_copies(tp, &before);
        }
    }

    /// Checks that removing a replica leaves the required number of copies of the acknowledged records.
    fn check_copies(&mut self, tp: TopicPartition, before: &PartitionRegistration) {
        let after = self.cluster.partition(tp);
        let complete = self.complete.entry(tp).or_default();
        let counts = |id: &BrokerId| before.isr.contains(id) || before.elr.contains(id);
        let holders: BTreeSet<_> = complete.iter().map(|(id, _)| *id).collect();
        let had = holders.iter().filter(|id| counts(id)).count();
        let left = holders.iter().filter(|id| after.replicas.contains(id)).count();
        let name = &self.cluster.image.topics[&tp.topic_id].name;
        let enough = min_insync_replicas(&self.cluster.image, name, &after);
        assert!(
            left >= had.min(enough),
            "{had} had everything, {left} have: {before:?} became {after:?}"
        );
    }

    fn create(&mut self, replicas: u8, min_isr: u8, cached: bool) {
        let replicas: Vec<_> = (1..=BROKERS)
            .filter(|id| replicas & (1 << (id - 1)) != 0)
            .collect();
        let live = |id: &i32| {
            self.cluster
                .image
                .brokers
                .get(&b(*id))
                .is_some_and(|b| b.is_eligible())
        };
        let registered = |id: &i32| self.cluster.image.brokers.contains_key(&b(*id));
        if !replicas.iter().all(registered) || !replicas.iter().any(live) {
            return;
        }
        self.names += 1;
        let min_isr = min_isr.to_string();
        let mut configs = vec![];
        if min_isr != "0" {
            configs.push(("min.insync.replicas", min_isr.as_str()));
        }
        if cached {
            configs.push(("flush.messages", "1000"));
        }
        let tp = self
            .cluster
            .create(&format!("t{}", self.names), &replicas, &configs);
        if cached {
            self.cached.insert(tp.topic_id);
        }
    }

    fn set_min_isr(&mut self, topic: Option<usize>, value: Option<u8>) {
        let (resource_type, resource_name) = match topic {
            None => (ConfigResourceType::Broker, String::new()),
            Some(n) => match self.nth_topic(n) {
                Some((_, name)) => (ConfigResourceType::Topic, name),
                None => return,
            },
        };
        let op = if value.is_some() {
            ConfigOp::Set
        } else {
            ConfigOp::Delete
        };
        let change = AlterConfig {
            key: "min.insync.replicas".to_owned(),
            op: op.into(),
            value: value.map(|value| value.to_string()),
        };
        let request = AlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: resource_type.into(),
                resource_name,
                configs: vec![change],
            }],
            ..AlterConfigsRequest::default()
        };
        let outcome = decisions::alter_configs(self.cluster.view(), &request);
        self.cluster.commit(outcome);
    }

    /// Updates the model. New partitions are empty, so every replica is complete. Replicas that a reassignment removed
    /// are deleted.
    fn settle(&mut self) {
        let all = self.partitions();
        self.complete.retain(|tp, _| all.contains(tp));
        for (tp, complete) in &mut self.complete {
            let replicas = self.cluster.partition(*tp).replicas;
            complete.retain(|(holder, _)| replicas.contains(holder));
        }
        for tp in all {
            if !self.complete.contains_key(&tp) {
                let replicas = self.cluster.partition(tp).replicas;
                self.complete.insert(tp, self.disks_of(&replicas, tp));
            }
            self.report_logs(tp);
        }
    }

    /// The running replicas report their logs if a member of the ELR waits for their comparison.
    fn report_logs(&mut self, tp: TopicPartition) {
        let partition = self.cluster.partition(tp);
        if partition.leader.is_some() || self.idle_member(tp, &partition).is_none() {
            return;
        }
        let (mut logs, now) = (ReportedLogs::default(), MonotonicTime(0));
        for &id in &partition.replicas {
            let Some((disk, broker)) = self.disk_of(id, tp).zip(self.cluster.image.brokers.get(&id)) else {
                continue;
            };
            let log = ReplicaLogOutline {
                log_end: self.complete[&tp].contains(&(id, disk)).into(),
                ..ReplicaLogOutline::default()
            };
            let report = ReplicaLogReport {
                topic_id: tp.topic_id.to_vec().into(),
                partition: tp.partition.get(),
                leader_epoch: partition.leader_epoch.get(),
                log: (!self.failed.contains(&(id, tp))).then_some(log),
            };
            logs.update(&self.cluster.image, id, broker.epoch, &[report], now);
        }
        let outcome = decisions::compare_logs(self.cluster.view(), &logs, &[tp], now);
        self.cluster.commit(outcome);
    }

    fn is_live(&self, id: BrokerId) -> bool {
        let broker = self.cluster.image.brokers.get(&id);
        broker.is_some_and(|broker| broker.is_eligible())
    }

    /// A member of the ELR that could lead.
    fn idle_member(&self, tp: TopicPartition, partition: &PartitionRegistration) -> Option<BrokerId> {
        let mut members = partition.elr.iter().copied();
        members.find(|&id| self.is_live(id) && !self.failed.contains(&(id, tp)) && self.is_online(id, tp))
    }

    fn check(&self) {
        for (tp, complete) in &self.complete {
            let partition = self.cluster.partition(*tp);
            let members = || partition.isr.iter().chain(&partition.elr);
            for &id in members() {
                // A broker without the disk cannot be elected.
                if let Some(disk) = self.disk_of(id, *tp) {
                    assert!(
                        complete.contains(&(id, disk)),
                        "{id} lacks records of {tp}: {partition:?}"
                    );
                }
            }
            // No disk is ever destroyed, so the partition must always wait for one that has all records.
            let waited_for = members().any(|id| complete.iter().any(|(holder, _)| holder == id));
            // A last member that reports a loss leaves the ELR, and the logs of all replicas decide instead.
            let waits_for_logs = members().next().is_none() && self.cluster.image.election(*tp).is_comparing;
            assert!(waited_for || waits_for_logs, "{tp} is given up: {partition:?}");
            self.check_leader(*tp, &partition);
        }
    }

    fn check_leader(&self, tp: TopicPartition, partition: &PartitionRegistration) {
        if let Some(leader) = partition.leader {
            assert!(
                self.is_online(leader, tp),
                "leads from an offline directory: {partition:?}"
            );
            let mut live = partition
                .replicas
                .iter()
                .filter(|id| self.is_live(**id) && !self.troubled.contains(id));
            let homeless = live.find(|&&id| !self.is_online(id, tp));
            assert_eq!(homeless, None, "could copy {tp}: {partition:?}");
        } else {
            let idle = self.idle_member(tp, partition);
            assert_eq!(idle, None, "could lead {tp}: {partition:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn every_electable_replica_has_all_acknowledged_records(
        events in prop::collection::vec(event(), 1..150),
    ) {
        let mut world = World::new();
        world.create(7, 0, false);
        world.create(7, 2, true);
        world.create(8, 1, false);
        world.settle();
        for event in &events {
            world.happen(event);
            world.settle();
            world.check();
        }
    }

    /// For any sequence of events, a broker without heartbeats for the session timeout is fenced exactly once, and one
    /// that sends heartbeats is not.
    #[test]
    fn only_unresponsive_brokers_are_fenced(
        steps in prop::collection::vec((0..6u8, 1..400u64), 1..60),
    ) {
        const TIMEOUT: u64 = 1000;
        let cluster = Cluster::with_brokers(&[1], |_| "");
        let mut tracker = SessionTracker::new(TIMEOUT, &cluster.image, MonotonicTime(0));
        let mut now = MonotonicTime(0);
        // The time of the last heartbeat; `None` once the broker is fenced.
        let mut received = Some(MonotonicTime(0));
        let mut session = None;
        for (step, millis) in steps {
            now = now.plus(millis);
            let fenced = tracker.tick(now).contains(&SessionAction::Fence(b(1)));
            let silent = received.is_some_and(|received| now >= received.plus(TIMEOUT));
            prop_assert_eq!(fenced, silent);
            if fenced {
                received = None;
            }
            match (step, session) {
                (0 | 1, _) => {
                    let incarnation = IncarnationId(uuid::Uuid::from_u128(1));
                    let id = tracker.connected(b(1), BrokerEpoch(1), incarnation, "h:1".to_owned(), Offset(0), now);
                    session = Some(id);
                    received = Some(now);
                }
                (2 | 3, Some(id)) => {
                    let alive = tracker.heartbeat(b(1), id, Offset(0), false, now).is_ok();
                    received = if alive { Some(now) } else { received };
                }
                (4, Some(id)) => {
                    tracker.disconnected(b(1), id, now);
                }
                (5, Some(id)) => {
                    prop_assert_eq!(tracker.probe_result(b(1), id, ProbeResult::TimedOut, now), None);
                }
                _ => {}
            }
        }
    }
}
