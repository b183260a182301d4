//! Stores each profile as `NAME.json` in the user's configuration directory.

use std::{env, fs, io::ErrorKind, path::PathBuf};

use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};

/// The file with the name of the default profile.
const DEFAULT_FILE: &str = "default";

/// The defaults that a profile gives to the connection options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ConnectionProfile {
    pub(super) bootstrap_server: Option<String>,
    /// An absolute path.
    pub(super) command_config: Option<String>,
    /// Omitted if unset, because older releases reject unknown fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) partitioner: Option<String>,
}

/// Ottla's directory within the user's configuration directory.
pub(crate) fn config_directory() -> Option<PathBuf> {
    let variable = |name| {
        env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let base = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    Some(base?.join("ottla"))
}

/// The directory of a user's profiles.
#[derive(Debug)]
pub(super) struct ProfileStore {
    directory: PathBuf,
}

impl ProfileStore {
    pub(super) fn of_user() -> anyhow::Result<Self> {
        let base = config_directory()
            .context("profiles need a configuration directory: set HOME or XDG_CONFIG_HOME")?;
        Ok(Self {
            directory: base.join("profiles"),
        })
    }

    /// The profiles' names, in alphabetical order.
    pub(super) fn names(&self) -> anyhow::Result<Vec<String>> {
        let entries = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.with_context(|| format!("cannot read {}", self.directory.display()))?,
        };
        let mut names = Vec::new();
        for entry in entries {
            let file = entry?.file_name();
            let name = file.to_str().and_then(|file| file.strip_suffix(".json"));
            names.extend(name.filter(|name| is_valid_name(name)).map(str::to_owned));
        }
        names.sort();
        Ok(names)
    }

    pub(super) fn read(&self, name: &str) -> anyhow::Result<ConnectionProfile> {
        let path = self.existing_path(name)?;
        let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        serde_json::from_str(text.trim_start_matches('\u{feff}')).with_context(|| {
            format!(
                "{} is not a profile; replace it with `ottla profiles set {name}`",
                path.display()
            )
        })
    }

    pub(super) fn write(&self, name: &str, profile: &ConnectionProfile) -> anyhow::Result<()> {
        let path = self.path(name)?;
        if path.exists()
            && let Some(other) = self.other_spelling(name)?
        {
            bail!(
                "the profile {name} would replace {other}, because the file system ignores case; choose another name"
            );
        }
        // A command that runs at the same time must not read a partial file.
        let temporary = path.with_extension(format!("{}.tmp", std::process::id()));
        let text = serde_json::to_string_pretty(profile)? + "\n";
        fs::create_dir_all(&self.directory)
            .and_then(|()| fs::write(&temporary, text))
            .and_then(|()| fs::rename(&temporary, &path))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    pub(super) fn delete(&self, name: &str) -> anyhow::Result<()> {
        let path = self.existing_path(name)?;
        if self.default_name()?.as_deref() == Some(name) {
            self.set_default(None)?;
        }
        fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))
    }

    /// If no profile has exactly this name, the one whose name differs only in case.
    fn other_spelling(&self, name: &str) -> anyhow::Result<Option<String>> {
        let names = self.names()?;
        let is_listed = names.iter().any(|listed| listed == name);
        Ok(names
            .into_iter()
            .find(|listed| !is_listed && listed.eq_ignore_ascii_case(name)))
    }

    /// The profile that `ottla profiles use` has chosen.
    pub(super) fn default_name(&self) -> anyhow::Result<Option<String>> {
        let path = self.directory.join(DEFAULT_FILE);
        if !path.exists() {
            return Ok(None);
        }
        let name = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(Some(name.trim().to_owned()))
    }

    pub(super) fn set_default(&self, name: Option<&str>) -> anyhow::Result<()> {
        let path = self.directory.join(DEFAULT_FILE);
        let changed = match name {
            Some(name) => {
                self.existing_path(name)?;
                fs::write(&path, name)
            }
            None if path.exists() => fs::remove_file(&path),
            None => Ok(()),
        };
        changed.with_context(|| format!("cannot change {}", path.display()))
    }

    pub(super) fn path(&self, name: &str) -> anyhow::Result<PathBuf> {
        ensure!(
            is_valid_name(name),
            "{name:?} is not a profile name: use 1 to 64 letters, digits, - and _"
        );
        Ok(self.directory.join(format!("{name}.json")))
    }

    fn existing_path(&self, name: &str) -> anyhow::Result<PathBuf> {
        let path = self.path(name)?;
        if matches!(path.try_exists(), Ok(false)) || matches!(self.other_spelling(name), Ok(Some(_))) {
            match self.names()?.join(", ") {
                known if known.is_empty() => {
                    bail!("there is no profile {name}: create it with `ottla profiles set {name}`")
                }
                known => bail!("there is no profile {name}; the profiles are {known}"),
            }
        }
        Ok(path)
    }
}

fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=64).contains(&name.len()) && name.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profiles_are_written_listed_and_deleted() {
        let home = tempfile::tempdir().expect("temp dir");
        let store = ProfileStore {
            directory: home.path().join("profiles"),
        };
        let profile = ConnectionProfile {
            bootstrap_server: Some("a:1".to_owned()),
            command_config: None,
            partitioner: None,
        };
        assert!(store.names().expect("no directory yet").is_empty());
        for name in ["test", "prod"] {
            store.write(name, &profile).expect("written");
        }
        assert_eq!(store.read("prod").expect("read"), profile);
        let error = store.read("prd").expect_err("unknown").to_string();
        assert!(error.ends_with("the profiles are prod, test"), "{error}");
        store.write("../prod", &profile).expect_err("not a name");
        store.delete("PROD").expect_err("another name");
        store.delete("test").expect("deleted");
        assert_eq!(store.names().expect("listed"), ["prod"]);
    }
}
