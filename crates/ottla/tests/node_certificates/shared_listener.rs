//! Clusters whose inter-broker listener also serves clients, with each way of authenticating nodes.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};
use prost::Message;
use protocol::grpc::v1::{InternalHello, ProbeRequest, node_client::NodeClient};
use security::Secret;
use security::node::{InterNodeSaslCredentials, NodeSaslMechanism};
use security::scram::ScramMechanism;
use tonic::metadata::MetadataValue;
use transport::{CertificateAuthority, CertificateSubject};

use super::*;
use harness::server_node::client;

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const SCRAM: NodeSaslMechanism = NodeSaslMechanism::Scram(ScramMechanism::Sha256);

/// Nodes 1 to n. A broker has the single listener `ALL`, and a controller has `CONTROLLER`.
struct SharedCluster {
    dir: tempfile::TempDir,
    /// Each node's roles, broker port and controller port.
    nodes: Vec<(&'static str, u16, u16)>,
    running: Vec<ServerNode>,
    /// Lines for every node's file. `{id}` and `{dir}` are replaced.
    settings: Vec<String>,
}

impl SharedCluster {
    fn new(roles: &[&'static str], settings: &[&str]) -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            nodes: roles
                .iter()
                .map(|roles| (*roles, free_port(), free_port()))
                .collect(),
            running: Vec::new(),
            settings: settings.iter().map(|line| (*line).to_owned()).collect(),
        }
    }

    fn write(&self, name: &str, text: &str) -> String {
        let path = self.dir.path().join(name);
        fs::write(&path, text.replace("{dir}", self.dir.path().to_str().unwrap())).unwrap();
        path.display().to_string()
    }

    fn config(&self, at: usize) -> String {
        let (roles, port, controller_port) = self.nodes[at];
        let controllers = self
            .nodes
            .iter()
            .zip(1..)
            .filter(|(node, _)| node.0.contains("controller"));
        let voters: Vec<_> = controllers
            .map(|(node, id)| format!("{id}@127.0.0.1:{}", node.2))
            .collect();
        let listeners = roles
            .replace("broker", &format!("ALL://127.0.0.1:{port}"))
            .replace("controller", &format!("CONTROLLER://127.0.0.1:{controller_port}"));
        let text = format!(
            "node.id={{id}}\nprocess.roles={roles}\nlisteners={listeners}\ninter.broker.listener.name=ALL\n\
             controller.quorum.voters={}\nlog.dirs={{dir}}/data-{{id}}\n{}",
            voters.join(","),
            self.settings.join("\n")
        );
        self.write(
            &format!("{at}.properties"),
            &text.replace("{id}", &(at + 1).to_string()),
        )
    }

    fn format(&self, options: &[&str]) {
        for at in (0..self.nodes.len()).filter(|at| self.nodes[*at].0.contains("controller")) {
            let config = self.config(at);
            run(&[
                &[
                    "format",
                    "--cluster-id",
                    "sharedSharedSharedShaw",
                    "--config",
                    &config,
                ],
                options,
            ]
            .concat());
        }
    }

    fn spawn(&self, at: usize) -> ServerNode {
        ServerNode::spawn(
            ottla(&["server", "--config", &self.config(at)]),
            self.dir.path().join(format!("{at}.log")),
        )
    }

    /// Starts all nodes, after killing those that run.
    fn start(&mut self) {
        self.running.clear();
        self.running = (0..self.nodes.len()).map(|at| self.spawn(at)).collect();
        for (node, (roles, port, controller_port)) in self.running.iter_mut().zip(&self.nodes) {
            let port = if roles.contains("broker") {
                port
            } else {
                controller_port
            };
            node.expect_ready(loopback(*port), TIMEOUT);
        }
    }

    /// Issues `NAME.pem` for each name, and `ca.pem`. Only `node-ID` gets a node URI.
    fn issue(&self, names: &[&str]) {
        let valid = Duration::from_hours(24);
        let authority = CertificateAuthority::create("Example CA", valid).unwrap();
        self.write("ca.pem", authority.certificate());
        for name in names {
            let holder = CertificateSubject {
                name: (*name).to_owned(),
                hosts: vec!["127.0.0.1".to_owned()],
                node: name
                    .strip_prefix("node-")
                    .map(|id| protocol::BrokerId(id.parse().unwrap())),
            };
            self.write(
                &format!("{name}.pem"),
                authority.issue(&holder, valid).unwrap().key_store().expose(),
            );
        }
    }

    fn tls(&self, keys: Option<&str>) -> Dialer {
        let keys = keys.map(|name| KeyStore::File(self.dir.path().join(format!("{name}.pem"))));
        let trust = TrustStore::File(self.dir.path().join("ca.pem"));
        Dialer::tls(Arc::new(ClientTls::new(keys, trust).unwrap()))
    }

    /// Writes a record to two replicas and reads it, through the last node.
    fn round_trip(&self, client_properties: &str) {
        let file = self.write("client.properties", client_properties);
        let bootstrap = format!("127.0.0.1:{}", self.nodes.last().unwrap().1);
        let target = ["--bootstrap-server", &bootstrap, "--command-config", &file];
        run(&[
            &["topics"],
            &target[..],
            &[
                "create",
                "t",
                "--replication-factor",
                "2",
                "--config",
                "min.insync.replicas=2",
            ],
        ]
        .concat());
        let mut producer = ottla(&[&["produce", "t"], &target[..]].concat())
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        writeln!(producer.stdin.take().unwrap(), "record").unwrap();
        assert!(producer.wait().unwrap().success());
        assert_eq!(
            run(&[&["consume", "t", "--from-beginning", "--exit"], &target[..]].concat()),
            "record\n"
        );
    }
}

/// Calls a node service. A failed login or handshake is UNAVAILABLE.
fn probe(dialer: &Dialer, port: u16) -> Code {
    let call = async {
        let endpoint = Dialer::endpoint(&loopback(port).to_string()).unwrap();
        let Ok(channel) = dialer.connect(&endpoint).await else {
            return Code::Unavailable;
        };
        let response = NodeClient::new(channel).probe(ProbeRequest::default()).await;
        match response.map_err(|status| status.code()) {
            // A controller's service rejects the missing hello, so the call has passed the listener's checks.
            Ok(_) | Err(Code::FailedPrecondition) => Code::Ok,
            Err(code) => code,
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(call)
}

fn logging_in(dialer: &Dialer, mechanism: NodeSaslMechanism, user: &str, password: &str) -> Dialer {
    dialer.clone().with_login(InterNodeSaslCredentials {
        mechanism,
        user: user.to_owned(),
        password: Secret::new(password),
        previous_password: None,
        is_generated: false,
    })
}

/// A plaintext Kafka connection, if the port responds to it.
fn kafka_connection(port: u16) -> Option<TcpStream> {
    let mut stream = TcpStream::connect(loopback(port)).unwrap();
    stream
        .write_all(&harness::frame(0, 1, &ApiVersionsRequest::default()))
        .ok()?;
    stream.read_exact(&mut [0; 4]).ok().map(|()| stream)
}

#[test]
fn a_single_plaintext_listener_serves_clients_and_nodes_beyond_the_client_limits() {
    let mut cluster = SharedCluster::new(&["broker,controller", "broker"], &["max.connections=12"]);
    cluster.format(&[]);
    cluster.start();
    cluster.round_trip("");
    let port = cluster.nodes[0].1;
    let brokers = client(port).call(9, &MetadataRequest::default()).brokers;
    let mut advertised: Vec<_> = brokers
        .iter()
        .map(|broker| (broker.node_id.0, broker.port as u16))
        .collect();
    advertised.sort_unstable();
    assert_eq!(advertised, [(1, port), (2, cluster.nodes[1].1)]);

    // Clients get every slot, although nodes are connected.
    let (mut clients, deadline) = (Vec::new(), Instant::now() + TIMEOUT);
    while clients.len() < 12 {
        clients.extend(kafka_connection(port));
        assert!(
            Instant::now() < deadline,
            "only {} clients are served",
            clients.len()
        );
    }
    assert!(kafka_connection(port).is_none());
    let _silent: Vec<_> = (0..100)
        .map(|_| TcpStream::connect(loopback(port)).unwrap())
        .collect();
    // The flood comes from the same address, and on a busy machine its last connections can evict the first attempt.
    assert!((0..3).any(|_| probe(&Dialer::plain(), port) == Code::Ok));
    // The restarted broker is ready only once it has replicated from the full one.
    cluster.running[1].signal("TERM");
    assert!(
        cluster.running[1]
            .wait_for_exit(TIMEOUT, "a clean shutdown")
            .0
            .success()
    );
    cluster.running[1] = cluster.spawn(1);
    cluster.running[1].expect_ready(loopback(cluster.nodes[1].1), TIMEOUT);
}

#[test]
fn nodes_with_their_own_scram_users_bootstrap_and_restart() {
    let mut cluster = SharedCluster::new(
        &["controller", "broker,controller", "broker"],
        &[
            "listener.security.protocol.map=ALL:SASL_SSL,CONTROLLER:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=SCRAM-SHA-256",
            "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
            "sasl.mechanism.controller.protocol=SCRAM-SHA-256",
            "scram-sha-256.sasl.jaas.config=a.ScramLoginModule required username=\"n{id}\" password=\"p{id}\";",
            "ssl.keystore.location={dir}/node.pem",
            "ssl.truststore.location={dir}/ca.pem",
            AUTHORIZER,
            "super.users=User:n1;User:n2;User:n3",
        ],
    );
    cluster.issue(&["node"]);
    let users = [("n1", "p1"), ("n2", "p2"), ("n3", "p3"), ("alice", "a")];
    let users =
        users.map(|(name, password)| format!("--add-scram=SCRAM-SHA-256=[name={name},password={password}]"));
    cluster.format(&users.each_ref().map(String::as_str));
    cluster.start();
    // The first users' file is gone now, and the metadata is not loaded until the controllers have met.
    cluster.start();
    cluster.round_trip(
        "security.protocol=SASL_SSL\nssl.truststore.location={dir}/ca.pem\nsasl.mechanism=SCRAM-SHA-256\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"n1\" password=\"p1\";",
    );
    let (broker, plain) = (cluster.nodes[2].1, Dialer::plain());
    for (dialer, port) in [(&cluster.tls(None), broker), (&plain, cluster.nodes[0].2)] {
        assert_eq!(probe(dialer, port), Code::Unauthenticated);
        assert_eq!(probe(&logging_in(dialer, SCRAM, "n2", "p2"), port), Code::Ok);
        assert_eq!(
            probe(&logging_in(dialer, SCRAM, "n2", "wrong"), port),
            Code::Unavailable
        );
        assert_eq!(
            probe(&logging_in(dialer, NodeSaslMechanism::Plain, "n2", "p2"), port),
            Code::Unavailable
        );
        assert_eq!(
            probe(&logging_in(dialer, SCRAM, "alice", "a"), port),
            Code::PermissionDenied
        );
    }
    assert_eq!(
        probe(&logging_in(&plain, SCRAM, "n2", "p2"), broker),
        Code::Unavailable,
        "without TLS"
    );
    assert!(kafka_connection(broker).is_none(), "without TLS");
}

#[test]
fn nodes_log_in_with_plain() {
    let mut cluster = SharedCluster::new(
        &["controller", "broker", "broker"],
        &[
            "listener.security.protocol.map=ALL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.inter.broker.protocol=PLAIN",
            "sasl.mechanism.controller.protocol=PLAIN",
            "plain.sasl.jaas.config=a.PlainLoginModule required username=\"n\" password=\"p\" user_n=\"p\" user_app=\"a\";",
        ],
    );
    cluster.format(&[]);
    cluster.start();
    cluster.round_trip(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"app\" password=\"a\";",
    );
    let plain = Dialer::plain();
    for port in [cluster.nodes[0].2, cluster.nodes[1].1] {
        assert_eq!(probe(&plain, port), Code::Unauthenticated);
        assert_eq!(
            probe(&logging_in(&plain, NodeSaslMechanism::Plain, "n", "a"), port),
            Code::Unavailable
        );
        assert!(
            http_get(loopback(port), "/metrics")
                .unwrap()
                .starts_with("HTTP/1.1 401")
        );
    }
}

#[test]
fn ordinary_certificates_work_with_and_without_client_authentication() {
    for (client_auth, anonymous, alice) in [
        ("none", Code::Ok, Code::Ok),
        ("requested", Code::Unauthenticated, Code::PermissionDenied),
    ] {
        let mut cluster = SharedCluster::new(
            &["broker,controller", "broker"],
            &[
                "listener.security.protocol.map=ALL:SSL,CONTROLLER:SSL",
                "ssl.keystore.location={dir}/b{id}.pem",
                "ssl.truststore.location={dir}/ca.pem",
                "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/",
                &format!("ssl.client.auth={client_auth}"),
                AUTHORIZER,
                "super.users=User:b1;User:b2;User:ANONYMOUS",
            ],
        );
        cluster.issue(&["b1", "b2", "alice"]);
        cluster.format(&[]);
        cluster.start();
        cluster.round_trip("security.protocol=SSL\nssl.truststore.location={dir}/ca.pem");
        let port = cluster.nodes[1].1;
        assert_eq!(probe(&cluster.tls(Some("b1")), port), Code::Ok);
        assert_eq!(probe(&cluster.tls(Some("alice")), port), alice);
        assert_eq!(probe(&cluster.tls(None), port), anonymous);
        assert_eq!(probe(&Dialer::plain(), port), Code::Unauthenticated);
    }
}

#[test]
fn a_controller_with_pem_stores_serves_only_node_certificates_until_kafka_s_behaviour_is_set() {
    let mut cluster = SharedCluster::new(
        &["controller"],
        &[
            "listener.security.protocol.map=CONTROLLER:SSL",
            "ssl.keystore.type=PEM",
            "ssl.truststore.type=PEM",
            "ssl.keystore.location={dir}/controller.pem",
            "ssl.truststore.location={dir}/ca.pem",
            "ssl.client.auth=none",
        ],
    );
    cluster.issue(&["controller", "alice", "node-2"]);
    cluster.format(&[]);
    cluster.start();
    let (port, setting) = (cluster.nodes[0].2, "ottla.inter.broker.listener.clients=true");
    assert_eq!(probe(&cluster.tls(Some("node-2")), port), Code::Ok);
    assert_eq!(probe(&cluster.tls(Some("alice")), port), Code::Unauthenticated);
    assert_eq!(probe(&cluster.tls(None), port), Code::Unauthenticated);
    let log = fs::read_to_string(cluster.dir.path().join("0.log")).unwrap();
    assert!(log.contains(setting), "{log}");

    cluster.settings.push(setting.to_owned());
    cluster.start();
    assert_eq!(probe(&cluster.tls(None), port), Code::Ok);
}

#[test]
fn a_listener_with_node_certificates_admits_no_anonymous_client() {
    let dir = tempfile::tempdir().unwrap();
    let certificates = dir.path().join("certificates");
    certify(&certificates);
    let (authority, guest) = (certificates.to_str().unwrap(), certificates.join("guest.pem"));
    run(&[
        "certificates",
        "issue",
        "--authority",
        authority,
        "--name",
        "guest",
        "--out",
        guest.to_str().unwrap(),
    ]);
    let mut settings = tls_settings(&certificates);
    settings.push(("ottla.inter.broker.listener.clients", "true".to_owned()));
    let mut cluster = Cluster::start(settings, dir);
    let internal = cluster.internal(1);
    let lists_topics = |settings: String| {
        let file = cluster.path("client.properties");
        fs::write(&file, settings).unwrap();
        let target = [
            "--bootstrap-server",
            &loopback(internal).to_string(),
            "--command-config",
            file.to_str().unwrap(),
        ];
        let output = ottla(&[&["topics"], &target[..], &["list"]].concat()).output();
        output.unwrap().status.success()
    };
    let tls = format!("security.protocol=SSL\nssl.truststore.location={authority}/ca.pem\n");
    assert!(lists_topics(format!(
        "{tls}ssl.keystore.location={}",
        guest.display()
    )));
    assert!(!lists_topics(tls));
    assert!(!lists_topics(String::new()));
    assert!(kafka_connection(internal).is_none());
    assert_eq!(
        probe(&cluster.dialer_of("guest.pem"), internal),
        Code::Unauthenticated
    );

    let brokers = run(&["brokers", "--bootstrap-server", &cluster.bootstrap(), "list"]);
    assert!(!brokers.contains(&loopback(internal).to_string()), "{brokers}");

    // A node that is given the wrong file does not fall back to the rules for ordinary certificates.
    cluster.running[1].kill();
    fs::copy(guest, certificates.join("node-1.pem")).unwrap();
    let (status, log) = cluster.spawn(1).wait_for_exit(TIMEOUT, "a rejected certificate");
    assert!(!status.success() && log.contains("ottla://node/1"), "{log}");
}

/// Calls every method in the service descriptors with an empty request, with and without a node's headers. Without
/// them, the public services are left out. Returns the services of which a call was not denied.
fn open_services(dialer: &Dialer, port: u16, authorization: Option<&'static str>) -> Vec<String> {
    let pool = prost_reflect::DescriptorPool::decode(protocol::grpc::FILE_DESCRIPTOR_SET).unwrap();
    assert!(pool.get_service_by_name("ottla.v1.Relay").is_some());
    let hello = InternalHello {
        cluster_id: "sharedSharedSharedShaw".to_owned(),
        node_id: 2,
        ..InternalHello::default()
    };
    let calls = async {
        let mut open = Vec::new();
        for as_node in [false, true] {
            let endpoint = Dialer::endpoint(&loopback(port).to_string()).unwrap();
            let endpoint = endpoint
                .user_agent(if as_node { "ottla-node/00" } else { "client" })
                .unwrap();
            let mut client = tonic::client::Grpc::new(dialer.connect(&endpoint).await.unwrap());
            for service in pool
                .services()
                .filter(|service| as_node || !["Admin", "Records"].contains(&service.name()))
            {
                for method in service.methods() {
                    let mut request = tonic::Request::new(());
                    if as_node {
                        request.metadata_mut().insert_bin(
                            "ottla-hello-bin",
                            MetadataValue::from_bytes(&hello.encode_to_vec()),
                        );
                    }
                    if let Some(value) = authorization {
                        request
                            .metadata_mut()
                            .insert("authorization", MetadataValue::from_static(value));
                    }
                    let path = format!("/{}/{}", service.full_name(), method.name())
                        .parse()
                        .unwrap();
                    client.ready().await.unwrap();
                    let codec = tonic_prost::ProstCodec::<(), ()>::default();
                    let response = client.server_streaming(request, path, codec).await;
                    if !response.is_err_and(|status| {
                        matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated)
                    }) {
                        open.push(service.name().to_owned());
                    }
                }
            }
        }
        open.sort();
        open.dedup();
        open
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(calls)
}

const NO_SERVICE: [&str; 0] = [];
/// What ClusterAction allows on a Kafka broker.
const REPLICATION: [&str; 2] = ["Node", "Replication"];

#[test]
fn every_node_service_denies_an_anonymous_client_while_anonymous_nodes_replicate() {
    let mut cluster = SharedCluster::new(
        &["controller", "broker", "broker"],
        &[
            AUTHORIZER,
            "super.users=User:admin",
            "allow.everyone.if.no.acl.found=true",
        ],
    );
    cluster.format(&[]);
    cluster.start();
    let port = cluster.nodes[1].1;
    let allow = |operation| {
        let line = format!(
            "acls -b 127.0.0.1:{port} add --principal User:ANONYMOUS --cluster --operation {operation}"
        );
        run(&line.split(' ').collect::<Vec<_>>());
    };
    // The cluster's first ACL withdraws ClusterAction.
    allow("alter");
    assert_eq!(open_services(&Dialer::plain(), port, None), NO_SERVICE);
    cluster.round_trip("");
    allow("cluster-action");
    assert_eq!(
        open_services(&Dialer::plain(), port, None),
        ["AppliedMetadata", "Node", "Replication"]
    );
}

#[test]
fn every_node_service_denies_an_ordinary_user_and_cluster_action_allows_only_replication() {
    let mut cluster = SharedCluster::new(
        &["broker,controller"],
        &[
            "listener.security.protocol.map=ALL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.inter.broker.protocol=PLAIN",
            "plain.sasl.jaas.config=a.PlainLoginModule required username=n password=p user_n=p user_app=a;",
            "super.users=User:n",
            AUTHORIZER,
        ],
    );
    cluster.format(&[]);
    cluster.start();
    let (port, plain) = (cluster.nodes[0].1, Dialer::plain());
    let expect = |services: &[&str]| {
        assert_eq!(open_services(&plain, port, None), NO_SERVICE);
        // The header is for app:a.
        assert_eq!(open_services(&plain, port, Some("Basic YXBwOmE=")), services);
        assert_eq!(
            open_services(
                &logging_in(&plain, NodeSaslMechanism::Plain, "app", "a"),
                port,
                None
            ),
            services
        );
    };
    expect(&NO_SERVICE);
    let admin = cluster.write(
        "admin.properties",
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config=a.PlainLoginModule required username=n password=p;",
    );
    let line = format!(
        "acls -b 127.0.0.1:{port} add --principal User:app --cluster --operation cluster-action --command-config"
    );
    run(&line.split(' ').chain([admin.as_str()]).collect::<Vec<_>>());
    expect(&REPLICATION);
    let line = format!("acls -b 127.0.0.1:{port} disable --yes --command-config");
    run(&line.split(' ').chain([admin.as_str()]).collect::<Vec<_>>());
    cluster.settings.retain(|line| line != AUTHORIZER);
    cluster.start();
    expect(&REPLICATION);
}
