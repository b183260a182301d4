//! Managing users, ACLs and quotas with the CLI on a SASL listener. No password appears in any node's trace log.

use base64::{Engine, engine::general_purpose::STANDARD};
use harness::server_node::ottla;
use harness::{Cluster, attempt};
use protocol::grpc::v1::{PurgeDeletedTopicRequest, admin_client::AdminClient};

/// The passwords that the logs are searched for.
const ADMINS: &str = "Geheim-Franz";
const ALICES: &str = "Geheim-Ottla";

/// A command's exit status and output.
#[derive(Debug)]
struct CommandResult {
    is_success: bool,
    text: String,
}

/// A controller and a broker that log at trace level, with the user `admin`.
fn start_cluster() -> Cluster {
    let mut cluster = Cluster::new(&[1, 101]);
    cluster.format(
        101,
        &[
            "--add-scram",
            &format!("SCRAM-SHA-256=[name=admin,password={ADMINS}]"),
        ],
    );
    let port = cluster.port(1);
    let listeners = format!(
        "CLIENTS://127.0.0.1:{port},INTERNAL://127.0.0.1:{}",
        port + 10_000
    );
    for (key, value) in [
        ("listeners", listeners.as_str()),
        (
            "listener.security.protocol.map",
            "CLIENTS:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:admin"),
    ] {
        cluster.set_on(1, key, Some(value));
    }
    for id in [101, 1] {
        let mut server = ottla(&["server"]);
        server.env("OTTLA_LOG", "trace");
        cluster.start_with(id, server);
    }
    cluster.wait_until_ready(&[1]);
    cluster
}

fn run_as(cluster: &Cluster, user: &str, password: &str, line: &str) -> CommandResult {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let login = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n\
         sasl.jaas.config={module} required username=\"{user}\" password=\"{password}\";"
    );
    let file = cluster.write(&format!("{user}.client"), &login);
    let (is_success, text) = attempt(cluster.command(line).args(["--command-config", &file]));
    CommandResult { is_success, text }
}

fn admin(cluster: &Cluster, line: &str) -> String {
    let result = run_as(cluster, "admin", ADMINS, line);
    assert!(result.is_success, "{line}: {}", result.text);
    result.text
}

fn password_file(cluster: &Cluster, password: &str) -> String {
    cluster.write("password", &format!("{password}\n"))
}

#[test]
fn the_initial_user_exists_from_bootstrap_and_others_get_only_granted_rights() {
    let mut cluster = start_cluster();
    let users = admin(&cluster, "users list");
    assert!(
        users.contains("admin") && users.contains("SCRAM-SHA-256"),
        "{users}"
    );

    let set = format!(
        "users set-password alice --password-file {}",
        password_file(&cluster, ALICES)
    );
    admin(&cluster, &set);
    admin(
        &cluster,
        "topics create orders-eu --partitions 1 --replication-factor 1",
    );
    let alice = |command: &str| run_as(&cluster, "alice", ALICES, command);
    let hidden = alice("topics describe orders-eu");
    assert!(hidden.text.contains("TOPIC_AUTHORIZATION_FAILED"), "{hidden:?}");
    let refused = alice("users list");
    assert!(!refused.is_success, "{refused:?}");

    let explain = "acls explain --principal User:alice --operation read --topic orders-eu";
    assert!(admin(&cluster, explain).starts_with("no: "));
    admin(
        &cluster,
        "acls add --principal User:alice --operation read --topic orders- --prefixed",
    );
    let explained = admin(&cluster, explain);
    assert!(
        explained.starts_with("yes: ") && explained.contains("PREFIXED"),
        "{explained}"
    );
    let described = alice("topics describe orders-eu");
    assert!(
        described.is_success && described.text.contains("orders-eu"),
        "{described:?}"
    );

    // Otherwise a user with Alter on the cluster could become a super user.
    admin(
        &cluster,
        "acls add --principal User:alice --operation alter --cluster",
    );
    let file = password_file(&cluster, "Geheim-Milena");
    let taken = alice(&format!("users set-password admin --password-file {file}"));
    assert!(
        !taken.is_success && taken.text.contains("super.users"),
        "{taken:?}"
    );
    assert!(alice(&format!("users set-password bob --password-file {file}")).is_success);

    admin(&cluster, "quotas set --user alice producer_byte_rate=1048576");
    assert!(admin(&cluster, "quotas list --user alice").contains("1048576"));
    admin(&cluster, "quotas remove --user alice");
    assert!(!admin(&cluster, "quotas list").contains("alice"));

    let removed = admin(&cluster, "acls remove --principal User:alice");
    assert_eq!(removed.matches("User:alice").count(), 2, "{removed}");
    assert!(
        !run_as(&cluster, "admin", ALICES, "users list").is_success,
        "a wrong password"
    );
    admin(&cluster, "users remove alice");
    assert!(!alice("topics list").is_success, "she is gone");

    // Search for the passwords both in plain text and as encoded in a request header.
    let header = STANDARD.encode(format!("admin:{ADMINS}"));
    for node in [101, 1] {
        let log = cluster.node(node).log();
        assert!(log.contains("TRACE"), "{node} tells everything");
        let secret = log
            .lines()
            .find(|line| line.contains("Geheim") || line.contains(&header));
        assert_eq!(secret, None, "{node}");
    }
}

#[test]
fn subjects_have_the_acls_of_their_topics() {
    let cluster = start_cluster();
    admin(
        &cluster,
        &format!(
            "users set-password alice --password-file {}",
            password_file(&cluster, ALICES)
        ),
    );
    let (text, number) = (
        cluster.write("text.avsc", "\"string\""),
        cluster.write("number.avsc", "\"long\""),
    );
    admin(&cluster, &format!("schemas register salaries-value {number}"));
    admin(
        &cluster,
        "acls add --principal User:alice --operation write --topic orders",
    );
    let alice = |line: &str| run_as(&cluster, "alice", ALICES, line);
    for line in [
        &format!("schemas register orders-value {text}"),
        "schemas get --id 2",
        "schemas list",
    ] {
        let result = alice(line);
        assert!(
            result.is_success && !result.text.contains("salaries"),
            "{line}: {result:?}"
        );
    }
    for line in [
        "schemas get --id 1",
        "schemas get salaries-value",
        &format!("schemas register salaries-value {number}"),
        &format!("schemas register orders-key {text} --reference x=salaries-value"),
        "schemas delete orders-value",
        "schemas compatibility orders-value --set NONE",
        "schemas mode --set READONLY",
    ] {
        let result = alice(line);
        assert!(
            !result.is_success && result.text.contains("permission on the"),
            "{line}: {result:?}"
        );
    }
    admin(
        &cluster,
        "topics create readable --partitions 1 --replication-factor 1",
    );
    admin(
        &cluster,
        "acls add --principal User:alice --operation read --topic readable",
    );
    let consumed = alice("consume readable -o beginning --exit --decode");
    assert!(
        consumed.is_success,
        "no permission on a group is needed: {consumed:?}"
    );
    let (is_success, anonymous) = attempt(&mut cluster.command("schemas list"));
    assert!(
        !is_success && anonymous.contains("authentication is required"),
        "{anonymous}"
    );
    let wrong = run_as(&cluster, "alice", "wrong", "schemas list");
    assert!(
        !wrong.is_success && wrong.text.contains("the password is wrong"),
        "{wrong:?}"
    );
}

#[test]
fn undelete_does_not_open_a_topic_whose_denial_was_removed() {
    let cluster = start_cluster();
    let password = password_file(&cluster, ALICES);
    for line in [
        &format!("users set-password alice --password-file {password}"),
        "topics create pay --partitions 1 --replication-factor 1",
        "topics create own --partitions 1 --replication-factor 1",
        "acls add --principal User:alice --operation all --topic *",
        "acls add --principal User:alice --operation all --topic pay --deny",
        "topics delete pay own",
        "acls remove --topic pay",
    ] {
        admin(&cluster, line);
    }
    let alice = |command: &str| run_as(&cluster, "alice", ALICES, command);
    let refused = alice("topics undelete pay --accept-new-readers");
    assert!(
        !refused.is_success && refused.text.contains("ask an administrator"),
        "{refused:?}"
    );
    let unchanged = alice("topics undelete own");
    assert!(unchanged.is_success, "{unchanged:?}");

    admin(
        &cluster,
        "acls add --principal User:alice --operation alter --cluster",
    );
    let refused = alice("topics undelete pay");
    assert!(
        !refused.is_success && refused.text.contains("User:alice from *"),
        "{refused:?}"
    );
    let acls = admin(&cluster, "acls list");
    let accepted = alice("topics undelete pay --accept-new-readers");
    assert!(accepted.is_success, "{accepted:?}");
    assert_eq!(admin(&cluster, "acls list"), acls);
}

#[test]
fn refused_logins_and_denials_end_commands_and_explain_themselves() {
    let cluster = start_cluster();
    admin(
        &cluster,
        &format!(
            "users create alice --password-file {}",
            password_file(&cluster, ALICES)
        ),
    );
    admin(&cluster, "topics create orders -p 1 -r 1");
    admin(
        &cluster,
        "acls add --principal User:alice --operation read,describe --topic orders --topic typo --group billing",
    );
    let login = |password: &str| {
        format!(
            "security.protocol=sasl_plaintext\nsasl.mechanisms=SCRAM-SHA-512\nsasl.username=alice\nsasl.password={password}"
        )
    };
    let fails_with = |line: &str, expected: &str| {
        let input = std::fs::File::open(cluster.write("input", "a\n")).unwrap();
        let (is_success, text) = attempt(cluster.command(line).stdin(input));
        assert!(!is_success && text.contains(expected), "{line}: {text}");
    };

    let (wrong, refused) = (
        cluster.write("wrong", &login("mistyped")),
        "login of user \"alice\" was refused",
    );
    for line in [
        "topics list",
        "schemas list",
        "produce orders",
        "consume orders --exit",
    ] {
        fails_with(&format!("{line} --command-config {wrong}"), refused);
    }
    fails_with(
        &format!("produce orders -X {}", login("mistyped").replace('\n', " -X ")),
        refused,
    );

    let alice = format!("--command-config {}", cluster.write("alice", &login(ALICES)));
    fails_with(&format!("consume typo --exit {alice}"), "typo does not exist");
    for (line, permission) in [
        ("consume secret --group billing --exit", "READ on TOPIC secret"),
        ("consume orders --group export --count 1", "READ on GROUP export"),
        ("produce orders", "WRITE on TOPIC orders"),
        ("topics delete orders secret", "DELETE on TOPIC secret"),
        (
            "configs describe --topic orders",
            "DESCRIBE_CONFIGS on TOPIC orders",
        ),
        ("users list", "DESCRIBE on CLUSTER"),
    ] {
        fails_with(
            &format!("{line} {alice}"),
            &format!("User:alice lacks the permission {permission}"),
        );
    }

    // A request by id must not reveal the name of a hidden topic.
    let created = admin(&cluster, "topics create secret -p 1 -r 1 --output json");
    let created: serde_json::Value = serde_json::from_str(&created).unwrap();
    admin(&cluster, "topics delete secret");
    let topic_id = created[0]["id"].as_str().unwrap().to_owned();
    let mut request = tonic::Request::new(PurgeDeletedTopicRequest { topic_id });
    let basic = format!("Basic {}", STANDARD.encode(format!("alice:{ALICES}")));
    request
        .metadata_mut()
        .insert("authorization", basic.parse().unwrap());
    let denied = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut client = AdminClient::connect(format!("http://127.0.0.1:{}", cluster.port(1)))
            .await
            .unwrap();
        client.purge_deleted_topic(request).await.unwrap_err()
    });
    assert!(
        denied
            .message()
            .ends_with("DELETE on a topic that it may not describe"),
        "{denied}"
    );
}
