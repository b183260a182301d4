//! Tests of the controller client: discovery, failover, waiting for the metadata, and which requests are retried.

use std::time::Duration;

use broker::control_plane::controller_client::{ControllerClient, ControllerError};
use broker::control_plane::producer_ids::ProducerIdAllocator;
use broker::control_plane::session::MetadataImageStore;
use metadata::ClusterImage;
use protocol::grpc::v1::{ControllerReplyHeader, CreateTopicsReply, CreateTopicsRequest, KafkaError};
use protocol::{BrokerEpoch, BrokerId, ErrorCode, Offset};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::fake_controller::{CreateTopicsScript, FakeController, SOON, broker};

fn reply(code: ErrorCode, committed_offset: i64) -> CreateTopicsReply {
    CreateTopicsReply {
        header: Some(ControllerReplyHeader {
            error: Some(KafkaError {
                code: i32::from(code.code()),
                message: code.name().to_owned(),
            }),
            active: None,
            committed_offset,
        }),
        topics: Vec::new(),
    }
}

fn image_at(offset: i64) -> std::sync::Arc<ClusterImage> {
    let mut image = ClusterImage::default();
    image.offset = Some(Offset(offset));
    std::sync::Arc::new(image)
}

#[tokio::test]
async fn the_client_follows_the_active_controller_and_waits_for_the_metadata() {
    let old = FakeController::start(101).await;
    let new = FakeController::start(102).await;
    let (_, locator) = broker(1, &[&old, &new]);
    old.say_active(Some(old.active_in(1)));
    let mut moved = reply(ErrorCode::NotController, 0);
    if let Some(header) = &mut moved.header {
        header.active = Some(new.active_in(2));
    }
    old.script_create_topics(CreateTopicsScript::Reply(moved));
    new.script_create_topics(CreateTopicsScript::Reply(reply(ErrorCode::None, 9)));
    let images = MetadataImageStore::new();
    let client = ControllerClient::new(locator, images.clone());

    let call = tokio::spawn({
        let client = client.clone();
        async move {
            client
                .create_topics(CreateTopicsRequest::default(), Instant::now() + SOON)
                .await
        }
    });
    images.publish(image_at(9));
    assert!(call.await.unwrap().is_ok());
    assert_eq!((old.create_topics_calls(), new.create_topics_calls()), (1, 1));
    assert_eq!(client.known_active().unwrap().id, BrokerId(102));
}

#[tokio::test]
async fn a_request_with_an_unknown_outcome_is_not_retried() {
    let controller = FakeController::start(101).await;
    controller.say_active(Some(controller.active_in(1)));
    controller.script_create_topics(CreateTopicsScript::BreakConnection);
    let (_, locator) = broker(1, &[&controller]);
    let client = ControllerClient::new(locator, MetadataImageStore::new());
    let error = client
        .create_topics(CreateTopicsRequest::default(), Instant::now() + SOON)
        .await
        .unwrap_err();
    assert!(matches!(error, ControllerError::OutcomeUnknown(_)), "{error}");
    assert_eq!(error.code(), ErrorCode::RequestTimedOut);
    assert_eq!(controller.create_topics_calls(), 1);
}

#[tokio::test]
async fn an_unreachable_controller_is_retried() {
    // A port that refuses connections: it was bound and then released.
    let refused = {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        listener.local_addr().unwrap()
    };
    let controller = FakeController::start(101).await;
    let mut dead = controller.active_in(1);
    dead.address = refused.to_string();
    controller.say_active(Some(controller.active_in(2)));
    controller.script_create_topics(CreateTopicsScript::Reply(reply(ErrorCode::PolicyViolation, 0)));
    let (_, locator) = broker(1, &[&controller]);
    locator.learn(&dead);
    let client = ControllerClient::new(locator, MetadataImageStore::new());
    let error = client
        .create_topics(CreateTopicsRequest::default(), Instant::now() + SOON)
        .await
        .unwrap_err();
    assert_eq!(error.code(), ErrorCode::PolicyViolation, "{error}");
}

#[tokio::test]
async fn a_call_times_out_without_a_controller() {
    let controller = FakeController::start(101).await;
    let (_, locator) = broker(1, &[&controller]);
    let client = ControllerClient::new(locator, MetadataImageStore::new());
    let deadline = Instant::now() + Duration::from_millis(200);
    let error = client
        .create_topics(CreateTopicsRequest::default(), deadline)
        .await
        .unwrap_err();
    assert!(matches!(error, ControllerError::Unreachable(_)), "{error}");
    assert_eq!(error.code(), ErrorCode::RequestTimedOut);
}

#[tokio::test]
async fn a_result_missing_from_the_local_metadata_at_the_deadline_is_reported() {
    let controller = FakeController::start(101).await;
    controller.say_active(Some(controller.active_in(1)));
    let (_, locator) = broker(1, &[&controller]);
    let client = ControllerClient::new(locator, MetadataImageStore::new());
    // On a busy machine, the controller's response itself may take longer than the shortest of these timeouts.
    for seconds in [1, 5, 25] {
        controller.script_create_topics(CreateTopicsScript::Reply(reply(ErrorCode::None, 9)));
        let deadline = Instant::now() + Duration::from_secs(seconds);
        let response = client.create_topics(CreateTopicsRequest::default(), deadline);
        let error = response.await.unwrap_err();
        if error == ControllerError::NotYetVisible {
            return;
        }
        assert!(Instant::now() >= deadline, "{error}");
    }
    panic!("no answer of the controller in time");
}

#[tokio::test]
async fn producer_ids_are_unique_across_blocks() {
    let controller = FakeController::start(101).await;
    controller.say_active(Some(controller.active_in(1)));
    let (_, locator) = broker(1, &[&controller]);
    let (epoch, receiver) = watch::channel(None);
    let ids = ProducerIdAllocator::start(
        BrokerId(1),
        receiver,
        ControllerClient::new(locator, MetadataImageStore::new()),
    );
    assert_eq!(
        ids.next().await,
        Err(ErrorCode::CoordinatorLoadInProgress),
        "no epoch, no block"
    );
    epoch.send_replace(Some(BrokerEpoch(1)));
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..23 {
        assert!(seen.insert(ids.next().await.unwrap()));
    }
}
