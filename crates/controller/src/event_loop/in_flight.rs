//! Tracks proposals in flight and their waiters.

use std::collections::BTreeMap;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use protocol::Offset;

use crate::raft::{LogPosition, ProposalError};

type ProposalIdAndResult = (u64, Result<LogPosition, ProposalError>);

/// A controller's proposals whose outcome is not reported yet, oldest first.
pub(super) struct InFlightProposals<W> {
    results: FuturesUnordered<BoxFuture<'static, ProposalIdAndResult>>,
    entries: BTreeMap<u64, InFlightProposal<W>>,
    next: u64,
}

struct InFlightProposal<W> {
    waiting: Vec<W>,
    committed: Option<Offset>,
}

/// The outcome of one or more proposals.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ProposalOutcome<W> {
    /// The oldest proposal is committed and applied.
    Committed(Offset, Vec<W>),
    /// A proposal failed or its outcome is unknown. The same holds for all later ones, which depend on it. Contains the
    /// waiters of all of them.
    Lost(ProposalError, Vec<W>),
}

impl<W> InFlightProposals<W> {
    pub(super) fn new() -> Self {
        Self {
            results: FuturesUnordered::new(),
            entries: BTreeMap::new(),
            next: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Tracks a new proposal, which follows all the others.
    pub(super) fn push(
        &mut self,
        proposal: impl Future<Output = Result<LogPosition, ProposalError>> + Send + 'static,
        waiting: Vec<W>,
    ) {
        let number = self.next;
        self.next += 1;
        self.results
            .push(Box::pin(async move { (number, proposal.await) }));
        let committed = None;
        self.entries
            .insert(number, InFlightProposal { waiting, committed });
    }

    /// Makes the waiters wait for the newest Raft proposal in flight. Returns them if there is none.
    pub(super) fn wait_for_newest(&mut self, waiting: Vec<W>) -> Result<(), Vec<W>> {
        match self.entries.last_entry() {
            Some(mut newest) => {
                newest.get_mut().waiting.extend(waiting);
                Ok(())
            }
            None => Err(waiting),
        }
    }

    /// Waits for the next proposed metadata entry to commit or fail. Commits are reported in order. A failure is
    /// reported immediately, even if earlier proposals are still in flight. Never resolves while nothing is in flight.
    /// Cancel safe.
    pub(super) async fn settled(&mut self) -> ProposalOutcome<W> {
        loop {
            if let Some(oldest) = self.entries.first_entry()
                && let Some(offset) = oldest.get().committed
            {
                return ProposalOutcome::Committed(offset, oldest.remove().waiting);
            }
            let Some((number, result)) = self.results.next().await else {
                return std::future::pending().await;
            };
            match result {
                Ok(LogPosition { offset, .. }) => {
                    // The entry is missing if it depended on a failed proposal, in which case it has no effect.
                    if let Some(entry) = self.entries.get_mut(&number) {
                        entry.committed = Some(offset);
                    }
                }
                Err(error) if self.entries.contains_key(&number) => {
                    let lost = self.entries.split_off(&number);
                    let waiting = lost.into_values().flat_map(|entry| entry.waiting);
                    return ProposalOutcome::Lost(error, waiting.collect());
                }
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use protocol::LeaderEpoch;
    use tokio::sync::oneshot;

    use super::*;

    type Result = std::result::Result<LogPosition, ProposalError>;

    fn at(offset: i64) -> LogPosition {
        LogPosition {
            offset: Offset(offset),
            epoch: LeaderEpoch(1),
        }
    }

    fn proposed(in_flight: &mut InFlightProposals<u8>, count: u8) -> Vec<oneshot::Sender<Result>> {
        let mut push = |i| {
            let (sender, result) = oneshot::channel();
            in_flight.push(async { result.await.expect("settled") }, vec![i]);
            sender
        };
        (0..count).map(&mut push).collect()
    }

    #[test]
    fn commits_are_reported_in_order_and_failures_immediately() {
        let mut in_flight = InFlightProposals::new();
        let mut results = proposed(&mut in_flight, 5).into_iter();
        let mut settle = |result| results.next().expect("one more").send(result).expect("followed");
        assert_eq!(in_flight.settled().now_or_never(), None);
        in_flight
            .wait_for_newest(vec![9])
            .expect("the collection is not empty");
        settle(Ok(at(7)));
        assert_eq!(
            in_flight.settled().now_or_never(),
            Some(ProposalOutcome::Committed(Offset(7), vec![0]))
        );
        // The second proposal is still in flight when the third is rejected. The later ones reach the log but have no
        // effect.
        let second = results.next().expect("one more");
        let mut settle = |result| results.next().expect("one more").send(result).expect("followed");
        settle(Err(ProposalError::NotLeader));
        settle(Ok(at(9)));
        settle(Ok(at(10)));
        assert_eq!(
            in_flight.settled().now_or_never(),
            Some(ProposalOutcome::Lost(ProposalError::NotLeader, vec![2, 3, 4, 9]))
        );
        assert_eq!((in_flight.settled().now_or_never(), in_flight.len()), (None, 1));
        second.send(Ok(at(8))).expect("followed");
        assert_eq!(
            in_flight.settled().now_or_never(),
            Some(ProposalOutcome::Committed(Offset(8), vec![1]))
        );
        assert!(in_flight.is_empty());
        assert_eq!(in_flight.wait_for_newest(vec![1]), Err(vec![1]));
    }
}
