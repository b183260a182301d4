//! The process that has started `ottla dev`.

use std::{fs, io::IsTerminal, thread, time::Duration};

use anyhow::ensure;
use rustix::process::{getppid, setsid};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Calls `on_exit` when the parent has exited, and fails if it already has. Call it before [`leave_session`].
pub(super) fn watch(on_exit: impl FnOnce() + Send + 'static) -> anyhow::Result<()> {
    let parent = getppid();
    ensure!(
        is_adopted() != Some(true),
        "the process that started this one has already exited: keep it running, or omit --exit-with-parent"
    );
    thread::spawn(move || {
        while getppid() == parent {
            thread::sleep(POLL_INTERVAL);
        }
        on_exit();
    });
    Ok(())
}

/// Keeps signals for a test's process group from this process, which must outlive the test to remove its data. A process
/// that reads from a terminal stays, so that Ctrl-C reaches it.
pub(super) fn leave_session() {
    if !std::io::stdin().is_terminal() {
        // It fails only for the leader of a process group, which is then not the test's group.
        let _ = setsid();
    }
}

/// A process inherits its session unless it leads one. A parent in another session is therefore init or a subreaper.
fn is_adopted() -> Option<bool> {
    let own = ProcessIds::read("self")?;
    let parent = ProcessIds::read(&own.parent)?;
    Some(own.session != own.process && own.session != parent.session)
}

/// They come from /proc, because rustix's `getsid` cannot return session 0, which is common in containers.
struct ProcessIds {
    process: String,
    parent: String,
    session: String,
}

impl ProcessIds {
    fn read(process: &str) -> Option<Self> {
        let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
        // The name in parentheses may contain anything. The state, parent, group and session follow it.
        let fields: Vec<_> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let [_, parent, _, session, ..] = fields[..] else {
            return None;
        };
        Some(Self {
            process: stat.split_once(' ')?.0.to_owned(),
            parent: parent.to_owned(),
            session: session.to_owned(),
        })
    }
}
