//! The names of a partition's objects: `DIRECTORY/PARTITION/SEQUENCE-EPOCH-RANDOM.KIND`.
//!
//! `SEQUENCE` is that of the manifest for which the object was written. Once a manifest with that number or a higher one
//! is committed, an object that it does not name can never be published.

use protocol::{LeaderEpoch, PartitionIndex};

/// The kinds of object in a partition's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ObjectKind {
    Segment,
    Page,
    Manifest,
}

impl ObjectKind {
    fn extension(self) -> &'static str {
        match self {
            Self::Segment => "segment",
            Self::Page => "page",
            Self::Manifest => "manifest",
        }
    }
}

/// The last part of an object's key. No name is used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ObjectName {
    pub(crate) kind: ObjectKind,
    pub(crate) sequence: u64,
    pub(crate) epoch: LeaderEpoch,
    random: u64,
}

/// The directory of a partition's objects in a topic's directory.
pub(crate) fn partition_directory(directory: &str, partition: PartitionIndex) -> String {
    format!("{directory}/{partition}")
}

impl ObjectName {
    pub(crate) fn new(kind: ObjectKind, sequence: u64, epoch: LeaderEpoch) -> Self {
        Self {
            kind,
            sequence,
            epoch,
            random: rand::random(),
        }
    }

    /// Parses the last part of `key`. Returns `None` unless it is exactly a name that Ottla writes.
    pub(crate) fn parse(key: &str) -> Option<Self> {
        let text = key.rsplit('/').next()?;
        let (numbers, extension) = text.split_once('.')?;
        let kinds = [ObjectKind::Segment, ObjectKind::Page, ObjectKind::Manifest];
        let mut numbers = numbers.split('-');
        let name = Self {
            kind: kinds.into_iter().find(|kind| kind.extension() == extension)?,
            sequence: numbers.next()?.parse().ok()?,
            epoch: LeaderEpoch(numbers.next()?.parse().ok()?),
            random: u64::from_str_radix(numbers.next()?, 16).ok()?,
        };
        (name.to_string() == text).then_some(name)
    }

    /// Like [`Self::parse`], for an object that must be directly in `directory`.
    pub(crate) fn parse_in(key: &str, directory: &str) -> Option<Self> {
        Self::parse(key).filter(|_| {
            key.rsplit_once('/')
                .is_some_and(|(parent, _)| parent == directory)
        })
    }
}

impl std::fmt::Display for ObjectName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            kind,
            sequence,
            epoch,
            random,
        } = self;
        write!(f, "{sequence:010}-{epoch}-{random:016x}.{}", kind.extension())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_names_are_recognised() {
        let name = ObjectName::new(ObjectKind::Page, 12, LeaderEpoch(3));
        assert_eq!(ObjectName::parse_in(&format!("a/0/{name}"), "a/0"), Some(name));
        for key in [
            format!("a/0/copy/{name}"),
            format!("a/0/{name}.bak"),
            format!("a/0/0{name}"),
            "a/0/1-2-3.page".into(),
        ] {
            assert_eq!(ObjectName::parse_in(&key, "a/0"), None, "{key}");
        }
    }
}
