//! Tests of TLS handshakes between a client and a server, with certificates from a test CA.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use protocol::BrokerId;
use security::tls::{
    CertificateRenewalPolicy, ClientAuth, KeyStore, NodeTlsSettings, PlaintextToTlsMigrationStage,
    StorePasswords, TlsSettings, TlsVersion, TrustStore,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use transport::{
    Certificate, CertificateAuthority, CertificateProblem as Problem, CertificateSubject, ClientTls, Dialer,
    NodeTls, ReloadOutcome, ServerTls, TlsError,
};

const DAY: Duration = Duration::from_hours(24);

/// A test CA and its files.
struct Files {
    dir: tempfile::TempDir,
    authority: CertificateAuthority,
}

impl Files {
    fn new() -> Self {
        let files = Self {
            dir: tempfile::tempdir().expect("a folder"),
            authority: CertificateAuthority::create("test CA", DAY).expect("a CA"),
        };
        fs::write(files.path("ca"), files.authority.certificate()).expect("written");
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name).with_extension("pem")
    }

    /// Issues a certificate, and writes it with its key to the named file.
    fn issue(&self, file: &str, name: &str, node: Option<i32>) -> PathBuf {
        let holder = CertificateSubject {
            name: name.to_owned(),
            hosts: vec!["localhost".to_owned(), "127.0.0.1".to_owned()],
            node: node.map(BrokerId),
        };
        let issued = self.authority.issue(&holder, DAY).expect("issued");
        let path = self.path(file);
        fs::write(&path, issued.key_store().expose()).expect("written");
        path
    }

    fn server(&self, keys: &Path, client_auth: ClientAuth) -> ServerTls {
        ServerTls::new(self.settings(keys, client_auth)).expect("good files")
    }

    /// Node 2, whose renewed certificate may have other names.
    fn node(&self, keys: &Path, step: PlaintextToTlsMigrationStage) -> Result<NodeTls, TlsError> {
        let mut tls = self.settings(keys, ClientAuth::Required);
        tls.renewal = CertificateRenewalPolicy {
            may_change_name: true,
            may_drop_names: true,
        };
        let hosts = vec!["127.0.0.1".to_owned()];
        NodeTls::new(&NodeTlsSettings {
            tls,
            step,
            node_id: 2,
            hosts,
        })
    }

    fn settings(&self, keys: &Path, client_auth: ClientAuth) -> TlsSettings {
        TlsSettings {
            keys: KeyStore::File(keys.to_owned()),
            trust: Some(TrustStore::File(self.path("ca"))),
            passwords: StorePasswords::default(),
            verify_host_name: true,
            client_auth,
            versions: TlsVersion::ALL.to_vec(),
            cipher_suites: Vec::new(),
            principal_rules: "DEFAULT".to_owned(),
            renewal: CertificateRenewalPolicy::default(),
        }
    }

    fn client(&self, keys: Option<PathBuf>) -> ClientTls {
        let trust = TrustStore::File(self.path("ca"));
        ClientTls::new(keys.map(KeyStore::File), trust).expect("good files")
    }
}

/// Performs one handshake. Returns the client certificate that the server sees, or the error.
async fn shake(server: &ServerTls, client: &ClientTls) -> io::Result<Option<Certificate>> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let accept = async {
        let (stream, _) = listener.accept().await?;
        let mut stream = server.accept(stream).await?;
        stream.write_all(b"hello").await?;
        stream.shutdown().await?;
        let shown = stream.get_ref().1.peer_certificates();
        let first = shown.and_then(|chain| chain.first());
        Ok(first.map(|first| Certificate::read(first).expect("readable")))
    };
    let connect = async {
        let stream = TcpStream::connect(address).await?;
        let mut stream = client.connect("127.0.0.1", stream).await?;
        // With TLS 1.3, a client learns only on its first read that its certificate was rejected.
        let mut greeting = String::new();
        stream.read_to_string(&mut greeting).await?;
        assert_eq!(greeting, "hello");
        Ok(())
    };
    let (seen, connected): (io::Result<_>, io::Result<()>) = tokio::join!(accept, connect);
    connected.and(seen)
}

#[tokio::test]
async fn a_server_identifies_the_connecting_node() {
    let files = Files::new();
    let server = files.server(&files.issue("server", "node 1", Some(1)), ClientAuth::Required);
    let client = files.client(Some(files.issue("client", "node 2", Some(2))));
    let seen = shake(&server, &client)
        .await
        .expect("connected")
        .expect("a certificate");
    assert_eq!(
        (seen.subject.as_str(), seen.node()),
        ("CN=node 2", Some(BrokerId(2)))
    );
    assert_eq!(server.certificate().node(), Some(BrokerId(1)));
}

#[tokio::test]
async fn client_certificates_are_requested_as_configured() {
    let files = Files::new();
    let keys = files.issue("server", "server", None);
    let nobody = files.client(None);
    let required = files.server(&keys, ClientAuth::Required);
    assert!(shake(&required, &nobody).await.is_err());
    let requested = files.server(&keys, ClientAuth::Requested);
    assert_eq!(shake(&requested, &nobody).await.expect("connected"), None);
    // A certificate from another CA is rejected even if a certificate is optional.
    let others = Files::new();
    let stranger = ClientTls::new(
        Some(KeyStore::File(others.issue("stranger", "node 1", Some(1)))),
        TrustStore::File(files.path("ca")),
    );
    assert!(shake(&requested, &stranger.expect("good files")).await.is_err());
    assert!(
        shake(&requested, &others.client(None)).await.is_err(),
        "the client does not trust it"
    );
}

#[tokio::test]
async fn renewed_files_apply_to_new_connections() {
    let files = Files::new();
    let server = files.server(&files.issue("server", "server", Some(1)), ClientAuth::Requested);
    let client = files.client(Some(files.issue("client", "old", None)));
    assert!(matches!(server.renew(), ReloadOutcome::No));
    files.issue("client", "new", None);
    assert!(matches!(client.renew(), ReloadOutcome::Yes));
    let seen = shake(&server, &client)
        .await
        .expect("connected")
        .expect("a certificate");
    assert_eq!(seen.subject, "CN=new");

    let before = server.certificate();
    files.issue("server", "server", Some(1));
    assert!(matches!(server.renew(), ReloadOutcome::Yes));
    assert_eq!(server.certificate().subject, before.subject);
    for (name, node) in [("another", Some(1)), ("server", None)] {
        files.issue("server", name, node);
        let refused = server.renew();
        assert!(
            matches!(
                refused,
                ReloadOutcome::Refused(TlsError::Invalid {
                    problem: Problem::OtherSubject(_) | Problem::MissingNames(_),
                    ..
                })
            ),
            "{refused:?}"
        );
        assert!(matches!(server.renew(), ReloadOutcome::No), "it is said once");
    }
    fs::remove_file(files.path("server")).expect("removed");
    assert!(matches!(
        server.renew(),
        ReloadOutcome::Refused(TlsError::File { .. })
    ));
    assert!(matches!(server.renew(), ReloadOutcome::No), "it is said once");
    shake(&server, &client)
        .await
        .expect("the last good one still serves");
}

#[test]
fn unusable_tls_files_are_reported() {
    let files = Files::new();
    let good = files.issue("good", "server", None);
    let refused = |keys: &str| {
        let path = files.path("bad");
        fs::write(&path, keys).expect("written");
        let trust = TrustStore::File(files.path("ca"));
        let error = ClientTls::new(Some(KeyStore::File(path)), trust).expect_err("refused");
        error.to_string()
    };
    let good = fs::read_to_string(good).expect("there");
    let certificate = &good[good.find("-----BEGIN CERTIFICATE").expect("there")..];
    let key = &good[..good.len() - certificate.len()];
    assert!(refused(certificate).contains("no private key"));
    assert!(refused(key).contains("no certificate"));
    assert!(refused(&good.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY")).contains("is damaged"));
    let others = fs::read_to_string(files.issue("other", "other", None)).expect("there");
    let others_key = &others[..others.find("-----BEGIN CERTIFICATE").expect("there")];
    assert!(refused(&format!("{others_key}{certificate}")).contains("bad.pem"));
}

/// The message of a rejected renewal.
fn rejection(renewed: ReloadOutcome) -> String {
    match renewed {
        ReloadOutcome::Refused(error) => error.to_string(),
        other => panic!("not rejected: {other:?}"),
    }
}

/// The certificate that `dialer` presents to `server`.
async fn presented(server: &ServerTls, dialer: &Dialer) -> Certificate {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let accept = async {
        let (stream, _) = listener.accept().await.expect("a connection");
        let stream = server.accept(stream).await.expect("a handshake");
        let chain = stream.get_ref().1.peer_certificates().expect("a certificate");
        Certificate::read(&chain[0]).expect("readable")
    };
    tokio::join!(accept, dialer.check(&address, tokio::time::Instant::now() + DAY)).0
}

#[tokio::test]
async fn a_rejected_node_certificate_is_used_in_neither_direction() {
    let (files, others) = (Files::new(), Files::new());
    let keys = files.issue("node", "good", Some(2));
    let node = files
        .node(&keys, PlaintextToTlsMigrationStage::Require)
        .expect("valid");
    let own = node.server().expect("TLS");
    let peer = files.server(&files.issue("peer", "peer", Some(1)), ClientAuth::Required);
    let read = |path: PathBuf| fs::read_to_string(path).expect("readable");
    let holder = CertificateSubject {
        name: "bad".to_owned(),
        hosts: vec!["elsewhere".to_owned()],
        node: Some(BrokerId(2)),
    };
    let [elsewhere, second] = [(); 2].map(|()| files.authority.issue(&holder, DAY).expect("issued"));
    for (store, expected) in [
        (read(files.issue("x", "bad", Some(1))), "has ottla://node/1"),
        (
            read(files.issue("x", "bad", None)),
            "ottla certificates issue --node 2",
        ),
        (
            read(others.issue("x", "bad", Some(2))),
            "does not chain to a CA in",
        ),
        (
            elsewhere.key_store().expose().to_owned(),
            "is not valid for 127.0.0.1",
        ),
        (
            second.key.expose().to_owned() + &elsewhere.certificate,
            "does not match the private key",
        ),
    ] {
        fs::write(&keys, store).expect("written");
        let message = rejection(own.renew());
        for part in ["node.pem", "\"CN=bad\"", expected] {
            assert!(message.contains(part), "{message}");
        }
        assert_eq!(own.certificate().subject, "CN=good");
        assert_eq!(presented(&peer, &node.dialer()).await.subject, "CN=good");
    }
    files.issue("node", "renewed", Some(2));
    assert!(matches!(own.renew(), ReloadOutcome::Yes));
    assert_eq!(presented(&peer, &node.dialer()).await.subject, "CN=renewed");

    fs::copy(others.path("ca"), files.path("ca")).expect("copied");
    assert!(
        rejection(own.renew()).contains("ca.pem"),
        "it would not trust its own CA"
    );
    assert_eq!(presented(own, &node.dialer()).await.subject, "CN=renewed");
}

#[test]
fn a_node_checks_its_identity_at_start() {
    let files = Files::new();
    for id in [None, Some(1)] {
        let keys = files.issue("node", "node", id);
        let message = files
            .node(&keys, PlaintextToTlsMigrationStage::Require)
            .expect_err("not node 2")
            .to_string();
        assert!(
            message.contains("node.pem") && message.contains("ottla://node/2"),
            "{message}"
        );
        let migrating = files
            .node(&keys, PlaintextToTlsMigrationStage::Accept)
            .expect("nobody requires it yet");
        assert!(migrating.server().expect("TLS").validate().is_err());
    }
}

#[test]
fn a_listener_renews_only_to_a_certificate_that_is_valid_now() {
    let (files, others) = (Files::new(), Files::new());
    let keys = files.issue("server", "server", None);
    let server = files.server(&keys, ClientAuth::Required);
    let now = SystemTime::now();
    files.issue("server", "server", None);
    assert!(rejection(server.renew_at(now + 2 * DAY)).contains("expired on"));
    assert!(rejection(server.renew_at(now - DAY)).contains("is not valid before"));
    assert!(
        matches!(server.renew_at(now - DAY), ReloadOutcome::No),
        "reported once"
    );
    assert!(
        matches!(server.renew_at(now), ReloadOutcome::Yes),
        "it has become valid"
    );

    let good = fs::read(&keys).expect("readable");
    fs::copy(others.issue("server", "server", None), &keys).expect("copied");
    assert!(rejection(server.renew()).contains("does not chain to a CA"));
    fs::write(&keys, good).expect("written");
    fs::copy(others.path("ca"), files.path("ca")).expect("copied");
    let expired = rejection(server.renew_at(now + 2 * DAY));
    assert!(
        expired.contains("ca.pem") && expired.contains("expired on"),
        "{expired}"
    );
    assert!(
        matches!(server.renew(), ReloadOutcome::Yes),
        "clients may have another CA"
    );
}

#[tokio::test]
async fn a_key_store_may_begin_with_its_ca() {
    let files = Files::new();
    let keys = files.issue("server", "server", None);
    let (ca, own) = (
        files.authority.certificate(),
        fs::read_to_string(&keys).expect("readable"),
    );
    fs::write(&keys, format!("{ca}{own}{ca}")).expect("written");
    let server = files.server(&keys, ClientAuth::None);
    shake(&server, &files.client(None)).await.expect("connected");
}

#[tokio::test]
async fn a_rejected_client_certificate_is_identified_in_the_error() {
    let (files, others) = (Files::new(), Files::new());
    let server = files.server(&files.issue("server", "server", None), ClientAuth::Required);
    let client = files.client(Some(others.issue("client", "stranger", None)));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let stream = TcpStream::connect(listener.local_addr().expect("bound"))
        .await
        .expect("connected");
    let (accepted, _) = listener.accept().await.expect("a connection");
    let (result, _) = tokio::join!(server.accept(accepted), client.connect("127.0.0.1", stream));
    let message = result.expect_err("another CA").to_string();
    assert!(
        message.contains("CN=stranger") && message.contains("ca.pem"),
        "{message}"
    );
}

#[test]
fn a_renewal_keeps_its_intermediate_certificate_and_its_usage() {
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    };

    let params = |name: &str, is_ca| {
        let mut params = CertificateParams::new(["localhost".to_owned()]).expect("a name");
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = is_ca;
        (params, KeyPair::generate().expect("a key"))
    };
    let ca = |name| params(name, IsCa::Ca(BasicConstraints::Unconstrained));
    let ((root, root_key), (middle, middle_key)) = (ca("root"), ca("middle"));
    let intermediate = middle
        .signed_by(&middle_key, &Issuer::new(root, root_key))
        .expect("signed")
        .pem();
    let issuer = Issuer::new(middle, middle_key);
    let files = Files::new();
    let keys = files.path("server");
    let write = |usage, chain: &str| {
        let (mut leaf, key) = params("server", IsCa::NoCa);
        leaf.extended_key_usages = vec![usage];
        let certificate = leaf.signed_by(&key, &issuer).expect("signed").pem();
        fs::write(&keys, key.serialize_pem() + &certificate + chain).expect("written");
    };
    write(ExtendedKeyUsagePurpose::ServerAuth, &intermediate);
    let server = files.server(&keys, ClientAuth::None);
    write(ExtendedKeyUsagePurpose::ServerAuth, "");
    assert!(rejection(server.renew()).contains("CN=middle"));
    write(ExtendedKeyUsagePurpose::ClientAuth, &intermediate);
    assert!(rejection(server.renew()).contains("serverAuth"));
    write(ExtendedKeyUsagePurpose::ServerAuth, &intermediate);
    assert!(matches!(server.renew(), ReloadOutcome::Yes));
}

#[test]
fn a_renewal_needs_the_certificate_whose_key_signed_it() {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

    let ca = |name: &str, parent: Option<&Issuer<'_, KeyPair>>| {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().expect("a key"));
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = match parent {
            Some(parent) => params.signed_by(&key, parent),
            None => params.self_signed(&key),
        };
        (certificate.expect("signed").pem(), Issuer::new(params, key))
    };
    let (root_pem, root) = ca("root", None);
    let [(old_pem, old), (next_pem, next), (rekeyed_pem, rekeyed)] =
        ["first", "second", "first"].map(|name| ca(name, Some(&root)));
    let files = Files::new();
    let keys = files.path("server");
    let write = |issuer: &Issuer<'_, KeyPair>, chain: &str| {
        let leaf = CertificateParams::new(["localhost".to_owned()]).expect("a name");
        let key = KeyPair::generate().expect("a key");
        let certificate = leaf.signed_by(&key, issuer).expect("signed").pem();
        fs::write(&keys, key.serialize_pem() + &certificate + chain).expect("written");
    };
    write(&old, &old_pem);
    let mut settings = files.settings(&keys, ClientAuth::None);
    settings.trust = None;
    let server = ServerTls::new(settings).expect("good files");
    for (issuer, chain, name) in [
        (&next, old_pem.as_str(), "CN=second"),
        (&next, "", "CN=second"),
        (&rekeyed, old_pem.as_str(), "CN=first"),
    ] {
        write(issuer, chain);
        let message = rejection(server.renew());
        for part in ["server.pem", "serial", name, "append"] {
            assert!(message.contains(part), "{message}");
        }
    }
    // The last leaf needs no chain: the previous key store had its root.
    for (issuer, chain) in [
        (&rekeyed, rekeyed_pem),
        (&next, next_pem + &root_pem),
        (&root, String::new()),
    ] {
        write(issuer, &chain);
        assert!(matches!(server.renew(), ReloadOutcome::Yes));
    }

    fs::write(files.path("ca"), root_pem).expect("written");
    write(&old, &old_pem);
    let server = files.server(&keys, ClientAuth::Required);
    write(&root, "");
    assert!(
        matches!(server.renew(), ReloadOutcome::Yes),
        "its root is in the trust store"
    );
}

#[tokio::test]
async fn nodes_use_aes_128_unless_the_listener_excludes_it() {
    use rustls::CipherSuite::{TLS13_AES_128_GCM_SHA256, TLS13_AES_256_GCM_SHA384};

    let files = Files::new();
    let (keys, client) = (files.issue("server", "node 1", Some(1)), files.client(None));
    let only_256 = vec!["TLS_AES_256_GCM_SHA384".to_owned()];
    for (cipher_suites, expected) in [
        (Vec::new(), TLS13_AES_128_GCM_SHA256),
        (only_256, TLS13_AES_256_GCM_SHA384),
    ] {
        let settings = TlsSettings {
            cipher_suites,
            ..files.settings(&keys, ClientAuth::None)
        };
        let server = ServerTls::new(settings).expect("good files");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let near = TcpStream::connect(listener.local_addr().expect("bound"))
            .await
            .expect("listening");
        let (far, _) = listener.accept().await.expect("a connection");
        let (stream, _) =
            tokio::try_join!(server.accept(far), client.connect("127.0.0.1", near)).expect("a handshake");
        let suite = stream.get_ref().1.negotiated_cipher_suite().expect("a suite");
        assert_eq!(suite.suite(), expected);
    }
}
