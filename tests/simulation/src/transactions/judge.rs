//! Records every transaction and every read, and checks them against the invariants.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::transaction::ProducerIdAndEpoch;
use protocol::batch::TransactionOutcome;
use protocol::{Offset, ProducerEpoch, ProducerId};

use super::client::{PARTITIONS, copied, transaction_of};

/// One transaction, as its client knows it.
#[derive(Clone, Debug, Default)]
struct Life {
    /// Every value that the transaction was meant to write, with its partition.
    values: Vec<(usize, u64)>,
    /// Whether a commit was ever requested.
    commit_asked: bool,
    told: Option<TransactionOutcome>,
}

#[derive(Debug, Default)]
pub(super) struct Judge {
    transactions: Vec<Life>,
    /// The end offset and the values of the last `read_committed` read of each partition.
    read: BTreeMap<usize, (Offset, Vec<u64>)>,
    /// The last epoch in which each producer id was given to a client.
    given: BTreeMap<ProducerId, ProducerEpoch>,
    pub(super) broken: Option<(&'static str, String)>,
}

impl Judge {
    /// Records a violation. Only the first is kept, because later ones may follow from it.
    pub(super) fn fail(&mut self, invariant: &'static str, what: String) {
        self.broken.get_or_insert((invariant, what));
    }

    pub(super) fn next_transaction(&self) -> usize {
        self.transactions.len()
    }

    pub(super) fn begun(&mut self, values: Vec<(usize, u64)>) {
        self.transactions.push(Life {
            values,
            ..Life::default()
        });
    }

    /// A record in a transient partition was acknowledged. Those are numbered from [`PARTITIONS`] on.
    pub(super) fn also_written(&mut self, transaction: usize, partition: usize, value: u64) {
        self.transactions[transaction].values.push((partition, value));
    }

    pub(super) fn commit_asked(&mut self, transaction: usize) {
        self.transactions[transaction].commit_asked = true;
    }

    pub(super) fn told(&mut self, transaction: usize, end: TransactionOutcome) {
        self.transactions[transaction].told = Some(end);
    }

    pub(super) fn given(&mut self, producer: ProducerIdAndEpoch) {
        let last = self.given.insert(producer.id, producer.epoch);
        if last.is_some_and(|last| last > producer.epoch) || producer.epoch > ProducerIdAndEpoch::LAST_EPOCH {
            self.fail("EpochsNeverFall", format!("{producer}, after {last:?}"));
        }
    }

    pub(super) fn read(&mut self, partition: usize, until: Offset, values: Vec<u64>) {
        let (last, before) = &*self.read.entry(partition).or_default();
        if until < *last {
            let what = format!("of partition {partition}: {until} after {last}");
            return self.fail("LastStableOffsetMonotone", what);
        }
        if !values.starts_with(before) {
            let gone = before.iter().zip(&values).position(|(before, now)| before != now);
            let value = before[gone.unwrap_or_else(|| values.len().min(before.len() - 1))];
            let what = format!(
                "partition {partition} does not show transaction {} any more, or shows something before it",
                transaction_of(value)
            );
            return self.fail("CommittedReadsAreFinal", what);
        }
        self.read.insert(partition, (until, values));
    }

    /// Compares all transactions with the final contents of each partition, and with each copier's committed position.
    pub(super) fn at_the_end(&mut self, positions: &[u64]) {
        let shown: BTreeMap<usize, BTreeSet<u64>> = self
            .read
            .iter()
            .map(|(&partition, (_, values))| (partition, values.iter().copied().collect()))
            .collect();
        for (number, mut life) in self.transactions.clone().into_iter().enumerate() {
            // Deleted partitions are not read.
            life.values.retain(|(partition, _)| shown.contains_key(partition));
            let is_shown = |&(partition, value): &(usize, u64)| shown[&partition].contains(&value);
            let count = life.values.iter().filter(|value| is_shown(value)).count();
            if count != 0 && count != life.values.len() {
                let what = format!("{count} of {} records of transaction {number}", life.values.len());
                return self.fail("AllOrNothing", what);
            }
            let is_committed = count != 0;
            let is_right = match life.told {
                Some(end) => is_committed == (end == TransactionOutcome::Commit),
                None => life.commit_asked || !is_committed,
            };
            if !is_right {
                let what = format!(
                    "transaction {number}: committed {is_committed}, told {:?}",
                    life.told
                );
                return self.fail("ToldAsItIs", what);
            }
        }
        let mut copies: BTreeMap<(usize, u64), usize> = BTreeMap::new();
        for value in self.read.range(..PARTITIONS).flat_map(|(_, (_, values))| values) {
            *copies.entry(copied(*value)).or_default() += 1;
        }
        let wanted = (0..)
            .zip(positions)
            .flat_map(|(name, &end)| (0..end).map(move |input| (name, input)));
        let wanted: BTreeMap<(usize, u64), usize> = wanted.map(|input| (input, 1)).collect();
        if copies != wanted {
            let differs = |(input, count): &(&(usize, u64), &usize)| copies.get(input) != Some(count);
            let missing = wanted.iter().find(differs);
            let more = copies
                .iter()
                .find(|(input, count)| wanted.get(input) != Some(count));
            let what = format!("(copier, input) and how often: wanted {missing:?}, there is {more:?}");
            self.fail("CopiedOnce", what);
        }
    }
}
