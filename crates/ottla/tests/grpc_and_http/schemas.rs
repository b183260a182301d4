//! The schema registry on three brokers: adoption, failover, validation and decoding.

use std::collections::BTreeSet;
use std::process::Command;

use harness::server_node::ottla;
use harness::{attempt, succeed, wait_until};
use protocol::grpc::v1::{FetchRequest, NewRecord};
use serde_json::{Value, json};

use super::cluster::{Cluster, from_earliest, next, run, to, value};
use super::console::{Response, ask, call};

pub(crate) fn request(cluster: &Cluster, broker: usize, line: &str, body: &Value) -> Response {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let headers = [
        ("Host", "registry.svc.example"),
        ("Content-Type", "application/vnd.schemaregistry.v1+json"),
    ];
    ask(cluster, broker, line, &headers, &body)
}

pub(crate) fn succeeded(cluster: &Cluster, broker: usize, line: &str, body: &Value) -> Value {
    let response = request(cluster, broker, line, body);
    assert_eq!(response.status, 200, "{line}: {}", response.text());
    response.json()
}

/// A record with one `long`, whose default makes the schema unique.
fn schema(default: usize) -> Value {
    let fields = json!([{"name": "total", "type": "long", "default": default}]);
    json!({"schema": json!({"type": "record", "name": "Order", "fields": fields}).to_string()})
}

fn register(cluster: &Cluster, broker: usize, subject: &str, default: usize) -> i64 {
    let registered = succeeded(
        cluster,
        broker,
        &format!("POST /subjects/{subject}/versions"),
        &schema(default),
    );
    registered["id"].as_i64().unwrap()
}

fn command(cluster: &Cluster, words: &str) -> Command {
    let mut command = ottla(&words.split(' ').collect::<Vec<_>>());
    command.arg("-b").arg(cluster.address(1).to_string());
    command
}

/// An Avro payload of the schema `id`, with a total below 64.
fn order(id: i64, total: u8) -> NewRecord {
    NewRecord {
        value: Some(
            [&[0][..], &(id as i32).to_be_bytes(), &[total * 2]]
                .concat()
                .into(),
        ),
        ..NewRecord::default()
    }
}

#[test]
fn an_adopted_registry_keeps_its_ids_through_a_failover() {
    let mut cluster = Cluster::start();
    let foreign = |id: usize| {
        let stored = json!({"subject": "old", "version": id, "id": id, "schema": schema(id)["schema"]});
        let record = NewRecord {
            key: Some(
                json!({"keytype": "SCHEMA", "subject": "old", "version": id, "magic": 1})
                    .to_string()
                    .into(),
            ),
            ..value(&stored.to_string())
        };
        to("_schemas", vec![record])
    };
    run(async {
        cluster
            .topic("_schemas", &[&[2, 3, 1]], &[("cleanup.policy", "compact")])
            .await;
        cluster.records(1).produce(foreign(40)).await.unwrap();
    });
    assert_eq!(
        succeeded(&cluster, 3, "GET /schemas/ids/40", &Value::Null)["schema"],
        schema(40)["schema"]
    );
    let rejected = request(&cluster, 3, "POST /subjects/new/versions", &schema(0));
    assert!(
        rejected.status == 422 && rejected.text().contains("ottla schemas adopt"),
        "{}",
        rejected.text()
    );
    run(async { drop(cluster.records(1).produce(foreign(41)).await.unwrap()) });

    succeed(&mut command(&cluster, "schemas adopt"));
    wait_until("the leader knows of the adoption", || {
        request(&cluster, 2, "PUT /config", &json!({"compatibility": "FULL"})).status == 200
    });
    run(async {
        let rejected = cluster.records(1).produce(foreign(42)).await.unwrap_err();
        assert!(
            rejected.message().contains("only Ottla's schema registry"),
            "{rejected}"
        );
    });
    for (words, expected) in [
        ("topics delete _schemas", "loses every schema"),
        (
            "configs alter --topic _schemas --delete cleanup.policy --delete ottla.schema.registry",
            "retention would delete schemas",
        ),
        (
            "configs alter --topic _schemas --set cleanup.policy=delete",
            "retention would delete schemas",
        ),
    ] {
        let (is_success, text) = attempt(&mut command(&cluster, words));
        assert!(!is_success && text.contains(expected), "{words}: {text}");
    }

    let ids: BTreeSet<i64> = std::thread::scope(|scope| {
        let cluster = &cluster;
        let writers: Vec<_> = (0..9)
            .map(|number| {
                scope.spawn(move || register(cluster, number % 3 + 1, &format!("s{number}"), number))
            })
            .collect();
        writers.into_iter().map(|writer| writer.join().unwrap()).collect()
    });
    assert_eq!(ids, (42..=50).collect());
    assert_eq!(register(&cluster, 1, "gone", 100), 51);
    succeeded(&cluster, 3, "DELETE /subjects/gone", &Value::Null);
    succeeded(&cluster, 1, "DELETE /subjects/gone?permanent=true", &Value::Null);
    assert_eq!(
        request(&cluster, 1, "GET /schemas/ids/51", &Value::Null).status,
        404
    );

    cluster.kill(2);
    assert_eq!(
        succeeded(&cluster, 3, "GET /schemas/ids/41", &Value::Null)["schema"],
        schema(41)["schema"]
    );
    wait_until("the registry accepts changes again", || {
        request(&cluster, 1, "POST /subjects/after/versions", &schema(101)).status == 200
    });
    assert_eq!(register(&cluster, 3, "after", 101), 52);
}

#[test]
fn records_are_validated_decoded_and_filtered() {
    let cluster = Cluster::shared();
    let (id, other) = (
        register(&cluster, 2, "typed-value", 1),
        register(&cluster, 3, "Order", 2),
    );
    run(async {
        cluster
            .topic(
                "typed",
                &[&[3], &[1]],
                &[("confluent.value.schema.validation", "true")],
            )
            .await;
        let by_name = [
            ("confluent.value.schema.validation", "true"),
            ("confluent.value.subject.name.strategy", "RecordNameStrategy"),
        ];
        cluster.topic("typed-by-name", &[&[1]], &by_name).await;
        let mut records = cluster.records(2);
        for (topic, record, expected) in [
            ("typed", value("text"), "has no schema id"),
            (
                "typed",
                order(other, 1),
                "not a version of the subject typed-value",
            ),
            ("typed-by-name", order(id, 1), "its type's name"),
        ] {
            let rejected = records.produce(to(topic, vec![record])).await.unwrap_err();
            assert!(rejected.message().contains(expected), "{rejected}");
        }
        records
            .produce(to("typed-by-name", vec![order(other, 1)]))
            .await
            .unwrap();
        let written = [order(id, 5), NewRecord::default(), order(id, 50)].map(|record| NewRecord {
            partition: Some(0),
            ..record
        });
        assert_eq!(
            records
                .produce(to("typed", written.into()))
                .await
                .unwrap()
                .into_inner()
                .failed,
            0
        );

        let live = FetchRequest {
            filter: "json.total < 10".to_owned(),
            decode: true,
            ..from_earliest("typed")
        };
        let mut stream = records.fetch(live).await.unwrap().into_inner();
        let fetched = next(&mut stream).await.unwrap().unwrap();
        let decoded: Vec<_> = fetched
            .records
            .iter()
            .map(|record| &record.decoded_value.as_ref().unwrap().json)
            .collect();
        assert_eq!(
            (decoded, fetched.next_offset),
            (vec![&r#"{"total":5}"#.to_owned()], 3)
        );
    });
    let search = |filter: &str| {
        let lines = call(
            &cluster,
            1,
            "Records/Search",
            &json!({"topic": "typed", "filter": filter, "decode": true}),
        )
        .lines();
        lines
            .iter()
            .flat_map(|line| line["records"].as_array().unwrap().clone())
            .collect::<Vec<_>>()
    };
    let found = search("json.total > 10");
    let decoded = &found[0]["record"]["decodedValue"];
    assert_eq!(
        (found.len(), &decoded["json"], &decoded["subject"]),
        (1, &json!(r#"{"total":50}"#), &json!("typed-value"))
    );
    let others = search("not json.total > 10");
    let offsets: Vec<_> = others.iter().map(|found| &found["record"]["offset"]).collect();
    assert_eq!(offsets, ["1", "0"], "a record without a value has no excerpt");

    let proto =
        json!({"schemaType": "PROTOBUF", "schema": "syntax = 'proto3'; message M { int64 sent_at = 1; }"});
    succeeded(&cluster, 1, "POST /subjects/m/versions", &proto);
    succeed(&mut command(
        &cluster,
        "topics create bare -p 1 --config ottla.protobuf.value.schema=m",
    ));
    let input = json!({"json": r#"{"sent_at":1798106400000}"#, "unframed": true});
    let encoded = succeeded(&cluster, 1, "POST /subjects/m/versions/1/encode", &input);
    call(
        &cluster,
        1,
        "Records/Produce",
        &json!({"topic": "bare", "records": [{"key": "AAAD+w==", "value": encoded["payload"]}]}),
    );
    let filter = "key = 1019 and json.sent_at > 2026-12-01 or level=error";
    let lines = call(
        &cluster,
        1,
        "Records/Search",
        &json!({"topic": "bare", "filter": filter, "decode": true}),
    )
    .lines();
    let record = &lines[0]["records"][0]["record"];
    assert_eq!(record["decodedValue"]["unframed"], true, "{lines:?}");
    assert_eq!(record["display"]["key"], "DISPLAY_FORMAT_INTEGER");
    assert!(
        record["display"]["valueTimes"]["0"].is_null(),
        "the schema declares no time"
    );
    assert!(
        lines[0]["filterHints"][0]
            .as_str()
            .unwrap()
            .contains("json.level")
    );

    let emptied = call(&cluster, 2, "Admin/EmptyTopic", &json!({"topic": "typed"})).json();
    assert_eq!(
        emptied["partitions"],
        json!([{"partition": 0, "startOffset": "3"}, {"partition": 1, "startOffset": "0"}])
    );
    assert_eq!(search(""), [] as [Value; 0]);
    assert_eq!(
        call(&cluster, 2, "Admin/DescribeActivity", &json!({"topic": "typed"})).json()["unavailable"],
        json!([])
    );
}

#[test]
fn only_the_brokers_own_pages_may_call_the_registry() {
    let cluster = Cluster::shared();
    let (own, json, body) = (
        ("Host", "localhost:9092"),
        ("Content-Type", "application/json"),
        schema(3).to_string(),
    );
    let status = |line, headers: &[(&str, &str)], body: &str| ask(&cluster, 1, line, headers, body).status;
    let register = "POST /subjects/from-a-page/versions";
    assert_eq!(
        status(register, &[own, json, ("Origin", "http://pages.example")], &body),
        403
    );
    assert_eq!(
        status(
            "GET /subjects",
            &[("Host", "pages.example:9092"), ("Accept-Language", "en")],
            ""
        ),
        403
    );
    assert_eq!(
        status(register, &[own, ("Content-Type", "text/plain")], &body),
        415
    );
    let own_page = [
        own,
        json,
        ("Origin", "http://localhost:9092"),
        ("X-Forwarded-For", "10.0.0.7"),
    ];
    assert_eq!(
        status(register, &own_page, &body),
        403,
        "the console is read-only behind a proxy"
    );
    assert_eq!(status(register, &own_page[..3], &body), 200);
    assert_eq!(
        ask(&cluster, 1, "GET /", &[("Accept", "application/json")], "").text(),
        "{}"
    );
}
