//! The file with the store settings that were set at runtime. Each of a node's directories has a copy, so the settings
//! outlast a disk.
//!
//! The first line is the SHA-256 of the rest, and the second is the generation. Each further line is `KEY VALUE`. The
//! hash and the values are in base64.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use security::Secret;
use sha2::{Digest, Sha256};

pub(super) const NAME: &str = "listener-stores";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SavedOverrides {
    /// Grows with each change, so that a directory that was offline does not bring back older settings.
    generation: u64,
    pub(super) values: BTreeMap<String, Secret>,
}

impl SavedOverrides {
    pub(super) fn followed_by(&self, values: BTreeMap<String, Secret>) -> Self {
        let generation = self.generation.saturating_add(1);
        Self { generation, values }
    }

    /// Reads the newest intact copy. Fails if there are only unusable ones, because the configured trust store may
    /// still have a CA that was removed.
    pub(super) fn read(directories: &[PathBuf]) -> Result<Self, String> {
        let (mut copies, mut fallback) = (Vec::new(), Ok(Self::default()));
        let paths = directories.iter().map(|directory| directory.join(NAME));
        for path in paths.filter(|path| path.exists()) {
            match fs::read_to_string(&path).map(|text| Self::parse(&text)) {
                Ok(Some(copy)) => copies.push(copy),
                Ok(None) => fallback = Err(format!("{} is damaged", path.display())),
                Err(error) => fallback = Err(format!("cannot read {}: {error}", path.display())),
            }
        }
        copies
            .into_iter()
            .max_by_key(|copy| copy.generation)
            .map_or(fallback, Ok)
    }

    /// Writes a copy to each formatted directory. Succeeds if at least one is durable.
    pub(super) fn write(&self, directories: &[PathBuf]) -> io::Result<()> {
        let mut lines = vec![self.generation.to_string()];
        lines.extend(
            self.values
                .iter()
                .map(|(key, value)| format!("{key} {}", BASE64.encode(value.expose()))),
        );
        let body = lines.join("\n");
        let text = format!("{}\n{body}", checksum(&body));
        let mut result = Err(io::Error::other("no directory is online"));
        for directory in directories
            .iter()
            .filter(|directory| directory.join("meta.properties").exists())
        {
            let written = write_private(directory, &text).inspect_err(|error| {
                tracing::warn!(directory = %directory.display(), %error, "cannot write a copy of {NAME}");
            });
            result = result.or(written);
        }
        result
    }

    fn parse(text: &str) -> Option<Self> {
        let (_, body) = text
            .split_once('\n')
            .filter(|(sum, body)| *sum == checksum(body))?;
        let mut lines = body.lines();
        let generation = lines.next()?.parse().ok()?;
        let values = lines.map(|line| {
            let (key, value) = line.rsplit_once(' ')?;
            let value = String::from_utf8(BASE64.decode(value).ok()?).ok()?;
            Some((key.to_owned(), Secret::new(value)))
        });
        let values = values.collect::<Option<_>>()?;
        Some(Self { generation, values })
    }
}

fn checksum(text: &str) -> String {
    BASE64.encode(Sha256::digest(text.as_bytes()))
}

/// Replaces the file atomically. Only its owner can read it, because it holds passwords.
fn write_private(directory: &Path, text: &str) -> io::Result<()> {
    let temporary = directory.join(format!("{NAME}.tmp"));
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, directory.join(NAME))?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_intact_copy_counts() {
        let disks = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
        let directories: Vec<_> = disks.iter().map(|disk| disk.path().to_owned()).collect();
        let first = SavedOverrides::read(&directories).expect("no copies");
        assert!(first.write(&directories).is_err(), "no directory is formatted");
        for directory in &directories {
            fs::write(directory.join("meta.properties"), "").expect("written");
        }
        first.write(&directories).expect("written");
        let second = first.followed_by([("key".to_owned(), Secret::new("two\nlines"))].into());
        second.write(&directories[..2]).expect("written");
        fs::write(directories[0].join(NAME), "damaged\n7").expect("written");
        assert_eq!(SavedOverrides::read(&directories), Ok(second));
        assert!(SavedOverrides::read(&directories[..1]).is_err());
    }
}
