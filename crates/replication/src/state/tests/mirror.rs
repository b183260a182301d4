//! The rules for a mirror's replicas, whose leader can append the same records as an earlier leader.

use metadata::mirrors::WriteAccess;
use protocol::{LeaderEpoch, Offset};

use super::{Epochs, Replica, TWO, epoch_of, record};
use crate::FollowerFetchDecision;

#[test]
fn a_fetch_that_had_to_truncate_acknowledges_nothing_after_the_records_are_copied_again() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.state.set_write_access(WriteAccess::Mirror);
    let fetch = |replica: &mut Replica, last_epoch| {
        let fetched = replica.fetch_in(TWO, epoch_of(TWO), 5, Some(last_epoch), 14, 14);
        let (verdict, effects) = fetched.unwrap();
        (verdict, effects.high_watermark)
    };
    let truncate = FollowerFetchDecision::Diverged {
        epoch: Some(LeaderEpoch(4)),
        end_offset: Offset(10),
    };
    assert_eq!(fetch(&mut replica, 4), (truncate, None));

    replica.appended(14, 14);
    replica.epochs = Epochs(vec![(4, 14)]);
    assert_eq!(fetch(&mut replica, 4), (truncate, None));
    let next = Offset(14);
    assert_eq!(
        fetch(&mut replica, 5),
        (FollowerFetchDecision::Continue { next }, Some(next))
    );
}

#[test]
fn a_follower_reports_its_leaders_epoch_once_it_has_appended_that_leaders_batches() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.apply(&record(Some(TWO), 6, 8, &[1, 2]));
    replica.state.set_write_access(WriteAccess::Mirror);
    let reported = |replica: &Replica| replica.state.reported_last_epoch(Some(LeaderEpoch(4)));
    assert_eq!(reported(&replica), Some(LeaderEpoch(4)));
    replica.state.on_replicated_append(LeaderEpoch(6));
    assert_eq!(reported(&replica), Some(LeaderEpoch(6)));
    replica.apply(&record(Some(TWO), 7, 9, &[1, 2]));
    assert_eq!(reported(&replica), Some(LeaderEpoch(4)));
}
