//! A follower's answers to its leader: what is appended is answered when it is on disk, a heartbeat as soon as
//! Raft has heard it.
//!
//! openraft answers both when everything that it has accepted is on disk. On a disk that takes seconds a leader
//! then hears nothing for as long, although everybody follows it: it takes no proposals, and its controller has to
//! reckon with another one.

use std::pin::pin;
use std::sync::Arc;

use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::types::{LogId, Raft, TypeConfig, Vote};

type Answer = Result<AppendEntriesResponse<TypeConfig>, RaftError<TypeConfig>>;

/// Hands a leader's message to Raft and answers it.
pub(super) async fn append(raft: &Raft, request: AppendEntriesRequest<TypeConfig>) -> Answer {
    let told = raft.extension::<AckedLogPosition>();
    let (vote, previous) = (request.vote, request.prev_log_id);
    let last = request
        .entries
        .last()
        .map(openraft::entry::RaftEntry::log_id)
        .or(previous);
    let says_nothing_new = request.entries.is_empty() && told.holds(vote, previous);
    let mut answer = pin!(raft.append_entries(request));
    if says_nothing_new {
        tokio::select! {
            biased;
            answer = &mut answer => return answer,
            // Raft takes messages in order: it has heard the heartbeat when it answers this.
            heard = follows(raft, vote) => {
                if heard == Some(true) {
                    return Ok(AppendEntriesResponse::Success);
                }
            }
        }
    }
    let answer = answer.await;
    if matches!(answer, Ok(AppendEntriesResponse::Success)) {
        told.note(vote, last);
    }
    answer
}

/// Whether Raft holds this vote once it has seen to what came before. Not `with_raft_state`: that logs an error
/// where nobody waits for the answer any more, as when the disk was faster.
async fn follows(raft: &Raft, vote: Vote) -> Option<bool> {
    let (tell, heard) = oneshot::channel();
    let asked = raft.external_request(move |state| {
        let _ = tell.send(*state.vote_ref() == vote);
    });
    asked.await.ok()?;
    heard.await.ok()
}

/// What this follower has told the leader of one term that it has on disk. It stays true for as long as the vote
/// does: such a log is only added to.
#[derive(Clone, Default)]
struct AckedLogPosition(Arc<Mutex<Option<OnDisk>>>);

/// Up to where the log is on disk, said in answer to this vote.
type OnDisk = (Vote, Option<LogId>);

impl AckedLogPosition {
    /// Whether the leader knows already that everything up to `last` is on disk here.
    fn holds(&self, vote: Vote, last: Option<LogId>) -> bool {
        self.0.lock().is_some_and(|(of, told)| of == vote && last <= told)
    }

    fn note(&self, vote: Vote, last: Option<LogId>) {
        let mut known = self.0.lock();
        match &mut *known {
            Some((of, told)) if *of == vote => *told = last.max(*told),
            // An answer may be late; the vote of a later leader stays.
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
    fn only_what_the_same_leader_was_told_needs_no_disk() {
        let vote = |term| Vote::new_committed(term, 101);
        let told = AckedLogPosition::default();
        assert!(!told.holds(vote(1), None));
        told.note(vote(1), Some(log_id(1, 5)));
        told.note(vote(1), Some(log_id(1, 3)));
        assert!(told.holds(vote(1), Some(log_id(1, 5))));
        assert!(!told.holds(vote(1), Some(log_id(1, 6))));
        assert!(!told.holds(vote(2), Some(log_id(1, 5))));
        told.note(vote(2), Some(log_id(1, 2)));
        told.note(vote(1), Some(log_id(1, 9)));
        assert!(!told.holds(vote(2), Some(log_id(1, 5))));
        assert!(told.holds(vote(2), Some(log_id(1, 2))));
    }
}
