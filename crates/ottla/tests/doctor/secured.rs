//! Listeners with TLS or SASL, and clients whose `--command-config` does not match them.

use std::{process::Command, thread, time::Duration};

use transport::{CertificateAuthority, CertificateSubject};

use super::cluster::DoctorCluster;
use super::run::{doctor, expect};
use harness::free_port;
use harness::server_node::{ServerNode, loopback};

const YEAR: Duration = Duration::from_hours(365 * 24);

/// Starts broker 1 with a PLAINTEXT listener at `port`, and the additional `listeners`.
fn broker(cluster: &DoctorCluster, port: u16, listeners: &str, settings: &[&str]) -> ServerNode {
    let internal = port + 10_000;
    let listeners =
        format!("listeners=PLAINTEXT://127.0.0.1:{port},INTERNAL://127.0.0.1:{internal},{listeners}");
    cluster.broker(1, port, &[&[listeners.as_str()], settings].concat())
}

fn doctor_with(cluster: &DoctorCluster, port: u16, config: &str) -> Command {
    let mut command = doctor(loopback(port));
    command
        .arg("--command-config")
        .arg(cluster.write(&uuid::Uuid::new_v4().to_string(), config));
    command
}

/// Checks that each client is rejected at its port with the given check and reason. The doctors run concurrently,
/// because each waits before it repeats its checks.
fn expect_turned_away(cluster: &DoctorCluster, cases: &[(u16, &str, &str, &str)]) {
    thread::scope(|scope| {
        for &(port, config, check, reason) in cases {
            let problem = format!("{check}: Cannot use the bootstrap server 127.0.0.1:{port}: {reason}.");
            let unchecked = "unchecked: the cluster: no bootstrap server can be used";
            scope.spawn(move || expect(&mut doctor_with(cluster, port, config), &[&problem, unchecked]));
        }
    });
}

#[test]
fn protocol_and_certificate_problems_are_reported() {
    let cluster = DoctorCluster::with_controllers(1);
    let [ours, theirs] = ["ours", "theirs"].map(|name| CertificateAuthority::create(name, YEAR).unwrap());
    let trust = |name, ca: &CertificateAuthority| {
        format!(
            "ssl.truststore.location={}",
            cluster.write(name, ca.certificate()).display()
        )
    };
    let keys = |name: &str, host: &str, valid| {
        let holder = CertificateSubject {
            name: name.to_owned(),
            hosts: vec![host.to_owned()],
            node: None,
        };
        let store = ours.issue(&holder, valid).unwrap().key_store();
        format!(
            "ssl.keystore.location={}",
            cluster.write(name, store.expose()).display()
        )
    };
    let [plain, mutual, misnamed, old] = [(); 4].map(|()| free_port());
    let listeners =
        format!("MUTUAL://127.0.0.1:{mutual},MISNAMED://127.0.0.1:{misnamed},OLD://127.0.0.1:{old}");
    let trust_ours = trust("ours", &ours);
    let _broker = broker(
        &cluster,
        plain,
        &listeners,
        &[
            "listener.security.protocol.map=MUTUAL:SSL,MISNAMED:SSL,OLD:SSL,INTERNAL:PLAINTEXT",
            "ssl.keystore.type=PEM",
            "ssl.truststore.type=PEM",
            "listener.name.mutual.ssl.client.auth=required",
            &format!("listener.name.mutual.{trust_ours}"),
            &format!("listener.name.mutual.{}", keys("mutual", "127.0.0.1", YEAR / 73)),
            &format!("listener.name.misnamed.{}", keys("misnamed", "b2.internal", YEAR)),
            &format!("listener.name.old.{}", keys("old", "127.0.0.1", Duration::ZERO)),
        ],
    );
    let tls = format!("security.protocol=SSL\n{trust_ours}");
    let other_ca = format!("security.protocol=SSL\n{}", trust("theirs", &theirs));
    expect_turned_away(
        &cluster,
        &[
            (
                plain,
                &tls,
                "protocol",
                "the port speaks plaintext; you asked for SSL",
            ),
            (
                mutual,
                "",
                "protocol",
                "the port speaks TLS; you asked for PLAINTEXT",
            ),
            (
                misnamed,
                &tls,
                "tls",
                "the certificate names b2.internal, not 127.0.0.1",
            ),
            (
                mutual,
                &other_ca,
                "tls",
                "the certificate is not signed by a trusted CA",
            ),
            (old, &tls, "tls", "the certificate has expired"),
            (mutual, &tls, "tls", "the port requires a client certificate"),
        ],
    );
    let right = format!("{tls}\n{}", keys("client", "client", YEAR));
    expect(
        &mut doctor_with(&cluster, mutual, &right),
        &[
            "tls: The certificate of listener OLD of broker 1 expired … ago.",
            "tls: The certificate of listener MUTUAL of broker 1 expires in 5 days.",
        ],
    );
}

#[test]
fn login_and_permission_problems_are_reported() {
    let (cluster, port) = (DoctorCluster::with_controllers(1), free_port());
    let module = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required";
    let _broker = broker(
        &cluster,
        free_port(),
        &format!("SASL_PLAINTEXT://127.0.0.1:{port}"),
        &[
            "sasl.enabled.mechanisms=PLAIN",
            &format!(r#"listener.name.sasl_plaintext.plain.{module} user_admin="pw" user_alice="pw";"#),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:admin",
        ],
    );
    let open_internal_port = "internal-port: … of broker 1 requires no certificate, … bypass the ACLs.";
    let login = |mechanism, user| {
        format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n{module} username=\"{user}\" password=\"pw\";"
        )
    };
    expect(
        &mut doctor_with(&cluster, port, &login("PLAIN", "admin")),
        &[open_internal_port],
    );
    expect(
        &mut doctor_with(&cluster, port, &login("PLAIN", "alice")),
        &[
            "unchecked: versions: the DESCRIBE permission on the cluster is required",
            "unchecked: partitions and disks: the DESCRIBE permission on the cluster is required",
            "unchecked: broker 1: the DESCRIBE permission on the cluster is required",
        ],
    );
    expect_turned_away(
        &cluster,
        &[
            (
                port,
                "",
                "protocol",
                "the port speaks SASL_PLAINTEXT; you asked for PLAINTEXT",
            ),
            (
                port,
                &login("SCRAM-SHA-256", "admin"),
                "login",
                "the port accepts PLAIN; you asked for SCRAM-SHA-256",
            ),
            (port, &login("PLAIN", "nobody"), "login", "the login is refused"),
        ],
    );
}
