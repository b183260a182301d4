//! Tests of a whole broker's startup and shutdown, against a fake controller.

use std::net::SocketAddr;

use broker_lifecycle::Broker;
use protocol::IncarnationId;
use protocol::grpc::v1::controller_message::Message;
use protocol::grpc::v1::node_client::NodeClient;
use protocol::grpc::v1::{BrokerState, ProbeRequest};
use server::http::recorder;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tonic::transport::Endpoint as Peer;

use crate::fake_controller::{FakeController, SOON};
use crate::whole_broker::{bring_up, config, hello};

async fn get(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("the port is open");
    let request = format!("GET {path} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n");
    stream
        .write_all(request.as_bytes())
        .await
        .expect("loopback works");
    let mut response = String::new();
    stream
        .read_to_string(&mut response)
        .await
        .expect("loopback works");
    response
}

/// Sends an ApiVersions request (version 0) and returns whether a response arrived.
async fn kafka_responses(address: SocketAddr) -> bool {
    let mut stream = TcpStream::connect(address).await.expect("the port is open");
    let request = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff];
    stream.write_all(&request).await.expect("loopback works");
    let mut head = [0; 8];
    timeout(SOON, stream.read_exact(&mut head))
        .await
        .expect("an answer or an end in time")
        .is_ok_and(|_| head[4..] == [0, 0, 0, 7])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_starts_serves_and_shuts_down_cleanly() {
    let dir = tempfile::tempdir().unwrap();
    let mut controller = FakeController::start(101).await;
    controller.say_active(Some(controller.active_in(1)));
    let broker = Broker::start(
        config(&controller, dir.path()),
        IncarnationId::random(),
        recorder().handle().into(),
        &CancellationToken::new(),
    )
    .await
    .unwrap();
    let (client, internal) = (broker.client_addresses()[0].1, broker.internal_address());
    let mut session = controller.next_session().await;
    assert_eq!(session.register.listeners[0].port, u32::from(client.port()));
    assert_eq!(session.register.internal_address, internal.to_string());
    assert!(
        !session.register.may_have_lost_data,
        "an empty directory lost nothing"
    );

    assert!(get(client, "/livez").await.starts_with("HTTP/1.1 200"));
    assert!(get(client, "/readyz").await.starts_with("HTTP/1.1 503"));
    assert!(
        !kafka_responses(client).await,
        "not served before it is caught up"
    );

    bring_up(&mut session, Vec::new()).await;
    crate::whole_broker::until_ready(&broker).await;
    assert!(get(client, "/readyz").await.starts_with("HTTP/1.1 200"));
    assert!(get(internal, "/readyz").await.starts_with("HTTP/1.1 200"));
    assert!(kafka_responses(client).await, "served once it is ready");

    let channel = Peer::from_shared(format!("http://{internal}"))
        .unwrap()
        .connect()
        .await
        .unwrap();
    let mut node = NodeClient::new(channel);
    let probe = node
        .probe(ProbeRequest { hello: Some(hello()) })
        .await
        .unwrap()
        .into_inner();
    let own = session.register.hello.clone().unwrap();
    assert_eq!(probe.hello.unwrap().incarnation_id, own.incarnation_id);
    assert_eq!(probe.active_controller.unwrap().node_id, 101);
    let mut stranger = hello();
    stranger.cluster_id = String::from("foreign");
    let refused = node
        .probe(ProbeRequest {
            hello: Some(stranger),
        })
        .await;
    assert_eq!(refused.unwrap_err().code(), Code::FailedPrecondition);

    let shutdown = CancellationToken::new();
    let running = tokio::spawn(broker.run(shutdown.clone()));
    shutdown.cancel();
    session.heartbeat(|heartbeat| heartbeat.want_shutdown).await;
    let state = BrokerState {
        fenced: true,
        caught_up: true,
        may_shut_down: true,
        committed_offset: 1,
        ..BrokerState::default()
    };
    session.send(1, Message::State(state)).await;
    assert_eq!(
        timeout(SOON, running).await.expect("stopped in time").unwrap(),
        Ok(())
    );
    assert!(
        TcpStream::connect(client).await.is_err(),
        "the port is free again"
    );

    // After a restart, the broker knows its cluster id and that it shut down cleanly.
    let broker = Broker::start(
        config(&controller, dir.path()),
        IncarnationId::random(),
        recorder().handle().into(),
        &CancellationToken::new(),
    )
    .await
    .unwrap();
    let session = controller.next_session().await;
    assert_eq!(session.register.hello.as_ref().unwrap().cluster_id, "test");
    assert!(!session.register.may_have_lost_data);
    drop(broker);
}

#[tokio::test]
async fn a_port_in_use_is_reported_before_anything_else() {
    let dir = tempfile::tempdir().unwrap();
    let controller = FakeController::start(101).await;
    let taken = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut config = config(&controller, dir.path());
    config.listeners[0].bind.port = taken.local_addr().unwrap().port();
    let error = Broker::start(
        config,
        IncarnationId::random(),
        recorder().handle().into(),
        &CancellationToken::new(),
    )
    .await
    .unwrap_err();
    assert!(error.to_string().contains("cannot listen"), "{error}");
    assert!(
        dir.path().read_dir().unwrap().next().is_none(),
        "nothing was formatted"
    );
}
