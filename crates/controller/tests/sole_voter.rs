//! Tests with a single controller: it elects itself, registers brokers, fences dead ones, and keeps its metadata across
//! restarts.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use controller::first_credentials::{FILE_NAME, InitialScramCredentials};
use controller::{Controller, ControllerConfig, RaftSettings, StartError};
use metadata::ClusterImage;
use metadata::configs::NodeDefaults;
use protocol::features::{METADATA_FLOOR, NEWEST_METADATA_VERSION};
use protocol::grpc::v1::RaftVoteRequest;
use protocol::grpc::v1::controller_message::Message as ToBroker;
use protocol::grpc::v1::raft_client::RaftClient;
use protocol::{BrokerId, ClusterId, DirectoryId, IncarnationId};
use security::scram::{ScramCredential, ScramMechanism};
use storage::format::meta_properties;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use crate::support::{
    FakeBroker, Quorum, SESSION_TIMEOUT, TIMEOUT, channel, cluster_id, hello, raft_settings,
};

/// The session timeout for tests that wait for it to expire.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);

fn config(dir: &Path) -> ControllerConfig {
    ControllerConfig {
        anonymous_authorizer: None,
        node_id: BrokerId(101),
        cluster_id: Some(cluster_id()),
        incarnation: IncarnationId::random(),
        log_dir: dir.to_owned(),
        voters: vec![(BrokerId(101), "127.0.0.1:1".to_owned())],
        address: "127.0.0.1:1".to_owned(),
        bootstrap_servers: Vec::new(),
        formatting: controller::StorageFormattingTrigger::Manual,
        bootstrap_blockers: Vec::new(),
        session_timeout: SESSION_TIMEOUT,
        rebalance_interval: None,
        defaults: NodeDefaults::default(),
        raft: RaftSettings::default(),
        dialer: transport::Dialer::plain(),
    }
}

async fn start_error(config: ControllerConfig) -> StartError {
    match Controller::start(config, CancellationToken::new()).await {
        Err(error) => error,
        Ok(_) => panic!("the controller must not start"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mismatched_directory_is_rejected_with_an_explanation() {
    let dir = tempfile::tempdir().unwrap();
    let error = start_error(config(dir.path())).await;
    assert!(error.to_string().contains("run `ottla format"), "{error}");

    let other = ClusterId::new("another").unwrap();
    meta_properties::format(dir.path(), Some(&other), BrokerId(101), DirectoryId::random()).unwrap();
    let error = start_error(config(dir.path())).await;
    assert!(error.to_string().contains("another"), "{error}");

    let dir = tempfile::tempdir().unwrap();
    meta_properties::format(
        dir.path(),
        Some(&cluster_id()),
        BrokerId(102),
        DirectoryId::random(),
    )
    .unwrap();
    let error = start_error(config(dir.path())).await;
    assert!(error.to_string().contains("102"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_registers_and_is_unfenced_once_it_has_caught_up() {
    let quorum = Quorum::start(1).await;
    let mut broker = FakeBroker::new(1).await;
    let active = quorum.join(&mut broker).await;
    let image = quorum
        .image(active, |image| {
            image.brokers.get(&BrokerId(1)).is_some_and(|b| !b.fenced)
        })
        .await;
    assert_eq!(image.cluster_id, Some(cluster_id()));
    assert_eq!(image.brokers[&BrokerId(1)].epoch, broker.epoch());
    assert_eq!(image.brokers[&BrokerId(1)].incarnation, broker.incarnation);
    broker.until(|broker| broker.image == *image).await;
    quorum.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_process_is_fenced_at_once_and_a_disconnected_one_stays_unfenced() {
    let quorum = Quorum::start(1).await;
    let mut broker = FakeBroker::new(1).await;
    let active = quorum.join(&mut broker).await;
    let epoch = broker.epoch();
    broker.hang_up();
    quorum.join(&mut broker).await;
    assert_eq!(broker.epoch(), epoch, "the same process keeps its epoch");

    let started = Instant::now();
    broker.die().await;
    quorum
        .image(active, |image| image.brokers[&BrokerId(1)].fenced)
        .await;
    let took = started.elapsed();
    assert!(took < SESSION_TIMEOUT / 2, "fenced after {took:?}");
    quorum.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unresponsive_process_is_fenced_after_the_session_timeout() {
    let quorum = Quorum::start_with(1, raft_settings(), SHORT_TIMEOUT).await;
    let mut broker = FakeBroker::new(1).await;
    let active = quorum.join(&mut broker).await;
    // The stream stays open, but nothing is sent any more.
    quorum
        .image(active, |image| image.brokers[&BrokerId(1)].fenced)
        .await;
    let took = broker.last_heartbeat.elapsed();
    assert!(
        took + Duration::from_millis(500) > SHORT_TIMEOUT,
        "fenced after {took:?}"
    );
    // The broker learns that it is fenced, and may register again without a restart.
    broker.until(|broker| broker.state().fenced).await;
    quorum.join(&mut broker).await;
    quorum.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_process_with_the_same_id_is_rejected_while_the_first_lives() {
    let quorum = Quorum::start(1).await;
    let mut first = FakeBroker::new(1).await;
    let active = quorum.join(&mut first).await;
    let mut second = FakeBroker::new(1).await;
    let response = loop {
        let response = tokio::select! {
            response = second.open(quorum.seats[active].address) => response.unwrap(),
            () = first.live() => panic!("the first session ended"),
        };
        // On a busy machine, the probe of the first process may time out.
        if !matches!(&response, ToBroker::Refused(error) if error.message.contains("does not respond")) {
            break response;
        }
    };
    assert!(
        matches!(&response, ToBroker::Refused(error) if error.code == 101),
        "{response:?}"
    );

    first.die().await;
    quorum.join(&mut second).await;
    let image = quorum
        .image(active, |image| !image.brokers[&BrokerId(1)].fenced)
        .await;
    assert_eq!(image.brokers[&BrokerId(1)].incarnation, second.incarnation);
    quorum.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn controlled_shutdown_completes() {
    let quorum = Quorum::start(1).await;
    let mut broker = FakeBroker::new(1).await;
    let active = quorum.join(&mut broker).await;
    broker.want_shutdown();
    broker.until(|broker| broker.state().may_shut_down).await;
    broker.hang_up();
    quorum
        .image(active, |image| image.brokers[&BrokerId(1)].fenced)
        .await;
    quorum.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_followed_another_log_is_rejected() {
    let quorum = Quorum::start(1).await;
    let active = quorum.active().await;
    let controller = quorum.seats[active].address;
    let mut broker = FakeBroker::new(1).await;
    broker.image = broker
        .image
        .apply(protocol::Offset(1_000_000), protocol::LeaderEpoch(1), None)
        .unwrap();
    let response = broker.open(controller).await.unwrap();
    assert!(
        matches!(&response, ToBroker::Refused(error) if error.message.contains("1000000")),
        "{response:?}"
    );
    broker.image = ClusterImage::default()
        .apply(protocol::Offset(1), protocol::LeaderEpoch(99), None)
        .unwrap();
    let response = broker.open(controller).await.unwrap();
    assert!(
        matches!(&response, ToBroker::Refused(error) if error.message.contains("epoch 99")),
        "{response:?}"
    );
    quorum.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_survives_a_restart() {
    let mut quorum = Quorum::start(1).await;
    let mut broker = FakeBroker::new(1).await;
    quorum.join(&mut broker).await;
    let before = broker.epoch();
    quorum.stop_seat(0).await;
    broker.hang_up();
    quorum.start_seat(0).await;
    let image = quorum
        .image(0, |image| image.brokers.contains_key(&BrokerId(1)))
        .await;
    assert_eq!(image.brokers[&BrokerId(1)].epoch, before);
    quorum.join(&mut broker).await;
    assert_eq!(
        broker.epoch(),
        before,
        "a new controller does not make a new broker epoch"
    );
    quorum.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_below_a_finalized_level_is_rejected() {
    let quorum = Quorum::start(1).await;
    let born = |image: &Arc<ClusterImage>| image.metadata_version() == NEWEST_METADATA_VERSION;
    quorum.image(0, born).await;
    let mut raft = RaftClient::new(channel(quorum.seats[0].address));
    let mut older = hello(BrokerId(102), IncarnationId::random(), DirectoryId::random());
    older.features[0].max_level = METADATA_FLOOR.into();
    let request = RaftVoteRequest {
        hello: Some(older),
        ..RaftVoteRequest::default()
    };
    let refused = raft
        .pre_vote(request)
        .await
        .expect_err("it could lead by what it misreads");
    assert_eq!(refused.code(), Code::FailedPrecondition);
    for words in ["controller 102", "metadata.version 18", "newer version of Ottla"] {
        assert!(refused.message().contains(words), "{refused}");
    }
    quorum.stop().await;
}

/// Starts a controller whose directory has `user` from `ottla format --add-scram`, and stops it once that file has been
/// deleted.
async fn users_after_a_start(dir: &Path, user: &str) -> Vec<String> {
    let credential = ScramCredential {
        salt: vec![1],
        stored_key: vec![2; 32],
        server_key: vec![3; 32],
        iterations: 4096,
    };
    let left = InitialScramCredentials::new([(user, ScramMechanism::Sha256, &credential)]);
    left.store(dir).unwrap();
    let stop = CancellationToken::new();
    let handle = Controller::start(config(dir), stop.clone()).await.unwrap();
    let mut images = handle.images();
    let founded = images.wait_for(|image| image.cluster_id.is_some());
    let image = Arc::clone(&timeout(TIMEOUT, founded).await.unwrap().unwrap());
    let forgotten = async {
        while dir.join(FILE_NAME).exists() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, forgotten).await.unwrap();
    stop.cancel();
    handle.stopped().await;
    let users = image.scram_credentials.keys();
    users.map(|(user, _)| user.clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn initial_users_are_created_only_at_bootstrap() {
    let dir = tempfile::tempdir().unwrap();
    meta_properties::format(
        dir.path(),
        Some(&cluster_id()),
        BrokerId(101),
        DirectoryId::random(),
    )
    .unwrap();
    assert_eq!(users_after_a_start(dir.path(), "admin").await, ["admin"]);
    assert_eq!(users_after_a_start(dir.path(), "eve").await, ["admin"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reachable_controller_that_formats_itself_waits_for_calls_before_it_bootstraps() {
    let mut seat = crate::support::seats::Seat::new(101).await;
    seat.formatting = controller::StorageFormattingTrigger::Automatic;
    let started = std::time::Instant::now();
    let running = seat.start(&crate::support::seats::list([&seat])).await.unwrap();
    running.active().await;
    assert!(started.elapsed().as_millis() >= 1500);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocker_prevents_only_a_new_quorum() {
    let [manual, automatic] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    for dir in [&manual, &automatic] {
        meta_properties::format(
            dir.path(),
            Some(&cluster_id()),
            BrokerId(101),
            DirectoryId::random(),
        )
        .unwrap();
    }
    let mut blocked = config(manual.path());
    blocked.bootstrap_blockers.push("weak password".to_owned());
    let error = start_error(blocked).await;
    assert!(error.to_string().contains("weak password"), "{error}");

    for (has_blocker, leads) in [(true, false), (false, true), (true, true)] {
        let mut config = config(automatic.path());
        config.formatting = controller::StorageFormattingTrigger::Automatic;
        if has_blocker {
            config.bootstrap_blockers.push("weak password".to_owned());
        }
        let stop = CancellationToken::new();
        let handle = Controller::start(config, stop.clone()).await.unwrap();
        let (mut active, mut waits) = (handle.active(), handle.waits());
        if leads {
            let elected = active.wait_for(|view| view.active.is_some());
            timeout(TIMEOUT, elected).await.unwrap().unwrap();
        } else {
            let reported =
                waits.wait_for(|why| why.as_ref().is_some_and(|why| why.contains("weak password")));
            timeout(TIMEOUT, reported).await.unwrap().unwrap();
        }
        stop.cancel();
        handle.stopped().await;
    }
}
