//! Runs the parsers of Iceberg tables' metadata files under libFuzzer.
#![no_main]

use tables::format::{TableMetadata, read_manifest, read_manifest_list};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    // Random bytes would rarely pass the container's header and markers.
    let framed = [b"Obj\x01\0ottla-table-sync", data, b"ottla-table-sync"].concat();
    for file in [data, &framed] {
        drop((read_manifest(file), read_manifest_list(file)));
    }
    drop(TableMetadata::parse(data));
});
