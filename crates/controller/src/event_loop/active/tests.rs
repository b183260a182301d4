//! Tests when entries are proposed, and what remains after a proposal is rejected.

use metadata::{ConfigResource, records};
use protocol::features::{METADATA_FLOOR, NEWEST_METADATA_VERSION};
use protocol::grpc::v1::{BrokerChangeRecord, MetadataEntry, RegisterBrokerRecord, metadata_record::Record};
use tokio::sync::oneshot;

use super::*;
use crate::event_loop::operation::{CallError, CallResult, OperationWithReplyChannel};

const EPOCH: LeaderEpoch = LeaderEpoch(3);

fn cluster() -> ClusterId {
    ClusterId::new("tests").expect("valid")
}

fn active(image: &ClusterImage) -> ActiveControllerState {
    let defaults = NodeDefaults::default();
    let claim = CommittedLeadershipRecord {
        epoch: EPOCH,
        id: image.claim,
        lineage: LineageId::random(),
        first_credentials: InitialScramCredentials::default(),
        imported: None,
    };
    ActiveControllerState::new(claim, defaults, &cluster(), 3000, image, MonotonicTime(0))
}

/// An image with `records` applied, followed by a leadership claim entry.
fn claimed(records: Vec<MetadataRecord>) -> ClusterImage {
    let claim = records::claim_entry(ClaimId::random());
    let image = ClusterImage::default().speculate(&records).expect("fits");
    image.apply(Offset(9), EPOCH, Some(&claim)).expect("fits")
}

/// Sets a cluster-wide key, and returns the receiver of the result.
fn set(active: &mut ActiveControllerState, key: &'static str) -> oneshot::Receiver<CallResult<()>> {
    let (operation, result) =
        OperationWithReplyChannel::new(move |_: DecisionContext<'_>| ControllerResult {
            records: vec![records::config_record(
                &ConfigResource::ClusterDefault,
                key,
                Some("1"),
            )],
            reply: (),
        });
    active.operate(operation);
    result
}

fn proposed(next: Next) -> Option<MetadataEntry> {
    match next {
        Next::Propose(entry, _) => Some(*entry),
        Next::Nothing => None,
        Next::Unchanged(_) => panic!("something changes"),
    }
}

#[test]
fn a_new_log_has_sequence_numbers_from_its_first_entry() {
    let image = claimed(vec![]);
    let mut active = active(&image);
    let first = proposed(active.next()).expect("the founding");
    assert_eq!(
        (first.sequence, first.claim_id.to_vec()),
        (1, image.claim.to_vec())
    );
    let _result = set(&mut active, "a");
    // Nothing of it is committed yet.
    assert_eq!(proposed(active.next()).expect("pipelined").sequence, 2);
    let founded = image.apply(Offset(10), EPOCH, Some(&first)).expect("fits");
    assert_eq!(
        (founded.metadata_version(), founded.cluster_id),
        (NEWEST_METADATA_VERSION, Some(cluster()))
    );
}

#[test]
fn every_controller_raises_an_older_log_first_until_the_raise_is_committed() {
    let image = claimed(vec![records::cluster_record(&cluster(), None)]);
    // The first controller dies with its proposal.
    for _ in 0..2 {
        let mut active = active(&image);
        let _result = set(&mut active, "a");
        let first = proposed(active.next()).expect("the raise");
        assert_eq!(first.sequence, 1);
        let raised = image.apply(Offset(10), EPOCH, Some(&first)).expect("fits");
        assert_eq!(raised.metadata_version(), METADATA_FLOOR);
    }
}

#[test]
fn discarded_uncommitted_records_are_never_proposed() {
    let live = [
        Record::RegisterBroker(RegisterBrokerRecord {
            broker_id: 1,
            incarnation_id: vec![7; 16].into(),
            broker_epoch: 5,
            internal_address: "127.0.0.1:1".to_owned(),
            ..RegisterBrokerRecord::default()
        }),
        Record::BrokerChange(BrokerChangeRecord {
            broker_id: 1,
            broker_epoch: 5,
            fenced: Some(false),
            ..BrokerChangeRecord::default()
        }),
    ];
    let credentials = InitialScramCredentials::default();
    let mut known = bootstrap::missing(
        &ClusterImage::default(),
        &cluster(),
        LineageId::random(),
        &credentials,
        None,
    );
    known.extend(live.map(records::record));
    let image = claimed(known);
    let mut active = active(&image);
    let mut dropped = set(&mut active, "a");
    // The broker's session times out, and its fencing is not committed either.
    active.tick(MonotonicTime(10_000));
    assert!(active.speculative.brokers[&BrokerId(1)].fenced);
    active.take_effects();
    active.drop_speculation(&image);
    assert_eq!(dropped.try_recv(), Ok(Err(CallError::NotController)));
    assert_eq!(proposed(active.next()), None);

    let again = ClaimId::random();
    let entry = records::claim_entry(again);
    let image = image.apply(Offset(11), EPOCH, Some(&entry)).expect("fits");
    active.resume(again, &image, MonotonicTime(10_100));
    assert!(
        matches!(
            active.take_effects()[..],
            [EventLoopAction::Probe {
                broker: BrokerId(1),
                ..
            }]
        ),
        "it is looked for once more"
    );
    let _result = set(&mut active, "b");
    let entry = proposed(active.next()).expect("decided again");
    assert_eq!((entry.claim_id, entry.records.len()), (again.to_vec().into(), 1));
    active.tick(MonotonicTime(20_000));
    assert!(
        active.speculative.brokers[&BrokerId(1)].fenced,
        "and given up again"
    );
}
