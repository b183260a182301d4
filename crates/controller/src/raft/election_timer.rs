//! Starts elections when the [`ElectionTimeout`] expires. It replaces openraft's timer, which has a fixed length and
//! also runs while a vote is being written. A leader that is the only member runs neither this timer nor heartbeats.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::election_timeout::ElectionTimeout;
use super::node::RaftSettings;
use super::types::{Raft, Vote};

/// The latest write of this controller's vote.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum VoteWrite {
    #[default]
    None,
    Running,
    Done(Vote, Duration),
}

/// Runs until Raft stops. It starts no election while `may_campaign` is false.
pub(super) async fn run(
    raft: Raft,
    settings: RaftSettings,
    mut writes: watch::Receiver<VoteWrite>,
    mut may_campaign: watch::Receiver<bool>,
) {
    let (metrics, mut role_changes) = (raft.metrics(), raft.server_metrics());
    let mut timeout = ElectionTimeout::new(settings.clone(), 0, false, Instant::now());
    let mut last_vote = None;
    let mut jitter = rand::random();
    loop {
        let now = Instant::now();
        let write = *writes.borrow_and_update();
        let (stored_vote, leads, contact) = {
            let metrics = metrics.borrow_watched();
            let leads = metrics.state == ServerState::Leader;
            let contact = if leads {
                metrics.last_quorum_acked
            } else {
                metrics.last_leader_contact
            };
            (metrics.vote, leads, contact)
        };
        let written = match write {
            VoteWrite::None => Some((stored_vote, Duration::ZERO)),
            VoteWrite::Running => None,
            VoteWrite::Done(vote, write_time) => Some((vote, write_time)),
        };
        if let Some((vote, write_time)) = written
            && last_vote.replace(vote) != Some(vote)
        {
            if matches!(write, VoteWrite::None) {
                timeout = ElectionTimeout::new(settings.clone(), vote.leader_id.term, vote.committed, now);
            } else {
                timeout.on_vote(vote.leader_id.term, vote.committed, write_time, now);
            }
            jitter = rand::random();
        }
        if let Some(at) = contact.and_then(|at| now.checked_sub(openraft::Instant::elapsed(&*at))) {
            timeout.on_contact(at);
        }
        let is_enabled = *may_campaign.borrow_and_update() && written.is_some();
        // Only openraft's timer can end a leadership transfer that its target does not complete.
        let needs_library_timer = is_enabled && leads && last_vote == Some(stored_vote);
        if raft.runtime_config().is_elect_enabled() != needs_library_timer {
            raft.runtime_config().elect(needs_library_timer);
        }
        if is_enabled && timeout.deadline(jitter) <= now {
            if !leads && raft.trigger().elect(true).await.is_err() {
                return;
            }
            timeout.on_pre_vote(now);
            jitter = rand::random();
        }
        // This comes from the watch that ends the wait below, so that a new member is never missed.
        let leads_alone = {
            let role = role_changes.borrow_watched();
            role.state == ServerState::Leader
                && role
                    .membership_config
                    .membership()
                    .nodes()
                    .all(|(id, _)| *id == role.id)
        };
        if raft.runtime_config().is_tick_enabled() == leads_alone {
            raft.runtime_config().tick(!leads_alone);
        }
        // Contact with a leader can shorten a grown timeout.
        let wake_at = timeout.deadline(jitter).min(now + settings.lease());
        tokio::select! {
            biased;
            changed = role_changes.changed() => if changed.is_err() { return },
            Ok(()) = writes.changed() => {}
            Ok(()) = may_campaign.changed() => {}
            () = sleep_until(wake_at), if is_enabled && !leads_alone => {}
        }
    }
}
