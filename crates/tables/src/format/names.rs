//! The names of a table's files: `SEQUENCE-RANDOM-CHECKSUM.KIND`.
//!
//! The sequence number is that of the commit for which the file was written, so a file that this commit has not published
//! never will be. Iceberg's own formats have no checksum, so the name has the CRC-32C of the contents.

use protocol::checksum::crc32c;

/// The file from which engines that are given the table's directory learn the current metadata file.
pub(crate) const VERSION_HINT: &str = "metadata/version-hint.text";

/// Follows the name of a file's second copy. Engines ignore it.
pub(crate) const COPY_ENDING: &str = ".copy";

/// What a file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    Metadata,
    ManifestList,
    /// The manifest of the newest files, which every snapshot replaces.
    OpenManifest,
    /// A manifest of older files, which appends leave as it is.
    SealedManifest,
    /// The manifest of all delete files.
    DeleteManifest,
    /// A Parquet file with the positions of one data file's deleted rows.
    Deletes,
    /// A Parquet file with the columns of this schema id.
    Data(i32),
}

const ENDINGS: [(FileKind, &str); 6] = [
    (FileKind::Metadata, "metadata.json"),
    (FileKind::ManifestList, "list.avro"),
    (FileKind::OpenManifest, "open.avro"),
    (FileKind::SealedManifest, "sealed.avro"),
    (FileKind::DeleteManifest, "deletes.avro"),
    (FileKind::Deletes, "deletes.parquet"),
];

/// The name of a file, which also determines its path below the table's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileName {
    pub(crate) kind: FileKind,
    pub(crate) sequence: u64,
    random: u64,
    checksum: u32,
}

impl FileName {
    pub(crate) fn new(kind: FileKind, sequence: u64, contents: &[u8]) -> Self {
        Self {
            kind,
            sequence,
            random: rand::random(),
            checksum: crc32c(contents),
        }
    }

    /// Reads the last part of a key or a URL. Returns `None` for a name that no writer uses.
    pub(crate) fn parse(path: &str) -> Option<Self> {
        let last = path.rsplit('/').next()?;
        let (stem, ending) = last.split_once('.')?;
        let known = ENDINGS.iter().find(|(_, known)| *known == ending);
        let kind = match known {
            Some((kind, _)) => *kind,
            None => FileKind::Data(ending.strip_prefix('s')?.strip_suffix(".parquet")?.parse().ok()?),
        };
        let mut parts = stem.split('-');
        let name = Self {
            kind,
            sequence: parts.next()?.parse().ok()?,
            random: u64::from_str_radix(parts.next()?, 16).ok()?,
            checksum: u32::from_str_radix(parts.next()?, 16).ok()?,
        };
        (name.to_string() == last).then_some(name)
    }

    /// The file's key or URL, given that of the table's directory.
    pub(crate) fn within(self, directory: &str) -> String {
        match self.kind {
            FileKind::Data(_) | FileKind::Deletes => format!("{directory}/data/{self}"),
            _ => format!("{directory}/metadata/{self}"),
        }
    }

    /// The key of the file's second copy. Only data files have none: losing one costs its own rows, and losing any other
    /// file would cost the whole table. A bundle can stand in for it.
    pub(crate) fn copy_within(self, directory: &str) -> Option<String> {
        (!matches!(self.kind, FileKind::Data(_))).then(|| self.within(directory) + COPY_ENDING)
    }

    /// Whether `contents` are those that the file was written with.
    pub(crate) fn matches(self, contents: &[u8]) -> bool {
        crc32c(contents) == self.checksum
    }
}

impl std::fmt::Display for FileName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{:05}-{:016x}-{:08x}.",
            self.sequence, self.random, self.checksum
        )?;
        if let FileKind::Data(schema_id) = self.kind {
            return write!(f, "s{schema_id}.parquet");
        }
        let known = ENDINGS.iter().find(|(kind, _)| *kind == self.kind);
        f.write_str(known.map_or("", |(_, ending)| ending))
    }
}
