//! The machine's user account and systemd units.

use std::net::{TcpStream, ToSocketAddrs};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use super::node_files::Role;
use crate::commands::file_writer::Owner;

/// How long to watch a node that does not listen yet. A broker with much data may take longer, which is no failure.
const START_TIME: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

fn output_of(program: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(program).args(arguments).output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    ensure!(
        output.status.success(),
        "`{program} {}` failed: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Asks `id`, because a static binary cannot load the system's name services.
pub(super) fn account(user: &str) -> anyhow::Result<Owner> {
    let number = |option| anyhow::Ok(output_of("id", &[option, "--", user])?.parse()?);
    let owner = number("-u").and_then(|user| {
        Ok(Owner {
            user,
            group: number("-g")?,
        })
    });
    let owner = owner
        .with_context(|| format!("cannot find the user {user}: install the package first, or pass --user"))?;
    let own = rustix::process::geteuid();
    ensure!(
        own.is_root() || own.as_raw() == owner.user,
        "run this command as root"
    );
    Ok(owner)
}

pub(super) fn check_systemd() -> anyhow::Result<()> {
    ensure!(
        Path::new("/run/systemd/system").is_dir(),
        "systemd does not run on this machine: pass --no-start, and start the nodes yourself"
    );
    Ok(())
}

/// Enables and starts a node's unit, and fails if the node stops before it listens at `host`. It does not wait for
/// readiness, which needs the other machines.
pub(super) fn start(role: Role, host: &str, restarts: bool) -> anyhow::Result<()> {
    let unit = format!("ottla-{}", role.name());
    output_of("systemctl", &["enable", &unit])?;
    output_of("systemctl", &[if restarts { "restart" } else { "start" }, &unit])?;
    let listens = |&(_, port): &(&str, u16)| {
        let mut addresses = (host, port).to_socket_addrs().into_iter().flatten();
        addresses.any(|address| TcpStream::connect_timeout(&address, POLL_INTERVAL).is_ok())
    };
    let deadline = Instant::now() + START_TIME;
    loop {
        std::thread::sleep(POLL_INTERVAL);
        let is_listening = role.listeners().iter().all(listens);
        let state = output_of("systemctl", &["show", "--value", "--property=ActiveState", &unit])?;
        ensure!(
            state == "active",
            "{unit} has stopped: read `journalctl -u {unit}`"
        );
        if is_listening || Instant::now() >= deadline {
            return Ok(());
        }
    }
}
