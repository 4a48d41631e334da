//! Determines how much memory this process can use, on Linux.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Reads a file in `/proc` or `/sys`. Tests replace it.
type ReadFile<'r> = &'r dyn Fn(&Path) -> Option<String>;

/// The names of the memory controller's files in one version of cgroups.
struct CgroupFiles {
    root: &'static str,
    limits: &'static [&'static str],
    used: &'static str,
    /// The lines of `memory.stat` that count pages which the kernel can drop.
    cached: [&'static str; 2],
}

const V2: CgroupFiles = CgroupFiles {
    root: "/sys/fs/cgroup",
    limits: &["memory.max", "memory.high"],
    used: "memory.current",
    cached: ["active_file", "inactive_file"],
};
const V1: CgroupFiles = CgroupFiles {
    root: "/sys/fs/cgroup/memory",
    limits: &["memory.limit_in_bytes"],
    used: "memory.usage_in_bytes",
    cached: ["total_active_file", "total_inactive_file"],
};

/// Returns the available memory of the machine, or the limit of a control group of this process if
/// that is lower. Returns `None` if the system reports neither.
pub fn cache_bytes() -> Option<u64> {
    lowest_limit(&|path| fs::read_to_string(path).ok(), false)
}

/// Returns the available memory of the machine, or what a control group of this process has left if
/// that is less. Memory that the group can give back counts as free.
pub fn free_memory() -> Option<u64> {
    lowest_limit(&|path| fs::read_to_string(path).ok(), true)
}

/// Returns the memory that not even the page cache uses. This needs no `/proc/meminfo`, which
/// systemd's `ProcSubset=pid` hides.
pub fn unused_memory() -> Option<u64> {
    let system = rustix::system::sysinfo();
    let units = usize::try_from(system.freeram).ok()? as u64;
    units.checked_mul(system.mem_unit.into())
}

/// How much more memory the control groups of this process allow, or `None` if they set no limit.
pub fn free_in_cgroup() -> Option<u64> {
    lowest_cgroup_limit(&|path| fs::read_to_string(path).ok(), true)
}

/// Returns the lower of the machine's available memory and [`lowest_cgroup_limit`], in bytes.
fn lowest_limit(read: ReadFile<'_>, subtract_used: bool) -> Option<u64> {
    let available = read("/proc/meminfo".as_ref())
        .and_then(|text| field(&text, "MemAvailable:")?.checked_mul(1024));
    lowest_cgroup_limit(read, subtract_used).into_iter().chain(available).min()
}

/// Returns the lowest memory limit of the cgroups of this process. With `subtract_used`, each limit
/// is reduced by what its cgroup uses, apart from the page cache, which the kernel can reclaim.
fn lowest_cgroup_limit(read: ReadFile<'_>, subtract_used: bool) -> Option<u64> {
    let limits = cgroup_dirs(read).into_iter().filter_map(|(dir, files)| {
        let number = |name: &&str| read(&dir.join(name))?.trim().parse::<u64>().ok();
        let limit = files.limits.iter().filter_map(number).min()?;
        let used = number(&files.used).filter(|_| subtract_used).unwrap_or_default();
        let stat = read(&dir.join("memory.stat")).unwrap_or_default();
        let cached = files.cached.iter().filter_map(|name| field(&stat, name)).sum();
        Some(limit.saturating_sub(used.saturating_sub(cached)))
    });
    limits.min()
}

/// Returns the directories of the cgroups of this process, and those of their parents, whose limits
/// apply too.
fn cgroup_dirs(read: ReadFile<'_>) -> Vec<(PathBuf, &'static CgroupFiles)> {
    let mut dirs = Vec::new();
    for line in read("/proc/self/cgroup".as_ref()).unwrap_or_default().lines() {
        // A line is `id:controllers:path`, and names no controller for cgroup v2.
        let (files, group) = match *line.splitn(3, ':').collect::<Vec<_>>() {
            [_, "", group] => (&V2, group),
            [_, "memory", group] => (&V1, group),
            _ => continue,
        };
        // A container may see its own group as the root.
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        dirs.extend(groups.map(|group| (Path::new(files.root).join(group), files)));
    }
    dirs
}

/// The number that follows `name` at the beginning of a line.
fn field(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_whitespace);
    lines
        .find_map(|mut words| words.next().filter(|first| *first == name).and(words.next()))?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_the_machine_and_all_parent_groups_counts() {
        let of = |groups: &str| {
            let read = |path: &Path| {
                let text = match path.to_str()? {
                    "/proc/meminfo" => "MemFree: 1 kB\nMemAvailable:      9 kB\n",
                    "/proc/self/cgroup" => groups,
                    "/sys/fs/cgroup/pod/memory.max" => "5000\n",
                    "/sys/fs/cgroup/pod/memory.current" => "4900\n",
                    "/sys/fs/cgroup/pod/memory.stat" => {
                        "file 4000\ninactive_file 3000\nactive_file 500\n"
                    }
                    "/sys/fs/cgroup/pod/job/memory.max" => "max\n",
                    "/sys/fs/cgroup/memory/memory.limit_in_bytes" => "4000\n",
                    "/sys/fs/cgroup/memory/memory.usage_in_bytes" => "1000\n",
                    _ => return None,
                };
                Some(text.to_owned())
            };
            [false, true].map(|subtract_used| lowest_limit(&read, subtract_used).unwrap())
        };
        assert_eq!(of("0::/other\n"), [9 * 1024; 2]);
        assert_eq!(of("0::/pod/job\n"), [5000, 3600]);
        assert_eq!(of("3:cpu:/pod\n2:memory:/docker/1\n"), [4000, 3000]);
    }
}
