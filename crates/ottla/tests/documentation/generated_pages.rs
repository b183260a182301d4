//! Checks that `docs/configuration.md` and `docs/protocol-support.md` match the tables in the code.
//!
//! `OTTLA_WRITE_DOCS=1 cargo test -p ottla --test integration documentation` regenerates an outdated page.

use std::{env, fmt::Write, fs, path::Path};

use broker_kafka::api::APIS;

const CONFIGURATION: &str = "\
# Configuration

A node reads a `.properties` file with Kafka's keys. Each of these sources overrides the ones before it:

1. The file: `ottla server FILE`, or `--config FILE`.
2. `KAFKA_CFG_*` and then `KAFKA_*` variables, in [container mode](coming-from-kafka.md#from-a-compose-file) only.
3. `OTTLA_*` variables. `OTTLA_NODE_ID` is `node.id`, and `OTTLA_LOG_DIRS` is `log.dirs`.
4. `--set key=value`, or Kafka's `--override key=value`.

Values are trimmed. An unknown key is an error if ignoring it could cost data or protection, and otherwise a warning.
A Kafka key that Ottla does not have is
a warning, and so is another vendor's key. `ottla config check FILE` shows what is applied, ignored or rejected, and where
each value comes from.

Change dynamic keys with `kafka-configs`, `ottla configs` or any Kafka admin client. If a topic key is set in several
places, the order of precedence is: the topic, this broker's dynamic value, the cluster-wide dynamic default, the
node's file, the built-in default. Removing a value uncovers the next one at once. For the keys that delete or protect
data, a [stored value](stored-settings.md) takes the place of the node's file.
`min.insync.replicas` comes from the controllers' files, and is never set for a single
broker ([why](internals/design.md#mininsyncreplicas-resolves-the-same-on-every-node)). Some defaults [differ from
Kafka's](differences-from-kafka.md#defaults).

";

const PROTOCOL_SUPPORT: &str = "\
# Protocol support

This page lists the Kafka APIs and versions that brokers advertise in ApiVersions. A request for any other API or version
closes the connection, as in Kafka. The exception is an ApiVersions request that is too new, whose response contains
the supported range (KIP-511). [Differences from Kafka](differences-from-kafka.md) lists the APIs that behave differently.

| API | Key | Versions |
|---|---|---|
";

const PROTOCOL_NOTES: &str = "
## Differences from Kafka 4.4

Every API that both advertise has the same versions. `tests/system/queues/test_api_versions.py` compares the two lists.

| APIs | Keys | Difference |
|---|---|---|
| InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState, ReadShareGroupStateSummary | 83 to 87 | Only Kafka advertises them. Its brokers call them on its share coordinator. Ottla stores that state in the group coordinator. |
| GetTelemetrySubscriptions, PushTelemetry | 71, 72 | Kafka advertises them only if a telemetry plugin is configured. Ottla needs no plugin. |

## Notes

Produce versions 0 to 2 are also advertised, but a request that uses them closes the connection. Kafka 4 also advertises them,
because older librdkafka versions otherwise assume that the broker does not support compression.

Record batches use format version 2 (magic 2). They are uncompressed, or compressed with gzip, snappy, lz4 or zstd.
The public gRPC services on the same port are described in `proto/ottla/v1/admin.proto` and `records.proto`, and by reflection.
";

fn configuration() -> String {
    format!("{CONFIGURATION}{}", metadata::configs::to_markdown())
}

fn protocol_support() -> String {
    let mut page = String::from(PROTOCOL_SUPPORT);
    for api in APIS {
        writeln!(
            page,
            "| {:?} | {} | {} to {} |",
            api.key, api.key as i16, api.served_from, api.to
        )
        .expect("writing to a String cannot fail");
    }
    page + PROTOCOL_NOTES
}

/// Compares a page with the generated text, or overwrites it if `OTTLA_WRITE_DOCS` is set.
fn check(name: &str, current: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../docs")
        .join(name);
    if env::var_os("OTTLA_WRITE_DOCS").is_some_and(|value| value == "1") {
        fs::write(&path, current).expect("the pages are writable");
        return;
    }
    let found = fs::read_to_string(&path).unwrap_or_default();
    let differs = found
        .lines()
        .zip(current.lines())
        .position(|(found, current)| found != current)
        .unwrap_or_else(|| found.lines().count().min(current.lines().count()));
    assert!(
        found == current,
        "docs/{name} is not current from line {} on; OTTLA_WRITE_DOCS=1 cargo test -p ottla --test \
         integration generated_pages writes it",
        differs + 1
    );
}

#[test]
fn the_configuration_page_is_current() {
    check("configuration.md", &configuration());
}

#[test]
fn the_protocol_page_is_current() {
    check("protocol-support.md", &protocol_support());
}
