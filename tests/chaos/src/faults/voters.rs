//! Replaces controllers that have lost their disks, while the cluster is serving and other nodes are killed.

use std::thread;

use crate::cluster::Cluster;

/// Wipes and replaces a controller, and runs `meanwhile` concurrently.
pub(super) fn replace_controller(
    cluster: &mut Cluster,
    controller: u32,
    meanwhile: impl FnOnce(&mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let lost = cluster.controller(controller);
    lost.kill()?;
    lost.wipe()?;
    let (id, address) = (lost.id.to_string(), lost.address.to_string());
    cluster.format_newcomer(&cluster.controllers()[controller as usize - 1])?;
    cluster.controller(controller).start()?;
    let tool = cluster.tool();
    thread::scope(|scope| {
        // If a response is lost, only the second step may remain, or nothing at all.
        let replaced = scope.spawn(|| {
            tool.insist_on_any(&[
                &["quorum", "replace", &id, &address],
                &["quorum", "add", &address],
            ])
        });
        meanwhile(cluster)?;
        replaced.join().expect("it does not panic")
    })
}
