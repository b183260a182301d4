//! Publishing to a catalog in memory. The system tests use Iceberg's own server.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use protocol::grpc::v1::tiering_change::Change;
use serde_json::{Value, json};
use tables::format::{EntryStatus, read_manifest, read_manifest_list};
use tables::{CatalogError, ExternalCatalog, TableHost};

use super::world::{Broker, World};
use super::{advance, commit_records, quick_world};

#[derive(Default)]
struct CatalogState {
    /// The metadata of the table `orders`, or null.
    table: Value,
    is_down: bool,
    /// Whether it goes down between its next commit and the response.
    fails_after_commit: bool,
    drops: usize,
}

struct Catalog(World, Mutex<CatalogState>);

impl Catalog {
    fn file(&self, url: &str) -> Bytes {
        let state = self.0.state.lock();
        let file = state.files.get(&url[state.url.len() + 1..]);
        file.unwrap_or_else(|| panic!("{url} is missing")).clone()
    }

    /// The rows of the current snapshot, all of whose files must exist.
    fn rows(&self) -> i64 {
        let table = &self.1.lock().table;
        let current = table["snapshots"].as_array().unwrap().last().unwrap();
        assert_eq!(current["snapshot-id"], table["current-snapshot-id"]);
        let list = read_manifest_list(&self.file(current["manifest-list"].as_str().unwrap())).unwrap();
        for entry in list
            .iter()
            .flat_map(|manifest| read_manifest(&self.file(&manifest.path)).unwrap())
        {
            assert!(entry.status == EntryStatus::Deleted || !self.file(&entry.file.path).is_empty());
        }
        current["summary"]["total-records"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()
    }

    fn respond(&self, method: &str, path: &str, body: &Value) -> Result<Value, u16> {
        let state = &mut *self.1.lock();
        match (method, path.strip_prefix("namespaces/lake%1Fkafka").unwrap()) {
            _ if state.is_down => return Err(503),
            ("GET", "") => {}
            ("GET", "/tables") => return Ok(json!({"identifiers": [{"name": "orders"}]})),
            ("POST", "/register") if state.table.is_null() => {
                state.table =
                    serde_json::from_slice(&self.file(body["metadata-location"].as_str().unwrap())).unwrap();
            }
            _ if state.table.is_null() => return Err(404),
            ("GET", "/tables/orders?snapshots=all" | "/tables/orders?snapshots=refs") => {}
            ("DELETE", "/tables/orders?purgeRequested=false") => {
                (state.table, state.drops) = (Value::Null, state.drops + 1);
            }
            ("POST", "/tables/orders")
                if body["requirements"][1]["snapshot-id"] == state.table["current-snapshot-id"] =>
            {
                for update in body["updates"].as_array().unwrap() {
                    apply(&mut state.table, update);
                }
                if std::mem::take(&mut state.fails_after_commit) {
                    state.is_down = true;
                    return Err(504);
                }
            }
            _ => return Err(409),
        }
        Ok(json!({"metadata": state.table}))
    }
}

fn apply(table: &mut Value, update: &Value) {
    let snapshots = table["snapshots"].as_array_mut().unwrap();
    match update["action"].as_str().unwrap() {
        "add-snapshot" => {
            snapshots.push(update["snapshot"].clone());
            let sequence = &update["snapshot"]["sequence-number"];
            assert!(sequence.as_i64() > table["last-sequence-number"].as_i64());
            table["last-sequence-number"] = sequence.clone();
        }
        "remove-snapshots" => {
            snapshots.retain(|snapshot| snapshot["snapshot-id"] != update["snapshot-ids"][0]);
        }
        "set-snapshot-ref" => table["current-snapshot-id"] = update["snapshot-id"].clone(),
        other => assert_eq!(other, "set-properties"),
    }
}

impl ExternalCatalog for Catalog {
    fn namespace(&self) -> &'static str {
        "lake.kafka"
    }

    fn request(
        &self,
        method: &'static str,
        path: String,
        body: Option<Value>,
    ) -> BoxFuture<'_, Result<Bytes, CatalogError>> {
        let response = self.respond(method, &path, &body.unwrap_or_default());
        let response = response
            .map(|body| body.to_string().into())
            .map_err(|status| CatalogError {
                status: Some(status),
                message: format!("status {status}"),
            });
        Box::pin(std::future::ready(response))
    }
}

/// A published table of two rows, whose snapshots expire after ten seconds.
async fn published() -> (World, Arc<Catalog>, Broker) {
    let mut world = quick_world(1, 1, "60000");
    world.configure("ottla.iceberg.snapshot.lifetime.ms", "10000");
    let catalog = Arc::new(Catalog(world.clone(), Mutex::default()));
    world.catalog = Some(catalog.clone());
    let broker = world.start_broker();
    commit_records(&world, 2).await;
    advance(3).await;
    assert_eq!(catalog.rows(), 2);
    (world, catalog, broker)
}

fn problem(broker: &Broker) -> String {
    let publication = broker.status().publication.unwrap();
    assert_eq!(publication.is_current, publication.error.is_empty());
    publication.error
}

#[tokio::test(start_paused = true)]
async fn the_published_snapshot_outlasts_a_lost_response_an_outage_and_its_writer() {
    let (world, catalog, broker) = published().await;
    catalog.1.lock().fails_after_commit = true;
    commit_records(&world, 1).await;
    advance(3).await;
    drop(broker);
    let broker = world.start_broker();
    commit_records(&world, 40).await;
    advance(900).await;
    assert_eq!((catalog.rows(), world.rows().len()), (3, 43));
    assert_eq!(problem(&broker), "status 503");
    assert!(broker.status().error.is_empty() && world.metadata().unwrap().snapshots.len() < 10);
    let files = world.state.lock().files.len();

    catalog.1.lock().is_down = false;
    advance(900).await;
    assert_eq!((catalog.rows(), problem(&broker)), (43, String::new()));
    assert_eq!(
        catalog.1.lock().table["snapshots"],
        json!(world.metadata().unwrap().snapshots)
    );
    assert!(world.state.lock().files.len() < files);
    let writes = world.state.lock().writes;
    advance(900).await;
    assert_eq!((world.state.lock().writes, catalog.1.lock().drops), (writes, 0));
}

#[tokio::test(start_paused = true)]
async fn rival_publishers_never_drop_the_table_or_set_it_back() {
    let (world, catalog, _broker) = published().await;
    let (_rival, mut rows) = (world.start_broker(), 0);
    world.state.lock().failure_rate = 0.03;
    for _ in 0..40 {
        commit_records(&world, 1).await;
        assert!(catalog.rows() >= rows);
        rows = catalog.rows();
    }
    world.state.lock().failure_rate = 0.0;
    advance(60).await;
    assert_eq!((catalog.rows(), catalog.1.lock().drops), (42, 0));
}

#[tokio::test(start_paused = true)]
async fn a_history_that_cannot_be_continued_is_registered_again() {
    let (world, catalog, broker) = published().await;
    // After a quorum recovery, the table can continue from a version other than the published one.
    catalog.1.lock().table["last-sequence-number"] = 100.into();
    commit_records(&world, 1).await;
    advance(5).await;
    assert_eq!((catalog.rows(), catalog.1.lock().drops), (3, 1));

    drop(broker);
    "s3://elsewhere".clone_into(&mut world.state.lock().url);
    let _broker = world.start_broker();
    advance(5).await;
    assert_eq!((catalog.rows(), catalog.1.lock().drops), (3, 2));

    world
        .alter(Change::DeleteTable(world.pointer().directory))
        .await
        .unwrap();
    advance(10).await;
    assert_eq!(
        catalog.1.lock().table["location"],
        world.metadata().unwrap().location
    );

    world.configure("ottla.iceberg.mode", "disabled");
    world
        .alter(Change::DeleteTable(world.pointer().directory))
        .await
        .unwrap();
    advance(5).await;
    assert!(catalog.1.lock().table.is_null());
}

#[tokio::test(start_paused = true)]
async fn a_foreign_table_or_snapshot_is_reported_and_left_alone() {
    for (field, reported) in [
        ("/table-uuid", "another table"),
        ("/snapshots/0/manifest-list", "another writer"),
    ] {
        let (world, catalog, broker) = published().await;
        *catalog.1.lock().table.pointer_mut(field).unwrap() = "foreign".into();
        let before = catalog.1.lock().table.clone();
        commit_records(&world, 3).await;
        assert!(problem(&broker).contains(reported));
        assert_eq!(catalog.1.lock().table.take(), before);
        advance(60).await;
        assert_eq!((catalog.rows(), problem(&broker)), (5, String::new()));
    }
}
