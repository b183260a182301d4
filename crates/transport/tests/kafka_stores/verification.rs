//! Version 1 certificates, pinned certificates and host names.

use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use security::node::{NodeListenerSettings, NodeSecuritySettings};
use security::tls::{NodeTlsSettings, PlaintextToTlsMigrationStage, TlsVersion};
use tokio::io::AsyncWriteExt;
use transport::{ClientTls, NodeSecurity, ServerTls};

use super::support::{CA, LOCALHOST, Pki, handshake};

/// Whether a server that trusts `trust` accepts a client that sends exactly the certificates in `chain` and signs with `key`.
/// TLS 1.2 and 1.3 must agree.
async fn accepts(pki: &Pki, trust: &str, chain: &str, key: &str) -> bool {
    pki.join("chain", chain);
    let chain: Vec<_> = CertificateDer::pem_slice_iter(&pki.read("chain"))
        .map(Result::unwrap)
        .collect();
    #[expect(deprecated, reason = "ring has no post-quantum key exchange")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let key = PrivateKeyDer::from_pem_slice(&pki.read(key)).expect("a key");
    let signer = provider
        .key_provider
        .load_private_key(key)
        .expect("a supported key");
    let mut roots = rustls::RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_slice(&pki.read("ca.crt")).expect("PEM"))
        .expect("a CA");
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, signer))));
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let mut outcomes = Vec::new();
    for version in TlsVersion::ALL {
        let mut settings = pki.settings("server.pem", trust);
        settings.versions = vec![version];
        let server = ServerTls::new(settings).expect("valid stores");
        let (near, far) = tokio::io::duplex(1 << 16);
        let (accepted, _client) = tokio::join!(
            server.accept(far),
            connector.connect("localhost".try_into().expect("a name"), near)
        );
        outcomes.push(accepted.is_ok());
    }
    assert_eq!(outcomes[0], outcomes[1]);
    outcomes[0]
}

fn with_server() -> Pki {
    let pki = Pki::new();
    pki.issue("server", "ca", LOCALHOST);
    pki
}

#[tokio::test]
async fn version_1_works_for_the_ca_and_both_peers() {
    let pki = Pki::new();
    pki.issue_with("root", "root", "", "rsa:2048", 2);
    pki.issue_with("localhost", "root", "", "rsa:2048", 2);
    pki.issue("client", "root", "");
    for version in TlsVersion::ALL {
        let mut settings = pki.settings("localhost.pem", "root.crt");
        settings.versions = vec![version];
        let server = ServerTls::new(settings).unwrap();
        let seen = handshake(&server, &pki.client("client.pem", "root.crt"), "localhost").await;
        assert_eq!(seen.unwrap().0, "CN=client");
        handshake(&server, &pki.client("client.pem", "ca.crt"), "localhost")
            .await
            .unwrap_err();
    }
}

#[tokio::test]
async fn a_version_1_certificate_needs_its_key_its_dates_and_a_real_signature() {
    let pki = with_server();
    pki.issue("good", "ca", "");
    pki.issue("ca~namesake", "ca~namesake", CA);
    pki.issue("forged", "ca~namesake", "");
    pki.issue_expired("expired", "ca", "");
    assert!(accepts(&pki, "ca.crt", "good.crt", "good.key").await);
    assert!(!accepts(&pki, "ca.crt", "good.crt", "forged.key").await);
    assert!(!accepts(&pki, "ca.crt", "forged.crt ca~namesake.crt", "forged.key").await);
    assert!(!accepts(&pki, "ca.crt", "expired.crt", "expired.key").await);
}

#[tokio::test]
async fn a_sha_1_signature_is_rejected_with_the_remedy() {
    let pki = with_server();
    pki.issue_with("root", "root", CA, "rsa:2048", 2);
    pki.issue("weak", "root", "");
    pki.run("openssl x509 -req -sha1 -in request -CA root.crt -CAkey root.key -out weak.crt");
    pki.join("weak.pem", "weak.key weak.crt");
    let (server, client) = (
        pki.server("server.pem", "root.crt"),
        pki.client("weak.pem", "ca.crt"),
    );
    let error = handshake(&server, &client, "localhost").await.unwrap_err();
    assert!(error.to_string().contains("again with SHA-256"), "{error}");
}

#[tokio::test]
async fn only_a_valid_ca_is_an_intermediate() {
    let pki = with_server();
    let ca_with = |extension: &str| format!("{CA} {extension}");
    for (extensions, expected) in [
        (CA.to_owned(), true),
        (String::new(), false),
        (LOCALHOST.to_owned(), false),
        ("basicConstraints=CA:FALSE".to_owned(), false),
        (ca_with("extendedKeyUsage=serverAuth"), false),
        (ca_with("1.2.3.4=critical,ASN1:NULL"), false),
    ] {
        pki.issue("middle", "ca", &extensions);
        for leaf in ["", LOCALHOST] {
            pki.issue("leaf", "middle", leaf);
            let accepted = accepts(&pki, "ca.crt", "leaf.crt middle.crt", "leaf.key").await;
            assert_eq!(accepted, expected, "{extensions:?} above {leaf:?}");
        }
    }
    for extension in [
        "keyUsage=digitalSignature",
        "nameConstraints=permitted;DNS:example.com",
    ] {
        pki.issue("middle", "ca", &ca_with(extension));
        pki.issue("leaf", "middle", "");
        assert!(
            !accepts(&pki, "ca.crt", "leaf.crt middle.crt", "leaf.key").await,
            "{extension}"
        );
        assert!(
            !accepts(&pki, "middle.crt", "leaf.crt", "leaf.key").await,
            "{extension}"
        );
    }
    pki.issue_expired("middle", "ca", CA);
    pki.issue("leaf", "middle", "");
    assert!(!accepts(&pki, "ca.crt", "leaf.crt middle.crt", "leaf.key").await);
    for (limit, expected) in [(0, false), (1, true)] {
        pki.issue("upper", "ca", &format!("{CA},pathlen:{limit}"));
        pki.issue("lower", "upper", CA);
        pki.issue("leaf", "lower", "");
        assert_eq!(
            accepts(&pki, "ca.crt", "leaf.crt upper.crt lower.crt", "leaf.key").await,
            expected
        );
    }
}

#[tokio::test]
async fn a_pinned_certificate_is_trusted_and_can_issue_only_if_it_is_a_ca() {
    let pki = with_server();
    for (issuer, extensions, may_issue) in [
        ("pinned", CA, true),
        ("pinned", LOCALHOST, false),
        ("pinned", "subjectKeyIdentifier=hash", false),
        ("pinned", "basicConstraints=CA:FALSE", false),
        ("pinned", "keyUsage=digitalSignature", false),
        ("ca", "subjectKeyIdentifier=hash", false),
        ("ca", "", false),
    ] {
        pki.issue("pinned", issuer, extensions);
        pki.issue("child", "pinned", LOCALHOST);
        pki.issue("pinned~namesake", "pinned~namesake", extensions);
        assert!(accepts(&pki, "pinned.crt", "pinned.crt", "pinned.key").await);
        assert!(!accepts(&pki, "pinned.crt", "pinned.crt", "child.key").await);
        assert!(!accepts(&pki, "pinned.crt", "pinned~namesake.crt", "pinned~namesake.key").await);
        assert_eq!(
            accepts(&pki, "pinned.crt", "child.crt pinned.crt", "child.key").await,
            may_issue
        );
    }
    pki.issue_expired("pinned", "pinned", CA);
    assert!(!accepts(&pki, "pinned.crt", "pinned.crt", "pinned.key").await);
    pki.issue("localhost", "localhost", CA);
    let both = ("localhost.pem", "localhost.crt");
    handshake(
        &pki.server(both.0, both.1),
        &pki.client(both.0, both.1),
        "localhost",
    )
    .await
    .unwrap();
}

#[tokio::test]
#[ignore = "needs keytool; the suite `rust-tools` runs it"]
async fn a_certificate_without_basic_constraints_in_a_java_trust_store_is_only_pinned() {
    let pki = with_server();
    // keytool's self-signed certificates have no basic constraints, and Java only pins them.
    pki.issue("pinned", "pinned", "subjectKeyIdentifier=hash");
    pki.issue("child", "pinned", LOCALHOST);
    pki.keytool("-keystore pinned.jks -storetype JKS -importcert -file pinned.crt");
    assert!(accepts(&pki, "pinned.jks", "pinned.crt", "pinned.key").await);
    assert!(!accepts(&pki, "pinned.jks", "child.crt", "child.key").await);
}

#[tokio::test]
async fn a_trusted_certificate_that_is_not_a_ca_issues_nothing() {
    let pki = with_server();
    let without_signing = format!("{CA}\nkeyUsage=digitalSignature");
    for (issuer, extensions) in [
        ("trusted", LOCALHOST),
        ("trusted", "subjectKeyIdentifier=hash"),
        ("trusted", &without_signing),
        ("ca", ""),
        ("trusted", "basicConstraints=CA:FALSE"),
    ] {
        pki.issue("trusted", issuer, extensions);
        pki.issue("child", "trusted", LOCALHOST);
        assert!(
            !accepts(&pki, "trusted.crt", "child.crt", "child.key").await,
            "{extensions}"
        );
        // That also holds for the issuer of the listener's own certificate, and for a client's trust store.
        let server = ServerTls::new(pki.settings("child.pem", "trusted.crt")).expect("valid stores");
        let result = handshake(&server, &pki.client("child.pem", "trusted.crt"), "localhost").await;
        assert!(result.is_err(), "{extensions}");
    }
}

#[tokio::test]
async fn host_names_are_checked_as_in_java() {
    let pki = with_server();
    pki.issue(
        "limited",
        "ca",
        &format!("{CA} nameConstraints=permitted;DNS:example.com"),
    );
    let mut unchecked = pki.client_settings("server.pem", "ca.crt");
    unchecked.verify_host_name = false;
    let (client, unchecked) = (
        pki.client("server.pem", "ca.crt"),
        ClientTls::with_settings(&unchecked).unwrap(),
    );
    for (name, issuer, extensions, host, expected) in [
        ("broker", "ca", "", "BROKER", true),
        ("broker", "ca", "", "other", false),
        ("broker", "ca", "subjectAltName=IP:10.0.0.1", "broker", true),
        ("broker", "ca", LOCALHOST, "broker", false),
        ("127.0.0.1", "ca", "", "127.0.0.1", false),
        ("broker", "limited", "basicConstraints=CA:FALSE", "broker", false),
    ] {
        pki.issue(name, issuer, extensions);
        pki.join("store", &format!("{name}.pem limited.crt"));
        let server = pki.server("store", "ca.crt");
        assert_eq!(
            handshake(&server, &client, host).await.is_ok(),
            expected,
            "{name} {extensions} as {host}"
        );
        handshake(&server, &unchecked, host).await.unwrap();
    }
    pki.issue("stranger", "stranger", LOCALHOST);
    handshake(&pki.server("stranger.pem", "ca.crt"), &unchecked, "localhost")
        .await
        .unwrap_err();
}

#[tokio::test]
async fn a_client_certificate_cannot_impersonate_a_node_by_common_name() {
    let pki = Pki::new();
    pki.issue("node", "ca", "subjectAltName=URI:ottla://node/1");
    pki.issue("localhost", "ca", "");
    let mut tls = pki.settings("node.pem", "ca.crt");
    tls.verify_host_name = false;
    let settings = NodeTlsSettings {
        tls,
        step: PlaintextToTlsMigrationStage::Require,
        node_id: 1,
        hosts: Vec::new(),
    };
    let dialer = transport::NodeTls::new(&settings).unwrap().dialer();
    for (keys, expected) in [("node.pem", true), ("localhost.pem", false)] {
        let (server, listener) = (
            pki.server(keys, "ca.crt"),
            tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(),
        );
        let address = format!("localhost:{}", listener.local_addr().unwrap().port());
        let accept = async {
            let mut stream = server.accept(listener.accept().await?.0).await?;
            // An empty HTTP/2 SETTINGS frame.
            stream.write_all(b"\0\0\0\x04\0\0\0\0\0").await.map(|()| stream)
        };
        let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(600);
        let (_stream, checked) = tokio::join!(accept, dialer.check(&address, deadline));
        assert_eq!(checked.is_ok(), expected, "{keys}: {checked:?}");
    }
}

#[tokio::test]
async fn client_extensions_are_judged_as_in_java() {
    let pki = with_server();
    pki.issue("ca~namesake", "ca~namesake", CA);
    for (extensions, expected) in [
        ("basicConstraints=CA:TRUE", true),
        ("extendedKeyUsage=anyExtendedKeyUsage", true),
        ("certificatePolicies=critical,1.2.3.4", true),
        ("keyUsage=keyEncipherment", false),
        ("basicConstraints=CA:TRUE extendedKeyUsage=serverAuth", false),
        ("basicConstraints=CA:TRUE 1.2.3.4=critical,ASN1:NULL", false),
    ] {
        pki.issue("app", "ca", extensions);
        assert_eq!(
            accepts(&pki, "ca.crt", "app.crt", "app.key").await,
            expected,
            "{extensions}"
        );
        pki.issue("app", "ca~namesake", extensions);
        assert!(
            !accepts(&pki, "ca.crt", "app.crt ca~namesake.crt", "app.key").await,
            "{extensions}"
        );
    }
}

#[test]
fn a_node_whose_trusted_issuer_is_not_a_ca_does_not_start_until_that_is_issued_again() {
    let pki = Pki::new();
    pki.issue("root", "root", "subjectKeyIdentifier=hash");
    pki.issue("node", "root", LOCALHOST);
    let load = |trust| {
        let listener = NodeListenerSettings {
            is_local: true,
            tls: Some(pki.settings("node.pem", trust)),
            ..NodeListenerSettings::default()
        };
        NodeSecurity::load(&NodeSecuritySettings {
            node_id: 1,
            hosts: Vec::new(),
            step: None,
            brokers: listener.clone(),
            controllers: listener,
        })
    };
    let refused = load("root.crt").expect_err("the nodes would reject each other");
    let message = std::error::Error::source(&refused).expect("a cause").to_string();
    assert!(
        message.contains("is not a CA") && message.contains("CA:TRUE"),
        "{message}"
    );
    load("ca.crt").expect("the peers may trust another CA than this node does");

    pki.write("extensions", "basicConstraints=CA:TRUE\nkeyUsage=keyCertSign");
    pki.run("openssl x509 -in root.crt -signkey root.key -days 2 -extfile extensions -out marked.crt");
    let node = load("marked.crt").expect("the remedy works");
    assert!(node.is_authenticated());
}
