//! The invariants, one per file. Their names come from the literature where possible (the TLA+ models of KIP-101 to
//! KIP-966). Those that [`poll`] calls are checked after every event. The others document when they are checked.

mod accepted_or_rejected;
mod acks_one;
mod consistent_read;
mod high_watermark;
mod idempotence;
mod isr_log_start;
mod leader_candidates;
mod leader_completeness;
mod lease;
mod log_matching;
mod metadata_log;
mod min_isr_recovery;
mod recovery;
mod removal;
mod replication_quorum;

use crate::world::World;

pub(crate) use accepted_or_rejected::waiting;
pub(crate) use acks_one::tails;
pub(crate) use consistent_read::read;
pub(crate) use recovery::{lost, missing};

/// Checks the per-event invariants. OneLeaderPerEpoch is checked separately, when a replica becomes leader.
pub(crate) fn poll(world: &mut World) {
    let World {
        brokers,
        actives,
        images,
        actual,
        context,
        ..
    } = world;
    let checker = &mut context.checker;
    log_matching::poll(brokers, checker);
    high_watermark::poll(brokers, checker);
    idempotence::poll(checker);
    isr_log_start::poll(brokers, actual, checker);
    leader_candidates::poll(brokers, actual, checker);
    leader_completeness::poll(brokers, actual, checker);
    lease::poll(brokers, checker);
    metadata_log::poll(brokers, actives, images, checker);
    min_isr_recovery::poll(brokers, actual, checker);
    removal::poll(brokers, checker);
    replication_quorum::poll(brokers, actual, checker);
}
