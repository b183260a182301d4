//! Commands that would break the quorum or lock out the administrator are rejected, and there is a way back.

use std::{fs, process::Command, thread, time::Instant};

use super::{MistakeFixture, TOPIC, WITHIN, stop};
use harness::{
    free_port,
    server_node::{ServerNode, broker_properties, loopback, ottla, properties},
};

/// Whether the command succeeded, and everything that it printed.
fn run(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.success(), text)
}

fn at(port: u16, arguments: &str) -> Command {
    let mut command = ottla(&arguments.split(' ').collect::<Vec<_>>());
    command.env("OTTLA_BOOTSTRAP_SERVER", format!("127.0.0.1:{port}"));
    command
}

fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + WITHIN;
    while !holds() {
        assert!(Instant::now() < deadline, "{what}: not in time");
        thread::sleep(std::time::Duration::from_millis(100));
    }
}

#[test]
fn shutting_down_combined_nodes_cannot_break_the_quorum() {
    let dir = tempfile::tempdir().unwrap();
    let ports = [1, 2, 3].map(|id| (id, free_port(), free_port()));
    let voters = ports
        .map(|(id, _, port)| format!("{id}@127.0.0.1:{port}"))
        .join(",");
    let mut nodes = ports.map(|(id, port, controller_port)| {
        let mut file = broker_properties(id, port, &voters, &dir.path().join(id.to_string()));
        for (key, value) in &mut file {
            match *key {
                "process.roles" => value.push_str(",controller"),
                "listeners" => *value = format!("{value},CONTROLLER://127.0.0.1:{controller_port}"),
                _ => {}
            }
        }
        let config = dir.path().join("format.properties");
        fs::write(&config, properties(&file)).unwrap();
        let (is_formatted, text) =
            run(ottla(&["format", "--cluster-id", "combined", "--config"]).arg(config));
        assert!(is_formatted, "{text}");
        ServerNode::start(dir.path(), &format!("node-{id}"), &file)
    });
    for (node, (_, port, _)) in nodes.iter_mut().zip(ports) {
        node.expect_ready(loopback(port), WITHIN);
    }
    let port = ports[2].1;
    wait_until("node 3 knows that the others run", || {
        let (_, brokers) = run(&mut at(port, "brokers list --output json"));
        brokers.matches("false").count() == 3
    });
    let (is_done, text) = run(&mut at(port, "brokers decommission 1"));
    assert!(!is_done && text.contains("ottla quorum remove 1"), "{text}");

    // One of three may stop. A voter that is slow to respond delays that.
    wait_until("node 1 may stop", || run(&mut at(port, "brokers shutdown 1")).0);
    nodes[0].wait_for_exit(WITHIN, "node 1 stops");
    let (is_done, text) = run(&mut at(port, "brokers shutdown 3"));
    assert!(!is_done && text.contains("also a controller"), "{text}");
    wait_until("the quorum rejects the removal of a running voter", || {
        let (is_done, text) = run(&mut at(port, "quorum remove 2"));
        assert!(!is_done, "{text}");
        text.contains("INVALID_REQUEST")
    });
}

#[test]
fn a_locked_out_administrator_gets_back_in_through_a_rescue_listener() {
    let fixture = MistakeFixture::new();
    let _controller = fixture.controller();
    let start = |rescue_port: Option<u16>| {
        let mut file = broker_properties(1, fixture.port, &fixture.voters(), &fixture.folder("data"));
        let (mut protocols, mut super_users) =
            ("PLAINTEXT:SASL_PLAINTEXT".to_owned(), "User:admin".to_owned());
        if let Some(port) = rescue_port {
            let (_, listeners) = file.iter_mut().find(|(key, _)| *key == "listeners").unwrap();
            *listeners = format!("{listeners},RESCUE://127.0.0.1:{port}");
            protocols.push_str(",RESCUE:PLAINTEXT");
            super_users.push_str(";User:ANONYMOUS");
        }
        file.extend([
            (
                "listener.security.protocol.map",
                format!("{protocols},INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"),
            ),
            ("super.users", super_users),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-256".to_owned()),
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
            ),
        ]);
        let mut broker = ServerNode::start(fixture.dir.path(), "broker-node", &file);
        broker.expect_ready(loopback(fixture.port), WITHIN);
        broker
    };
    let (login, password) = (fixture.folder("admin.properties"), fixture.folder("password"));
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let entries = [
        ("security.protocol", "SASL_PLAINTEXT".to_owned()),
        ("sasl.mechanism", "SCRAM-SHA-256".to_owned()),
        (
            "sasl.jaas.config",
            format!("{module} required username=\"admin\" password=\"sesame\";"),
        ),
    ];
    fs::write(&login, properties(&entries)).unwrap();
    fs::write(&password, "sesame").unwrap();
    let as_admin = |arguments| run(at(fixture.port, arguments).arg("--command-config").arg(&login));

    // The cluster has no user, and formatting again reports that it adds none.
    let mut format = ottla(&[
        "format",
        "--ignore-formatted",
        "--cluster-id",
        &fixture.cluster_id,
        "--config",
    ]);
    format.arg(fixture.folder("format.properties"));
    let (_, text) = run(format.args(["--add-scram", "SCRAM-SHA-256=[name=admin,password=sesame]"]));
    assert!(text.contains("--add-scram has no effect"), "{text}");

    let rescue_port = free_port();
    let broker = start(Some(rescue_port));
    assert!(!as_admin("users list").0);
    let (is_set, text) = run(at(rescue_port, "users set-password admin --password-file").arg(&password));
    assert!(is_set, "{text}");
    stop(broker);

    let _broker = start(None);
    let (is_removed, text) = as_admin("users remove admin");
    assert!(
        !is_removed && text.contains("lock out the last administrator"),
        "{text}"
    );
    let (is_listed, text) = as_admin("users list");
    assert!(is_listed && text.contains("admin"), "{text}");
}

#[test]
fn a_partition_is_recovered_when_the_broker_of_its_only_replica_is_gone() {
    let fixture = MistakeFixture::new();
    let _controller = fixture.controller();
    let port = free_port();
    let file = broker_properties(2, port, &fixture.voters(), &fixture.folder("gone"));
    let mut gone = ServerNode::start(fixture.dir.path(), "gone-node", &file);
    gone.expect_ready(loopback(port), WITHIN);
    let (is_created, text) = run(&mut at(
        port,
        &format!("topics create {TOPIC} --partitions 1 -r 1"),
    ));
    assert!(is_created, "{text}");
    let _broker = fixture.broker("data");
    fixture.produce(0..5);
    gone.kill();
    wait_until("the partition loses its leader", || !fixture.has_leader());

    let (is_done, text) = run(&mut fixture.command(&["partitions", "recover", "--all", "--yes"]));
    assert!(!is_done && text.contains("ottla brokers unregister 2"), "{text}");
    fixture.ask(&["brokers", "unregister", "2"]);
    let (is_done, text) = run(&mut fixture.command(&["partitions", "recover", TOPIC]));
    assert!(
        !is_done && text.contains("Broker 1 will lead with an empty log"),
        "{text}"
    );
    fixture.ask(&["partitions", "recover", TOPIC, "--yes"]);
    fixture.produce(5..7);
    assert_eq!(fixture.records(), [5, 6]);

    let mut returned = ServerNode::start(fixture.dir.path(), "returned-node", &file);
    returned.expect_ready(loopback(port), WITHIN);
    wait_until("the old records are kept as a stray", || {
        let (_, text) = run(&mut fixture.command(&["brokers", "describe"]));
        text.contains("recovered with an empty log")
    });
}
