//! `ottla init` and `ottla setup`: make and repair a secured cluster without editing its files.
//!
//! `init` keeps the cluster's [`description`] in a folder on a workstation, and derives one [`bundle`] for each machine
//! from it. `setup` installs a bundle on its machine. Neither talks to the cluster. The nodes find each other through
//! `controller.quorum.bootstrap.servers`, and a controller on a new disk joins by itself.

mod bundle;
mod client_files;
mod description;
mod init;
mod mounts;
mod node_files;
mod properties_text;
mod services;
mod setup;

pub(super) use init::InitArgs;
pub(super) use setup::SetupArgs;

const CLIENT_PORT: u16 = 9092;
const INTERNAL_PORT: u16 = 19092;
const CONTROLLER_PORT: u16 = 19192;
/// The super user.
const ADMINISTRATOR: &str = "admin";
/// The common name in the scraper's certificate.
const SCRAPER: &str = "prometheus";
/// The way out of a wrong address in the first `init`. `--replace` is none, because no quorum is bootstrapped after it.
const IF_NEVER_RUN: &str = "If the cluster has never run, begin again instead: delete the folder, and run `ottla init` with the \
                            right addresses. On machines that are already set up, stop the nodes, empty their data \
                            directories, and pass --force to `ottla setup`";

/// The `host:port` of each host.
fn addresses<'a>(hosts: impl IntoIterator<Item = &'a String>, port: u16) -> Vec<String> {
    let address = |host: &String| transport::HostPort::new(host.as_str(), port).to_string();
    hosts.into_iter().map(address).collect()
}
