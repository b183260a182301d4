//! The node keys for tiered storage.

use crate::configs::UpdateMode::{ClusterWide, PerBroker, ReadOnly};
use crate::configs::ValidValues::{AtLeast, Between, NonEmpty};
use crate::configs::key::{NEVER, NoDefault, NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// Whether a leader lets a new or far outdated follower of a tiered partition skip the uploaded records, even if
    /// the leader still has a local copy (Kafka's default: false).
    FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE: bool =
        boolean("follower.fetch.last.tiered.offset.enable").default("true").update(PerBroker);

    /// The default of the topic key `local.retention.bytes`.
    LOG_LOCAL_RETENTION_BYTES: i64 =
        long("log.local.retention.bytes").default("-2").valid(AtLeast(-2)).update(PerBroker);

    /// The default of the topic key `local.retention.ms`.
    LOG_LOCAL_RETENTION_MS: i64 =
        long("log.local.retention.ms").default("-2").valid(AtLeast(-2)).update(PerBroker);

    /// The default of the topic key `remote.copy.lag.bytes`.
    LOG_REMOTE_COPY_LAG_BYTES: i64 =
        long("log.remote.copy.lag.bytes").default("-1").valid(AtLeast(-1)).update(PerBroker);

    /// The default of the topic key `remote.copy.lag.ms`.
    LOG_REMOTE_COPY_LAG_MS: i64 =
        long("log.remote.copy.lag.ms").default("0").valid(AtLeast(-1)).update(PerBroker);

    /// The access key id for an S3 object store, or the storage account's name for Azure.
    OTTLA_TIER_ACCESS_KEY_ID: NoDefault = string("ottla.tier.access.key.id").valid(NonEmpty);

    /// Whether the backup in the object store includes the SCRAM credentials. Anyone who can read the bucket can then
    /// test guessed passwords against them.
    OTTLA_TIER_BACKUP_USERS: bool = boolean("ottla.tier.backup.users").default("false");

    /// A PEM file with authorities or server certificates that are trusted for the object store, in addition to the system's.
    OTTLA_TIER_CA_FILE: NoDefault = string("ottla.tier.ca.file").valid(NonEmpty);

    /// The memory for records, indexes and manifests that the broker downloads from the object store. Unless this is
    /// set, a node with less than 5 GiB of memory uses less than the default.
    OTTLA_TIER_CACHE_BYTES: i64 =
        long("ottla.tier.cache.bytes").default("268435456").valid(AtLeast(16_777_216));

    /// Whether every write to S3 has a SHA-256 checksum header. Otherwise the broker adds it once the bucket demands
    /// one, as a bucket with Object Lock does.
    OTTLA_TIER_CHECKSUMS: bool = boolean("ottla.tier.checksums").default("false");

    /// A file with the lines `access.key.id=`, `secret.access.key=` and optionally `session.token=`. For Azure,
    /// `sas.token=` may replace the secret. The broker reads the file again when it changes.
    OTTLA_TIER_CREDENTIALS_FILE: NoDefault = string("ottla.tier.credentials.file").valid(NonEmpty);

    /// How long expired segments and deleted topics stay in the object store. Objects of failed uploads are removed
    /// after 24 times as long.
    OTTLA_TIER_DELETE_DELAY_MS: u64 =
        long("ottla.tier.delete.delay.ms").default("3600000").valid(AtLeast(0)).update(PerBroker);

    /// The URL of the object store's server, if it is not the cloud provider's usual one. An `http://` URL disables
    /// TLS.
    OTTLA_TIER_ENDPOINT: NoDefault = string("ottla.tier.endpoint").valid(NonEmpty);

    /// Whether the broker asks the cloud's metadata service for the object store's credentials. It never does unless
    /// this is `true`.
    OTTLA_TIER_INSTANCE_CREDENTIALS: bool = boolean("ottla.tier.instance.credentials").default("false");

    /// The KMS key with which S3 encrypts the objects (SSE-KMS).
    OTTLA_TIER_KMS_KEY_ID: NoDefault = string("ottla.tier.kms.key.id").valid(NonEmpty);

    /// While less than this percentage of a disk is free above its reserve, the broker deletes local copies of uploaded
    /// records before `local.retention.ms` and `local.retention.bytes` are reached, and cleanup stops waiting for Iceberg
    /// tables that are stuck. With 0, both happen only on a full disk.
    OTTLA_TIER_MIN_FREE_DISK_PERCENT: u64 =
        int("ottla.tier.min.free.disk.percent").default("10").valid(Between(0, 100)).update(PerBroker);

    /// Whether deletions in the object store wait for `ottla tier claim` after all brokers were rebooted or moved at once.
    /// That protects a stopped cluster from a clone of its disks for any length of time. With `false`, the objects are kept
    /// for `ottla.tier.reboot.delete.delay.ms`. Unset, it is `true` only in a cluster that had tiered topics under a release
    /// that lacks this key and has `ottla tier claim`.
    OTTLA_TIER_OWNERSHIP_STRICT: NoDefault = boolean("ottla.tier.ownership.strict").update(ClusterWide);

    /// For how long after a reboot or a move of all brokers the objects that were in use stay in the object store. A clone
    /// of the disks looks like a reboot, and its stopped original needs them. `ottla tier claim` ends the wait.
    OTTLA_TIER_REBOOT_DELETE_DELAY_MS: u64 =
        long("ottla.tier.reboot.delete.delay.ms").default("604800000").valid(AtLeast(0)).update(ClusterWide);

    /// Whether requests to S3 name the bucket in their path. With `false`, it is a part of the host name, which
    /// `ottla.tier.endpoint` must then include.
    OTTLA_TIER_PATH_STYLE: bool = boolean("ottla.tier.path.style").default("true");

    /// The region of an S3 bucket.
    OTTLA_TIER_REGION: String = string("ottla.tier.region").default("us-east-1").valid(NonEmpty);

    /// The secret access key for an S3 object store, or the storage account's key for Azure.
    OTTLA_TIER_SECRET_ACCESS_KEY: NoDefault = password("ottla.tier.secret.access.key").valid(NonEmpty);

    /// The JSON key file of a service account, for Google Cloud Storage.
    OTTLA_TIER_SERVICE_ACCOUNT_FILE: NoDefault = string("ottla.tier.service.account.file").valid(NonEmpty);

    /// How long a tiered partition's records may wait for their segment to be sealed before they are uploaded anyway.
    OTTLA_TIER_UPLOAD_INTERVAL_MS: u64 =
        long("ottla.tier.upload.interval.ms").default("900000").valid(AtLeast(1)).update(PerBroker);

    /// The object store for tiered topics: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or a
    /// folder. All brokers must name the same store.
    OTTLA_TIER_URL: NoDefault = string("ottla.tier.url");

    /// How long a fetch that has found no records waits for a download from the object store, if its own
    /// `fetch.max.wait.ms` is shorter but not 0.
    REMOTE_FETCH_MAX_WAIT_MS: u32 =
        int("remote.fetch.max.wait.ms").default("500").valid(AtLeast(1)).update(PerBroker);

    /// How long a ListOffsets request without a timeout of its own may search by timestamp.
    REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS: u64 =
        long("remote.list.offsets.request.timeout.ms").default("30000").valid(AtLeast(1)).update(PerBroker);

    /// The maximum rate at which this broker uploads records to the object store.
    REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND: u64 = long("remote.log.manager.copy.max.bytes.per.second")
        .default(NEVER)
        .valid(AtLeast(1))
        .update(PerBroker);

    /// The maximum rate at which this broker downloads records from the object store.
    REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND: u64 = long("remote.log.manager.fetch.max.bytes.per.second")
        .default(NEVER)
        .valid(AtLeast(1))
        .update(PerBroker);

    /// How often the broker applies retention to its tiered partitions, checks its access to the object store, and
    /// backs up changed metadata and group offsets.
    REMOTE_LOG_MANAGER_TASK_INTERVAL_MS: u64 =
        long("remote.log.manager.task.interval.ms").default("30000").valid(AtLeast(1)).update(PerBroker);

    /// With `false`, the broker does not use the object store in `ottla.tier.url`. That key alone turns tiered storage
    /// on (Kafka's default: false).
    REMOTE_LOG_STORAGE_SYSTEM_ENABLE: NoDefault = boolean("remote.log.storage.system.enable");
}
