//! A broker's separate disk for its journals, and the operator's mistakes with it.

use std::{cell::Cell, fs, path::Path, time::Duration};

use rand::rngs::StdRng;
use tokio::time::sleep;

use crate::{
    cluster::Node,
    damage::{Files, read_files, write_files},
    os::{DiskId, MachineId, kernel},
};

/// The broker that has a journal volume in every cluster.
pub(crate) const BROKER: i32 = 3;

pub(crate) struct JournalVolume {
    mount: String,
    /// The right disk, even while another is mounted.
    pub(crate) disk: Cell<DiskId>,
}

impl JournalVolume {
    pub(crate) fn new(machine: MachineId, node: &str) -> Self {
        let mount = format!("{node}-journal");
        let disk = Cell::new(kernel(|kernel| kernel.add_disk(machine, &mount)));
        Self { mount, disk }
    }

    pub(crate) fn of(node: &Node) -> &Self {
        node.journal_volume
            .as_ref()
            .expect("the broker has a journal volume")
    }

    pub(crate) fn dir(&self) -> String {
        format!("/{}/journals", self.mount)
    }

    pub(crate) fn setting(&self) -> String {
        format!("ottla.journal.dir={}\n", self.dir())
    }
}

/// Gives a stopped broker another disk with `files`. It is full, so that it gets no journal which [`mount_again`] would hide.
pub(crate) fn mount_other(node: &Node, files: &Files) {
    let disk = kernel(|kernel| kernel.add_disk(node.machine, &JournalVolume::of(node).mount));
    write_files(files).expect("the driver's disk operations succeed");
    kernel(|kernel| {
        kernel.disk(disk).sync_all();
        kernel.disk(disk).fill(Some(0));
    });
}

/// Makes an empty disk the right one.
pub(crate) fn replace(node: &Node) {
    let volume = JournalVolume::of(node);
    volume
        .disk
        .set(kernel(|kernel| kernel.add_disk(node.machine, &volume.mount)));
}

/// Restarts the broker with the right disk.
pub(crate) async fn mount_again(node: &Node, rng: &mut StdRng) {
    let (volume, _is_down) = (JournalVolume::of(node), node.kill(rng));
    kernel(|kernel| kernel.mount(&volume.mount, volume.disk.get()));
    // A log directory that did not need its journal has forgotten it. The operator removes the files, as the doctor advises.
    for path in read_files([volume.dir()])
        .keys()
        .filter(|path| path.extension() == Some("journal".as_ref()))
    {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let location = format!("{}.journal-location", &name[..8]);
        if !node
            .log_dirs()
            .iter()
            .any(|dir| Path::new(dir).join(&location).exists())
        {
            fs::remove_file(path).expect("the driver's disk operations succeed");
            kernel(|kernel| kernel.disk(volume.disk.get()).sync_all());
        }
    }
    // The service manager may not have seen yet that the node has stopped by itself.
    sleep(Duration::from_millis(200)).await;
}
