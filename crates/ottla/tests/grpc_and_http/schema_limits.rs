//! Expensive schemas and records end a worker process, and nothing else.

use std::sync::Arc;
use std::time::Duration;

use harness::server_node::ottla;
use protocol::grpc::v1::NewRecord;
use schema_worker::{CpuAccount, SchemaWorkers, WorkerQueue};
use schemas::JsonStyle::Readable;
use schemas::tasks::{SchemaTask, TaskRunner};
use schemas::{RegistryError, SchemaDefinition, SchemaOrigin, SchemaReference, SchemaSource, SchemaType};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::cluster::{Cluster, TIMEOUT, run, to};
use super::console::call;
use super::schemas::{request, succeeded};

/// It leaves room for only one worker with the full heap.
const MEMORY_LIMIT: u64 = 512 << 20;

fn workers(cpu_limit: Duration) -> Arc<SchemaWorkers> {
    let program = ottla::<&str>(&[]).get_program().into();
    Arc::new(SchemaWorkers::new(Some(program), cpu_limit, MEMORY_LIMIT))
}

/// A file that publicly imports `files` others, each of which imports those before it. The compiler's work
/// doubles with each file.
fn with_imports(files: i32) -> SchemaSource {
    let file = |number: i32| {
        let imports: Vec<_> = (0..number)
            .map(|earlier| format!("import public '{earlier}';"))
            .collect();
        SchemaDefinition::new(
            SchemaType::Protobuf,
            format!("{} message M{number} {{}}", imports.concat()),
        )
    };
    let references = (0..files).map(|version| SchemaReference {
        name: version.to_string(),
        subject: "files".to_owned(),
        version,
    });
    let root = SchemaDefinition {
        references: references.collect(),
        ..file(files)
    };
    SchemaSource::collect(&root, ".", SchemaOrigin::Stored, |_, version| {
        Ok(file(version).into())
    })
    .unwrap()
}

fn decode_with_imports(files: i32, runner: &dyn TaskRunner) -> Result<(), RegistryError> {
    assert_eq!(
        with_imports(files).decode(runner, &[&[0]], Readable)?[0]
            .json
            .as_deref(),
        Ok("{}")
    );
    Ok(())
}

#[test]
fn endless_work_ends_at_the_cpu_limit() {
    run(async {
        let workers = workers(Duration::from_millis(100));
        let error = workers
            .run(WorkerQueue::Changes, |runner| decode_with_imports(60, runner))
            .await
            .unwrap_err();
        assert!(
            error.status() == 422 && error.message.contains("100ms of CPU time"),
            "{error}"
        );
    });
}

#[test]
fn the_turns_of_a_request_share_one_limit_that_includes_stored_schemas() {
    run(async {
        let (workers, account) = (workers(Duration::from_millis(100)), CpuAccount::default());
        let index = |files, account| {
            let task: SchemaTask =
                serde_json::from_value(json!({"Fingerprint": {"normalize": false}})).unwrap();
            workers.run_on_account(WorkerQueue::Submissions, account, move |runner| {
                runner.run(&with_imports(files), &task, &[])
            })
        };
        assert_eq!(index(60, account.clone()).await.unwrap_err().status(), 422);
        let error = index(61, account).await.unwrap_err();
        assert!(
            error.is_transient() && error.message.contains("Retry it"),
            "{error}"
        );
        // The retry reaches a verdict on the next schema.
        assert_eq!(index(61, CpuAccount::default()).await.unwrap_err().status(), 422);
    });
}

#[test]
fn endless_work_blocks_no_other_queue_and_ends_when_its_caller_leaves() {
    run(async {
        let (workers, (started, has_started)) = (workers(10 * TIMEOUT), oneshot::channel());
        let cheap = |queue| workers.run(queue, |runner| decode_with_imports(2, runner));
        let endless = workers.run(WorkerQueue::Changes, |runner| {
            started.send(()).unwrap();
            decode_with_imports(60, runner)
        });
        let beside = async {
            has_started.await.unwrap();
            cheap(WorkerQueue::Descriptors).await
        };
        tokio::select! {
            result = endless => panic!("{result:?}"),
            result = beside => assert_eq!(result, Ok(())),
        }
        assert_eq!(cheap(WorkerQueue::Changes).await, Ok(()));
    });
}

#[test]
fn large_work_takes_turns_at_the_full_heap_and_usual_work_does_not_wait_for_it() {
    fn large_task(runner: &dyn TaskRunner) -> Result<(), RegistryError> {
        // The request alone exceeds a small heap.
        let payload = vec![0; 16 << 20];
        let task = serde_json::from_value(json!({"Fingerprint": {"normalize": false}})).unwrap();
        runner.run(&with_imports(2), &task, &payload).map(drop)
    }
    run(async {
        let workers = workers(TIMEOUT);
        let ((holds, is_held), (release, released)) = (oneshot::channel(), oneshot::channel());
        let first = workers.run(WorkerQueue::Changes, |runner| {
            large_task(runner)?;
            holds.send(()).unwrap();
            released.blocking_recv().unwrap();
            Ok(())
        });
        let second = async {
            is_held.await.unwrap();
            let mut large = std::pin::pin!(workers.run(WorkerQueue::Decoding, large_task));
            let usual = workers.run(WorkerQueue::Validation, |runner| decode_with_imports(2, runner));
            tokio::select! {
                result = &mut large => panic!("a second full heap: {result:?}"),
                result = usual => assert_eq!(result, Ok(())),
            }
            release.send(()).unwrap();
            large.await
        };
        assert_eq!(tokio::join!(first, second), (Ok(()), Ok(())));
        // An idle worker gives the heap up.
        assert_eq!(workers.run(WorkerQueue::Encoding, large_task).await, Ok(()));
    });
}

#[test]
fn a_worker_that_cannot_start_is_no_verdict_on_the_schema() {
    run(async {
        let folder = tempfile::tempdir().unwrap();
        let workers = Arc::new(SchemaWorkers::new(
            Some(folder.path().join("missing")),
            TIMEOUT,
            MEMORY_LIMIT,
        ));
        let error = workers
            .run(WorkerQueue::Changes, |runner| decode_with_imports(2, runner))
            .await
            .unwrap_err();
        assert!(
            error.is_transient() && error.message.contains("cannot start"),
            "{error}"
        );
    });
}

#[test]
fn schemas_that_need_too_much_memory_are_rejected() {
    let cluster = Cluster::shared();
    let small_objects = json!({"examples": vec![json!({"a": {"b": {"c": 1}}}); 2000]});
    let shared = json!({"schemaType": "JSON", "schema": small_objects.to_string()});
    succeeded(&cluster, 1, "POST /subjects/small-objects/versions", &shared);
    let references: Value = (0..80)
        .map(|name| json!({"name": name.to_string(), "subject": "small-objects", "version": 1}))
        .collect();
    // The printer repeats the name for each item.
    let (name, items) = ("x".repeat(100_000), vec!["0"; 3000].join(","));
    let option = format!(
        "import 'google/protobuf/descriptor.proto'; message L {{ repeated uint32 {name} = 1; }} \
         extend google.protobuf.MessageOptions {{ optional L l = 9999; }} message M {{ option (l) = {{ {name}: [{items}] }}; }}"
    );
    for body in [
        json!({"schemaType": "JSON", "schema": "{}", "references": references}),
        json!({"schemaType": "PROTOBUF", "schema": option}),
    ] {
        let response = request(&cluster, 1, "POST /subjects/expensive/versions", &body);
        assert!(
            response.status == 422 && response.text().contains("MiB of memory"),
            "{}",
            response.text()
        );
    }
    succeeded(
        &cluster,
        1,
        "POST /subjects/expensive/versions",
        &json!({"schema": "\"int\""}),
    );
}

#[test]
fn only_the_record_that_needs_too_much_memory_stays_undecoded() {
    let cluster = Cluster::shared();
    let schema = json!({"schemaType": "PROTOBUF", "schema": "message N { repeated N n = 1; }"});
    let id = succeeded(&cluster, 1, "POST /subjects/nested-value/versions", &schema)["id"]
        .as_i64()
        .unwrap();
    let record = |chains: usize| NewRecord {
        value: Some(
            [
                &[0][..],
                &(id as i32).to_be_bytes(),
                &[0],
                &[10, 6, 10, 4, 10, 2, 10, 0].repeat(chains),
                // A message with an unknown field is decoded into a tree.
                &[16, 0],
            ]
            .concat()
            .into(),
        ),
        ..NewRecord::default()
    };
    run(async {
        cluster.topic("nested", &[&[1]], &[]).await;
        let records = (0..150).map(|offset| record(if offset == 70 { 100_000 } else { offset % 2 }));
        cluster
            .records(1)
            .produce(to("nested", records.collect()))
            .await
            .unwrap();
    });
    let search = json!({"topic": "nested", "decode": true, "order": "OLDEST_FIRST", "limit": 140});
    let lines = call(&cluster, 1, "Records/Search", &search).lines();
    let found: Vec<_> = lines
        .iter()
        .flat_map(|line| line["records"].as_array().unwrap())
        .collect();
    assert_eq!(found.len(), 140);
    for (offset, found) in found.into_iter().enumerate() {
        let [json, error] =
            ["json", "error"].map(|field| found["record"]["decodedValue"][field].as_str().unwrap());
        if offset == 70 {
            assert!(error.contains("MiB of memory"), "{error}");
        } else {
            assert_eq!(
                json.matches('n').count(),
                1 + 4 * (offset % 2),
                "{offset}: {error}"
            );
        }
    }
}

#[test]
fn a_stored_schema_beyond_the_limits_still_loads_for_producers() {
    let text = format!(r#"{{"examples":[{}0]}}"#, r#"{"a":{"b":1}},"#.repeat(110_000));
    let definition = SchemaDefinition::new(SchemaType::Json, text);
    let source =
        SchemaSource::collect(&definition, ".", SchemaOrigin::Stored, |_, _| unreachable!()).unwrap();
    run(async {
        let workers = workers(TIMEOUT);
        for (queue, loads) in [(WorkerQueue::Submissions, false), (WorkerQueue::Validation, true)] {
            let source = source.clone();
            let result = workers
                .run(queue, move |runner| source.decode(runner, &[], Readable))
                .await;
            assert_eq!(result.is_ok(), loads, "{queue:?}: {result:?}");
        }
    });
}
