//! The files and volumes that container set-ups mount at paths that Kafka's images fixed.

use std::{
    fs,
    io::Read,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};

/// The largest password or PEM file that is read.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Where the Apache and Bitnami images look for a properties file.
const MOUNTED_PROPERTIES: [&str; 3] = [
    "/mnt/shared/config/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
];

/// A default log directory, with the mount points that make it a volume.
type DefaultLogDirVolume = (&'static str, &'static [&'static str]);

/// The volume that the image declares. It is mounted in every container, so it is only the last choice.
const IMAGE_VOLUME: &str = "/var/lib/kafka";
const CONFLUENT: DefaultLogDirVolume = ("/var/lib/kafka/data", &["/var/lib/kafka/data"]);
const BITNAMI: DefaultLogDirVolume = (
    "/bitnami/kafka/data",
    &["/bitnami/kafka/data", "/bitnami/kafka", "/bitnami"],
);
/// The default log directories of the Apache Kafka image. They are used only if they are mount points.
const APACHE: [&str; 2] = ["/tmp/kraft-combined-logs", "/tmp/kafka-logs"];

/// A read-only view of the container's file system.
#[derive(Clone, Debug, Default)]
pub(super) struct ContainerFileSystem {
    /// A directory that tests substitute for the file system root. Unset in production.
    root: Option<PathBuf>,
    mount_points: Vec<String>,
}

impl ContainerFileSystem {
    /// The file system of this process.
    pub(super) fn of_process() -> Self {
        Self {
            root: None,
            mount_points: crate::os::mount_points(),
        }
    }

    #[cfg(test)]
    pub(super) fn below(root: &Path, mount_points: &[&str]) -> Self {
        Self {
            root: Some(root.to_owned()),
            mount_points: mount_points.iter().map(|&point| point.to_owned()).collect(),
        }
    }

    fn path(&self, path: &str) -> PathBuf {
        match &self.root {
            Some(root) => root.join(path.trim_start_matches('/')),
            None => Path::new(path).to_owned(),
        }
    }

    pub(super) fn exists(&self, path: &str) -> bool {
        self.path(path).exists()
    }

    /// Reads a small text file.
    pub(super) fn read(&self, path: &str) -> anyhow::Result<String> {
        let mut text = String::new();
        fs::File::open(self.path(path))
            .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_string(&mut text))
            .with_context(|| format!("cannot read {path}"))?;
        ensure!(text.len() as u64 <= MAX_FILE_BYTES, "{path} is larger than 1 MiB");
        Ok(text)
    }

    /// The properties file that is mounted into the container, if any.
    pub(super) fn mounted_properties(&self) -> Option<PathBuf> {
        let found = MOUNTED_PROPERTIES.into_iter().find(|path| self.exists(path));
        found.map(|path| self.path(path))
    }

    /// Chooses the log directory for a container that configures none. A directory with existing data is preferred, and
    /// then a mounted volume, because variables are often copied between images, and records outside a volume are lost
    /// with the container.
    pub(super) fn default_log_dir(&self, is_bitnami: bool) -> &'static str {
        let volumes = if is_bitnami {
            [BITNAMI, CONFLUENT]
        } else {
            [CONFLUENT, BITNAMI]
        };
        let is_mounted = |point: &&str| self.mount_points.iter().any(|mounted| mounted == point);
        let mounted = volumes.iter().filter(|(_, points)| points.iter().any(is_mounted));
        let mounted: Vec<&str> = mounted
            .map(|(dir, _)| *dir)
            .chain(APACHE.into_iter().filter(is_mounted))
            .chain(is_mounted(&IMAGE_VOLUME).then_some(CONFLUENT.0))
            .collect();
        let mut all = mounted.iter().copied().chain(volumes.map(|(dir, _)| dir));
        all.find(|dir| self.exists(&format!("{dir}/meta.properties")))
            .or_else(|| mounted.first().copied())
            .unwrap_or(volumes[0].0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_directory_follows_data_then_volumes_then_the_image_family() {
        let root = tempfile::tempdir().expect("temp dir");
        let dir = |mounts: &[&str], is_bitnami| {
            ContainerFileSystem::below(root.path(), mounts).default_log_dir(is_bitnami)
        };
        assert_eq!(dir(&["/", "/tmp"], false), "/var/lib/kafka/data");
        assert_eq!(dir(&["/"], true), "/bitnami/kafka/data");
        assert_eq!(dir(&["/bitnami"], false), "/bitnami/kafka/data");
        assert_eq!(dir(&["/var/lib/kafka/data"], true), "/var/lib/kafka/data");
        assert_eq!(dir(&["/tmp/kafka-logs"], false), "/tmp/kafka-logs");
        assert_eq!(dir(&[IMAGE_VOLUME], true), "/var/lib/kafka/data");
        assert_eq!(dir(&[IMAGE_VOLUME, "/bitnami"], false), "/bitnami/kafka/data");
        assert_eq!(dir(&[IMAGE_VOLUME, "/tmp/kafka-logs"], false), "/tmp/kafka-logs");
        let data = root.path().join("bitnami/kafka/data");
        fs::create_dir_all(&data).expect("created");
        fs::write(data.join("meta.properties"), "").expect("written");
        assert_eq!(dir(&["/var/lib/kafka/data"], false), "/bitnami/kafka/data");
    }
}
