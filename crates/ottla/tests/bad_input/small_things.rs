//! gRPC requests that are small on the wire but would be large in memory, because a two-byte element takes a hundred
//! bytes when decoded.

use super::{fixture::BadInputFixture, strangers::call};

const MIB: u64 = 1 << 20;
/// The maximum gRPC request size.
const REQUEST: usize = 4 << 20;
/// The limit for the memory that one such request may add, including its encoded bytes. The first request would take
/// 235 MB if it were decoded.
const ADDED: u64 = 128 * MIB;

#[test]
fn requests_with_many_tiny_elements_use_bounded_memory() {
    let fixture = BadInputFixture::start(&[]);
    fixture.after("nothing yet", "");
    let before = fixture.node.peak_memory().unwrap_or(0);
    let rows: &[(&str, &str, &[u8])] = &[
        ("empty records", "Records/Produce", &[0x12, 0]),
        ("empty records", "Records/ProduceMany", &[0x12, 0]),
        (
            "records with an empty header",
            "Records/Produce",
            &[0x12, 2, 0x1a, 0],
        ),
        ("empty offsets", "Records/Commit", &[0x12, 0]),
        ("empty topics", "Records/Committed", &[0x12, 0]),
        ("empty topics", "Admin/AdminCreateTopics", &[0x0a, 0]),
        ("empty names", "Admin/DescribeTopics", &[0x0a, 0]),
        ("empty names", "Admin/AdminDeleteGroups", &[0x0a, 0]),
    ];
    for &(what, method, element) in rows {
        let row = format!("{method}: 4 MiB of {what}");
        let message = element.repeat(REQUEST / element.len());
        let response = call(fixture.client(), &format!("/ottla.v1.{method}"), &message);
        assert!(response.contains("grpc-status: 8"), "{row}: {response}");
        assert!(response.contains("too%20many%20elements"), "{row}: {response}");
        fixture.after(&row, "RESOURCE_EXHAUSTED");
        let added = fixture.node.peak_memory().unwrap_or(0).saturating_sub(before);
        assert!(added < ADDED, "{row}: {} MiB more", added / MIB);
    }
}
