//! Compares the brokers with those of the last renewal. While its original is stopped, nothing else reveals a clone.

use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

use metadata::{BrokerRegistration, ClusterImage};
use protocol::BrokerId;
use protocol::checksum::crc32c;
use protocol::grpc::v1::{TierBrokerDisk, TierOwner};
use storage::LogManager;

/// How a broker relates to the last renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Continuity {
    Same,
    /// It was rebooted, or runs on a snapshot of its volume. The two look alike.
    Rebooted,
    /// It has other addresses, or runs on a copy of its files.
    Moved,
}

/// Identifies one of this broker's log directories. Blocking.
pub(crate) fn identify_disk(logs: &LogManager) -> TierBrokerDisk {
    let Some((id, Ok(found))) = logs.lowest_directory().map(|(id, path)| (id, path.metadata())) else {
        return TierBrokerDisk::default();
    };
    let created = found
        .created()
        .ok()
        .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    // Without a boot id, every start counts as a reboot.
    let boot = storage::os::raw_boot_id().unwrap_or_else(|| rand::random::<u64>().to_string());
    TierBrokerDisk {
        directory: hash(&id.to_string()),
        inode: hash(&format!(
            "{} {}",
            found.ino(),
            created.unwrap_or_default().as_nanos()
        )),
        mount: hash(&format!("{boot} {}", found.dev())),
        ..TierBrokerDisk::default()
    }
}

fn hash(text: &str) -> u32 {
    crc32c(text.as_bytes())
}

/// The hashes of a broker's addresses.
pub(super) fn addresses(broker: &BrokerRegistration) -> Vec<u32> {
    let advertised = broker
        .endpoints
        .first()
        .map(|first| format!("{}:{}", first.host, first.port));
    let all = advertised.iter().chain([&broker.internal_address]);
    all.map(|address| hash(address)).collect()
}

pub(super) fn compare(before: TierBrokerDisk, now: TierBrokerDisk) -> Continuity {
    if before.directory == now.directory && before.inode != now.inode {
        Continuity::Moved
    } else if before.mount == now.mount {
        Continuity::Same
    } else {
        Continuity::Rebooted
    }
}

fn has_new_addresses(owner: &TierOwner, broker: &BrokerRegistration) -> bool {
    !addresses(broker)
        .iter()
        .any(|address| owner.addresses.contains(address))
}

/// It is `None` until a restarted broker has reported its disk.
fn of_broker(image: &ClusterImage, broker: &BrokerRegistration) -> Option<Continuity> {
    let Some(owner) = &image.tiering.state.owner else {
        return Some(Continuity::Same);
    };
    if has_new_addresses(owner, broker) {
        return Some(Continuity::Moved);
    }
    of_disk(image, owner, broker)
}

/// Like [`of_broker`], without regard to the addresses.
fn of_disk(image: &ClusterImage, owner: &TierOwner, broker: &BrokerRegistration) -> Option<Continuity> {
    let disks = [&owner.disks, &image.tiering.state.disks]
        .map(|disks| disks.iter().find(|disk| disk.broker_id == broker.id.get()));
    match disks {
        [Some(before), Some(now)] => (now.broker_epoch == broker.epoch.get()).then(|| compare(*before, *now)),
        _ => Some(Continuity::Same),
    }
}

/// Whether the metadata still has the disk of a live broker's previous process.
pub(super) fn awaits_disk_report(image: &ClusterImage) -> bool {
    image.tiering.state.disks.iter().any(|disk| {
        let broker = image.brokers.get(&BrokerId(disk.broker_id));
        broker.is_some_and(|broker| !broker.fenced && broker.epoch.get() != disk.broker_epoch)
    })
}

/// The continuity of the live broker that has changed least.
pub(super) fn continuity(image: &ClusterImage) -> Continuity {
    let known = image.live_brokers().filter_map(|broker| of_broker(image, broker));
    known.min().unwrap_or(Continuity::Same)
}

/// Whether the whole cluster has been moved or cloned.
pub(super) fn has_moved(image: &ClusterImage) -> bool {
    continuity(image) == Continuity::Moved
}

/// Whether the cluster has moved, and a broker runs on copied files at new addresses. No reboot or rolling update does that.
pub(super) fn is_copy(image: &ClusterImage) -> bool {
    let Some(owner) = &image.tiering.state.owner else {
        return false;
    };
    has_moved(image)
        && image.live_brokers().any(|broker| {
            has_new_addresses(owner, broker) && of_disk(image, owner, broker) == Some(Continuity::Moved)
        })
}

/// The broker that renews the ownership, writes the backup and purges deleted topics. Unchanged brokers come first, so that a
/// clone renews nothing until the registrations of the original's brokers have expired.
pub(crate) fn housekeeper(image: &ClusterImage) -> Option<BrokerId> {
    let ready = image
        .live_brokers()
        .filter(|broker| image.can_use_store(broker.id));
    let first = ready
        .filter_map(|broker| Some((of_broker(image, broker)?, broker.id)))
        .min();
    first.map(|(_, id)| id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_files_are_recognised_and_a_new_disk_is_no_copy() {
        let disk = |(directory, inode, mount)| TierBrokerDisk {
            directory,
            inode,
            mount,
            ..TierBrokerDisk::default()
        };
        let found =
            [(1, 1, 1), (1, 2, 1), (1, 1, 2), (2, 2, 1)].map(|now| compare(disk((1, 1, 1)), disk(now)));
        assert_eq!(
            found,
            [
                Continuity::Same,
                Continuity::Moved,
                Continuity::Rebooted,
                Continuity::Same
            ]
        );
    }
}
