//! The names of the directories in a log directory.
//!
//! - `orders-3` is partition 3 of topic `orders`.
//! - `orders-3.<id>-future` replaces the partition's log in another log directory once it has caught up.
//! - `orders-3.<id>-delete` is waiting for removal.
//! - `orders-3.<id>-stray` is a stray replica.
//! - `orders-3.<id>-new` is being created.
//!
//! The kinds cannot be confused, because a suffixed name ends in a word and a partition's name ends in a number.

use std::path::{Path, PathBuf};

use protocol::{PartitionIndex, TopicName};
use uuid::Uuid;

use crate::format::checkpoint::PartitionName;

/// The longest file name that Linux file systems take, in bytes.
const NAME_MAX: usize = 255;
/// The name of the metadata log's directory. Only the controller opens it, even in a log directory that it shares with
/// a broker.
const METADATA_PARTITION: &str = "__cluster_metadata-0";

/// The suffix on a partition directory's name, which marks it as deleted, stray, new or future.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirectorySuffix {
    /// The replica is deleted and waits for its removal.
    Delete,
    /// A replica that the metadata does not assign to this broker (a stray). It is kept until its topic is deleted or
    /// the metadata assigns it again.
    Stray,
    /// The directory is still being created.
    New,
    /// A future log, which will replace the replica in another log directory.
    Future,
}

impl DirectorySuffix {
    const ALL: [Self; 4] = [Self::Delete, Self::Stray, Self::New, Self::Future];

    const fn text(self) -> &'static str {
        match self {
            Self::Delete => "-delete",
            Self::Stray => "-stray",
            Self::New => "-new",
            Self::Future => "-future",
        }
    }
}

/// The kind of an entry in a log directory, derived from its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LogDirEntry {
    Partition(PartitionName),
    Suffixed(DirectorySuffix),
    /// Anything that is not a partition directory: checkpoint and identity files, the metadata log and unknown entries.
    Other,
}

impl LogDirEntry {
    pub(super) fn of(name: &str) -> Self {
        if name == METADATA_PARTITION {
            return Self::Other;
        }
        if let Some(partition) = parse_partition(name) {
            return Self::Partition(partition);
        }
        let suffixed = |suffix: &DirectorySuffix| name.ends_with(suffix.text()) && name.contains('.');
        DirectorySuffix::ALL
            .into_iter()
            .find(suffixed)
            .map_or(Self::Other, Self::Suffixed)
    }
}

fn parse_partition(name: &str) -> Option<PartitionName> {
    let (topic, digits) = name.rsplit_once('-')?;
    let index: i32 = digits.parse().ok()?;
    // "007" and "+7" parse too, but no partition is called that.
    let partition = PartitionIndex(index);
    (index >= 0 && digits == index.to_string())
        .then(|| Some((TopicName::new(topic).ok()?, partition)))
        .flatten()
}

/// The partition that a future directory of this name belongs to.
pub(super) fn parse_future(name: &str) -> Option<PartitionName> {
    parse_suffixed(name, DirectorySuffix::Future)
}

/// Parses a name that [`suffixed_dir`] generated. Returns `None` if it is not one, or if it may have been shortened to
/// fit.
pub(super) fn parse_suffixed(name: &str, suffix: DirectorySuffix) -> Option<PartitionName> {
    let (partition, _) = name.strip_suffix(suffix.text())?.rsplit_once('.')?;
    (name.len() < NAME_MAX || suffix == DirectorySuffix::Future)
        .then(|| parse_partition(partition))
        .flatten()
}

/// The name to which a stray replica's directory is renamed while it waits for its removal.
pub(super) fn as_deleted(stray: &str) -> String {
    let stem = stray.strip_suffix(DirectorySuffix::Stray.text()).unwrap_or(stray);
    let (partition, id) = stem.rsplit_once('.').unwrap_or((stem, ""));
    let tail = format!(".{id}{}", DirectorySuffix::Delete.text());
    let mut partition = partition.to_owned();
    while partition.len() + tail.len() > NAME_MAX && partition.pop().is_some() {}
    partition + &tail
}

/// Whether `name` is the possibly shortened name that [`suffixed_dir`] generates for the partition.
pub(super) fn is_suffixed_of(name: &str, (topic, partition): &PartitionName) -> bool {
    let full = format!("{topic}-{partition}");
    let of = |suffix: &DirectorySuffix| {
        let stem = name.strip_suffix(suffix.text())?.rsplit_once('.')?.0;
        Some(stem == full || (name.len() == NAME_MAX && full.starts_with(stem)))
    };
    DirectorySuffix::ALL.iter().any(|suffix| of(suffix) == Some(true))
}

/// Whether the name of the partition's future directory fits without truncation, so that it can be parsed back.
pub(super) fn may_have_future((topic, partition): &PartitionName) -> bool {
    let id_len = Uuid::nil().simple().to_string().len();
    let tail_len = ".".len() + id_len + DirectorySuffix::Future.text().len();
    format!("{topic}-{partition}").len() + tail_len <= NAME_MAX
}

/// The directory of a partition within its log directory.
pub(super) fn partition_dir(log_dir: &Path, (topic, partition): &PartitionName) -> PathBuf {
    log_dir.join(format!("{topic}-{partition}"))
}

/// Generates a unique name for the partition's directory with `suffix`. A long topic name is truncated to fit.
pub(super) fn suffixed_dir(
    log_dir: &Path,
    (topic, partition): &PartitionName,
    suffix: DirectorySuffix,
) -> PathBuf {
    let tail = format!(".{}{}", Uuid::new_v4().simple(), suffix.text());
    let mut name = format!("{topic}-{partition}");
    name.truncate(NAME_MAX - tail.len());
    log_dir.join(name + &tail)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(topic: &str, index: i32) -> PartitionName {
        (TopicName::new(topic).expect("valid"), PartitionIndex(index))
    }

    #[test]
    fn directory_names_are_classified() {
        for (topic, index) in [
            ("orders", 0),
            ("a.b-1_c", 12),
            ("x-delete", 0),
            ("a.b-stray", i32::MAX),
        ] {
            let path = partition_dir(Path::new(""), &partition(topic, index));
            let name = path.to_str().expect("ASCII");
            assert_eq!(
                LogDirEntry::of(name),
                LogDirEntry::Partition(partition(topic, index))
            );
        }
        for name in [
            "__cluster_metadata-0",
            "meta.properties",
            "orders",
            "orders-",
            "orders-007",
            "orders-+7",
            "a b-0",
            "..-0",
            "-0",
            "orders-99999999999",
            "hints",
            "",
        ] {
            assert_eq!(LogDirEntry::of(name), LogDirEntry::Other, "{name}");
        }
    }

    #[test]
    fn suffixed_names_fit_and_are_unique() {
        let longest = partition(&"x".repeat(249), 12345);
        for suffix in DirectorySuffix::ALL {
            let path = suffixed_dir(Path::new(""), &longest, suffix);
            let name = path.to_str().expect("ASCII");
            assert!(name.len() <= NAME_MAX);
            assert_eq!(LogDirEntry::of(name), LogDirEntry::Suffixed(suffix));
            assert_ne!(path, suffixed_dir(Path::new(""), &longest, suffix));
            assert!(is_suffixed_of(name, &longest));
            let short = suffixed_dir(Path::new(""), &partition("a", 1), suffix);
            let short = short.to_str().expect("ASCII");
            assert!(is_suffixed_of(short, &partition("a", 1)));
            assert!(!is_suffixed_of(short, &partition("a", 11)) && !is_suffixed_of(short, &longest));
        }
    }

    #[test]
    fn a_deleted_stray_keeps_its_partition_name() {
        let short = partition("a.b", 3);
        let path = suffixed_dir(Path::new(""), &short, DirectorySuffix::Stray);
        let name = path.to_str().expect("ASCII");
        assert_eq!(parse_suffixed(name, DirectorySuffix::Stray), Some(short.clone()));
        let deleted = as_deleted(name);
        assert_eq!(
            LogDirEntry::of(&deleted),
            LogDirEntry::Suffixed(DirectorySuffix::Delete)
        );
        assert!(is_suffixed_of(&deleted, &short));
        // When it is truncated to fit, the name may look like another partition's.
        let long = partition(&format!("{}-12345678", "x".repeat(208)), 1);
        let path = suffixed_dir(Path::new(""), &long, DirectorySuffix::Stray);
        let name = path.to_str().expect("ASCII");
        assert_eq!(parse_suffixed(name, DirectorySuffix::Stray), None);
        let deleted = as_deleted(name);
        assert!(deleted.len() <= NAME_MAX && is_suffixed_of(&deleted, &long));
    }

    #[test]
    fn a_future_directory_needs_a_name_that_can_be_parsed_back() {
        let dotted = partition("a.b-1", 7);
        let path = suffixed_dir(Path::new(""), &dotted, DirectorySuffix::Future);
        assert_eq!(parse_future(path.to_str().expect("ASCII")), Some(dotted));
        for name in ["a-0", "a-0-future", "a-x.0123-future", "a-0.0123-delete"] {
            assert_eq!(parse_future(name), None, "{name}");
        }
        // 255 bytes less ".", 32 of the id and "-future".
        for (len, may) in [(213, true), (214, false), (249, false)] {
            let name = partition(&"x".repeat(len), 0);
            assert_eq!(may_have_future(&name), may, "{len}");
            let path = suffixed_dir(Path::new(""), &name, DirectorySuffix::Future);
            let parsed = parse_future(path.to_str().expect("ASCII"));
            assert_eq!(parsed.as_ref() == Some(&name), may);
        }
    }
}
