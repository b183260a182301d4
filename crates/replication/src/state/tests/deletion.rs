//! The low watermark, below which every live replica has deleted its records.

use protocol::{LeaderEpoch, Offset};

use super::{Replica, THREE, TWO, epoch_of};
use crate::state::PartitionEventInputs;
use crate::{FollowerFetch, LogPosition, RoleError};

impl Replica {
    /// A follower at the log's end has deleted everything below `start`.
    fn deleted(&mut self, from: protocol::BrokerId, start: i64) {
        let fetch = FollowerFetch {
            leader_epoch: LeaderEpoch(5),
            position: LogPosition {
                last_epoch: Some(LeaderEpoch(4)),
                log_end: self.log.end,
                durable: self.log.end,
                log_start: Offset(start),
            },
        };
        let facts = PartitionEventInputs {
            log: self.log,
            brokers: &self.cluster,
            now: self.now,
        };
        self.state
            .on_follower_fetch(from, epoch_of(from), &fetch, &self.epochs, &facts)
            .unwrap();
    }

    fn low_watermark(&self) -> Result<Offset, RoleError> {
        self.state.low_watermark(&PartitionEventInputs {
            log: self.log,
            brokers: &self.cluster,
            now: self.now,
        })
    }
}

#[test]
fn deletion_completes_once_every_live_replica_has_deleted() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.log.start = Offset(6);
    replica.deleted(TWO, 6);
    assert_eq!(
        replica.low_watermark(),
        Ok(Offset(0)),
        "broker 3 has said nothing"
    );
    replica.deleted(THREE, 2);
    assert_eq!(replica.low_watermark(), Ok(Offset(2)), "in the ISR or not");
    replica.cluster.fenced.push(THREE);
    assert_eq!(
        replica.low_watermark(),
        Ok(Offset(6)),
        "only who is live is waited for"
    );
    replica.cluster.fenced.clear();
    replica.deleted(THREE, 8);
    assert_eq!(
        replica.low_watermark(),
        Ok(Offset(6)),
        "the leader has them still"
    );
    replica.state.resign();
    assert_eq!(replica.low_watermark(), Err(RoleError::NotLeader));
}
