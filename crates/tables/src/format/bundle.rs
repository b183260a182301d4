//! One object with the second copies of a snapshot's short-lived files, so that they cost one write together.
//!
//! It takes the place of the manifest list's copy, and is therefore deleted with that list. No later snapshot needs its
//! other files: each has a metadata file and manifests of the newest files of its own.

use bytes::Bytes;

use super::avro::{read_file, write_file};
use super::{FileKind, FileName};

/// It has field ids, so that Iceberg's libraries can inspect a bundle.
const SCHEMA: &str = r#"{"type":"record","name":"file","fields":[
{"field-id":1,"name":"name","type":"string"},{"field-id":2,"name":"contents","type":"bytes"}]}"#;

/// Whether a snapshot's bundle has the copy of its file of this kind.
pub(crate) fn is_bundled(kind: FileKind) -> bool {
    matches!(
        kind,
        FileKind::Metadata | FileKind::ManifestList | FileKind::OpenManifest | FileKind::DeleteManifest
    )
}

pub(crate) fn write_bundle(files: &[(FileName, Bytes)]) -> Vec<u8> {
    write_file(&[("avro.schema", SCHEMA)], files, |out, (name, contents)| {
        out.bytes(name.to_string()).bytes(contents);
    })
}

/// Reads a bundle. Returns `None` unless each of its files matches its name.
pub(crate) fn read_bundle(bundle: &Bytes) -> Option<Vec<(FileName, Bytes)>> {
    read_file(bundle, |input| {
        let (name, contents) = (FileName::parse(&input.string()?)?, input.bytes()?);
        name.matches(contents).then(|| (name, bundle.slice_ref(contents)))
    })
}
