//! `ottla produce --input csv` against a real node.

use harness::DevNode;

use super::everyday_commands::{command, fail, succeed};

#[test]
fn rows_are_encoded_with_the_schema_until_one_does_not_fit() {
    let node = DevNode::shared();
    let file = tempfile::NamedTempFile::new().unwrap();
    let schema = r#"{"type":"record","name":"Row","fields":[{"name":"id","type":"string"},
        {"name":"total","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}}]}"#;
    std::fs::write(&file, schema).unwrap();
    succeed(
        command(
            &node,
            &format!("schemas register sheet-value {}", file.path().display()),
        ),
        "",
    );
    let without_keys = command(&node, "produce sheet --input csv --key-schema sheet-value");
    assert!(fail(without_keys, "id\n1\n").contains("--key-column"));
    let produce = command(
        &node,
        "produce sheet --input csv --key-column id --value-schema latest",
    );
    let error = fail(produce, "\u{feff}id;total\r\n007;4,15\r\n008;free\r\n");
    assert!(
        error.contains("line 3") && error.contains("field total"),
        "{error}"
    );
    let records = succeed(
        command(&node, "consume sheet -o beginning --exit --decode -K ="),
        "",
    );
    assert_eq!(records, "007={\"id\":\"007\",\"total\":4.15}\n");
}
