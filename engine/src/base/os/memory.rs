//! How much memory this process can use, on Linux.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Reads a file of the kernel.
type Read<'r> = &'r dyn Fn(&Path) -> Option<String>;

/// The files of a control group.
struct Names {
    root: &'static str,
    limits: &'static [&'static str],
    used: &'static str,
    /// The lines of `memory.stat` that count pages which the kernel can drop.
    cached: [&'static str; 2],
}

const V2: Names = Names {
    root: "/sys/fs/cgroup",
    limits: &["memory.max", "memory.high"],
    used: "memory.current",
    cached: ["active_file", "inactive_file"],
};
const V1: Names = Names {
    root: "/sys/fs/cgroup/memory",
    limits: &["memory.limit_in_bytes"],
    used: "memory.usage_in_bytes",
    cached: ["total_active_file", "total_inactive_file"],
};

/// Returns the available memory of the machine, or the limit of a control group of this process if that is lower. Returns
/// `None` if the system reports neither.
pub fn cache_bytes() -> Option<u64> {
    lowest(&|path| fs::read_to_string(path).ok(), false)
}

/// Like [`cache_bytes`], less what the control groups use and cannot give back.
pub fn free_memory() -> Option<u64> {
    lowest(&|path| fs::read_to_string(path).ok(), true)
}

/// How much more memory the control groups of this process allow, or `None` if they set no limit.
pub fn free_in_cgroup() -> Option<u64> {
    lowest_of_groups(&|path| fs::read_to_string(path).ok(), true)
}

fn lowest(read: Read<'_>, less_used: bool) -> Option<u64> {
    let available = read("/proc/meminfo".as_ref())
        .and_then(|text| field(&text, "MemAvailable:")?.checked_mul(1024));
    lowest_of_groups(read, less_used).into_iter().chain(available).min()
}

fn lowest_of_groups(read: Read<'_>, less_used: bool) -> Option<u64> {
    let of_groups = groups(read).into_iter().filter_map(|(dir, names)| {
        let number = |name: &&str| read(&dir.join(name))?.trim().parse::<u64>().ok();
        let limit = names.limits.iter().filter_map(number).min()?;
        let used = number(&names.used).filter(|_| less_used).unwrap_or_default();
        let stat = read(&dir.join("memory.stat")).unwrap_or_default();
        let cached = names.cached.iter().filter_map(|name| field(&stat, name)).sum();
        Some(limit.saturating_sub(used.saturating_sub(cached)))
    });
    of_groups.min()
}

/// The directories of the control groups of this process, with their parents, whose limits apply too.
fn groups(read: Read<'_>) -> Vec<(PathBuf, &'static Names)> {
    let mut dirs = Vec::new();
    for line in read("/proc/self/cgroup".as_ref()).unwrap_or_default().lines() {
        let (names, group) = match *line.splitn(3, ':').collect::<Vec<_>>() {
            [_, "", group] => (&V2, group),
            [_, "memory", group] => (&V1, group),
            _ => continue,
        };
        // A container may see its own group as the root.
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        dirs.extend(groups.map(|group| (Path::new(names.root).join(group), names)));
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
            [false, true].map(|less_used| lowest(&read, less_used).unwrap())
        };
        assert_eq!(of("0::/other\n"), [9 * 1024; 2]);
        assert_eq!(of("0::/pod/job\n"), [5000, 3600]);
        assert_eq!(of("3:cpu:/pod\n2:memory:/docker/1\n"), [4000, 3000]);
    }
}
