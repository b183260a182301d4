//! Controllers whose disks are gone for good are replaced while the cluster works, and others die.

use std::thread;

use crate::cluster::Cluster;

/// Does `meanwhile` beside it.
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
        // An answer may get lost: then the second step, or nothing, is left to be done.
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
