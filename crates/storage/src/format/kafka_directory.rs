//! Recognises a log directory that Apache Kafka formatted or wrote.
//!
//! Ottla cannot use such a directory, because the topics that own its partitions are in Kafka's metadata log or in ZooKeeper.
//! Opening it would rename the partitions as strays and add files with which Kafka does not start. The check only reads.

use std::{
    fs,
    io::Read,
    path::{Path, PathBuf},
};

use super::{checkpoint, clean_shutdown, meta_properties};

const METADATA_LOG: &str = "__cluster_metadata-0";
const QUORUM_STATE: &str = "__cluster_metadata-0/quorum-state";

/// Files that only Kafka writes into a log directory.
const KAFKA_FILES: [&str; 4] = [
    "replication-offset-checkpoint",
    "bootstrap.checkpoint",
    ".kafka_cleanshutdown",
    "kafka_cleanshutdown",
];

/// The files that show that an Ottla broker has used a log directory. Every release leaves at least one of them.
const BROKER_FILES: [&str; 3] = [
    clean_shutdown::LAST_BOOT,
    clean_shutdown::MARKER,
    checkpoint::TOPIC_IDS,
];

/// The error for a log directory that belongs to Apache Kafka, which Ottla must not use.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} was written by Apache Kafka ({evidence}), and Ottla has left it untouched. Ottla cannot use Kafka's data in \
     place: give this node an empty directory or volume, and fill it with `ottla import kafka` \
     (docs/import-and-export.md)",
    dir.display()
)]
pub struct ApacheKafkaLogDirError {
    dir: PathBuf,
    evidence: String,
}

/// Fails if the directory belongs to Apache Kafka, or does not exist and would be created inside one that does. A
/// directory in which Ottla has run is accepted, because earlier releases ran in directories that Kafka's tool had
/// formatted.
pub fn check(dir: &Path) -> Result<(), ApacheKafkaLogDirError> {
    let mut ancestors = dir.ancestors().map(|dir| {
        if dir.as_os_str().is_empty() {
            Path::new(".")
        } else {
            dir
        }
    });
    let Some(dir) = ancestors.find(|dir| dir.exists()) else {
        return Ok(());
    };
    let controller_has_run = head(&dir.join(QUORUM_STATE)).contains("\"format_version\"")
        || dir.join(METADATA_LOG).join("backup-quorum-state").exists();
    if controller_has_run || broker_has_run(dir) {
        return Ok(());
    }
    evidence(dir).map_or(Ok(()), |evidence| {
        let dir = dir.to_owned();
        Err(ApacheKafkaLogDirError { dir, evidence })
    })
}

/// Whether an Ottla broker has used the directory.
pub fn broker_has_run(dir: &Path) -> bool {
    BROKER_FILES.iter().any(|name| dir.join(name).exists())
}

fn evidence(dir: &Path) -> Option<String> {
    let identity = head(&dir.join(meta_properties::FILE_NAME));
    if identity.lines().any(|line| line.starts_with("broker.id=")) {
        return Some("its meta.properties is that of a broker in ZooKeeper mode".to_owned());
    }
    if let Some(name) = KAFKA_FILES.iter().find(|name| dir.join(name).is_file()) {
        return Some(format!("it contains {name}"));
    }
    if head(&dir.join(QUORUM_STATE)).contains("\"data_version\"") {
        return Some(format!("it contains Kafka's {QUORUM_STATE}"));
    }
    let mut entries = fs::read_dir(dir.join(METADATA_LOG))
        .into_iter()
        .flatten()
        .flatten();
    if entries.any(|entry| {
        entry
            .path()
            .extension()
            .is_some_and(|extension| extension == "checkpoint")
    }) {
        return Some(format!("{METADATA_LOG} contains a KRaft snapshot"));
    }
    let is_from_java = identity.lines().any(is_java_timestamp);
    is_from_java.then(|| "its meta.properties is from kafka-storage".to_owned())
}

/// Whether this is the comment with which Java begins a properties file, such as `#Sat Nov 21 09:00:00 UTC 2026`.
fn is_java_timestamp(line: &str) -> bool {
    let words: Vec<&str> = line.split(' ').collect();
    matches!(words[..], [day, _, _, time, _, year]
        if day.len() == 4 && day.starts_with('#') && time.split(':').count() == 3 && year.parse::<u16>().is_ok())
}

/// The beginning of a file. It is empty if the file cannot be read, which opening the directory then reports.
fn head(path: &Path) -> String {
    let mut bytes = Vec::new();
    let _ = fs::File::open(path).and_then(|file| file.take(4096).read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: (&str, &str) = (
        "meta.properties",
        "version=1\nnode.id=1\ndirectory.id=AAAAAAAAAAAAAAAAAAAAAQ\n",
    );
    const FORMATTED_BY_KAFKA: (&str, &str) = (
        "meta.properties",
        "#\n#Sat Nov 21 09:00:00 UTC 2026\nnode.id=1\nversion=1\n",
    );

    fn directory(files: &[(&str, &str)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("temp dir");
        fs::create_dir(dir.path().join(METADATA_LOG)).expect("created");
        for (name, text) in files {
            fs::write(dir.path().join(name), text).expect("written");
        }
        dir
    }

    #[test]
    fn every_kind_of_kafka_directory_is_recognised() {
        for files in [
            &[FORMATTED_BY_KAFKA][..],
            &[("meta.properties", "version=0\nbroker.id=1\n")],
            &[("replication-offset-checkpoint", "0\n0\n")],
            &[OURS, ("bootstrap.checkpoint", "")],
            &[OURS, (QUORUM_STATE, r#"{"leaderId":1,"data_version":1}"#)],
            &[
                OURS,
                (
                    "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint",
                    "",
                ),
            ],
        ] {
            let dir = directory(files);
            for path in [dir.path().to_owned(), dir.path().join("new/logs")] {
                let error = check(&path).expect_err(files[0].1).to_string();
                assert!(
                    error.contains("Apache Kafka") && error.contains("untouched"),
                    "{error}"
                );
            }
        }
    }

    #[test]
    fn directories_in_which_ottla_has_run_are_accepted() {
        let bootstrap = ("bootstrap.checkpoint", "");
        for files in [
            &[][..],
            &[OURS],
            &[("meta.properties", "# moved from disk 3 on Monday\nversion=1\n")],
            &[FORMATTED_BY_KAFKA, bootstrap, ("last-boot", "")],
            &[
                FORMATTED_BY_KAFKA,
                bootstrap,
                (QUORUM_STATE, r#"{"format_version":2}"#),
            ],
        ] {
            check(directory(files).path()).expect("Ottla's");
        }
    }
}
