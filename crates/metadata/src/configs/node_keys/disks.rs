//! The node keys for log directories, disk threads, the journal and the scrubber.

use crate::configs::UpdateMode::{Ignored, PerBroker, ReadOnly};
use crate::configs::ValidValues::{AtLeast, DefaultOr, NonEmpty};
use crate::configs::key::{NEVER, NoDefault, NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// The entries of `log.dirs` that get no new replicas, or `*` for all (KIP-1066).
    CORDONED_LOG_DIRS: String = list("cordoned.log.dirs").default("").update(PerBroker);

    /// The node's log directory. Used only if `log.dirs` is not set.
    LOG_DIR: NoDefault = string("log.dir").valid(NonEmpty);

    /// The node's log directories, one per disk. A new replica is placed in the directory with the fewest replicas. If
    /// a directory fails, only its replicas go offline. Required, unless `log.dir` is set.
    LOG_DIRS: NoDefault = list("log.dirs").valid(NonEmpty);

    /// The directory in which a controller stores the metadata log. Defaults to the first log directory.
    METADATA_LOG_DIR: NoDefault = string("metadata.log.dir").valid(NonEmpty);

    /// The number of threads that read logs, and of those that append to the logs of each log directory. Unless this is
    /// set, a large broker uses more, as for `ottla.flush.threads`.
    NUM_IO_THREADS: usize = int("num.io.threads").default("8").valid(AtLeast(1)).update(Ignored);

    /// The number of logs per log directory that are recovered in parallel after an unclean shutdown.
    NUM_RECOVERY_THREADS_PER_DATA_DIR: usize =
        int("num.recovery.threads.per.data.dir").default("2").valid(AtLeast(1)).update(Ignored);

    /// The ids of the directories in `cordoned.log.dirs`. Each broker sets it for the controllers, and undoes other
    /// changes.
    OTTLA_CORDONED_LOG_DIR_IDS: String = list("ottla.cordoned.log.dir.ids").default("").update(PerBroker);

    /// The free space to keep on the disk of each log directory. If less is free, produce requests are rejected or
    /// leadership moves to other brokers; reads, deletions and consumer groups keep working. Writes resume when 1.5
    /// times the reserve is free. -1 means 2 GiB, or 5% of a disk smaller than 40 GiB.
    OTTLA_DISK_RESERVE_BYTES: i64 =
        long("ottla.disk.reserve.bytes").default("-1").valid(DefaultOr(0, i64::MAX)).update(PerBroker);

    /// The number of logs that each log directory flushes to disk in parallel. Flushes that have taken 250 ms make room for more.
    /// Unless this is set, a large broker uses up to 64: two per core, counting at most one core per GiB of memory. With
    /// over two log directories, they share four per core.
    OTTLA_FLUSH_THREADS: usize = int("ottla.flush.threads").default("8").valid(AtLeast(1));

    /// How many bytes at the end of each segment a follower keeps in the page cache when it flushes, which leaves the
    /// remaining memory to leaders. Consumers that lag further read from disk when they fetch from a follower or after
    /// a failover. Compacted topics are not evicted. -1 leaves eviction to the kernel.
    OTTLA_FOLLOWER_PAGE_CACHE_BYTES: i64 = long("ottla.follower.page.cache.bytes")
        .default("4194304")
        .valid(DefaultOr(0, i64::MAX))
        .update(PerBroker);

    /// The maximum size of each log directory's write-ahead journal, which makes small writes to many partitions
    /// durable with one fsync. The journal grows with the load, needs at least 2 MiB, and takes at most 5% of the disk.
    /// On a volume without logs, the journals together take at most half. Unless this is set, the maximum rises to five
    /// seconds of the highest rate that the journal has sustained, up to 2 GiB. 0 disables it.
    OTTLA_JOURNAL_BYTES: i64 =
        long("ottla.journal.bytes").default("268435456").valid(AtLeast(0)).update(PerBroker);

    /// A directory on a separate, persistent volume for the write-ahead journals of all log directories. After a crash,
    /// a log directory stays offline while its journal is missing. By default, each journal is in its log directory.
    OTTLA_JOURNAL_DIR: NoDefault = string("ottla.journal.dir").valid(NonEmpty);

    /// The rate at which a broker reads its replicas in the background to find damage. 0 disables the scrubber. Unless this
    /// key is set, a broker whose pass would take over a week reads faster, as far as its memory and its disks allow.
    OTTLA_SCRUB_BYTES_PER_SECOND: i64 =
        long("ottla.scrub.bytes.per.second").default("4194304").valid(AtLeast(0)).update(PerBroker);

    /// The minimum time between the starts of two passes of the scrubber over a broker's replicas.
    OTTLA_SCRUB_INTERVAL_MS: i64 =
        long("ottla.scrub.interval.ms").default("30000").valid(AtLeast(100)).update(PerBroker);

    /// The maximum bytes per second that a broker copies between its log directories, across all moving replicas. 0
    /// almost stops the moves. The final part of a move (1 MiB plus whatever was written meanwhile) is not throttled.
    REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND: u64 =
        long("replica.alter.log.dirs.io.max.bytes.per.second")
            .default(NEVER)
            .valid(AtLeast(0))
            .update(PerBroker);
}
