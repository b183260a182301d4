//! Tests of serving Kafka, gRPC and HTTP clients on one port.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker::config::{ConnectionLimits, HostPort};
use futures::future::BoxFuture;
use protocol::BrokerId;
use security::tls::{CertificateRenewalPolicy, ClientAuth, KeyStore, TlsSettings, TlsVersion, TrustStore};
use server::http::{Readiness, recorder, router};
use server::listener::{
    ClientServices, ConnectionLimiter, InterNodeAccessPolicy, InterNodeServices, KafkaService,
    ListenerServices, Peer, SniffedStream, TlsMode, bind, serve,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, split};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use transport::{
    CertificateAuthority, CertificateSubject, ClientTls, Dialer, InterNodeListenerSecurity, ServerTls,
};

const SOON: Duration = Duration::from_secs(60);

/// A Kafka service that sends the client's principal, if it is authenticated, and then echoes its input.
struct Echo;

impl KafkaService for Echo {
    fn serve(&self, stream: SniffedStream, peer: Peer, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (mut read, mut write) = split(stream);
            if peer.principal != security::Principal::anonymous() {
                let greeting = format!("{}\n", peer.principal);
                write
                    .write_all(greeting.as_bytes())
                    .await
                    .expect("the client reads");
            }
            tokio::select! {
                () = stop.cancelled() => {}
                _ = copy(&mut read, &mut write) => {}
            }
        })
    }
}

struct Port {
    address: SocketAddr,
    stop: CancellationToken,
    served: JoinHandle<()>,
}

impl Port {
    async fn open(kafka: bool, limits: ConnectionLimits) -> Self {
        Self::with_tls(TlsMode::Never, kafka, limits).await
    }

    async fn with_tls(tls: TlsMode, kafka: bool, limits: ConnectionLimits) -> Self {
        let listener = bind(&HostPort::new("127.0.0.1", 0))
            .await
            .expect("loopback works");
        let address = listener.local_addr().expect("loopback works");
        let (_, health) = tonic_health::server::health_reporter();
        let readiness = || Readiness {
            ready: false,
            detail: String::from("not registered"),
        };
        let web = router(
            recorder().handle(),
            Arc::new(readiness),
            tonic::service::Routes::new(health),
        );
        let stop = CancellationToken::new();
        let listener_of_nodes = match &tls {
            TlsMode::Either(server) => InterNodeListenerSecurity {
                tls: Some(Arc::clone(server)),
                authentication: transport::NodeAuthentication::Migrating,
            },
            _ => InterNodeListenerSecurity::default(),
        };
        let services = ListenerServices {
            tls,
            clients: kafka.then(|| ClientServices {
                web: web.clone(),
                is_change: |_, _| false,
                kafka: Arc::new(Echo),
                gate: ConnectionLimiter::new(limits),
                requires_certificate: false,
                stop: stop.clone(),
                connections: TaskTracker::new(),
            }),
            nodes: (!kafka).then(|| InterNodeServices {
                web,
                policy: InterNodeAccessPolicy::new(listener_of_nodes, None),
            }),
        };
        let served = tokio::spawn(serve(listener, services, stop.clone()));
        Self {
            address,
            stop,
            served,
        }
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.expect("loopback works")
    }

    async fn get(&self, path: &str) -> String {
        let mut stream = self.connect().await;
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

    /// Whether the port closes the connection after these bytes without sending anything.
    async fn closes_after(&self, bytes: &[u8]) -> bool {
        let mut stream = self.connect().await;
        stream.write_all(bytes).await.expect("loopback works");
        let mut response = Vec::new();
        let ended = timeout(SOON, stream.read_to_end(&mut response))
            .await
            .expect("closed in time");
        // A close with unread bytes arrives as a reset.
        (ended.is_ok() || ended.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionReset))
            && response.is_empty()
    }

    /// Opens a connection that the server accepts, with retries. The server may not have released an earlier
    /// connection's slot yet, and on a busy machine it may close the new one as idle before its first byte arrives.
    async fn place(&self) -> TcpStream {
        let mut echoed = [0; 5];
        let served = async {
            loop {
                let mut stream = self.connect().await;
                let requested = stream.write_all(b"\0\0\0\x01x").await;
                if requested.is_ok() && stream.read_exact(&mut echoed).await.is_ok() {
                    return stream;
                }
            }
        };
        timeout(SOON, served).await.expect("a place in time")
    }

    async fn close(self) {
        self.stop.cancel();
        timeout(SOON, self.served)
            .await
            .expect("ends in time")
            .expect("loopback works");
    }
}

#[tokio::test]
async fn kafka_http_and_grpc_share_a_port() {
    let port = Port::open(true, ConnectionLimits::default()).await;

    let mut kafka = port.connect().await;
    // The first byte is sent alone, to check that protocol detection passes every byte on.
    kafka.write_all(&[0]).await.unwrap();
    kafka.write_all(b"\0\0\x05hello").await.unwrap();
    let mut echoed = [0; 9];
    kafka.read_exact(&mut echoed).await.unwrap();
    assert_eq!(&echoed, b"\0\0\0\x05hello");

    assert!(port.get("/livez").await.starts_with("HTTP/1.1 200"));
    let ready = port.get("/readyz").await;
    assert!(
        ready.starts_with("HTTP/1.1 503") && ready.contains("not registered"),
        "{ready}"
    );
    let metrics = port.get("/metrics").await;
    assert!(metrics.contains("text/plain; version=0.0.4"), "{metrics}");
    assert!(port.get("/nothing").await.starts_with("HTTP/1.1 404"));

    let channel = Endpoint::from_shared(format!("http://{}", port.address))
        .unwrap()
        .connect()
        .await
        .unwrap();
    let mut health = HealthClient::new(channel);
    let unknown = HealthCheckRequest {
        service: String::from("nobody"),
    };
    assert!(health.check(HealthCheckRequest::default()).await.is_ok());
    assert_eq!(
        health.check(unknown).await.unwrap_err().code(),
        tonic::Code::NotFound
    );
    port.close().await;
}

#[tokio::test]
async fn unknown_protocols_are_disconnected_silently() {
    let client_port = Port::open(true, ConnectionLimits::default()).await;
    assert!(client_port.closes_after(&[0x16, 0x03, 0x01, 0x02, 0x00]).await);
    client_port.close().await;

    let internal_port = Port::open(false, ConnectionLimits::default()).await;
    assert!(internal_port.closes_after(&[0, 0, 0, 12, 0, 18]).await);
    assert!(internal_port.get("/livez").await.starts_with("HTTP/1.1 200"));
    internal_port.close().await;
}

#[tokio::test]
async fn the_per_address_limit_and_idle_timeout_close_connections() {
    let limits = ConnectionLimits {
        per_address: 1,
        idle: Duration::from_millis(300),
        ..ConnectionLimits::default()
    };
    let port = Port::open(true, limits).await;
    let first = port.place().await;
    assert!(port.closes_after(b"").await, "a second one is refused");
    drop(first);
    drop(port.place().await);
    assert!(port.closes_after(b"").await, "a silent connection ends");
    port.close().await;
}

/// Creates a CA, and the TLS configurations of a server and a client with certificates from it.
fn certificates(client: &str) -> (Arc<ServerTls>, Arc<ClientTls>) {
    const DAY: Duration = Duration::from_hours(24);
    let authority = CertificateAuthority::create("test CA", DAY).expect("a CA");
    let issue = |name: &str| {
        let holder = CertificateSubject {
            name: name.to_owned(),
            hosts: vec!["127.0.0.1".to_owned()],
            node: Some(BrokerId(1)),
        };
        let issued = authority.issue(&holder, DAY).expect("issued");
        KeyStore::Inline {
            key: issued.key,
            chain: security::Secret::new(issued.certificate),
        }
    };
    let trust = || TrustStore::Inline(security::Secret::new(authority.certificate()));
    let settings = TlsSettings {
        passwords: security::tls::StorePasswords::default(),
        verify_host_name: true,
        keys: issue("server"),
        trust: Some(trust()),
        client_auth: ClientAuth::Requested,
        versions: TlsVersion::ALL.to_vec(),
        cipher_suites: Vec::new(),
        principal_rules: "DEFAULT".to_owned(),
        renewal: CertificateRenewalPolicy::default(),
    };
    let client = ClientTls::new(Some(issue(client)), trust());
    (
        Arc::new(ServerTls::new(settings).expect("good certificates")),
        Arc::new(client.expect("good certificates")),
    )
}

#[tokio::test]
async fn a_tls_port_serves_all_protocols_and_identifies_clients() {
    let (server, client) = certificates("alice");
    let port = Port::with_tls(TlsMode::Always(server), true, ConnectionLimits::default()).await;
    let stream = port.connect().await;
    let mut kafka = client.connect("127.0.0.1", stream).await.expect("a handshake");
    kafka.write_all(b"\0\0\0\x05hello").await.unwrap();
    let mut response = [0; 23];
    kafka.read_exact(&mut response).await.unwrap();
    assert_eq!(&response, b"User:CN=alice\n\0\0\0\x05hello");

    let endpoint = Dialer::endpoint(&port.address.to_string()).expect("an address");
    let channel = Dialer::tls(client).connect(&endpoint).await.expect("a handshake");
    let mut health = HealthClient::new(channel);
    assert!(health.check(HealthCheckRequest::default()).await.is_ok());

    assert!(
        port.closes_after(&[0, 0, 0, 12, 0, 18]).await,
        "Kafka without TLS"
    );
    assert!(
        port.closes_after(b"GET /livez HTTP/1.1\r\n\r\n").await,
        "HTTP without TLS"
    );
    port.close().await;
}

#[tokio::test]
async fn a_port_migrating_to_tls_accepts_both_tls_and_plaintext() {
    // Node certificates often have only alternative names, and no common name.
    let (server, client) = certificates("");
    let port = Port::with_tls(TlsMode::Either(server), false, ConnectionLimits::default()).await;
    assert!(port.get("/livez").await.starts_with("HTTP/1.1 200"));
    for dialer in [Dialer::plain(), Dialer::tls(client)] {
        let endpoint = Dialer::endpoint(&port.address.to_string()).expect("an address");
        let mut health = HealthClient::new(dialer.connect_lazy(&endpoint));
        assert!(health.check(HealthCheckRequest::default()).await.is_ok());
    }
    port.close().await;
}
