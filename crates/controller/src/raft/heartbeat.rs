//! A follower's responses to its leader. An append is acknowledged once it is on disk, and a heartbeat as soon as Raft
//! has processed it.
//!
//! openraft acknowledges both only when everything it has accepted is on disk. If a flush takes seconds, the leader
//! gets no response for that long although every voter still follows it. It then accepts no proposals, and its
//! controller must assume that another one may be active.

use std::pin::pin;
use std::sync::Arc;

use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::types::{LogId, Raft, TypeConfig, Vote};

type AppendEntriesResult = Result<AppendEntriesResponse<TypeConfig>, RaftError<TypeConfig>>;

/// Passes a leader's request to Raft and returns the response.
pub(super) async fn append(raft: &Raft, request: AppendEntriesRequest<TypeConfig>) -> AppendEntriesResult {
    let acked = raft.extension::<AckedLogPosition>();
    let (vote, previous) = (request.vote, request.prev_log_id);
    let last = request
        .entries
        .last()
        .map(openraft::entry::RaftEntry::log_id)
        .or(previous);
    let is_unchanged = request.entries.is_empty() && acked.holds(vote, previous);
    let mut response = pin!(raft.append_entries(request));
    if is_unchanged {
        tokio::select! {
            biased;
            response = &mut response => return response,
            // Raft handles messages in order, so it has processed the heartbeat when this returns.
            received = follows(raft, vote) => {
                if received == Some(true) {
                    return Ok(AppendEntriesResponse::Success);
                }
            }
        }
    }
    let response = response.await;
    if matches!(response, Ok(AppendEntriesResponse::Success)) {
        acked.record_ack(vote, last);
    }
    response
}

/// Whether Raft's current vote equals `vote`, after Raft has processed all earlier messages. This avoids
/// `with_raft_state`, which logs an error if the caller has stopped waiting, as happens when the flush finishes first.
async fn follows(raft: &Raft, vote: Vote) -> Option<bool> {
    let (notify, received) = oneshot::channel();
    let requested = raft.external_request(move |state| {
        let _ = notify.send(*state.vote_ref() == vote);
    });
    requested.await.ok()?;
    received.await.ok()
}

/// The log position that this follower has acknowledged as durable to the leader of one term. It stays valid while the
/// vote is unchanged, because the log is only appended to during that time.
#[derive(Clone, Default)]
struct AckedLogPosition(Arc<Mutex<Option<VoteAndLastDurableLogId>>>);

/// A vote, and the last log id that was acknowledged as durable under it.
type VoteAndLastDurableLogId = (Vote, Option<LogId>);

impl AckedLogPosition {
    /// Whether this follower has already acknowledged every entry up to `last` as durable to the leader that holds
    /// `vote`.
    fn holds(&self, vote: Vote, last: Option<LogId>) -> bool {
        self.0
            .lock()
            .is_some_and(|(of, acked)| of == vote && last <= acked)
    }

    fn record_ack(&self, vote: Vote, last: Option<LogId>) {
        let mut known = self.0.lock();
        match &mut *known {
            Some((of, acked)) if *of == vote => *acked = last.max(*acked),
            // A late response must not replace the vote of a newer leader.
            Some((of, _)) if of.leader_id > vote.leader_id => {}
            _ => *known = Some((vote, last)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::types::log_id;
    use super::*;

    #[test]
    fn only_entries_acknowledged_to_the_same_leader_skip_the_disk() {
        let vote = |term| Vote::new_committed(term, 101);
        let acked = AckedLogPosition::default();
        assert!(!acked.holds(vote(1), None));
        acked.record_ack(vote(1), Some(log_id(1, 5)));
        acked.record_ack(vote(1), Some(log_id(1, 3)));
        assert!(acked.holds(vote(1), Some(log_id(1, 5))));
        assert!(!acked.holds(vote(1), Some(log_id(1, 6))));
        assert!(!acked.holds(vote(2), Some(log_id(1, 5))));
        acked.record_ack(vote(2), Some(log_id(1, 2)));
        acked.record_ack(vote(1), Some(log_id(1, 9)));
        assert!(!acked.holds(vote(2), Some(log_id(1, 5))));
        assert!(acked.holds(vote(2), Some(log_id(1, 2))));
    }
}
