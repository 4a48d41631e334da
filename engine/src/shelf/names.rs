//! What the name of a file says. Only its content makes a file a backup, but only its name shows that a ruined file was one.

use std::path::Path;

/// What the name promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Promise {
    /// A backup.
    Backup,
    /// Nothing, but backups are often named like this.
    Possible,
    /// Something else.
    Other,
}

const PACKED: [&str; 11] =
    ["age", "bz2", "gz", "tar", "tbz2", "tgz", "txz", "xz", "z", "zip", "zst"];
const OTHER: [&str; 22] = [
    "asc", "conf", "crt", "err", "json", "key", "lock", "log", "md", "md5", "meta", "out", "pem",
    "pid", "prom", "sh", "sha256", "sig", "tmp", "txt", "yaml", "yml",
];

impl Promise {
    /// What the name promises about the content, once that is unpacked.
    pub fn of(path: &Path) -> Self {
        let name = lower_name(path);
        // Logs are rotated to names such as `cron.log.1.gz`.
        let is_outer =
            |part: &&str| PACKED.contains(part) || part.bytes().all(|byte| byte.is_ascii_digit());
        let is_usual = ["snap", "backup", "etcd", "db"].iter().any(|word| name.contains(word))
            || name.contains(|c: char| c.is_ascii_digit());
        match name
            .split_once('.')
            .and_then(|(_, rest)| rest.rsplit('.').find(|part| !is_outer(part)))
        {
            Some("db" | "snapshot") if !name.starts_with('.') => Self::Backup,
            Some(extension) if OTHER.contains(&extension) => Self::Other,
            _ if name.starts_with('.') || !(is_usual || is_packed(path)) => Self::Other,
            _ => Self::Possible,
        }
    }
}

/// Whether the name promises a compressed, encrypted or archived file.
pub(crate) fn is_packed(path: &Path) -> bool {
    lower_name(path).rsplit_once('.').is_some_and(|(_, extension)| PACKED.contains(&extension))
}

fn lower_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}

/// What the paths of a series have in common: `#` takes the place of numbers, and of the end of a Job's pod. A short number
/// in a word, as in `cluster2`, stays.
pub(crate) fn shape(path: &Path) -> String {
    let path = path.to_string_lossy();
    let (mut shape, mut rest) = (String::new(), &*path);
    while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
        let (before, from) = rest.split_at(start);
        let (digits, after) =
            from.split_at(from.find(|c: char| !c.is_ascii_digit()).unwrap_or(from.len()));
        let is_in_word =
            digits.len() <= 2 && before.len() > 1 && before.ends_with(char::is_alphabetic);
        shape.extend([before, if is_in_word { digits } else { "#" }]);
        let of_pod = after.strip_prefix('-').and_then(|rest| rest.split_at_checked(5)).filter(
            |(end, rest)| {
                let is_random =
                    end.bytes().all(|byte| b"bcdfghjklmnpqrstvwxz2456789".contains(&byte));
                digits.len() == 8 && is_random && !rest.starts_with(char::is_alphanumeric)
            },
        );
        rest = of_pod.map_or(after, |(_, rest)| rest);
    }
    shape + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_one_series_have_one_shape() {
        let of = |path: &str| shape(Path::new(path));
        for (one, other) in [
            ("etcd-snapshot-n1-1795841060", "etcd-snapshot-n1-1795884260"),
            (
                "2026-11-28T04:44:20Z-000001/etcd.backup.gz",
                "2026-12-01T14:00:00Z-000002/etcd.backup.gz",
            ),
            ("etcd-backup-29930680-x7k2p.db", "etcd-backup-29932120-bbbbq.db"),
        ] {
            assert_eq!(of(one), of(other));
        }
        assert_ne!(of("cluster1/db-2026-11-28"), of("cluster2/db-2026-11-28"));
        assert_ne!(of("etcd-20261128-green.db"), of("etcd-20261128-black.db"));
    }

    #[test]
    fn a_name_promises_by_its_innermost_extension() {
        for (name, promise) in [
            ("night.db.zst.age", Promise::Backup),
            ("on-demand-node.example.org-1795841060", Promise::Possible),
            ("monday.tar.gz", Promise::Possible),
            ("backup.log.1.gz", Promise::Other),
            ("._night.db", Promise::Other),
            ("_SUCCESS", Promise::Other),
        ] {
            assert_eq!(Promise::of(Path::new(name)), promise, "{name}");
        }
    }
}
