//! Tests of the consumer lag metrics of a running broker, in records and in seconds.

use kafka_protocol::messages::HeartbeatRequest;

use super::{
    ground::{produce, topic, wait_for},
    group_administration::rows,
    group_offsets::commit,
    groups::{coordinator, join, sync_request},
    transactions::{Writer, stable},
};
use harness::{DevNode, batch, batch_with};
use protocol::batch::BatchBuilder;

/// The value of one partition's series, if it is exported.
fn shown(node: &DevNode, metric: &str, group: &str, topic: &str) -> Option<f64> {
    let page = node.http_get("/metrics").expect("an answer");
    let series = format!(r#"{metric}{{group="{group}",topic="{topic}",partition="0"}} "#);
    let value = page.lines().find_map(|line| line.strip_prefix(&series))?;
    Some(value.parse().expect("a number"))
}

#[test]
fn lag_is_exported_in_records_and_seconds() {
    let node = DevNode::shared();
    let group = "lags";
    let topic = topic(&node, "of-lags");
    let mut client = coordinator(&node, group);
    for _ in 0..5 {
        produce(&mut client, &topic, batch(&[b"v"]));
    }
    let records = || shown(&node, "ottla_group_lag", group, &topic.name);
    let seconds = || shown(&node, "ottla_group_lag_seconds", group, &topic.name);
    assert_eq!((records(), seconds()), (None, None), "nobody has committed");

    assert_eq!(commit(&mut client, 9, group, &topic.name, 2).0, 0);
    wait_for("a lag", || records() == Some(3.0));
    let first = seconds().expect("both are shown");
    wait_for("an older lag", || seconds().expect("it stays") >= first + 9.0);
    assert_eq!(records(), Some(3.0));

    assert_eq!(commit(&mut client, 9, group, &topic.name, 5).0, 0);
    wait_for("no lag", || (records(), seconds()) == (Some(0.0), Some(0.0)));
}

#[test]
fn an_assigned_partition_without_a_commit_has_lag() {
    let (node, group) = (DevNode::shared(), "never-commits");
    let topic = topic(&node, "of-never-commits");
    let mut client = coordinator(&node, group);
    produce(&mut client, &topic, batch(&[b"a", b"b", b"c"]));
    let member = join(&mut client, 9, group).member_id;
    let mut sync = sync_request(5, group, &member);
    // Version 0, one topic, its partition 0, no user data.
    let name = topic.name.as_bytes();
    let head = [
        0,
        0,
        0,
        0,
        0,
        1,
        0,
        u8::try_from(name.len()).expect("a short name"),
    ];
    sync.assignments[0].assignment = [&head[..], name, &[0, 0, 0, 1, 0, 0, 0, 0], &[0xff; 4]]
        .concat()
        .into();
    assert_eq!(client.call(5, &sync).error_code, 0);
    let heartbeat = HeartbeatRequest::default()
        .with_group_id(sync.group_id)
        .with_generation_id(1)
        .with_member_id(member);
    wait_for("a lag", || {
        assert_eq!(client.call(0, &heartbeat).error_code, 0);
        shown(&node, "ottla_group_lag", group, &topic.name) == Some(3.0)
    });
    let row = &rows(&node, &["lag", group])[0];
    assert!(row["committed_offset"].is_null() && row["lag"] == 3, "{row}");
}

#[test]
fn markers_and_aborted_records_add_no_time_lag() {
    let (node, group) = (DevNode::shared(), "before-markers");
    let topic = topic(&node, "of-before-markers");
    let mut writer = Writer::new(&node, 4, "aborts-before-markers");
    assert_eq!(writer.write(12, &topic), (0, 0));
    assert_eq!(writer.end(5, false), 0);
    wait_for("the marker", || stable(&node, 17, &topic).0 == 2);
    let mut client = coordinator(&node, group);
    assert_eq!(commit(&mut client, 9, group, &topic.name, 0).0, 0);
    // The first measurement shows zero seconds for any lag. The lag of a real record shows when the second measurement
    // has run.
    let other = super::ground::topic(&node, "beside-before-markers");
    produce(&mut client, &other, batch(&[b"v"]));
    assert_eq!(commit(&mut client, 9, group, &other.name, 0).0, 0);
    let seconds = |topic: &str| shown(&node, "ottla_group_lag_seconds", group, topic);
    wait_for("two measurements", || seconds(&other.name) > Some(0.0));
    assert_eq!(seconds(&topic.name), Some(0.0));
    assert_eq!(shown(&node, "ottla_group_lag", group, &topic.name), Some(2.0));
}

#[test]
fn a_new_group_on_old_records_has_their_age_and_a_cause() {
    let (node, group) = (DevNode::shared(), "starts-late");
    let topic = topic(&node, "of-starts-late");
    let mut client = coordinator(&node, group);
    for hours in [2, 1] {
        let written = protocol::wall_ms() - hours * 3_600_000;
        let header = BatchBuilder {
            base_timestamp: written,
            max_timestamp: written,
            ..BatchBuilder::default()
        };
        produce(&mut client, &topic, batch_with(&header, &[b"v"]));
    }
    assert_eq!(commit(&mut client, 9, group, &topic.name, 1).0, 0);
    wait_for("a cause", || {
        rows(&node, &["lag", group])[0]["cause"] == "no member"
    });
    let seconds = rows(&node, &["lag", group])[0]["lag_seconds"].as_f64().unwrap();
    assert!((3590.0..4000.0).contains(&seconds), "{seconds}");
}
