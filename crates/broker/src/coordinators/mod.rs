//! This broker's coordinators, coordinator lookup, and the internal topics that store coordinator state. The logic is
//! in the [`coordinator`] crate.

mod groups;
mod internal_topic;
mod joining;
mod known_partitions;
mod leadership;
mod markers;
#[cfg(test)]
pub(crate) mod tests;
mod transaction_census;
mod transaction_support;
mod transaction_views;
mod transactions;

pub use groups::{GroupCoordinator, GroupCoordinatorParts, Located};
pub(crate) use groups::{coordinator_of, located_in};
pub(crate) use joining::{JoinTransaction, join, join_here};
pub(crate) use markers::{end_all_here, write_markers};
pub(crate) use transaction_census::measure_transactions;
pub(crate) use transaction_support::transactions_served;
pub(crate) use transactions::located_in as transaction_located_in;
pub use transactions::{TransactionCoordinator, TransactionCoordinatorParts};
