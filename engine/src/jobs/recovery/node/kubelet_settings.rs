//! Combines the kubelet's flags, its configuration and the drop-ins of that, as the kubelet does.

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::processes::{flag_value, services};
use crate::{
    base::staging::parent,
    jobs::recovery::restore_nodes::{KUBEADM_MANIFESTS, service},
    kubernetes::yaml,
};

const DEFAULT_ROOT_DIR: &str = "/var/lib/kubelet";

/// Returns the text of a file of the node, or `None` if it cannot be read.
pub(super) type ReadFile<'r> = &'r dyn Fn(&Path) -> Option<String>;

/// What is known about whether the next start of the kubelet will succeed.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct KubeletStart {
    /// Its program and flags, unless the running kubelet has shown that they work.
    pub untried: Option<(PathBuf, Vec<String>)>,
    /// Why it will fail, and what to do.
    pub obstacle: Option<String>,
}

/// The free space below which the kubelet deletes images.
#[derive(Clone, Debug)]
pub(super) struct Reserve {
    /// A directory on the disk that it watches.
    pub directory: PathBuf,
    /// The threshold as the settings write it, such as `15%` or `1Gi`.
    pub threshold: String,
}

/// The flags and the merged configuration of a kubelet.
pub(super) struct Settings {
    flags: Vec<String>,
    /// The path of the configuration file.
    file: PathBuf,
    /// The configuration with its drop-ins, or the reason why the file cannot be used.
    config: Result<Value, String>,
    /// Whether the flags come from the process or the unit, and not from kubeadm's files.
    has_own_flags: bool,
}

/// Returns the flags of this machine's kubelet, from its process or else from its unit, and what is
/// known about its next start.
pub(super) fn machine_flags(read: ReadFile<'_>) -> (Option<Vec<String>>, KubeletStart) {
    let running_flags = services("kubelet").pop().map(|process| process.arguments);
    let unit =
        service::of_program("kubelet").and_then(|unit| Some((unit.program()?, unit.arguments())));
    let unit_flags = unit.as_ref().map(|(_, flags)| flags.clone());
    let start = KubeletStart {
        obstacle: unit_flags
            .clone()
            .and_then(|flags| Settings::new(read, Some(flags)).obstacle(read)),
        untried: unit.filter(|_| unit_flags != running_flags),
    };
    (running_flags.or(unit_flags), start)
}

impl Settings {
    /// Reads the configuration that `flags` name, and merges its drop-ins. Without `flags`, it
    /// assumes those that kubeadm gives a kubelet.
    pub fn new(read: ReadFile<'_>, flags: Option<Vec<String>>) -> Self {
        let has_own_flags = flags.is_some();
        let flags = flags.unwrap_or_else(|| {
            let files = [
                "/var/lib/kubelet/kubeadm-flags.env",
                "/etc/default/kubelet",
                "/etc/sysconfig/kubelet",
            ];
            let text = files.map(|file| read(file.as_ref()).unwrap_or_default()).join("\n");
            let lines = text
                .lines()
                .filter(|line| !line.starts_with('#'))
                .filter_map(|line| line.split_once('='));
            lines.flat_map(|(_, words)| words.split([' ', '"'])).map(str::to_owned).collect()
        });

        let file = flag_value(&flags, "--config")
            .map_or(Path::new(DEFAULT_ROOT_DIR).join("config.yaml"), PathBuf::from);
        let parse_yaml = |file: &Path| {
            yaml::read(&read(file).ok_or("it cannot be read")?).map_err(|error| error.to_string())
        };
        let mut config = parse_yaml(&file);
        let drop_ins = flag_value(&flags, "--config-dir")
            .map(|dir| drop_ins(dir.as_ref()))
            .unwrap_or_default();
        if let Ok(config) = &mut config {
            drop_ins.iter().flat_map(|file| parse_yaml(file)).for_each(|more| merge(config, more));
        }
        Self { flags, file, config, has_own_flags }
    }

    fn field(&self, name: &str) -> &Value {
        self.config.as_ref().map_or(&Value::Null, |config| &config[name])
    }

    /// Returns the value of `flag`, or else that of the configuration's `field`. An empty value
    /// counts as unset.
    fn flag_or_field(&self, flag: &str, field: &str) -> Option<&str> {
        flag_value(&self.flags, flag).or(self.field(field).as_str()).filter(|it| !it.is_empty())
    }

    /// Returns the directory of the static pods. A relative path starts at the configuration file.
    pub fn manifests(&self) -> PathBuf {
        parent(&self.file)
            .join(
                self.flag_or_field("--pod-manifest-path", "staticPodPath")
                    .unwrap_or(KUBEADM_MANIFESTS),
            )
            .components()
            .collect()
    }

    /// Returns the socket of the container runtime, as a URL.
    pub fn runtime(&self, read: ReadFile<'_>) -> String {
        let crictl = read("/etc/crictl.yaml".as_ref())
            .and_then(|text| yaml::read(&text).ok())
            .unwrap_or_default();
        let endpoint = self
            .flag_or_field("--container-runtime-endpoint", "containerRuntimeEndpoint")
            .or(crictl["runtime-endpoint"].as_str());
        format!(
            "unix://{}",
            endpoint
                .filter(|it| !it.is_empty())
                .unwrap_or("/run/containerd/containerd.sock")
                .trim_start_matches("unix://")
        )
    }

    /// Returns the hard eviction thresholds for the kubelet's root directory and for the images.
    /// Returns `None` if neither its flags nor its configuration were found.
    pub fn reserves(&self, read: ReadFile<'_>) -> Option<[Reserve; 2]> {
        let by_flag = flag_value(&self.flags, "--eviction-hard")
            .map(|list| Value::from_iter(list.split(',').filter_map(|it| it.split_once('<'))));
        let thresholds = by_flag.as_ref().unwrap_or(self.field("evictionHard"));
        // Setting one threshold turns off the defaults of the others.
        let has_defaults = !thresholds.is_object()
            || (by_flag.is_none() && yaml::is_true(self.field("mergeDefaultEvictionSettings")));
        let reserve = |signal: &str, default, directory: &str| Reserve {
            directory: directory.into(),
            threshold: thresholds[signal]
                .as_str()
                .unwrap_or(if has_defaults { default } else { "0%" })
                .to_owned(),
        };
        (self.has_own_flags || self.config.is_ok()).then(|| {
            [
                reserve(
                    "nodefs.available",
                    "10%",
                    flag_value(&self.flags, "--root-dir").unwrap_or(DEFAULT_ROOT_DIR),
                ),
                reserve("imagefs.available", "15%", &self.image_dir(read)),
            ]
        })
    }

    /// Returns the directory in which the container runtime keeps its images.
    fn image_dir(&self, read: ReadFile<'_>) -> String {
        let (file, key, default_dir) = match self.runtime(read) {
            socket if socket.contains("crio") => {
                ("/etc/containers/storage.conf", "graphroot", "/var/lib/containers")
            }
            socket if socket.contains("docker") => {
                ("/etc/docker/daemon.json", "\"data-root\"", "/var/lib/docker")
            }
            _ => ("/etc/containerd/config.toml", "root", "/var/lib/containerd"),
        };
        let text = read(file.as_ref()).unwrap_or_default();
        let setting = text
            .lines()
            .filter_map(|line| line.split_once(['=', ':']))
            .find(|(name, _)| name.trim() == key);
        setting
            .and_then(|(_, path)| path.split(['"', '\'']).nth(1))
            .filter(|path| path.starts_with('/'))
            .unwrap_or(default_dir)
            .to_owned()
    }

    /// Returns what would keep the kubelet from starting: an unusable configuration, or active
    /// swap.
    fn obstacle(&self, read: ReadFile<'_>) -> Option<String> {
        if let (Some(file), Err(why)) = (flag_value(&self.flags, "--config"), &self.config) {
            return Some(format!("correct {file}: {why}"));
        }
        let allows_swap = flag_value(&self.flags, "--fail-swap-on")
            .map_or(self.field("failSwapOn") == false, |it| it.starts_with(['f', 'F', '0']));
        let has_swap = read("/proc/swaps".as_ref()).is_some_and(|table| table.lines().count() > 1);
        (has_swap && !allows_swap)
            .then(|| "the kubelet does not start while swap is on: run `swapoff -a`".to_owned())
    }
}

/// The drop-ins in `top` and its subfolders, in the kubelet's order. Like the kubelet, it follows
/// no link to a folder.
fn drop_ins(top: &Path) -> Vec<PathBuf> {
    let (mut files, mut folders) = (Vec::new(), vec![top.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let path = entry.path();
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(path);
            } else if path.extension() == Some("conf".as_ref()) {
                files.push(path);
            }
        }
    }
    files.sort();
    files
}

/// Merges a drop-in into `config`. Objects are merged field by field, a null changes nothing, and
/// any other value replaces the old one.
fn merge(config: &mut Value, drop_in: Value) {
    match (config, drop_in) {
        (Value::Object(fields), Value::Object(drop_in)) => {
            drop_in
                .into_iter()
                .for_each(|(name, value)| merge(fields.entry(name).or_insert(Value::Null), value));
        }
        (_, Value::Null) => {}
        (config, drop_in) => *config = drop_in,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserves_follow_the_flags_the_drop_ins_and_the_runtime() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("9")).unwrap();
        for (name, threshold) in [("1.conf", "1%"), ("9/1.conf", "3%")] {
            let text = format!("evictionHard: {{imagefs.available: {threshold}}}");
            fs::write(dir.path().join(name), text).unwrap();
        }
        let read = |path: &Path| match path.to_str()? {
            "/own.yaml" => Some("evictionHard: {nodefs.available: 2%}".to_owned()),
            "/etc/containerd/config.toml" => Some("version = 2\nroot = '/images'".to_owned()),
            _ => path.starts_with(&dir).then(|| fs::read_to_string(path).unwrap()),
        };
        for (flags, expected) in [
            ("--root-dir /k", "/k 10%, /images 15%"),
            ("--config=/own.yaml", "/var/lib/kubelet 2%, /images 0%"),
            (
                &format!("--config /own.yaml --config-dir={}", dir.path().display()),
                "/var/lib/kubelet 2%, /images 3%",
            ),
            (
                "--config=/own.yaml --eviction-hard=imagefs.available<1Gi",
                "/var/lib/kubelet 0%, /images 1Gi",
            ),
            (
                "--container-runtime-endpoint=/run/crio.sock",
                "/var/lib/kubelet 10%, /var/lib/containers 15%",
            ),
        ] {
            let reserves =
                Settings::new(&read, Some(flags.split(' ').map(str::to_owned).collect()))
                    .reserves(&read)
                    .unwrap();
            assert_eq!(
                reserves
                    .map(|it| format!("{} {}", it.directory.display(), it.threshold))
                    .join(", "),
                expected
            );
        }
        assert!(Settings::new(&read, None).reserves(&read).is_none());
    }
}
