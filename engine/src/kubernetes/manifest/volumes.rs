//! Finds the directories on the node that a container mounts.

use std::{
    collections::HashMap,
    path::{Component, Path, PathBuf},
};

use serde_json::Value;

use super::{Error, Manifest};

/// Maximum length of a path in Linux, in bytes. A longer one is mounted nowhere.
const MAX_PATH_BYTES: usize = 4096;

/// A directory of etcd on a `hostPath` volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    /// Index of the volume in the pod.
    pub(super) volume: usize,
    /// The volume's directory on the node.
    pub host_path: PathBuf,
    /// Path from there to etcd's directory; usually empty.
    pub below: PathBuf,
}

impl Directory {
    /// Returns etcd's directory on the node if the volume's host path were `host_path`.
    pub fn on(&self, host_path: &Path) -> PathBuf {
        // Joining an empty path adds a slash.
        if self.below.as_os_str().is_empty() {
            host_path.to_path_buf()
        } else {
            host_path.join(&self.below)
        }
    }
}

impl Manifest {
    /// Returns the directory that `flag` names, which is `--data-dir` or `--wal-dir`. `None` if the
    /// flag is missing.
    ///
    /// # Errors
    /// If the directory is not on the node, or its volume has other files that etcd needs.
    pub fn directory(&self, flag: &'static str) -> Result<Option<Directory>, Error> {
        let Some(path) = self.setting(flag)?.filter(|path| !path.is_empty()) else {
            return Ok(None);
        };
        let refused = |reason: String| Error::Directory { flag, path: path.to_owned(), reason };

        let mounts = self.mounts();
        let mount = innermost_mount(&mounts, path).ok_or_else(|| {
            refused("no volume is mounted at this path, so etcd keeps its data in the container. Set the flag to the mountPath of the data volume, and set the hostPath to the directory on the node".to_owned())
        })?;
        let name = mount["name"].as_str().unwrap_or_default();
        let volumes = self.pod["spec"]["volumes"].as_array().map_or(&[][..], Vec::as_slice);
        let volume = volumes.iter().position(|volume| volume["name"] == name);
        let host_path = volume.and_then(|index| volumes[index]["hostPath"]["path"].as_str());
        let (Some(volume), Some(host_path)) = (volume, host_path) else {
            return Err(refused(format!(
                "volume {name:?} is not a directory on the node (hostPath)"
            )));
        };
        if !mount["subPathExpr"].is_null() || !is_below_root(host_path) {
            return Err(refused(format!(
                "the path of volume {name:?} must be an absolute path below /, without `..` or subPathExpr"
            )));
        }

        // A file that another flag names would be missing after the volume is moved.
        let others = self.settings.all().filter(|other| {
            !matches!(other.flag.as_str(), "--data-dir" | "--wal-dir")
                && other.value.starts_with('/')
                && innermost_mount(&mounts, &other.value).is_some_and(|mount| mount["name"] == name)
        });
        if let Some(other) = others.last() {
            let reason =
                format!("volume {name:?} also contains the file specified by {}", other.flag);
            return Err(refused(reason));
        }

        let mounted_at = mount["mountPath"].as_str().unwrap_or_default();
        let rest = Path::new(path).strip_prefix(mounted_at).unwrap_or(Path::new(""));
        let below = Path::new(mount["subPath"].as_str().unwrap_or_default()).join(rest);
        // This removes trailing slashes.
        let below = below.components().collect();
        Ok(Some(Directory {
            volume,
            host_path: Path::new(host_path).components().collect(),
            below,
        }))
    }

    /// Returns the path on the node of the file that `flag` names, or `None` if it is on no
    /// `hostPath` volume.
    pub(crate) fn file(&self, flag: &'static str) -> Option<PathBuf> {
        self.on_node(self.setting(flag).ok()??)
    }

    /// Returns each absolute path in the value of a flag, with that flag. A value may be a list,
    /// such as `CERT,KEY:DOMAIN`.
    pub(crate) fn paths(&self) -> impl Iterator<Item = (&str, &str)> {
        self.settings.all().flat_map(|setting| {
            let paths = setting
                .value
                .split([',', ':'])
                .filter(|it| it.starts_with('/') && !it.starts_with("//"));
            paths.map(|path| (setting.flag.as_str(), path))
        })
    }

    /// Returns the paths on the node that the container mounts.
    pub(crate) fn mounted(&self) -> Vec<PathBuf> {
        self.mounts().keys().filter_map(|path| self.on_node(path.to_str()?)).collect()
    }

    /// Translates a `path` in the container to the path on the node. Returns `None` if it is on no
    /// `hostPath` volume.
    pub(crate) fn on_node(&self, path: &str) -> Option<PathBuf> {
        let mount = innermost_mount(&self.mounts(), path)?;
        let volume = self.pod["spec"]["volumes"]
            .as_array()?
            .iter()
            .find(|it| it["name"] == mount["name"])?;
        let rest = Path::new(path).strip_prefix(mount["mountPath"].as_str()?).ok()?;
        let host_path = Path::new(volume["hostPath"]["path"].as_str()?);
        Some(
            host_path
                .join(mount["subPath"].as_str().unwrap_or_default())
                .join(rest)
                .components()
                .collect(),
        )
    }

    /// Returns the mounts of the container by their paths. The last one of several equal paths
    /// wins.
    fn mounts(&self) -> HashMap<&Path, &Value> {
        let mounts = &self.pod["spec"]["containers"][self.container]["volumeMounts"];
        let mounts = mounts.as_array().into_iter().flatten();
        mounts.filter_map(|mount| Some((Path::new(mount["mountPath"].as_str()?), mount))).collect()
    }
}

/// Returns the innermost mount that contains `path` of the container.
fn innermost_mount<'m>(mounts: &HashMap<&Path, &'m Value>, path: &str) -> Option<&'m Value> {
    let path = Some(path).filter(|path| path.len() <= MAX_PATH_BYTES)?;
    Path::new(path).ancestors().find_map(|ancestor| mounts.get(ancestor).copied())
}

/// Returns whether a path is absolute, is not the root, and has no `..`.
fn is_below_root(path: &str) -> bool {
    let mut parts = Path::new(path).components();
    parts.next() == Some(Component::RootDir)
        && parts.next().is_some()
        && !Path::new(path).components().any(|part| part == Component::ParentDir)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    #[ignore = "slow: runs in the gate"]
    fn the_innermost_mount_wins_even_among_very_many() {
        let mount = |at: String| json!({ "name": "other", "mountPath": at });
        let mut mounts: Vec<Value> = (0..30_000).map(|n| mount(format!("/var/{n}"))).collect();
        mounts.push(json!({ "name": "data", "mountPath": "/var/lib/etcd/" }));
        mounts.push(mount("/var".to_owned()));
        let flags = (0..30_000).map(|n| format!("--a=/var/{n}/b"));
        let command: Vec<String> = ["etcd".to_owned(), "--data-dir=/var/lib/etcd/m".to_owned()]
            .into_iter()
            .chain(flags)
            .collect();
        let volumes = json!([{ "name": "data", "hostPath": { "path": "/srv" } }]);
        let container = json!({ "name": "etcd", "command": command, "volumeMounts": mounts });
        let pod =
            json!({ "kind": "Pod", "spec": { "containers": [container], "volumes": volumes } });
        crate::cpu_time::within_cpu_time(std::time::Duration::from_secs(20), || {
            let manifest = Manifest::parse(pod.to_string()).unwrap();
            let directory = manifest.directory("--data-dir").unwrap().unwrap();
            assert_eq!(directory.on(Path::new("/new")), Path::new("/new/m"));
        });
    }
}
