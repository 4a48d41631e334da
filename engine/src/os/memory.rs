//! How much memory the page cache can use for this process, on Linux.

use std::{fs, path::Path};

/// Returns the available memory of the machine, or the limit of a control group of this process if that is lower. Returns
/// `None` if the system reports neither.
pub fn cache_bytes() -> Option<u64> {
    lowest_limit(|path| fs::read_to_string(path).ok())
}

fn lowest_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let available = read("/proc/meminfo".as_ref()).and_then(|text| {
        let line = text.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
        line.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
    });
    let mut limits = Vec::from_iter(available);
    for line in read("/proc/self/cgroup".as_ref()).unwrap_or_default().lines() {
        let (root, name, group) = match *line.splitn(3, ':').collect::<Vec<_>>() {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        // The limit of a parent applies too. A container may see its own group as the root.
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        let texts = groups.filter_map(|group| read(&Path::new(root).join(group).join(name)));
        limits.extend(texts.filter_map(|text| text.trim().parse::<u64>().ok()));
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_the_machine_and_all_parent_groups_counts() {
        let of = |groups: &str| {
            lowest_limit(|path| {
                let text = match path.to_str()? {
                    "/proc/meminfo" => "MemFree: 1 kB\nMemAvailable:      9 kB\n",
                    "/proc/self/cgroup" => groups,
                    "/sys/fs/cgroup/pod/memory.max" => "5000\n",
                    "/sys/fs/cgroup/pod/job/memory.max" => "max\n",
                    "/sys/fs/cgroup/memory/memory.limit_in_bytes" => "4000\n",
                    _ => return None,
                };
                Some(text.to_owned())
            })
        };
        assert_eq!(of("0::/other\n"), Some(9 * 1024));
        assert_eq!(of("0::/pod/job\n"), Some(5000));
        assert_eq!(of("3:cpu:/pod\n2:memory:/docker/1\n"), Some(4000));
    }
}
