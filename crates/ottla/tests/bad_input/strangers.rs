//! Clients that use the wrong protocol on the client port, or call services that it does not have.

use std::{
    thread,
    time::{Duration, Instant},
};

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::SaslHandshakeRequest;
use protocol::{
    ErrorCode,
    grpc::v1::{AdminCreateTopicsRequest, AdminNewTopic, admin_client::AdminClient},
};
use tonic::{Code, transport::Endpoint};

use super::fixture::BadInputFixture;
use harness::{Client, text};

/// The timeout for a rate-limited log line to appear.
const SPOKEN: Duration = Duration::from_secs(60);
/// The minimum interval between log lines of the same kind.
const EVERY: Duration = Duration::from_secs(10);

/// The maximum number of lines of one kind that the rate limit allows in a log of this age.
pub(crate) fn max_lines(age: Duration) -> usize {
    1 + age.as_secs().div_ceil(EVERY.as_secs()) as usize
}

/// Runs `stranger` at least fifty times, until the log has `line`. Checks that the line is rate-limited instead of
/// being logged for each connection.
fn one_line(fixture: &BadInputFixture, what: &str, line: &str, stranger: impl Fn()) {
    let began = Instant::now();
    for _ in 0..50 {
        stranger();
    }
    while !fixture.node.log().contains(line) {
        assert!(began.elapsed() < SPOKEN, "{what}: no line says so");
        stranger();
        thread::sleep(EVERY / 100);
    }
    let lines = fixture.node.log().matches(line).count();
    assert!(lines <= max_lines(began.elapsed()), "{what}: {lines} lines");
    let log = fixture.node.log();
    let output = log.lines().find(|entry| entry.contains(line)).unwrap_or_default();
    fixture.after(
        what,
        &format!("closed; log: {}", output.split("  ").last().unwrap_or(output)),
    );
}

#[test]
fn tls_sasl_and_obsolete_clients_are_rejected_with_rate_limited_logs() {
    let fixture = BadInputFixture::start(&[]);
    // A ClientHello's record and handshake headers; the rest does not matter.
    let hello = [0x16, 0x03, 0x01, 0x00, 0xc8, 0x01, 0x00, 0x00, 0xc4, 0x03, 0x03];
    one_line(
        &fixture,
        "50 TLS hellos",
        "a TLS client on a PLAINTEXT port",
        || {
            let mut client = fixture.client();
            client.send_bytes(&hello);
            client.expect_silent_close("a TLS hello");
        },
    );
    // Kafka responds the same way on a listener without SASL.
    let handshake = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
    let refused = fixture.client().call(1, &handshake);
    assert_eq!(refused.error_code, ErrorCode::IllegalSaslState.code());
    one_line(&fixture, "50 × Produce 0", "is not supported", || {
        let mut client = fixture.client();
        client.send_frame(&[
            0, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0, 1, 0, 0, 3, 0xe8, 0, 0, 0, 0,
        ]);
        client.expect_silent_close("Produce version 0");
    });
}

#[test]
fn http_is_served_on_the_same_port() {
    let fixture = BadInputFixture::shared();
    for (path, status) in [
        ("/livez", "200"),
        ("/readyz", "200"),
        ("/metrics", "200"),
        ("/", "200"),
        ("/nothing", "404"),
        ("/../../etc/passwd", "404"),
    ] {
        let response = fixture.node.http_get(path).unwrap();
        let expected = format!("HTTP/1.1 {status}");
        assert!(response.starts_with(&expected), "{path}: {response}");
        fixture.after(&format!("GET {path}"), &expected);
    }
    let mut http2 = fixture.client();
    http2.send_bytes(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0");
    let settings = http2.receive_exact(9).expect("an answer");
    assert_eq!(settings[3], 4, "the server's SETTINGS come first: {settings:?}");
    fixture.after("HTTP/2's preface", "SETTINGS");

    let mut nonsense = fixture.client();
    nonsense.send_bytes(b"GET nonsense\r\n\r\n");
    let response = nonsense.read_to_end().unwrap();
    assert!(response.starts_with(b"HTTP/1.1 400"), "{response:?}");
    fixture.after("GET nonsense", "HTTP/1.1 400");

    let mut endless = fixture.client();
    endless.send_bytes(b"GET / HTTP/1.1\r\n");
    endless.send_bytes(&vec![b'a'; 2 << 20]);
    let response = endless.read_to_end().unwrap();
    assert!(
        response.starts_with(b"HTTP/1.1 4"),
        "{:?}",
        &response[..response.len().min(50)]
    );
    fixture.after("a head of 2 MiB", "HTTP/1.1 4xx");
}

/// Makes a gRPC call over HTTP/1 and returns the response headers.
pub(crate) fn call(client: Client, path: &str, message: &[u8]) -> String {
    let mut client = client;
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: x\r\nContent-Type: application/grpc\r\nConnection: close\r\n\
         Content-Length: {}\r\n\r\n",
        5 + message.len()
    );
    let mut bytes = BytesMut::from(request.as_bytes());
    bytes.put_u8(0);
    bytes.put_u32(message.len() as u32);
    bytes.put_slice(message);
    client.send_bytes(&bytes);
    String::from_utf8_lossy(&client.read_to_end().unwrap()).to_lowercase()
}

#[test]
fn inter_node_services_are_not_served_on_the_client_port() {
    let fixture = BadInputFixture::shared();
    for path in [
        "/ottla.v1.Raft/AppendEntries",
        "/ottla.v1.Raft/Vote",
        "/ottla.v1.Raft/PreVote",
        "/ottla.v1.Raft/TransferLeader",
        "/ottla.v1.Raft/InstallSnapshot",
        "/ottla.v1.BrokerSession/Session",
        "/ottla.v1.Controller/CreateTopics",
        "/ottla.v1.Controller/DeleteTopics",
        "/ottla.v1.Controller/AlterConfigs",
        "/ottla.v1.Controller/AlterPartitions",
        "/ottla.v1.Controller/AllocateProducerIds",
        "/ottla.v1.Controller/UnregisterBroker",
        "/ottla.v1.Controller/DescribeQuorum",
        "/ottla.v1.Controller/AddVoter",
        "/ottla.v1.Controller/AlterPartitionReassignments",
        "/ottla.v1.Controller/DrainBroker",
        "/ottla.v1.Controller/RecoverPartitions",
        "/ottla.v1.Replication/Replicate",
        "/ottla.v1.Node/Probe",
        "/ottla.v1.Nobody/Nothing",
    ] {
        let response = call(fixture.client(), path, &[]);
        assert!(response.contains("grpc-status: 12"), "{path}: {response}");
        fixture.after(path, "UNIMPLEMENTED");
    }
    // A service that the client port does have responds differently, and so does the inter-broker port.
    let listed = call(fixture.client(), "/ottla.v1.Admin/ListBrokers", &[]);
    assert!(!listed.contains("grpc-status: 12"), "{listed}");
    let mut internal = fixture.node.address();
    internal.set_port(internal.port() + 10_000);
    let probed = call(Client::connect(internal), "/ottla.v1.Node/Probe", &[]);
    assert!(!probed.contains("grpc-status: 12"), "{probed}");
}

#[test]
fn oversized_grpc_messages_are_rejected() {
    let fixture = BadInputFixture::shared();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let topic = AdminNewTopic {
        name: "x".repeat(1000),
        ..AdminNewTopic::default()
    };
    let request = AdminCreateTopicsRequest {
        topics: vec![topic; 8000],
        ..AdminCreateTopicsRequest::default()
    };
    let status = runtime.block_on(async {
        let endpoint = Endpoint::from_shared(format!("http://{}", fixture.node.address())).unwrap();
        let mut admin = AdminClient::new(endpoint.connect().await.unwrap());
        admin.admin_create_topics(request).await.unwrap_err()
    });
    assert!(
        matches!(status.code(), Code::OutOfRange | Code::ResourceExhausted),
        "{status:?}"
    );
    fixture.after(
        "a gRPC message of 8 MB",
        &format!("{:?}: {}", status.code(), status.message()),
    );

    // A message that only declares a large size.
    let mut body = BytesMut::new();
    body.put_u8(0);
    body.put_u32(u32::MAX);
    let mut client = fixture.client();
    let head = "POST /ottla.v1.Admin/ListBrokers HTTP/1.1\r\nHost: x\r\nContent-Type: application/grpc\r\n\
                Connection: close\r\nContent-Length: 5\r\n\r\n";
    client.send_bytes(&Bytes::from([head.as_bytes(), &body].concat()));
    let response = String::from_utf8_lossy(&client.read_to_end().unwrap()).to_lowercase();
    assert!(
        response.contains("grpc-status: 11") || response.contains("grpc-status: 8"),
        "{response}"
    );
    fixture.after("a gRPC message that claims 4 GiB", "OUT_OF_RANGE");
}
