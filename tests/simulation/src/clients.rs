//! Simulated clients that produce, consume, and create, configure and delete topics.

use controller::decisions::{self, ControllerResult, DecisionContext};
use metadata::configs::min_insync_replicas;
use protocol::grpc::v1::{
    AlterConfig, AlterConfigsRequest, AlterConfigsResource, ConfigOp, ConfigResourceType,
    CreateTopicsRequest, DeleteTopicsRequest, NewTopic, TopicRef,
};
use protocol::{TopicId, TopicPartition};

use crate::context::Context;
use crate::controller::{Active, Waiting};
use crate::invariants;
use crate::message::Node;
use crate::producing::Acks;
use crate::world::{Event, World};

impl World {
    pub(crate) fn partitions(&self) -> Vec<TopicPartition> {
        let topics = self.actual.topics.iter();
        topics
            .flat_map(|(&id, topic)| {
                topic
                    .partitions
                    .keys()
                    .map(move |&index| TopicPartition::new(id, index))
            })
            .collect()
    }

    pub(crate) fn someone(&mut self) -> Option<(Node, TopicPartition)> {
        let nodes: Vec<Node> = self.brokers.iter().map(|b| b.id).collect();
        let node = self
            .context
            .random
            .pick(&nodes)
            .filter(|node| !self.paused.contains_key(node))?;
        let partitions = self.partitions();
        Some((node, self.context.random.pick(&partitions)?))
    }

    /// Sends a write for a random partition to every broker, since any of them may consider itself the leader.
    pub(crate) fn write(&mut self) {
        self.create_missing();
        let is_quiet = self.context.now < self.quiet_until;
        if let Some((_, tp)) = self.someone().filter(|_| !is_quiet) {
            for node in 1..=self.context.plan.brokers {
                if !self.paused.contains_key(&node) {
                    let value = self.context.fresh() as i64;
                    let acks = if self.context.random.chance(self.context.plan.acks_one) {
                        Acks::Leader
                    } else {
                        Acks::All
                    };
                    self.with_broker(node, |broker, context| broker.produce(tp, value, acks, context));
                }
            }
        }
        if !self.healing {
            let delay = self.context.random.between(1, self.context.plan.write_every);
            self.after(delay, Event::Write);
        }
    }

    /// Creates missing topics, once the brokers are live and no proposal is in flight.
    pub(crate) fn create_missing(&mut self) {
        let live = self.actual.live_brokers().count() as i32 >= self.context.plan.founders();
        let term = self.term;
        let Some(active) = self.actives.iter_mut().find(|active| active.term == term) else {
            return;
        };
        for number in 0..self.context.plan.topics {
            let there = self.actual.topic(&format!("topic{number}")).is_some();
            if live && !there && active.in_flight.is_empty() {
                create(active, number, &mut self.context);
            }
        }
    }

    /// Reads from a random broker as a consumer.
    pub(crate) fn consume(&mut self) {
        if let Some((node, tp)) = self.someone() {
            let committed = self.context.checker.history(tp).committed.len() as u64;
            let from = self
                .context
                .random
                .between(committed.saturating_sub(20), committed) as usize;
            if let Some(broker) = self.brokers.iter().find(|broker| broker.id == node) {
                invariants::read(broker, tp, from, &mut self.context);
            }
        }
        self.after(97, Event::Consume);
    }

    /// Changes a setting of a random topic.
    pub(crate) fn configure(&mut self) {
        if self.healing {
            return;
        }
        let next = self.context.random.between(300, 4_000);
        self.after(next, Event::Configure);
        let partitions = self.partitions();
        if let Some(tp) = self.context.random.pick(&partitions) {
            self.set_min_isr(tp);
        }
    }

    /// Raises the topic's `min.insync.replicas` to 3 if it is lower and all of the partition's replicas are in sync.
    /// Otherwise sets it to 2.
    pub(crate) fn set_min_isr(&mut self, tp: TopicPartition) {
        let term = self.term;
        let Some(active) = self.actives.iter_mut().find(|active| active.term == term) else {
            return;
        };
        let context = &mut self.context;
        context.checker.counts.settings += 1;
        let decision = |view: DecisionContext<'_>| {
            let partition = view.image.partition(tp);
            let (Some(topic), Some(partition)) = (view.image.topics.get(&tp.topic_id), partition) else {
                return ControllerResult {
                    records: Vec::new(),
                    reply: (),
                };
            };
            let whole = partition.isr.len() == partition.replicas.len();
            let is_low = min_insync_replicas(view.image, &topic.name, partition) < 3;
            let value = if is_low && whole { "3" } else { "2" };
            let request = set_min_isr(topic.name.as_str(), value);
            ControllerResult {
                records: decisions::alter_configs(view, &request).records,
                reply: (),
            }
        };
        active.decide(context, decision, |()| Waiting::Nobody);
    }

    /// Deletes a topic and recreates it under the same name.
    pub(crate) fn recreate(&mut self, number: u64) {
        let term = self.term;
        let Some(active) = self.actives.iter_mut().find(|active| active.term == term) else {
            return;
        };
        let topics = vec![TopicRef {
            name: format!("topic{number}"),
            ..TopicRef::default()
        }];
        let request = DeleteTopicsRequest {
            topics,
            timeout_ms: 0,
        };
        let context = &mut self.context;
        active.decide(
            context,
            |view| decisions::delete_topics(view, &request),
            |_| Waiting::Nobody,
        );
        create(active, number, context);
    }
}

fn set_min_isr(topic: &str, value: &str) -> AlterConfigsRequest {
    let config = AlterConfig {
        key: "min.insync.replicas".to_owned(),
        value: Some(value.to_owned()),
        op: ConfigOp::Set.into(),
    };
    AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: ConfigResourceType::Topic.into(),
            resource_name: topic.to_owned(),
            configs: vec![config],
        }],
        ..AlterConfigsRequest::default()
    }
}

fn create(active: &mut Active, number: u64, context: &mut Context) {
    let id = TopicId(uuid::Uuid::from_u128(u128::from(context.fresh()) + (1 << 64)));
    let brokers = 3.min(context.plan.brokers);
    let wanted = (1..=brokers).map(|n| (n as u64 + number) as i32 % context.plan.founders() + 1);
    let mut replicas: Vec<i32> = wanted.collect();
    // An assignment cannot include an unregistered broker.
    let registered: Vec<i32> = active.committed.brokers.keys().map(|id| id.get()).collect();
    for at in 0..replicas.len() {
        if !registered.contains(&replicas[at])
            && let Some(&other) = registered.iter().find(|id| !replicas.contains(id))
        {
            replicas[at] = other;
        }
    }
    let topic = NewTopic {
        name: format!("topic{number}"),
        partitions: -1,
        replication_factor: -1,
        assignments: vec![protocol::grpc::v1::ReplicaAssignment {
            partition: 0,
            brokers: replicas,
        }],
        configs: Vec::new(),
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        ..CreateTopicsRequest::default()
    };
    let mut fresh = || id;
    active.decide(
        context,
        |view| {
            let mut outcome = decisions::create_topics(view, &request, 0, &mut fresh);
            // The assignment stands for the controller's own placement, which the balancer may change.
            for made in &mut outcome.records {
                if let Some(protocol::grpc::v1::metadata_record::Record::Partition(partition)) =
                    &mut made.record
                    && let Some(origin) = &mut partition.origin
                {
                    origin.pinned.clear();
                }
            }
            outcome
        },
        |_| Waiting::Nobody,
    );
}
