//! The process's limit on open files, and the warning when it is low for its partitions.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The descriptors to budget per partition. An idle one holds only its active `.log`, but rolling and reading older
/// segments temporarily need more.
const PER_PARTITION: u64 = 3;
/// The file descriptors to budget for everything other than partitions: connections, the metadata log, the on-disk high
/// watermark cache and readers of old segments.
const RESERVE: u64 = 1_024;
/// The minimum number of partitions to budget file descriptors for, however few exist at startup.
const EXPECTED_PARTITIONS: u64 = 1_000;
/// Descriptors used by neither clients nor logs: connections to other nodes, locks and pollers.
const OTHERS: u64 = 128;
/// The files that a log may have open at once: the active segment, and one that is being read or created.
const OF_A_LOG: u64 = 2;

/// Raises the soft limit on open files towards the hard limit. Returns the resulting limit, or `None` if unlimited.
pub fn raise_limit() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current == limit.maximum {
        return limit.current;
    }
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum,
        Err(error) => {
            tracing::debug!(%error, "the limit on open files could not be raised");
            limit.current
        }
    }
}

/// The warning for the operator if `limit` open files are too few for `partitions` replicas.
pub fn low_limit_warning(limit: Option<u64>, partitions: usize) -> Option<String> {
    let limit = limit?;
    let partitions = (partitions as u64).max(EXPECTED_PARTITIONS);
    let wanted = PER_PARTITION.saturating_mul(partitions).saturating_add(RESERVE);
    (limit < wanted).then(|| {
        format!(
            "this process may open {limit} files, but {partitions} partitions need at least {wanted}. Raise the \
             limit (ulimit -n, LimitNOFILE=), or writes will be rejected when it is reached"
        )
    })
}

/// The number of client connections that fit within the open file `limit`, beside the logs of `replicas` replicas. It
/// is never zero, so that an operator can still connect.
pub fn room_for_clients(limit: u64, replicas: usize) -> u64 {
    let taken = OTHERS + OF_A_LOG * replicas as u64;
    limit.saturating_sub(taken).max(kept_for_clients(limit))
}

/// The number of replicas that the descriptor limit allows.
pub fn room_for_replicas(limit: u64) -> u64 {
    limit.saturating_sub(kept_for_clients(limit) + OTHERS) / OF_A_LOG
}

const fn kept_for_clients(limit: u64) -> u64 {
    limit / 8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_low_limit_warning_names_the_recommended_limit() {
        let text = low_limit_warning(Some(1024), 10).expect("low");
        assert!(text.contains("1024") && text.contains("4024"), "{text}");
        assert!(low_limit_warning(Some(20_000), 10_000).is_some());
        assert_eq!(low_limit_warning(Some(65_536), 10_000), None);
        assert_eq!(low_limit_warning(None, 10_000), None);
    }

    #[test]
    fn clients_and_logs_share_the_descriptors() {
        assert_eq!(room_for_clients(1024, 0), 1024 - 128);
        assert_eq!(room_for_clients(10_000, 400), 10_000 - 128 - 800);
        assert_eq!(room_for_clients(1024, 400), 1024 / 8);
        assert_eq!(room_for_replicas(1024), 384);
        assert_eq!(room_for_replicas(100), 0);
        for limit in [1_000, 1_500, 65_536] {
            let replicas = room_for_replicas(limit);
            let used = room_for_clients(limit, replicas as usize) + OTHERS + OF_A_LOG * replicas;
            assert!(used <= limit, "{used} of {limit}");
        }
    }

    #[test]
    fn the_raised_limit_takes_effect() {
        assert_eq!(raise_limit(), getrlimit(Resource::Nofile).current);
    }
}
