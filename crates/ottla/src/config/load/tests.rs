//! Tests of loading a node's whole configuration from files and environment variables.

use std::fs;

use security::jaas::LoginModule;

use super::*;
use crate::config::NodeConfig;

const COMBINED: &str = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
    listeners=PLAINTEXT://:9092,CONTROLLER://:9093\nlog.dirs=/data\n";

/// A container's file system.
struct SetUp(tempfile::TempDir);

impl SetUp {
    fn with_files(files: &[(&str, &str)]) -> Self {
        let root = tempfile::tempdir().expect("temp dir");
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("below the root")).expect("created");
            fs::write(path, text).expect("written");
        }
        Self(root)
    }

    /// Loads `node.properties`, if there is one, with variables that are given as `NAME=value` words.
    fn load(&self, variables: &str) -> anyhow::Result<Properties> {
        let variables = variables
            .split_whitespace()
            .filter_map(|word| word.split_once('='));
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let file = Some(self.0.path().join("node.properties")).filter(|file| file.exists());
        let files = ContainerFileSystem::below(self.0.path(), &[]);
        layers_in(file.as_deref(), &[], &variables.collect(), files)?.resolve()
    }
}

fn from_variables(variables: &str) -> anyhow::Result<Properties> {
    SetUp::with_files(&[]).load(variables)
}

fn from_file(text: &str, variables: &str) -> anyhow::Result<Properties> {
    SetUp::with_files(&[("node.properties", text)]).load(variables)
}

#[test]
fn a_complete_file_ignores_kafka_variables_and_is_not_formatted() {
    let stray = "KAFKA_NODE_ID=7 KAFKA_SSL_CLIENT_AUHT=x CLUSTER_ID=other";
    let properties = from_file(COMBINED, stray).expect("valid");
    assert_eq!(properties.values["node.id"], "1");
    assert_eq!(properties.auto_format, None);
    let off = from_variables("OTTLA_KAFKA_ENV=false KAFKA_NODE_ID=7").expect("valid");
    assert!(off.values.is_empty() && off.auto_format.is_none());
    from_variables("OTTLA_KAFKA_ENV=maybe").expect_err("not a flag");
}

#[test]
fn ottla_variables_override_kafka_variables_which_override_the_mounted_file() {
    let set_up = SetUp::with_files(&[("mnt/shared/config/server.properties", COMBINED)]);
    let properties = set_up
        .load(
            "OTTLA_KAFKA_ENV=true KAFKA_LOG_DIRS=/volume KAFKA_CFG_BROKER_RACK=a KAFKA_NUM_PARTITIONS=2 \
             OTTLA_NUM_PARTITIONS=3 KAFKA_KRAFT_CLUSTER_ID=east",
        )
        .expect("valid");
    let value = |key: &str| properties.values[key].as_str();
    assert_eq!(
        ["node.id", "log.dirs", "broker.rack", "num.partitions"].map(value),
        ["1", "/volume", "a", "3"]
    );
    assert_eq!(properties.sources.get("log.dirs"), Some("KAFKA_LOG_DIRS"));
    assert_eq!(
        properties
            .auto_format
            .expect("container mode")
            .cluster_id
            .as_deref(),
        Some("east")
    );
    assert!(properties.strange_variables.is_empty());
}

#[test]
fn an_empty_environment_configures_a_single_node() {
    let node = NodeConfig::from_properties(from_variables("").expect("valid")).expect("complete");
    let (broker, controller) = (node.broker.expect("broker"), node.controller.expect("controller"));
    assert_eq!(
        (broker.advertised[0].host.as_str(), broker.advertised[0].port),
        ("localhost", 9092)
    );
    assert_eq!(controller.listen.to_string(), "127.0.0.1:19192");
    assert_eq!(controller.log_dir, Path::new("/var/lib/kafka/data"));
    assert_eq!(node.voters.len(), 1);
}

#[test]
fn a_cluster_member_never_becomes_a_single_node_cluster() {
    for (variables, needle) in [
        (
            "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:1,2@b:1 KAFKA_NODE_ID=1",
            "process.roles",
        ),
        (
            "KAFKA_PROCESS_ROLES=broker,controller KAFKA_NODE_ID=1",
            "controller.quorum.voters",
        ),
        (
            "KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3",
            "several brokers",
        ),
        (
            "KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=2",
            "several brokers",
        ),
        (
            "KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=2",
            "several brokers",
        ),
        (
            "KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_BROKER_ID=2",
            "ottla.single.broker",
        ),
        (
            "KAFKA_CFG_CONTROLLER_QUORUM_VOTER=1@a:1,2@b:1",
            "did you mean controller.quorum.voters",
        ),
        ("KAFKA_PROCESS_ROLE=broker", "did you mean process.roles"),
    ] {
        let error = from_variables(variables)
            .and_then(NodeConfig::from_properties)
            .expect_err(variables);
        assert!(error.to_string().contains(needle), "{error}");
    }
}

#[test]
fn a_zookeeper_mode_file_runs_as_one_node_with_a_notice() {
    let file =
        "broker.id=0\nzookeeper.connect=zk:2181\nlog.dirs=/data\nport=9094\nadvertised.host.name=kafka\n";
    let properties = from_file(file, "KAFKA_BROKER_ID=5").expect("valid");
    assert!(properties.notices[0].contains("ZooKeeper"));
    assert_eq!(properties.without_effect, ["zookeeper.connect"]);
    assert!(properties.auto_format.is_some());
    assert_eq!(
        properties.values["advertised.listeners"],
        "PLAINTEXT://kafka:9094"
    );
    let node = NodeConfig::from_properties(properties).expect("complete");
    assert_eq!((node.node_id.get(), node.voters[0].address.port), (0, 19194));

    let taken = "zookeeper.connect=zk:2181\nlog.dirs=/data\nlisteners=A://:60000,CONTROLLER://:49900\n";
    let listeners = &from_file(taken, "").expect("valid").values["listeners"];
    assert!(
        listeners.ends_with(",OTTLA_CONTROLLER://127.0.0.1:49901"),
        "{listeners}"
    );
}

#[test]
fn properties_files_are_parsed_as_in_kafka() {
    let file = format!(
        "\u{feff}# comment\n{COMBINED}broker.rack=north \t\nconfluent.tier.enable=false\nbroker.id=2\n"
    );
    let properties = from_file(&file, "").expect("valid");
    assert_eq!(properties.values["broker.rack"], "north");
    assert_eq!(properties.ignored[0].name, "confluent.tier.enable");
    assert_eq!(properties.without_effect, ["broker.id"]);
    let renamed = from_file(&COMBINED.replace("node.id", "broker.id"), "").expect("valid");
    assert_eq!(renamed.values["node.id"], "1");
    assert!(renamed.without_effect.is_empty());
}

#[test]
fn confluent_secret_files_become_keys() {
    let set_up = SetUp::with_files(&[("etc/kafka/secrets/creds", "s3cret\n")]);
    let properties = set_up
        .load(
            "KAFKA_ADVERTISED_LISTENERS=SSL://kafka:9093 KAFKA_SSL_KEYSTORE_FILENAME=k.jks \
             KAFKA_SSL_KEYSTORE_CREDENTIALS=creds KAFKA_SSL_KEY_CREDENTIALS=absent",
        )
        .expect("valid");
    assert!(properties.values["listeners"].starts_with("SSL://0.0.0.0:9093,"));
    assert_eq!(
        properties.values["ssl.keystore.location"],
        "/etc/kafka/secrets/k.jks"
    );
    assert_eq!(properties.secrets["ssl.keystore.password"].expose(), "s3cret");
    assert_eq!(properties.ignored[0].name, "KAFKA_SSL_KEY_CREDENTIALS");
    assert!(!format!("{properties:?}").contains("s3cret"));
}

const BITNAMI: &str = "KAFKA_CFG_NODE_ID=0 KAFKA_CFG_PROCESS_ROLES=controller,broker \
    KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@kafka:9093 KAFKA_CFG_LISTENERS=CLIENT://:9092,CONTROLLER://:9093,INTERNAL://:9094";

#[test]
fn bitnami_users_become_jaas_entries_and_scram_users() {
    let set_up = SetUp::with_files(&[("run/secrets/passwords", "a\"1,b2\n")]);
    let variables = format!(
        "{BITNAMI} KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT \
         KAFKA_CLIENT_USERS=alice,bob KAFKA_CLIENT_PASSWORDS_FILE=/run/secrets/passwords KAFKA_CONTROLLER_PASSWORD=c3 \
         KAFKA_INTER_BROKER_USER=peer KAFKA_INTER_BROKER_PASSWORD=p4 KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-512"
    );
    let properties = set_up.load(&variables).expect("valid");
    let module = |listener: &str| {
        let entry = &properties.secrets[&format!("listener.name.{listener}.plain.sasl.jaas.config")];
        LoginModule::parse(entry.expose()).expect("well formed")
    };
    let users = |listener| module(listener).users().into_keys().collect::<Vec<_>>();
    assert_eq!(users("client"), ["alice", "bob"]);
    assert_eq!(users("internal"), ["alice", "bob", "peer"]);
    assert_eq!(users("controller"), ["controller_user"]);
    assert_eq!(module("client").users()["alice"].expose(), "a\"1");
    assert_eq!(
        module("controller").option("password").expect("set").expose(),
        "c3"
    );
    assert_eq!(properties.values["log.dirs"], "/bitnami/kafka/data");
    assert!(
        properties.notices.is_empty() && properties.ignored.is_empty(),
        "{properties:?}"
    );
    let scram = properties.auto_format.expect("container mode").users;
    let scram: Vec<_> = scram
        .iter()
        .map(|user| format!("{} {}", &user.mechanism[10..], user.name))
        .collect();
    assert_eq!(
        scram,
        ["256 alice", "256 bob", "512 alice", "512 bob", "512 peer"]
    );
    let error = set_up
        .load(&variables.replace("alice,bob", "alice"))
        .expect_err("two passwords");
    assert!(error.to_string().contains("KAFKA_CLIENT_PASSWORDS"), "{error}");
}

#[test]
fn the_bitnami_default_user_exists_only_in_bitnami_setups_and_is_reported() {
    let map = "LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT";
    let bitnami = from_variables(&format!("{BITNAMI} KAFKA_CFG_{map}")).expect("valid");
    assert!(bitnami.notices[0].contains("default password"));
    let copied = "KAFKA_CFG_NUM_PARTITIONS=2 ALLOW_PLAINTEXT_LISTENER=yes";
    let confluent =
        from_variables(&format!("{} KAFKA_{map} {copied}", BITNAMI.replace("_CFG", ""))).expect("valid");
    assert!(confluent.secrets.is_empty());
    assert_eq!(confluent.values["log.dirs"], "/var/lib/kafka/data");
    let own_users =
        "KAFKA_CFG_SASL_ENABLED_MECHANISMS=PLAIN KAFKA_CFG_LISTENER_NAME_CLIENT_PLAIN_SASL_JAAS_CONFIG=own";
    let own_users = from_variables(&format!("{BITNAMI} KAFKA_CFG_{map} {own_users}")).expect("valid");
    assert_eq!(
        own_users
            .secrets
            .values()
            .map(security::Secret::expose)
            .collect::<Vec<_>>(),
        ["own"]
    );
}

#[test]
fn the_bitnami_jaas_file_may_be_absent_only_if_users_are_configured() {
    let variables = format!(
        "{BITNAMI} KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT \
         KAFKA_OPTS=-Djava.security.auth.login.config=/opt/bitnami/kafka/config/kafka_jaas.conf"
    );
    let error = from_variables(&variables).expect_err("the file is the only source of users");
    assert!(error.to_string().contains("kafka_jaas.conf"), "{error}");
    let named = from_variables(&format!(
        "{variables} KAFKA_CLIENT_USERS=alice KAFKA_CLIENT_PASSWORDS=a1"
    ))
    .expect("valid");
    assert!(
        named.secrets["listener.name.client.plain.sasl.jaas.config"]
            .expose()
            .contains("user_alice")
    );
}

#[test]
fn bitnami_certificates_are_found() {
    let variables = format!(
        "{BITNAMI} KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SSL KAFKA_CERTIFICATE_PASSWORD=pw"
    );
    let error = from_variables(&variables).expect_err("nothing is mounted");
    assert!(error.to_string().contains("kafka.keystore.jks"), "{error}");
    let set_up = SetUp::with_files(&[
        ("opt/bitnami/kafka/config/certs/kafka.keystore.jks", ""),
        ("bitnami/kafka/config/certs/kafka.truststore.jks", ""),
        ("bitnami/kafka/config/certs/kafka.keystore.key", "KEY"),
        ("bitnami/kafka/config/certs/kafka.keystore.pem", "CHAIN"),
    ]);
    let jks = set_up.load(&variables).expect("valid");
    assert_eq!(jks.values["ssl.client.auth"], "required");
    assert_eq!(
        jks.values["ssl.truststore.location"],
        "/bitnami/kafka/config/certs/kafka.truststore.jks"
    );
    assert_eq!(jks.secrets["ssl.keystore.password"].expose(), "pw");
    let pem = set_up
        .load(&format!(
            "{variables} KAFKA_TLS_TYPE=pem KAFKA_TLS_CLIENT_AUTH=none"
        ))
        .expect("valid");
    assert_eq!(pem.values["ssl.client.auth"], "none");
    assert_eq!(pem.secrets["ssl.keystore.certificate.chain"].expose(), "CHAIN");
}

#[test]
fn a_single_zookeeper_mode_broker_keeps_its_id() {
    for (id, expected) in [
        ("-1", "1"),
        ("1001", "1001"),
        ("2 OTTLA_OTTLA_SINGLE_BROKER=true", "2"),
    ] {
        let properties =
            from_variables(&format!("KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_BROKER_ID={id}")).expect(id);
        assert_eq!(properties.values["node.id"], expected);
    }
}

#[test]
fn a_zookeeper_ensemble_needs_a_confirmation_even_with_one_offsets_replica() {
    let variables = "KAFKA_ZOOKEEPER_CONNECT=a:2181,b:2181,c:2181 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1";
    let error = from_variables(variables).expect_err("there may be other brokers");
    assert!(error.to_string().contains("several servers"), "{error}");
    from_variables(&format!("{variables} OTTLA_OTTLA_SINGLE_BROKER=true")).expect("a single broker");
}

#[test]
fn a_zookeeper_mode_broker_with_signs_of_others_needs_a_confirmation() {
    let host = |host: &str| format!("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://{host}:9092");
    for (more, is_alone) in [
        ("KAFKA_ZOOKEEPER_CONNECT=a:2181,b:2181/kafka".to_owned(), false),
        ("KAFKA_BROKER_RACK=east".to_owned(), false),
        (host("kafka2"), false),
        (host("Broker-03.example.com"), false),
        (host("kafka-1.kafka.default.svc.cluster.local"), false),
        (host("kafka-0.kafka.default.svc.cluster.local"), true),
        (host("kafka-1"), true),
        (host("kafka38"), true),
        (host("ec2"), true),
        (host("10.0.0.2"), true),
    ] {
        for id in [-1, 0, 1] {
            let variables = format!("KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_BROKER_ID={id} {more}");
            let error = from_variables(&variables).err().map(|error| error.to_string());
            assert_eq!(error.is_none(), is_alone, "{variables}: {error:?}");
            assert!(error.is_none_or(|error| error.contains("ottla.single.broker=true")));
            from_variables(&format!("{variables} OTTLA_OTTLA_SINGLE_BROKER=true")).expect(&variables);
        }
    }
}

#[test]
fn bitnami_s_controller_listener_serves_no_clients_even_without_roles_or_listeners() {
    for variables in [
        "KAFKA_ENABLE_KRAFT=yes KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093",
        "KAFKA_CFG_NODE_ID=0 KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@a:9093,1@b:9093",
        "KAFKA_CFG_NODE_ID=0 KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@a:9093 KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://a:9092",
    ] {
        let node = from_variables(variables)
            .and_then(NodeConfig::from_properties)
            .expect(variables);
        assert_eq!(node.controller.expect("controller").listen.port, 9093);
        let broker = node.broker.expect("broker");
        let ports: Vec<_> = broker
            .listeners
            .iter()
            .map(|listener| listener.bind.port)
            .collect();
        assert_eq!(ports, [9092], "{variables}");
        assert_eq!(broker.internal_listen.port, 9092, "{variables}");
    }
}

#[test]
fn the_lines_of_a_pem_key_without_backslashes_are_not_shown() {
    let pem = "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nMIIEv+SECRET/64\nSECRET==\n-----END PRIVATE KEY-----\n";
    let set_up = SetUp::with_files(&[("node.properties", &format!("{COMBINED}{pem}"))]);
    let layers = ConfigLayers::default().with_file(&set_up.0.path().join("node.properties"));
    let output = format!("{:?}", layers.expect("readable").evaluate().1);
    assert!(
        output.contains("backslash") && !output.contains("SECRET"),
        "{output}"
    );
}

#[test]
fn no_client_has_the_default_password_beside_configured_ones() {
    let set_up = SetUp::with_files(&[("jaas", "KafkaServer { PlainLoginModule required user_a=b; };")]);
    let jaas = format!(
        "EXTRA_ARGS=-Djava.security.auth.login.config={}/jaas",
        set_up.0.path().display()
    );
    for more in [
        jaas.as_str(),
        "KAFKA_CLIENT_USERS=a KAFKA_CLIENT_PASSWORDS=b",
        "KAFKA_INTER_BROKER_USER=a KAFKA_INTER_BROKER_PASSWORD=b",
    ] {
        let map = "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT";
        let properties = set_up.load(&format!("{BITNAMI} {map} {more}")).expect(more);
        let entries = properties.secrets.values();
        let plain = entries.flat_map(|entry| {
            LoginModule::parse(entry.expose())
                .expect("valid")
                .users()
                .into_keys()
        });
        let scram = properties.auto_format.expect("container mode").users;
        let mut users: Vec<_> = plain.chain(scram.into_iter().map(|user| user.name)).collect();
        users.dedup();
        assert_eq!(users, ["a"], "{more}");
    }
}

#[test]
fn a_single_bitnami_node_generates_the_passwords_that_are_not_configured() {
    let variables = BITNAMI.replace("@kafka", "@localhost")
        + " KAFKA_CLIENT_PASSWORDS=a KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT";
    let node = from_variables(&variables)
        .and_then(NodeConfig::from_properties)
        .expect("valid");
    assert!(node.node_security.controllers.login.expect("SASL").is_generated);
}

#[test]
fn a_controller_hides_provided_values_from_admin_clients() {
    let mut properties = from_file(COMBINED, "OTTLA_BROKER_RACK=MARKER").expect("valid");
    properties.provided.extend(["broker.rack".to_owned()]);
    let node = NodeConfig::from_properties(properties).expect("valid");
    let admin = node
        .controller_admin(
            node.controller.as_ref().expect("controller role"),
            std::sync::Arc::default(),
        )
        .expect("valid");
    let resource = metadata::ConfigResource::Broker(node.node_id);
    let described = metadata::configs::describe(
        &metadata::ClusterImage::default(),
        &resource,
        &admin.node_defaults,
    );
    assert_eq!(admin.node_defaults.value("broker.rack"), Some("MARKER"));
    assert!(!format!("{described:?}").contains("MARKER"));
}

#[test]
fn no_new_cluster_has_the_default_controller_password_beside_configured_ones() {
    let map = "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT";
    for (more, blockers) in [
        ("KAFKA_CLIENT_USERS=a", 0),
        ("KAFKA_CLIENT_PASSWORDS=a", 1),
        ("KAFKA_CLIENT_PASSWORDS=a KAFKA_CONTROLLER_PASSWORD=b", 0),
    ] {
        let properties = from_variables(&format!("{BITNAMI} {map} {more}")).expect(more);
        assert_eq!(properties.bootstrap_blockers.len(), blockers, "{more}");
    }
}

#[test]
fn a_named_file_without_keys_starts_no_node_outside_the_images() {
    for text in ["", "\u{feff}\r\n", "# node.id=1\n", "\0\0\0\0", "<no value>\n"] {
        let error = from_file(text, "").expect_err(text).to_string();
        assert!(error.contains("sets no configuration key"), "{error}");
    }
    from_file("", "OTTLA_KAFKA_ENV=true").expect("an image");
    from_file("", "OTTLA_PROCESS_ROLES=broker").expect("configured by variables");
}

#[test]
fn utf8_in_a_value_is_reported() {
    let properties = from_file(&format!("# größe\nbroker.rack=köln\n{COMBINED}"), "").expect("valid");
    let notices: Vec<_> = properties
        .notices
        .iter()
        .filter(|notice| notice.contains("Latin-1"))
        .collect();
    assert!(
        matches!(notices[..], [notice] if notice.starts_with("line 2 ")),
        "{notices:?}"
    );
}
