//! Tests the errors of a node that cannot start, or cannot start yet, and that no data is lost.

use std::{
    fs,
    net::{Ipv4Addr, TcpListener},
    path::Path,
    process::Command,
    time::Duration,
};

use harness::{
    DevNode, free_port,
    server_node::{ServerNode, broker_properties, controller_properties, loopback, ottla, properties},
};

/// The timeout for a failing command to exit, allowing for a busy machine.
const AT_ONCE: Duration = Duration::from_secs(60);
/// The timeout for steps that need an election or a repeated warning.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a command that must fail, and returns its output.
fn refused(dir: &Path, what: &str, command: Command) -> String {
    let mut node = ServerNode::spawn(command, dir.join("refused.log"));
    let (status, output) = node.wait_for_exit(AT_ONCE, what);
    assert_eq!(status.code(), Some(1), "{what}: {output}");
    assert!(!output.contains("panicked"), "{what}: {output}");
    let last = output.lines().last().unwrap_or_default();
    println!("{what} | {last}");
    assert!(last.starts_with("ottla: "), "{what}: {output}");
    last.to_owned()
}

/// `ottla server` on these properties.
fn server(dir: &Path, entries: &[(&str, String)]) -> Command {
    let config = dir.join("node.properties");
    fs::write(&config, properties(entries)).unwrap();
    let mut command = ottla(&["server", "--config"]);
    command.arg(config);
    command
}

fn with<'a>(mut entries: Vec<(&'a str, String)>, key: &'a str, value: &str) -> Vec<(&'a str, String)> {
    entries.retain(|(name, _)| *name != key);
    entries.push((key, value.to_owned()));
    entries
}

#[test]
fn invalid_keys_and_values_prevent_startup() {
    let dir = tempfile::tempdir().unwrap();
    let sound = || broker_properties(7, free_port(), "101@127.0.0.1:9", &dir.path().join("logs"));
    for (key, value, says) in [
        ("log.retention.hour", "3", &["log.retention.hours"][..]),
        (
            "authoriser.class.name",
            "A",
            &["authorizer.class.name", "unknown"],
        ),
        ("num.partitions", "many", &["num.partitions", "many"]),
        ("num.partitions", "0", &["num.partitions", "at least 1"]),
        ("num.partitions", "99999999999999999999", &["num.partitions"]),
        (
            "auto.create.topics.enable",
            "yes",
            &["auto.create.topics.enable", "true or false"],
        ),
        ("process.roles", "brokr", &["process.roles", "brokr"]),
        ("process.roles", "", &["process.roles"]),
        ("node.id", "-1", &["node.id"]),
        ("listeners", "9092", &["listeners", "NAME://host:port"]),
        ("listeners", "PLAINTEXT://:99999", &["listeners", "99999"]),
        (
            "controller.quorum.voters",
            "101",
            &["controller.quorum.voters", "id@host:port"],
        ),
        ("log.dirs", "", &["log.dirs"]),
        (
            "log.cleaner.dedupe.buffer.size",
            "0",
            &["log.cleaner.dedupe.buffer.size", "at least 1048577"],
        ),
        (
            "log.cleaner.threads",
            "128",
            &[
                "log.cleaner.threads=128",
                "log.cleaner.dedupe.buffer.size",
                "1 MiB",
            ],
        ),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:SASL_SSL",
            &["listener PLAINTEXT", "ssl.keystore"],
        ),
    ] {
        let command = server(dir.path(), &with(sound(), key, value));
        let output = refused(dir.path(), &format!("{key}={value}"), command);
        for word in says {
            assert!(output.contains(word), "{key}={value}: {output} lacks {word}");
        }
    }
    // The same errors on the command line. In the environment only invalid values are errors, because other software
    // sets variables there too.
    let mut command = server(dir.path(), &sound());
    command.args(["--set", "super.user=User:a"]);
    let output = refused(dir.path(), "--set super.user=User:a", command);
    assert!(output.contains("super.users"), "{output}");
    let mut command = server(dir.path(), &sound());
    command.args(["--set", "num.partitions"]);
    let output = refused(dir.path(), "--set num.partitions", command);
    assert!(output.contains("key=value"), "{output}");
    let missing = dir.path().join("nowhere.properties").display().to_string();
    let output = refused(
        dir.path(),
        "no such file",
        ottla(&["server", "--config", &missing]),
    );
    assert!(output.contains(&missing), "{output}");
    assert!(!dir.path().join("logs").exists(), "nothing was made");
}

#[test]
fn a_port_in_use_prevents_startup() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data").display().to_string();
    let port = free_port();
    for (what, taken) in [
        ("client port", port),
        ("internal port", port + 10_000),
        ("controller port", port + 10_100),
    ] {
        let holder = TcpListener::bind((Ipv4Addr::LOCALHOST, taken)).unwrap();
        let command = ottla(&["dev", "--data", &data, "--port", &port.to_string()]);
        let output = refused(dir.path(), &format!("{what} in use"), command);
        assert!(
            output.contains(&taken.to_string()) && output.contains("in use"),
            "{output}"
        );
        assert!(
            output.contains("--port") && !output.contains("`listeners`"),
            "{output}"
        );
        drop(holder);
    }
    // The directory that the failed start formatted is still usable.
    let command = ottla(&["dev", "--data", &data, "--port", &port.to_string()]);
    let mut node = ServerNode::spawn(command, dir.path().join("dev.log"));
    node.expect_ready(loopback(port), WAIT_TIMEOUT);
    // A second process on the same data, with other ports.
    let command = ottla(&["dev", "--data", &data, "--port", &free_port().to_string()]);
    let output = refused(dir.path(), "data in use", command);
    assert!(output.contains("in use by another process"), "{output}");
    node.expect_ready(loopback(port), AT_ONCE);
}

fn format(dir: &Path, cluster: &str, entries: &[(&str, String)]) -> Command {
    let config = dir.join("format.properties");
    fs::write(&config, properties(entries)).unwrap();
    let mut command = ottla(&["format", "--cluster-id", cluster, "--config"]);
    command.arg(config);
    command
}

fn formatted(dir: &Path, cluster: &str, entries: &[(&str, String)]) {
    let done = format(dir, cluster, entries).output().unwrap();
    assert!(done.status.success(), "{done:?}");
}

#[test]
fn directories_of_other_nodes_or_clusters_prevent_startup() {
    let node = DevNode::start(&[]);
    let dir = tempfile::tempdir().unwrap();
    let (logs, port) = (dir.path().join("logs"), free_port());
    let voters = format!("1@127.0.0.1:{}", node.address().port() + 10_100);
    let as_node = |id| broker_properties(id, port, &voters, &logs);

    formatted(dir.path(), "another-cluster", &as_node(7));
    let before = fs::read(logs.join("meta.properties")).unwrap();

    let output = refused(
        dir.path(),
        "a directory of node 7",
        server(dir.path(), &as_node(8)),
    );
    assert!(
        output.contains("node 7") && output.contains(&*logs.to_string_lossy()),
        "{output}"
    );
    let output = refused(
        dir.path(),
        "a directory of another cluster",
        server(dir.path(), &as_node(7)),
    );
    assert!(output.contains("another-cluster"), "{output}");
    let output = refused(
        dir.path(),
        "formatted again for a third cluster",
        format(dir.path(), "third", &as_node(7)),
    );
    assert!(output.contains("another-cluster"), "{output}");
    assert_eq!(
        fs::read(logs.join("meta.properties")).unwrap(),
        before,
        "no abort marker was written"
    );

    let stuff = dir.path().join("stuff");
    fs::create_dir(&stuff).unwrap();
    fs::write(stuff.join("thesis.txt"), "irreplaceable").unwrap();
    let output = refused(
        dir.path(),
        "a directory with something else in it",
        server(
            dir.path(),
            &with(as_node(7), "log.dirs", &stuff.display().to_string()),
        ),
    );
    assert!(output.contains("thesis.txt"), "{output}");
    let mut names: Vec<_> = fs::read_dir(&stuff)
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    names.sort();
    assert_eq!(names, [".lock", "thesis.txt"], "nothing was written but the lock");

    fs::write(logs.join("meta.properties"), "version=99\nnode.id=7\n").unwrap();
    let output = refused(dir.path(), "a newer format", server(dir.path(), &as_node(7)));
    assert!(output.contains("99"), "{output}");
    fs::write(logs.join("meta.properties"), [0xff, 0x00, 0x13]).unwrap();
    let output = refused(
        dir.path(),
        "damaged meta.properties",
        server(dir.path(), &as_node(7)),
    );
    assert!(output.contains("meta.properties"), "{output}");
    assert!(
        node.http_get("/readyz")
            .is_some_and(|response| response.starts_with("HTTP/1.1 200")),
        "the cluster goes on"
    );
}

#[test]
fn an_unformatted_controller_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let (logs, port) = (dir.path().join("logs"), free_port());
    let entries = controller_properties(101, port, &format!("101@127.0.0.1:{port}"), &logs);
    for made in [false, true] {
        if made {
            fs::create_dir_all(&logs).unwrap();
        }
        let what = if made {
            "an empty directory"
        } else {
            "no directory"
        };
        let output = refused(
            dir.path(),
            &format!("a controller with {what}"),
            server(dir.path(), &entries),
        );
        assert!(output.contains("ottla format"), "{output}");
        assert!(!logs.join("meta.properties").exists(), "it formatted itself");
    }
}

/// Root can write almost anywhere, so the test uses paths under a regular file and in /proc.
#[test]
fn unwritable_directories_prevent_startup() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    fs::write(&file, "not a directory").unwrap();
    for path in [file.join("logs"), file.clone(), "/proc/ottla/logs".into()] {
        let entries = broker_properties(7, free_port(), "101@127.0.0.1:9", &path);
        let name = path.display().to_string();
        let output = refused(
            dir.path(),
            &format!("log.dirs={name}"),
            server(dir.path(), &entries),
        );
        assert!(output.contains(&name), "{output}");
        let data = ottla(&["dev", "--data", &name, "--port", &free_port().to_string()]);
        let output = refused(dir.path(), &format!("dev --data {name}"), data);
        assert!(output.contains(&name), "{output}");
        let config = dir.path().join("format.properties");
        fs::write(&config, properties(&entries)).unwrap();
        let mut command = ottla(&["format", "--cluster-id", "c", "--config"]);
        command.arg(config);
        let output = refused(dir.path(), &format!("format {name}"), command);
        assert!(output.contains(&name), "{output}");
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), "not a directory");
}

/// A node waits for an unreachable quorum, and logs a warning every few seconds.
#[test]
fn an_unreachable_quorum_is_retried_and_logged() {
    let dir = tempfile::tempdir().unwrap();
    let ports = [free_port(), free_port(), free_port()];
    let voters = format!("101@127.0.0.1:{},102@127.0.0.1:{}", ports[0], ports[1]);
    let controller = |id: i32, port: u16| {
        let logs = dir.path().join(format!("controller-{id}"));
        controller_properties(id, port, &voters, &logs)
    };
    let broker = broker_properties(1, ports[2], &voters, &dir.path().join("broker"));
    let mut broker = ServerNode::start(dir.path(), "broker", &broker);
    for (id, port) in [(101, ports[0]), (102, ports[1])] {
        formatted(dir.path(), "late", &controller(id, port));
    }
    let mut first = ServerNode::start(dir.path(), "101", &controller(101, ports[0]));

    let complains = "no session with the controllers";
    broker.expect_log(WAIT_TIMEOUT, "the broker complains again and again", |log| {
        log.matches(complains).count() >= 2
    });
    let waits = "no quorum of controllers";
    first.expect_log(WAIT_TIMEOUT, "the controller complains again and again", |log| {
        log.matches(waits).count() >= 2
    });
    for (log, what) in [(broker.log(), complains), (first.log(), waits)] {
        let line = log.lines().find(|line| line.contains(what)).unwrap_or_default();
        println!("a quorum that cannot be reached | {line}");
    }
    // The node is still retrying.
    let _second = ServerNode::start(dir.path(), "102", &controller(102, ports[1]));
    broker.expect_ready(loopback(ports[2]), WAIT_TIMEOUT);
    println!("the second of two controllers starts | the broker is ready");
}

/// Checks the command line's error messages for invalid topics.
#[test]
fn invalid_topics_are_rejected_with_a_reason() {
    let node = DevNode::start(&[]);
    let dir = tempfile::tempdir().unwrap();
    let server = node.address().to_string();
    for (name, more, says) in [
        ("fine", &["--replication-factor", "3"][..], &["3", "1"][..]),
        ("a/b", &[], &["a/b"]),
        ("..", &[], &[".."]),
        ("fine", &["--partitions", "0"], &["partitions"]),
        (
            "fine",
            &["--config", "retension.ms=1"],
            &["retension.ms", "retention.ms"],
        ),
    ] {
        let mut command = ottla(&["topics", "create", name, "--bootstrap-server", &server]);
        command.args(more);
        let output = refused(
            dir.path(),
            &format!("topics create {name} {}", more.join(" ")),
            command,
        );
        for word in says {
            assert!(output.contains(word), "{output} lacks {word}");
        }
    }
}

#[test]
fn quorum_recovery_gives_no_advice_about_a_kafka_directory() {
    let dir = tempfile::tempdir().unwrap();
    let logs = dir.path().join("logs");
    fs::create_dir_all(logs.join("__cluster_metadata-0")).unwrap();
    let identity = "#\n#Sat Nov 21 09:00:00 UTC 2026\nversion=1\nnode.id=1\ncluster.id=abc\n";
    fs::write(logs.join("meta.properties"), identity).unwrap();
    fs::write(logs.join("bootstrap.checkpoint"), "").unwrap();
    let config = dir.path().join("node.properties");
    let keys = "process.roles=controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:1\nlisteners=CONTROLLER://localhost:1";
    fs::write(&config, format!("{keys}\nlog.dirs={}\n", logs.display())).unwrap();
    let command = ottla(&["quorum", "recover", "--yes", "--config", config.to_str().unwrap()]);
    let message = refused(dir.path(), "Kafka's directory", command);
    assert!(
        message.contains("Kafka") && !message.contains("move __cluster_metadata-0"),
        "{message}"
    );
}
