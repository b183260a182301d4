//! The free space and the speed of the log directories.

use protocol::{DirectoryId, TopicPartition};

use super::{DirectorySpace, LogManager, describe::space_of, directory::DataDirectory};
use crate::fs::volume::{DirectoryTotals, DirectoryVolumeLoads, Volume};

impl LogManager {
    /// Sets the disk reserve of every log directory: the free bytes below which produce requests are rejected. `None`
    /// derives it from the size of the disk.
    pub fn set_disk_reserve(&self, reserve: Option<u64>) {
        for home in &self.directories {
            home.health().set_reserve(reserve);
        }
    }

    /// Measures the free disk space of the log directories.
    pub(super) fn look_for_room(&self) {
        for home in &self.directories {
            // If this fails, other checks take the directory offline.
            if let Ok(found) = space_of(home) {
                home.health().found_space(found);
            }
        }
    }

    /// Ids of the log directories that have no room for clients' records.
    pub fn full_directories(&self) -> Vec<DirectoryId> {
        let is_full = |home: &&DataDirectory| !home.is_offline() && home.health().full().is_some();
        self.directories
            .iter()
            .filter(is_full)
            .map(DataDirectory::id)
            .collect()
    }

    /// The space of each online log directory at its last check. The usable bytes exclude the disk reserve, which is
    /// kept free by rejecting produce requests. Not blocking.
    pub fn space_above_reserve(&self) -> Vec<(DirectoryId, DirectorySpace)> {
        let online = self.directories.iter().filter(|home| !home.is_offline());
        let space = online.filter_map(|home| {
            let space = DirectorySpace {
                total_bytes: home.health().total_bytes()?,
                usable_bytes: home.health().spare_bytes(),
            };
            Some((home.id(), space))
        });
        space.collect()
    }

    /// The syncs and reads of each online log directory. Not blocking.
    pub fn sync_totals(&self) -> Vec<(DirectoryId, DirectoryTotals)> {
        let online = self.directories.iter().filter(|home| !home.is_offline());
        online
            .map(|home| {
                let limiter = &home.health().write_limiter;
                let totals = DirectoryTotals {
                    logs: limiter.logs_volume().totals(),
                    journal: limiter.journal_volume().map(Volume::totals),
                    writes: limiter.status(),
                };
                (home.id(), totals)
            })
            .collect()
    }

    /// Shows whether the volumes of an online log directory are at their limits. Not blocking.
    pub fn volume_loads(&self, directory: DirectoryId) -> Option<DirectoryVolumeLoads> {
        let limiter = &self.directories[self.online(directory)?].health().write_limiter;
        Some(DirectoryVolumeLoads {
            logs: limiter.logs_volume().load(),
            journal: limiter.journal_volume().map(Volume::load),
        })
    }

    /// The online directory with the lowest id, and its path. Not blocking.
    pub fn lowest_directory(&self) -> Option<(DirectoryId, &std::path::Path)> {
        let online = self.directories.iter().filter(|home| !home.is_offline());
        online
            .map(|home| (home.id(), home.path()))
            .min_by_key(|&(id, _)| id)
    }

    /// The device id of the directory's file system. Directories with the same id share their space. Not blocking.
    pub fn device_of(&self, directory: DirectoryId) -> Option<u64> {
        self.directories[self.online(directory)?].device
    }

    /// Whether a partition's log can move to the directory without using its reserved space, given the moves that are
    /// already in progress.
    pub fn has_room_for(&self, partition: TopicPartition, to: DirectoryId) -> bool {
        let Some(directory) = self.online(to) else {
            return false;
        };
        let replicas = self.replicas.read();
        let size = |partition| {
            replicas
                .hosted
                .get(&partition)
                .map_or(0, |hosted| hosted.log.size_bytes())
        };
        let coming = replicas
            .futures
            .iter()
            .filter(|(_, future)| future.directory == directory);
        let still_to_come: u64 = coming
            .filter(|(moving, _)| **moving != partition)
            .map(|(&moving, future)| size(moving).saturating_sub(future.log.size_bytes()))
            .sum();
        let needed = still_to_come.saturating_add(size(partition));
        self.directories[directory].health().fits_copy(needed)
    }
}
