//! The profile that `ottla init` keeps for a cluster's administrator.

use std::path::Path;

use anyhow::{Context, ensure};

use super::store::{ConnectionProfile, ProfileStore};

/// A profile that takes everything from one client properties file.
#[derive(Debug)]
pub struct ProfileOfFile {
    store: ProfileStore,
    name: String,
    /// Absent if the profile exists already.
    new: Option<ConnectionProfile>,
}

impl ProfileOfFile {
    /// Fails if the name is taken, because commands that are meant for the cluster of `file` would go to another. A
    /// profile whose file is gone, as after moving its folder, is taken over.
    pub fn reserve(name: &str, file: &Path) -> anyhow::Result<Self> {
        let store = ProfileStore::of_user()?;
        store.path(name)?;
        let path = file
            .to_str()
            .with_context(|| format!("the path {} is not UTF-8", file.display()))?;
        let mut new = Some(ConnectionProfile {
            bootstrap_server: None,
            command_config: Some(path.to_owned()),
            partitioner: None,
        });
        if store.names()?.iter().any(|known| known == name) {
            match store.read(name)?.command_config.as_deref().map(Path::new) {
                Some(known) if known == file || known.canonicalize().is_ok_and(|known| known == file) => {
                    new = None;
                }
                known => ensure!(
                    known.is_some_and(|known| matches!(known.try_exists(), Ok(false))),
                    "the profile {name} exists for another cluster or folder. Give the folder another name, or run `ottla \
                     profiles delete {name}`"
                ),
            }
        }
        let name = name.to_owned();
        Ok(Self { store, name, new })
    }

    /// Stores the profile.
    pub fn save(self) -> anyhow::Result<()> {
        self.new
            .map_or(Ok(()), |profile| self.store.write(&self.name, &profile))
    }
}
