//! Nodes that start from Kafka's files and variables format themselves, but a lost volume gains no vote, and a
//! directory written by Kafka is not modified.

use std::collections::BTreeMap;

use super::*;

const STARTED: &str = "Transitioning from RECOVERY to RUNNING";
const BOOTSTRAPPED: &str = "bootstrapped the controller quorum";

fn controller_address(port: u16) -> String {
    format!("127.0.0.1:{}", port + 10_100)
}

/// A combined node that is configured by variables alone, and finds its quorum through bootstrap servers.
fn container(dir: &Path, id: usize, ports: &[u16]) -> ServerNode {
    let servers: Vec<String> = ports.iter().copied().map(controller_address).collect();
    let listeners = format!("PLAINTEXT://127.0.0.1:{},CONTROLLER://{}", ports[id], servers[id]);
    let mut command = ottla(&["server"]);
    command
        .env("KAFKA_NODE_ID", id.to_string())
        .env("KAFKA_PROCESS_ROLES", "broker,controller")
        .env("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", servers.join(","))
        .env("KAFKA_LISTENERS", listeners)
        .env("KAFKA_LOG_DIRS", dir.join(id.to_string()));
    ServerNode::spawn(command, dir.join(format!("{id}.log")))
}

fn expect_log(node: &mut ServerNode, text: &str) {
    node.expect_log(WITHIN, text, |log| log.contains(text));
}

#[test]
fn blank_containers_bootstrap_one_quorum_and_lost_volumes_never_replace_it() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, ports) = (dir.path(), [free_port(), free_port(), free_port()]);
    let mut nodes = [0, 1, 2].map(|id| container(dir, id, &ports));
    for node in &mut nodes {
        expect_log(node, STARTED);
    }
    let founders = nodes.iter().filter(|node| node.log().contains(BOOTSTRAPPED));
    assert_eq!(founders.count(), 1);

    // A majority loses its volumes, including the node that bootstrapped the quorum.
    let [first, second, _third] = nodes;
    drop((first, second));
    for id in ["0", "1"] {
        fs::remove_dir_all(dir.join(id)).unwrap();
    }
    for node in &mut [0, 1].map(|id| container(dir, id, &ports)) {
        expect_log(node, "has no vote");
        assert!(!node.log().contains(BOOTSTRAPPED), "{}", node.log());
    }
}

#[test]
fn a_standalone_controller_bootstraps_unless_a_quorum_exists() {
    let dir = tempfile::tempdir().unwrap();
    let ports = [free_port(), free_port()];
    let start = |id: usize| {
        let name = id.to_string();
        let mut file = controller_properties(id as i32, ports[id] + 10_100, "", &dir.path().join(&name));
        file.push((
            "controller.quorum.bootstrap.servers",
            ports.map(controller_address).join(","),
        ));
        let config = dir.path().join("format.properties");
        fs::write(&config, properties(&file)).unwrap();
        let mut format = ottla(&[
            "format",
            "-t",
            "an id/of Kafka's==",
            "--standalone",
            "-g",
            "-r",
            "4.0",
            "-c",
        ]);
        let done = format.arg(config).output().unwrap();
        assert!(done.status.success(), "{done:?}");
        ServerNode::start(dir.path(), &name, &file)
    };
    let mut first = start(0);
    first.expect_ready(loopback(ports[0] + 10_100), WITHIN);
    expect_log(&mut start(1), "belongs to a quorum");
}

/// Every path under `dir`, with each file's contents.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            all.extend(contents(&path));
        }
        all.insert(path.clone(), fs::read(&path).unwrap_or_default());
    }
    all
}

#[test]
fn no_command_modifies_a_kafka_directory_or_its_neighbours() {
    let (scratch, disks) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (empty, kafka) = (disks.path().join("a"), disks.path().join("b"));
    fs::create_dir_all(kafka.join("orders-0")).unwrap();
    let identity = "version=1\nnode.id=1\ncluster.id=east\ndirectory.id=JEXY6aqzQY-32P5TStzaFg\n";
    fs::write(kafka.join("meta.properties"), identity).unwrap();
    fs::write(kafka.join("replication-offset-checkpoint"), "0\n0\n").unwrap();
    let before = contents(disks.path());

    let port = free_port();
    let (empty, kafka) = (empty.display(), kafka.display());
    let file = scratch.path().join("node.properties");
    let text = format!(
        "node.id=1\ncontroller.quorum.voters=1@{0}\nlisteners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://{0}\n\
         log.dirs={empty},{kafka}\n",
        controller_address(port)
    );
    fs::write(&file, text).unwrap();
    let file = file.display();
    for line in [
        format!("server {file} --override process.roles=broker"),
        format!("server {file} --override process.roles=controller --override metadata.log.dir={kafka}"),
        format!("server {file} --override process.roles=broker,controller"),
        format!("format -t east -g -c {file} --set process.roles=broker,controller"),
        format!("format-quorum 1={empty} 2={kafka}"),
        format!("dev --port {port} --data {kafka}"),
        format!("config check {file} --set process.roles=broker"),
    ] {
        let mut command = ottla(&line.split(' ').collect::<Vec<_>>());
        command.env("OTTLA_KAFKA_ENV", "true");
        let (status, output) =
            ServerNode::spawn(command, scratch.path().join("log")).wait_for_exit(WITHIN, &line);
        assert!(
            !status.success() && output.contains("written by Apache Kafka"),
            "{line}: {output}"
        );
        assert_eq!(contents(disks.path()), before, "{line}");
    }
}
