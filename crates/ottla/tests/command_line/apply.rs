//! `ottla apply` with the manual's example, against a real node.

use harness::DevNode;

use crate::everyday_commands::{command, fail, succeed};

#[test]
fn a_file_is_validated_applied_and_pruned() {
    let node = DevNode::start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ]);
    let apply = |flags: &str| {
        let mut apply = command(&node, format!("apply -f - {flags}").trim());
        apply.env("SHOP_PASSWORD", "secret");
        apply
    };
    let listed = || {
        let kinds = [
            ("topics", "orders"),
            ("users", "shop"),
            ("acls", "shop"),
            ("quotas", "1048576"),
        ];
        kinds.map(|(kind, name)| succeed(command(&node, &format!("{kind} list")), "").contains(name))
    };
    let manual = include_str!("../../../../docs/apply.md");
    let yaml = manual
        .split("```")
        .nth(1)
        .unwrap()
        .strip_prefix("yaml\n")
        .unwrap();

    let errors = fail(
        apply(""),
        &yaml
            .replace("retention", "retension")
            .replace("producer_", "writer_"),
    );
    assert!(
        errors.contains("-:5: orders") && errors.contains("-:15: user shop"),
        "{errors}"
    );
    assert_eq!(succeed(apply("--dry-run"), yaml).matches("create").count(), 4);
    assert_eq!(listed(), [false; 4]);
    succeed(apply(""), yaml);
    assert_eq!(listed(), [true; 4]);

    let changed = yaml.replace(": 6", ": 7").replace("passwordEnv", "#");
    let output = succeed(apply(""), &changed);
    assert!(
        output.contains("partitions: 6 -> 7") && output.contains("604800000 -> 704800000"),
        "{output}"
    );
    let prune = "--prune topics,configs,users,acls,quotas";
    assert_eq!(succeed(apply(prune), &changed), "the cluster matches the files\n");

    let empty = "{topics: [], users: [], acls: [], quotas: []}";
    succeed(apply(""), empty);
    assert!(fail(apply(prune), empty).contains("--yes"));
    assert_eq!(listed(), [true; 4]);
    succeed(apply(&format!("{prune} --yes")), empty);
    assert_eq!(listed(), [false; 4]);

    let guarded = "
topics: [{name: a}, {name: kept, config: {ottla.deletion.protection: true}}]
acls: [{principal: 'User:CN=ci', resourceType: cluster, operations: [alter]}]";
    succeed(apply(""), guarded);
    let errors = fail(apply(&format!("{prune} --yes")), empty);
    assert!(
        errors.contains("\"kept\" is protected") && errors.contains("depend on ALLOW User:CN=ci"),
        "{errors}"
    );
    let bare = "topics: [{name: a, replicationFactor: 1}, {name: kept}]";
    assert_eq!(
        succeed(apply("--prune configs"), bare),
        "the cluster matches the files\n"
    );
}
