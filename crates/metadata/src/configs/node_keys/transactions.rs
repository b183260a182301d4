//! The node keys for transactions and idempotent producers.

use crate::configs::UpdateMode::{PerBroker, ReadOnly};
use crate::configs::ValidValues::{AtLeast, Only};
use crate::configs::key::{NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// How long a request to the transaction coordinator waits before the producer must resend. It waits while the
    /// previous transaction's markers are being written or the coordinator is moving.
    ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS: u64 =
        int("add.partitions.to.txn.retry.backoff.max.ms").default("100").valid(AtLeast(0));

    /// How long a partition leader waits before it retries a request to a transaction coordinator that is unavailable.
    ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS: u64 =
        int("add.partitions.to.txn.retry.backoff.ms").default("20").valid(AtLeast(1));

    /// The longest interval between two checks for idle producers. Each retention check includes one.
    PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS: u64 =
        int("producer.id.expiration.check.interval.ms").default("600000").valid(AtLeast(1));

    /// How long a partition remembers an idle producer. Keep it above the producers' `delivery.timeout.ms`, or a late
    /// retry may be stored twice.
    PRODUCER_ID_EXPIRATION_MS: u64 =
        int("producer.id.expiration.ms").default("86400000").valid(AtLeast(1)).update(PerBroker);

    /// How often a transaction coordinator checks for timed-out transactions and aborts them.
    TRANSACTION_ABORT_TIMED_OUT_TRANSACTION_CLEANUP_INTERVAL_MS: u64 =
        int("transaction.abort.timed.out.transaction.cleanup.interval.ms").default("10000").valid(AtLeast(1));

    /// The maximum `transaction.timeout.ms` that a producer may request. If a producer dies, `read_committed` consumers
    /// can be blocked for this long.
    TRANSACTION_MAX_TIMEOUT_MS: u64 = int("transaction.max.timeout.ms").default("900000").valid(AtLeast(1));

    /// Whether a partition leader verifies with the coordinator that the partition is part of a transaction before it
    /// appends the transaction's first batch. Without verification, a late batch can start a hanging transaction.
    /// Produce requests of version 12 and later always involve the coordinator.
    TRANSACTION_PARTITION_VERIFICATION_ENABLE: bool =
        boolean("transaction.partition.verification.enable").default("true").update(PerBroker);

    /// How often a transaction coordinator checks for expired transactional ids.
    TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS: u64 =
        int("transaction.remove.expired.transaction.cleanup.interval.ms")
            .default("3600000")
            .valid(AtLeast(1));

    /// The `min.insync.replicas` that `__transaction_state` is created with.
    TRANSACTION_STATE_LOG_MIN_ISR: i32 = int("transaction.state.log.min.isr").default("2").valid(AtLeast(1));

    /// The number of partitions that `__transaction_state` is created with. It must not change afterwards.
    TRANSACTION_STATE_LOG_NUM_PARTITIONS: i32 =
        int("transaction.state.log.num.partitions").default("50").valid(AtLeast(1));

    /// The replication factor of `__transaction_state`. With fewer brokers, the topic starts with one replica on each, and
    /// is raised once there are enough.
    TRANSACTION_STATE_LOG_REPLICATION_FACTOR: i32 =
        int("transaction.state.log.replication.factor").default("3").valid(AtLeast(1));

    /// The segment size that `__transaction_state` is created with.
    TRANSACTION_STATE_LOG_SEGMENT_BYTES: u32 =
        int("transaction.state.log.segment.bytes").default("104857600").valid(AtLeast(1_048_576));

    /// Enables two-phase commit (KIP-939) in Kafka. Ottla does not support it.
    TRANSACTION_TWO_PHASE_COMMIT_ENABLE: bool = boolean("transaction.two.phase.commit.enable")
        .default("false")
        .valid(Only(&["false"], "Ottla has no two-phase commit"));

    /// How long an unused transactional id is retained. After it expires, its producer must request a new producer id.
    TRANSACTIONAL_ID_EXPIRATION_MS: u64 =
        int("transactional.id.expiration.ms").default("604800000").valid(AtLeast(1));
}
