//! What only Linux has, and its portable form. See docs/macos.md.

use std::{
    fs, io,
    net::{SocketAddr, TcpStream},
    process::Command,
    time::Duration,
};

const USES_LINUX_CALLS: bool = cfg!(all(target_os = "linux", not(feature = "portable")));

/// Fails if another socket already accepts connections to the loopback `address`. Linux's `bind` does that itself. With
/// `SO_REUSEADDR`, macOS lets it succeed beside a listener on all interfaces, such as a port that Docker publishes.
pub(crate) fn check_port_is_free(address: SocketAddr) -> io::Result<()> {
    let must_probe = !USES_LINUX_CALLS && address.ip().is_loopback() && address.port() != 0;
    if must_probe && TcpStream::connect_timeout(&address, Duration::from_millis(100)).is_ok() {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    Ok(())
}

/// This process's resident memory. Blocking.
pub(crate) fn resident_bytes() -> Option<u64> {
    let kib = if USES_LINUX_CALLS {
        resident_kib_from_proc()
    } else {
        resident_kib_from_ps()
    };
    Some(kib? * 1024)
}

fn resident_kib_from_proc() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace().next()?.parse().ok()
}

fn resident_kib_from_ps() -> Option<u64> {
    let pid = std::process::id().to_string();
    let output = Command::new("/bin/ps")
        .args(["-o", "rss=", "-p", &pid])
        .output()
        .ok()?;
    String::from_utf8_lossy(&output.stdout).trim().parse().ok()
}

/// The number of this process's open files. Blocking.
pub(crate) fn open_descriptors() -> Option<u64> {
    let count = |directory| Some(fs::read_dir(directory).ok()?.count() as u64);
    if !USES_LINUX_CALLS {
        return count("/dev/fd");
    }
    let directory = "/proc/self/fd";
    // Since Linux 6.2 the directory's size is the entry count, so no listing or extra descriptor is needed.
    match fs::metadata(directory).ok()?.len() {
        0 => count(directory),
        size => Some(size),
    }
}
