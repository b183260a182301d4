//! A node and the commands with the files of a Java deployment: JKS stores, a version 1 certificate and a JAAS file.

use std::{fs, process::Command};

use harness::{
    free_port,
    server_node::{ServerNode, ottla},
};

const JAAS: &str = r#"// The users of all listeners.
KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_app="secret" /* user_old="secret" */; };
KafkaClient { org.apache.kafka.common.security.plain.PlainLoginModule required username="${user}" password="secret"; };"#;

#[test]
#[ignore = "needs keytool; the suite `rust-tools` runs it"]
fn a_node_and_its_commands_read_java_stores_and_a_jaas_file() {
    let dir = tempfile::tempdir().unwrap();
    let keytool = "keytool -noprompt -storepass store-secret -storetype JKS";
    let script = format!(
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=CA -keyout ca.key -out ca.pem
         {keytool} -keystore keys -keypass key-secret -genkeypair -keyalg EC -dname CN=localhost
         {keytool} -keystore keys -keypass key-secret -certreq | openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -out signed
         cat signed ca.pem | {keytool} -keystore keys -keypass key-secret -importcert
         {keytool} -keystore trust -importcert -file ca.pem"
    );
    let made = Command::new("sh")
        .args(["-ec", &script])
        .current_dir(&dir)
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");
    let [sasl, mutual, internal, controller] = [(); 4].map(|()| free_port());
    let keys = "ssl.keystore.location=keys\nssl.keystore.password=store-secret\nssl.key.password=key-secret";
    let node = format!(
        "node.id=1\nprocess.roles=broker,controller\nlog.dirs=data\ncontroller.quorum.voters=1@127.0.0.1:{controller}
         listeners=SASL_SSL://localhost:{sasl},SSL://localhost:{mutual},INTERNAL://127.0.0.1:{internal},CONTROLLER://127.0.0.1:{controller}
         controller.listener.names=CONTROLLER\ninter.broker.listener.name=INTERNAL
         listener.security.protocol.map=INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
         sasl.enabled.mechanisms=PLAIN\nssl.client.auth=required\nssl.enabled.protocols=TLSv1.2,TLSv1.1
         offsets.topic.replication.factor=1\nssl.truststore.location=trust\n{keys}"
    );
    let with_login =
        format!("bootstrap.servers=localhost:{sasl}\nsecurity.protocol=SASL_SSL \nsasl.mechanism=PLAIN");
    let with_keys = format!(
        "bootstrap.servers=127.0.0.1:{mutual}\nsecurity.protocol=SSL\nssl.endpoint.identification.algorithm=
         ssl.truststore.location=trust\nssl.truststore.password=store-secret\n{keys}"
    );
    for (name, text) in [
        ("node", &*node),
        ("jaas", JAAS),
        ("login", &with_login),
        ("mutual", &with_keys),
        ("line", "hello\n"),
    ] {
        fs::write(dir.path().join(name), text).unwrap();
    }
    let command = |user: &str, line: &str| {
        let mut command = ottla(&line.split(' ').collect::<Vec<_>>());
        let options = format!("-Djava.security.auth.login.config=jaas -Duser={user}");
        command
            .current_dir(&dir)
            .env("KAFKA_OPTS", options)
            .env("SSL_CERT_FILE", "ca.pem");
        command
    };
    let run = |line: &str| {
        let input = fs::File::open(dir.path().join("line")).unwrap();
        let output = command("app", line).stdin(input).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let mut server = command("app", "server --config node");
    server.env("OTTLA_KAFKA_ENV", "true");
    let server = ServerNode::spawn(server, dir.path().join("log"));

    run("healthcheck --config node --timeout 60000 --wait 180000");
    run(&format!("healthcheck --timeout 60000 --address localhost:{sasl}"));
    run(&format!(
        "healthcheck --timeout 60000 --address localhost:{mutual} --config node"
    ));
    assert!(server.log().contains("TLSv1.1"), "{}", server.log());
    run("topics create t --command-config login");
    assert!(run("topics list --command-config mutual").contains(" t "));
    run("produce t --command-config mutual");
    assert_eq!(
        run("consume t --from-beginning --exit --command-config login"),
        "hello\n"
    );
    let rejected = command("old", "topics list --command-config login")
        .output()
        .unwrap();
    assert!(!rejected.status.success(), "the user is commented out");
}
