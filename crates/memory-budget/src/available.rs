//! Determines the memory available to the process: the machine's memory, or the lowest limit of its cgroups.

use std::fs;

/// Returns `None` if the system does not tell.
pub(crate) fn usable() -> Option<u64> {
    if cfg!(any(not(target_os = "linux"), feature = "portable")) {
        return None;
    }
    lowest_limit(|path| fs::read_to_string(path).ok())
}

fn lowest_limit(read: impl Fn(&str) -> Option<String>) -> Option<u64> {
    let machine = read("/proc/meminfo").and_then(|text| memory_total(&text));
    let group = read("/proc/self/cgroup").unwrap_or_default();
    let limits = group_files(&group).into_iter().filter_map(|file| {
        let text = read(&format!("/sys/fs/cgroup/{file}"))?;
        let inherited = text
            .lines()
            .find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
        inherited.unwrap_or(&text).trim().parse().ok()
    });
    limits.chain(machine).min()
}

/// `MemTotal` of `/proc/meminfo`, in bytes.
fn memory_total(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

/// The limit files of the process's cgroup and its ancestors, for cgroup v1 and v2. In a container the cgroup path may
/// be the host's, so the list begins with the root files, which are the container's.
fn group_files(cgroup: &str) -> Vec<String> {
    /// Above `memory.high`, the kernel throttles the process until it hardly runs.
    const VERSION_2: (&str, [&str; 2]) = ("", ["memory.max", "memory.high"]);
    /// `memory.stat` has the limit of the ancestors that a container cannot see, such as an ECS task.
    const VERSION_1: (&str, [&str; 2]) = ("memory/", ["memory.limit_in_bytes", "memory.stat"]);
    let roots = [VERSION_2, VERSION_1].map(|(root, names)| names.map(|name| format!("{root}{name}")));
    let mut files = roots.concat();
    for line in cgroup.lines() {
        let ((root, names), path) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", path] => (VERSION_2, path),
            [_, "memory", path] => (VERSION_1, path),
            _ => continue,
        };
        let mut path = path.trim_start_matches('/');
        while !path.is_empty() {
            files.extend(names.map(|name| format!("{root}{path}/{name}")));
            path = path.rsplit_once('/').map_or("", |(above, _)| above);
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn total_memory_is_parsed_from_meminfo() {
        let text = "MemTotal:       24590328 kB\nMemFree:        1032 kB\n";
        assert_eq!(memory_total(text), Some(24_590_328 * 1024));
        assert_eq!(memory_total("MemFree: 3 kB\n"), None);
    }

    #[test]
    fn the_lowest_limit_of_the_machine_and_all_ancestor_cgroups_counts() {
        let (unit, version_1) = (
            "0::/system.slice/ottla.service\n",
            "5:cpu:/other\n4:memory:/a/b\n0::/\n",
        );
        let stat = "rss 3\nhierarchical_memory_limit 7\nhierarchical_memsw_limit 9\n";
        for (cgroup, file, text, expected) in [
            (unit, "system.slice/ottla.service/memory.max", "7\n", 7),
            (unit, "system.slice/ottla.service/memory.high", "7\n", 7),
            (unit, "system.slice/memory.high", "7\n", 7),
            (unit, "memory.max", "7\n", 7),
            (unit, "memory.high", "max\n", 1024),
            (unit, "user.slice/memory.max", "7\n", 1024),
            (version_1, "memory/a/memory.limit_in_bytes", "7\n", 7),
            (version_1, "memory/other/memory.limit_in_bytes", "7\n", 1024),
            (
                version_1,
                "memory/memory.limit_in_bytes",
                "9223372036854771712\n",
                1024,
            ),
            (version_1, "memory/memory.stat", stat, 7),
            (version_1, "memory/memory.stat", "rss 3\n", 1024),
        ] {
            let limit = lowest_limit(|path| match path {
                "/proc/meminfo" => Some("MemTotal: 1 kB\n".to_owned()),
                "/proc/self/cgroup" => Some(cgroup.to_owned()),
                _ => (path.strip_prefix("/sys/fs/cgroup/") == Some(file)).then(|| text.to_owned()),
            });
            assert_eq!(limit, Some(expected), "{file}");
        }
        assert_eq!(lowest_limit(|_| None), None);
    }
}
