//! Tests with a quorum that is briefly unresponsive, as with slow disks or long pauses. Requests wait, and broker
//! sessions continue.

use protocol::grpc::v1::UnregisterBrokerRequest;
use protocol::{BrokerId, features::NEWEST_METADATA_VERSION};
use tokio::time::sleep;

use crate::support::{FakeBroker, Quorum};

/// Longer than Raft accepts proposals without a majority's response, but shorter than it takes a controller to step
/// down.
const SILENCE: std::time::Duration = std::time::Duration::from_millis(900);

#[tokio::test(flavor = "multi_thread")]
async fn requests_wait_for_the_quorum_while_sessions_continue() {
    let mut quorum = Quorum::start(3).await;
    let (mut stays, mut leaves) = (FakeBroker::new(1).await, FakeBroker::new(2).await);
    quorum.join(&mut leaves).await;
    leaves.die().await;
    let active = quorum.join(&mut stays).await;
    let epoch = quorum.view(active, |view| view.is_self).await.epoch;
    let others = [(active + 1) % 3, (active + 2) % 3];
    for other in others {
        quorum.stop_seat(other).await;
    }
    let mut client = quorum.client(active);
    let request = tokio::spawn(async move {
        client
            .unregister_broker(UnregisterBrokerRequest { broker_id: 2 })
            .await
    });
    tokio::select! {
        () = stays.live() => panic!("the session ended"),
        () = sleep(SILENCE) => {}
    }
    for other in others {
        quorum.start_seat(other).await;
    }
    let header = tokio::select! {
        () = stays.live() => panic!("the session ended"),
        response = request => response.unwrap().unwrap().into_inner().header.unwrap(),
    };
    assert_eq!(header.error.map_or(0, |error| error.code), 0);
    let view = quorum.view(active, |view| view.is_self).await;
    assert_eq!(view.epoch, epoch, "the same controller in the same term");
    quorum
        .image(active, |image| !image.brokers.contains_key(&BrokerId(2)))
        .await;
    quorum.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_log_has_the_highest_feature_level_and_a_lineage_id() {
    let mut quorum = Quorum::start(3).await;
    let active = quorum.active().await;
    let born = quorum.image(active, |image| image.lineage.is_some()).await;
    assert_eq!(born.metadata_version(), NEWEST_METADATA_VERSION);
    assert_eq!(born.claim_sequence, 1, "its first entry has a number already");
    quorum.stop_seat(active).await;
    quorum.start_seat(active).await;
    let active = quorum.active().await;
    let later = quorum.image(active, |image| image.claim != born.claim).await;
    assert_eq!(later.lineage, born.lineage);
    quorum.stop().await;
}
