//! The names of this crate's metrics. They use the same terms as Kafka's metrics.

use metrics::{Unit, describe_counter, describe_histogram};

/// How long a group coordinator took to read its partition of `__consumer_offsets`.
pub const GROUP_LOAD_SECONDS: &str = "ottla_group_load_seconds";
/// The number of rebalances, by `protocol`: new generations of classic groups, and new target assignments of KIP-848
/// groups (`consumer`).
pub const GROUP_REBALANCES: &str = "ottla_group_rebalances_total";
/// The number of committed offsets. Each partition of a request counts once.
pub const GROUP_COMMITS: &str = "ottla_group_offset_commits_total";
/// Records that group coordinators have written to `__consumer_offsets`.
pub const GROUP_RECORDS: &str = "ottla_group_records_total";
/// How long a transaction coordinator took to read its partition of `__transaction_state`.
pub const TRANSACTION_LOAD_SECONDS: &str = "ottla_transaction_load_seconds";
/// Records that transaction coordinators have written to `__transaction_state`.
pub const TRANSACTION_RECORDS: &str = "ottla_transaction_records_total";
/// Transactions that were decided, by `result`: `commit` or `abort`.
pub const TRANSACTIONS_ENDED: &str = "ottla_transactions_ended_total";

/// Registers the metrics' descriptions with the recorder.
pub fn describe() {
    describe_histogram!(
        GROUP_LOAD_SECONDS,
        Unit::Seconds,
        "Time that a group coordinator took to read its partition of __consumer_offsets"
    );
    describe_counter!(
        GROUP_REBALANCES,
        "Rebalances: generations of classic groups, and target assignments of consumer groups"
    );
    describe_counter!(GROUP_COMMITS, "Offsets that groups have committed");
    describe_counter!(GROUP_RECORDS, "Records that group coordinators have written");
    describe_histogram!(
        TRANSACTION_LOAD_SECONDS,
        Unit::Seconds,
        "Time that a transaction coordinator took to read its partition of __transaction_state"
    );
    describe_counter!(
        TRANSACTION_RECORDS,
        "Records that transaction coordinators have written"
    );
    describe_counter!(TRANSACTIONS_ENDED, "Transactions that were committed or aborted");
}
