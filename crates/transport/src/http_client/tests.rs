//! The client against a TLS server and a proxy on loopback. Host names are mapped to it, and never looked up.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use hyper_util::client::proxy::matcher::Matcher;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::*;

const HOST: &str = "service.example";

/// A self-signed certificate with `CA:TRUE` and only a common name, like that of `openssl req -x509`.
fn self_signed(name: &str) -> (Authorities, TlsAcceptor) {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).unwrap();
    let provider = crate::material::provider(&[]).unwrap();
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let key = provider.key_provider.load_private_key(key).unwrap();
    let identity = SingleCertAndKey::from(CertifiedKey::new(vec![certificate.der().clone()], key));
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(identity));
    (
        Authorities::from_pem(&certificate.pem()).unwrap(),
        Arc::new(config).into(),
    )
}

async fn read_head(stream: impl AsyncRead + Unpin) -> String {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.is_ok_and(|read| read > 0) {}
    head
}

/// Responds with `status` and the request's head. As a proxy, it first accepts a tunnel. Returns its count of connections too.
async fn serve(tls: &TlsAcceptor, status: u16, is_proxy: bool) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, count) = (listener.local_addr().unwrap(), Arc::new(AtomicUsize::new(0)));
    let (tls, counted) = (tls.clone(), Arc::clone(&count));
    let respond = async move |tls: TlsAcceptor, mut stream: TcpStream| {
        let mut body = String::new();
        if is_proxy {
            body = read_head(&mut stream).await;
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        }
        let mut stream = tls.accept(stream).await?;
        body += &read_head(&mut stream).await;
        let response = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n{body}");
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await
    };
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            counted.fetch_add(1, Ordering::Relaxed);
            let _ = respond(tls.clone(), stream).await;
        }
    });
    (address, count)
}

/// A port that refuses connections for as long as the socket lives.
fn closed_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

fn client(trusted: &Authorities, server: SocketAddr, proxy: Option<SocketAddr>) -> ServiceClient {
    let matcher = proxy.map(|proxy| Matcher::builder().https(format!("http://user:hunter2@{proxy}")));
    let proxies = matcher.and_then(|matcher| Proxies::new(matcher.build_lossy()));
    let options = |builder: ClientBuilder| {
        builder
            .resolve(HOST, server)
            .connect_timeout(Duration::from_secs(60))
    };
    ServiceClient::with_proxies(&HttpTrust::read(trusted.clone()).unwrap(), proxies, options).unwrap()
}

async fn post(client: &ServiceClient) -> Result<(u16, String), SendError> {
    let response = client
        .send(client.request(Method::POST, format!("https://{HOST}/")))
        .await?;
    Ok((response.status().as_u16(), response.text().await.unwrap()))
}

#[tokio::test]
async fn a_self_signed_certificate_is_trusted_if_it_is_pinned_and_names_the_host() {
    let ((pinned, tls), (other, other_tls)) = (self_signed(HOST), self_signed("other.example"));
    let (server, _) = serve(&tls, 200, false).await;
    let (_, request) = post(&client(&pinned, server, None)).await.unwrap();
    assert!(request.contains("user-agent: Ottla/"), "{request}");

    let error = post(&client(&other, server, None)).await.unwrap_err();
    assert_eq!(error.to_string(), "the certificate is not signed by a trusted CA");
    assert!(error.remedy("the.url", "the.ca").contains("the.ca"));

    let (server, _) = serve(&other_tls, 200, false).await;
    let error = post(&client(&other, server, None)).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "the certificate names other.example, not service.example"
    );
    assert!(error.remedy("the.url", "the.ca").contains("the.url"));
}

#[tokio::test]
async fn the_proxy_gets_only_requests_that_cannot_connect_or_are_forbidden() {
    let (trusted, tls) = self_signed(HOST);
    // The statuses on the two routes, the caller's, and the connections that two requests make on each route.
    for (direct, proxied, expected, connections) in [
        (200, 200, 200, (2, 0)),
        (500, 200, 500, (2, 0)),
        (403, 200, 200, (1, 2)),
        (403, 403, 403, (2, 2)),
        (403, 503, 503, (2, 2)),
    ] {
        let (server, direct) = serve(&tls, direct, false).await;
        let (proxy, proxied) = serve(&tls, proxied, true).await;
        let client = client(&trusted, server, Some(proxy));
        for _ in 0..2 {
            assert_eq!(post(&client).await.unwrap().0, expected);
        }
        assert_eq!(
            (direct.load(Ordering::Relaxed), proxied.load(Ordering::Relaxed)),
            connections
        );
    }

    let ((_socket, closed), (proxy, _)) = (closed_port(), serve(&tls, 200, true).await);
    let (_, heads) = post(&client(&trusted, closed, Some(proxy))).await.unwrap();
    let (tunnel, request) = heads.split_once("POST").unwrap();
    assert!(
        tunnel.contains("Basic dXNlcjpodW50ZXIy") && !request.contains("Basic"),
        "{heads}"
    );

    let error = post(&client(&trusted, closed, Some(closed))).await.unwrap_err();
    let message = error.to_string();
    assert!(
        error.is_unsent() && message.contains("; through the proxy: "),
        "{message}"
    );
    assert!(!message.contains("hunter2"), "{message}");
}

#[tokio::test]
async fn one_failed_connection_does_not_move_requests_to_a_proxy_that_gets_only_errors() {
    let ((trusted, tls), (_socket, closed)) = (self_signed(HOST), closed_port());
    for (proxied, is_remembered) in [(403, false), (503, false), (404, true)] {
        let (proxy, _) = serve(&tls, proxied, true).await;
        let client = client(&trusted, closed, Some(proxy));
        assert_eq!(post(&client).await.unwrap().0, proxied);
        let (_, proxies) = client.proxied.unwrap();
        let url = format!("https://{HOST}/").parse().unwrap();
        assert_eq!(proxies.starts_with_proxy(&url), is_remembered, "{proxied}");
    }
}

#[test]
fn a_ca_file_needs_a_certificate() {
    let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    for text in ["", "not PEM", "-----BEGIN CERTIFICATE-----\n", damaged] {
        assert!(matches!(
            Authorities::from_pem(text),
            Err(HttpError::NoCertificates)
        ));
    }
}
