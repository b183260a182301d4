//! Idempotent producers. Each writes to one partition and has at most five batches in flight. After every error,
//! timeout or broken connection, it resends all unacknowledged batches in order.
//!
//! Unlike real clients, a producer has only one batch in flight until its first is acknowledged. A leader accepts any
//! sequence from an unknown producer, as Kafka does up to 4.4, because it cannot tell a new producer from one whose
//! records retention has deleted (KIP-360). Suppose the first batch is rejected (wrong leader, or ISR too small) and
//! the second arrives after the condition has cleared. The second is then accepted, and every retry of the first is out
//! of order, until the client reports it as failed (KAFKA-14359, KAFKA-15591). Once a batch is acknowledged it is
//! committed, and every later leader knows the producer. [`Mutation::EagerProducers`] removes this precaution.

use std::collections::VecDeque;

use protocol::{BrokerId, TopicPartition};

use crate::message::{Conn, Message, Node, Out};
use crate::settings::Mutation;
use crate::world::{Event, World};

/// The first producer's node number.
pub(crate) const FIRST: Node = 201;
/// The number of recent batches for which a leader detects duplicates.
const IN_FLIGHT: i32 = 5;
/// The request timeout (ms), after which all batches are resent on a new connection.
const TIMEOUT: u64 = 1_500;

/// A producer and its unacknowledged batches.
pub(crate) struct Producer {
    node: Node,
    id: i64,
    pub(crate) tp: TopicPartition,
    next: i32,
    acknowledged: bool,
    /// The sequences and values of unacknowledged batches, in order.
    pub(crate) unanswered: VecDeque<(i32, i64)>,
    conn: Option<(Conn, Node)>,
    /// How many of the unacknowledged batches were sent on this connection.
    sent: usize,
    received: u64,
}

impl World {
    /// Runs one step of a producer: adds a batch, checks the timeout, and sends.
    pub(crate) fn produce(&mut self, node: Node) {
        let delay = self.context.random.between(1, 2 * self.context.plan.write_every);
        self.after(delay, Event::Produce(node));
        let partitions = self.partitions();
        let Some(tp) = self.context.random.pick(&partitions) else {
            return;
        };
        let known = self.producers.iter().position(|p| p.node == node);
        let known = known.filter(|&at| partitions.contains(&self.producers[at].tp));
        let at = known.unwrap_or_else(|| {
            // Creates a producer, either for the first time or because the previous one's topic was deleted.
            self.producers.retain(|p| p.node != node);
            self.producers.push(Producer {
                node,
                id: self.context.fresh() as i64,
                tp,
                next: 0,
                acknowledged: false,
                unanswered: VecDeque::new(),
                conn: None,
                sent: 0,
                received: 0,
            });
            self.producers.len() - 1
        });
        let known_leader = self
            .actual
            .partition(self.producers[at].tp)
            .and_then(|p| p.leader);
        let guess = self.context.random.between(1, self.context.plan.brokers as u64) as Node;
        let target = known_leader
            .filter(|_| self.healing || self.context.random.chance(85))
            .map_or(guess, BrokerId::get);
        let (producer, context) = (&mut self.producers[at], &mut self.context);
        let careful = !producer.acknowledged && !context.is(Mutation::EagerProducers);
        let room = if careful { 1 } else { IN_FLIGHT };
        let oldest = producer
            .unanswered
            .front()
            .map_or(producer.next, |oldest| oldest.0);
        if !self.healing && producer.next - oldest < room {
            producer
                .unanswered
                .push_back((producer.next, context.fresh() as i64));
            producer.next += 1;
        }
        if let Some((conn, _)) = producer
            .conn
            .filter(|_| context.now >= producer.received + TIMEOUT)
        {
            context.out.push((node, Out::Close(conn)));
            producer.conn = None;
        }
        if producer.unanswered.is_empty() {
            return;
        }
        let (conn, to) = *producer.conn.get_or_insert_with(|| {
            producer.sent = 0;
            producer.received = context.now;
            (Conn(context.fresh()), target)
        });
        for &(sequence, value) in producer.unanswered.iter().skip(producer.sent) {
            let batch = Message::Produce(producer.tp, producer.id, sequence, value);
            context.send(node, conn, to, batch);
        }
        producer.sent = producer.unanswered.len();
    }

    /// Handles a leader's response to a producer, or the loss of its connection.
    pub(crate) fn responded(&mut self, node: Node, conn: Conn, message: &Message) {
        let (producers, context) = (&mut self.producers, &mut self.context);
        let current = |p: &&mut Producer| p.node == node && p.conn.is_some_and(|(open, _)| open == conn);
        let Some(producer) = producers.iter_mut().find(current) else {
            return;
        };
        producer.received = context.now;
        match message {
            Message::Produced(sequence, Some(_)) => {
                producer.acknowledged = true;
                let before = producer.unanswered.len();
                producer.unanswered.retain(|(waiting, _)| waiting != sequence);
                producer.sent -= before - producer.unanswered.len();
            }
            Message::Produced(_, None) => {
                context.out.push((node, Out::Close(conn)));
                producer.conn = None;
            }
            _ => producer.conn = None,
        }
    }
}
