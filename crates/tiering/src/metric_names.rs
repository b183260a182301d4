//! The names of tiered storage's metrics. A broker without `ottla.tier.url` and without tiered topics has none of them.

use metrics::{Unit, describe_counter, describe_gauge};

/// Whether the broker's last check of the object store succeeded.
pub const STORE_AVAILABLE: &str = "ottla_tier_store_available";
/// Whether deletions have stopped because the store's owner is in doubt.
pub const OWNERSHIP_IN_DOUBT: &str = "ottla_tier_ownership_in_doubt";
/// The local bytes of the tiered partitions that this broker leads.
pub const LOCAL_BYTES: &str = "ottla_tier_local_bytes";
/// The bytes that stay in the object store only because its owner is in doubt.
pub const AWAITING_CLAIM_BYTES: &str = "ottla_tier_awaiting_claim_bytes";
/// The remote bytes of the partitions that this broker leads, and all that it counts as awaiting a claim.
pub const REMOTE_BYTES: &str = "ottla_tier_remote_bytes";
/// The bytes that are not uploaded yet.
pub const UPLOAD_LAG_BYTES: &str = "ottla_tier_upload_lag_bytes";
/// The age of the oldest record that is not uploaded yet.
pub const UPLOAD_LAG_SECONDS: &str = "ottla_tier_upload_lag_seconds";
/// The longest time for which an upload or a deletion has been due.
pub const OVERDUE_SECONDS: &str = "ottla_tier_overdue_seconds";
/// Bytes written to the object store.
pub const UPLOADED_BYTES: &str = "ottla_tier_uploaded_bytes_total";
/// Bytes read from the object store.
pub const DOWNLOADED_BYTES: &str = "ottla_tier_downloaded_bytes_total";
/// Operations on the object store that failed after their retries, by `operation`.
pub const STORE_ERRORS: &str = "ottla_tier_store_errors_total";
/// Attempts to use an object that a committed manifest names, and that is missing or damaged.
pub const DAMAGED_OBJECTS: &str = "ottla_tier_damaged_objects_total";
/// Completed compaction passes over remote segments.
pub const COMPACTIONS: &str = "ottla_tier_compactions_total";
/// The part of `ottla.tier.cache.bytes` that is in use or reserved.
pub const CACHE_BYTES: &str = "ottla_tier_cache_bytes";

/// Describes the metrics, and starts the counter that an alert watches at zero.
pub(crate) fn describe() {
    describe_gauge!(
        OWNERSHIP_IN_DOUBT,
        "1 if deletions in the object store have stopped because its owner is in doubt."
    );
    describe_gauge!(
        STORE_AVAILABLE,
        "1 if the broker's last check of the object store succeeded."
    );
    describe_gauge!(
        LOCAL_BYTES,
        Unit::Bytes,
        "Local bytes of the tiered partitions that this broker leads."
    );
    describe_gauge!(
        REMOTE_BYTES,
        Unit::Bytes,
        "Remote bytes of the partitions that this broker leads, and those that await a claim."
    );
    describe_gauge!(
        AWAITING_CLAIM_BYTES,
        Unit::Bytes,
        "Bytes that stay in the object store only because its owner is in doubt."
    );
    describe_gauge!(
        UPLOAD_LAG_BYTES,
        Unit::Bytes,
        "Bytes of tiered partitions that are not uploaded yet."
    );
    describe_gauge!(
        UPLOAD_LAG_SECONDS,
        Unit::Seconds,
        "Age of the oldest record that is not uploaded yet."
    );
    describe_gauge!(
        OVERDUE_SECONDS,
        Unit::Seconds,
        "Longest time for which an upload or a deletion has been due."
    );
    describe_counter!(UPLOADED_BYTES, Unit::Bytes, "Bytes written to the object store.");
    describe_counter!(DOWNLOADED_BYTES, Unit::Bytes, "Bytes read from the object store.");
    describe_counter!(
        STORE_ERRORS,
        "Operations on the object store that failed after their retries."
    );
    describe_counter!(DAMAGED_OBJECTS, "Attempts to use a missing or damaged object.");
    describe_counter!(COMPACTIONS, "Completed compaction passes over remote segments.");
    describe_gauge!(
        CACHE_BYTES,
        Unit::Bytes,
        "Memory in use or reserved for downloaded objects."
    );
    metrics::counter!(DAMAGED_OBJECTS).increment(0);
}
