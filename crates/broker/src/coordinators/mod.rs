//! This broker's coordinators, coordinator lookup, and the internal topics that store coordinator state. The logic is
//! in the [`coordinator`] crate.

mod groups;
mod internal_topic;
pub(crate) mod known_partitions;
mod leadership;
pub mod redrive_leases;
pub mod schema_writer;
#[cfg(test)]
pub(crate) mod tests;
mod transaction_metrics;
mod transaction_views;
pub mod transactions;

pub use groups::{CoordinatorLookupResult, GroupCoordinator, GroupCoordinatorDependencies};
pub(crate) use groups::{coordinator_of, located_in};
pub use transaction_metrics::measure_transactions;
pub(crate) use transactions::located_in as transaction_located_in;
pub use transactions::{TransactionCoordinator, TransactionCoordinatorDependencies};
