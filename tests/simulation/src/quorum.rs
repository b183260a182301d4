//! Models Raft by its guarantees. There is one committed log. A deposed leader's tail may be kept or lost, and the
//! leader may not know yet that it is deposed. A proposal may be rejected while later ones in the same term are
//! accepted.

use metadata::{AppliedEntry, ClusterImage, records};
use protocol::grpc::v1::{MetadataEntry, metadata_record::Record};
use protocol::{ClaimId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};

use crate::controller::{Active, Appended, Proposal};
use crate::message::{Entry, Node};
use crate::world::{Event, World};

impl World {
    fn append(&mut self, term: LeaderEpoch, entry: MetadataEntry) -> Vec<String> {
        let offset = Offset(self.log.len() as i64);
        let folded = self.actual.fold(offset, term, Some(&entry));
        let AppliedEntry {
            image,
            contradictions,
        } = folded.expect("every entry can be read");
        let before = std::mem::replace(&mut self.actual, image);
        self.note_losses(&before, &entry);
        self.images.push(self.actual.clone());
        self.log.push(Entry {
            offset,
            term,
            body: entry,
        });
        contradictions
    }

    /// Notifies the checker of deleted topics and unclean elections, if the entry had an effect.
    fn note_losses(&mut self, before: &ClusterImage, entry: &MetadataEntry) {
        let checker = &mut self.context.checker;
        let deleted = before
            .topics
            .keys()
            .filter(|id| !self.actual.topics.contains_key(*id));
        checker.deleted_topics.extend(deleted);
        for record in &entry.records {
            if let Some(Record::PartitionChange(change)) = &record.record
                && change.unclean
                && self.context.plan.operations.partition_loss
                && let Some(topic) = TopicId::from_slice(&change.topic_id)
                && let tp = TopicPartition::new(topic, PartitionIndex(change.partition))
                && let Some(partition) = self.actual.partition(tp)
                && before.partition(tp) != Some(partition)
            {
                checker.counts.partition_recoveries += 1;
                let history = checker.history(tp);
                history.accept_loss(partition.leader_epoch);
                // The new leader may have records that its predecessor had deleted.
                history.deleted_below = 0;
            }
        }
    }

    /// Appends the controller's proposal, unless Raft has rejected it.
    fn append_proposal(&mut self, at: usize, proposal: &Proposal) {
        let Some(entry) = proposal.entry.clone().filter(|_| !proposal.refused) else {
            return;
        };
        let contradictions = self.append(self.actives[at].term, entry);
        self.actives[at].appended.push(Appended {
            offset: Offset(self.log.len() as i64 - 1),
            decided: proposal.decided.clone(),
            contradictions,
        });
    }

    fn fresh_claim(&mut self) -> ClaimId {
        ClaimId(uuid::Uuid::from_u128(u128::from(self.context.fresh())))
    }

    /// Writes a new leadership claim entry after a controller notices a rejected proposal. Later proposals may already
    /// be in the log.
    fn claim_again(&mut self, at: usize, refused: Proposal) {
        let mut lost = vec![refused];
        lost.extend(std::mem::take(&mut self.actives[at].in_flight));
        for proposal in &lost {
            self.append_proposal(at, proposal);
        }
        for proposal in lost {
            self.actives[at].fail_waiting(proposal.waiting, &mut self.context);
        }
        let claim = self.fresh_claim();
        self.append(self.actives[at].term, records::claim_entry(claim));
        self.actives[at].resume(claim, &self.actual, &self.log, &mut self.context);
    }

    pub(crate) fn commit(&mut self, node: Node, term: LeaderEpoch) {
        if term != self.term {
            return;
        }
        let Some(at) = self.actives.iter().position(|a| a.node == node && a.term == term) else {
            return;
        };
        if !self.reaches_majority(node) {
            return self.after(50, Event::Commit(node, term));
        }
        let Some(proposal) = self.actives[at].in_flight.pop_front() else {
            return;
        };
        if proposal.refused {
            self.claim_again(at, proposal);
            return self.replicate_from(node);
        }
        self.append_proposal(at, &proposal);
        self.replicate_from(node);
        let active = &mut self.actives[at];
        active.committed = self.actual.clone();
        active.settle(proposal.waiting, &self.log, &mut self.context);
    }

    /// Elects a new quorum leader. A random prefix of the deposed leader's tail is kept, and that leader finds out
    /// later.
    pub(crate) fn elect(&mut self) {
        if self.quorum.is_lost {
            return;
        }
        let Some(node) = self.choose_leader() else {
            return self.after(200, Event::Elect);
        };
        let old_term = self.term;
        let mut left_over = None;
        if let Some(old) = self.actives.iter().position(|a| a.term == old_term) {
            let mut tail = std::mem::take(&mut self.actives[old].in_flight);
            tail.retain(|proposal| proposal.entry.is_some() && !proposal.refused);
            let kept = self.context.random.between(0, tail.len() as u64) as usize;
            for proposal in tail.iter().take(kept) {
                self.append_proposal(old, proposal);
            }
            left_over = tail.get(kept).and_then(|proposal| proposal.entry.clone());
            let delay = self.context.random.between(1, 1_500);
            let old = self.actives[old].node;
            self.after(delay, Event::Depose(old, old_term));
        }
        self.term = self.term.next();
        let claim = self.fresh_claim();
        self.append(self.term, records::claim_entry(claim));
        if let Some(entry) = left_over.filter(|_| self.context.random.chance(20)) {
            // Raft would not do this. It checks that an entry of an earlier claim has no effect after a later claim.
            self.append(self.term, entry);
        }
        self.replicate_from(node);
        // Not drawn from the trace, which changes with every field that the product adds to a message.
        let chance = self.context.plan.seed.rotate_left(20) ^ self.term.get() as u64;
        let mut active = Active::new(node, self.term, claim, &self.actual, self.context.now, chance);
        active.snapshot.clone_from(&self.quorum.snapshot);
        self.actives.push(active);
        let run = self.term.get() as u64;
        self.after(0, Event::Tick(node, run));
    }

    pub(crate) fn is_able(&self, node: Node) -> bool {
        !self.paused.contains_key(&node) && self.reaches_majority(node)
    }

    pub(crate) fn resign(&mut self, node: Node, term: LeaderEpoch) {
        if !self.is_able(node) {
            return self.after(300, Event::Depose(node, term));
        }
        if let Some(at) = self.actives.iter().position(|a| a.node == node && a.term == term) {
            self.actives.remove(at).resign(&mut self.context);
        }
    }
}
