//! Stands in for the kubelet: turns a container of a Pod into a command, with its variables and volumes.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::node::Node;
use crate::support::{
    api_server::Cluster,
    gateway::{bytes, list, text},
    host_guard::guard_host,
    markdown::repository,
    ours,
    run::{Ran, run},
    server::tied,
    workdir::Desk,
};

/// buildah, with its storage in the test's directory.
const BUILDAH: &str = "buildah --root storage --runroot state --storage-driver vfs";
const IMAGE: &str = concat!("localhost/etcdsnap:", env!("CARGO_PKG_VERSION"));

type Variables = BTreeMap<String, String>;

#[derive(Clone, Copy, PartialEq)]
pub enum Runtime {
    /// The program alone. Paths lead to the sources of their mounts.
    Plain,
    /// The image of `cli/dist/image`, under buildah.
    Image,
}

struct Mount {
    source: PathBuf,
    target: String,
    is_read_only: bool,
}

pub struct Kubelet<'a> {
    desk: Desk,
    node: &'a Node,
    runtime: Runtime,
    /// All Secrets and ConfigMaps.
    settings: Value,
}

impl<'a> Kubelet<'a> {
    pub fn new(dir: &Path, node: &'a Node, cluster: &Cluster, runtime: Runtime) -> Result<Self> {
        let desk = Desk::new(dir);
        if runtime == Runtime::Image {
            // A container that is not root must reach its root directory.
            desk.ok(&format!(
                "chmod 711 .; {:?} \"$PROGRAM\" image.tar; {BUILDAH} pull oci-archive:image.tar
                {BUILDAH} from --pull-never --name pod {IMAGE}; ln -s $({BUILDAH} mount pod) rootfs
                test $(grep -c 'BEGIN CERTIFICATE' rootfs/etc/ssl/certs/ca-certificates.crt) -gt 100",
                repository().join("cli/dist/image")
            ))?;
        }
        let settings = cluster.kubectl(&["get", "secrets,configmaps", "-A", "-o", "json"])?;
        Ok(Self { desk, node, runtime, settings: serde_json::from_str(&settings)? })
    }

    /// Runs the containers of `pod` until one fails, and returns the last result.
    pub fn run(&self, pod: &Value) -> Result<Ran> {
        let mut last = None;
        for container in containers(pod) {
            if last.insert(run(&mut self.command(pod, container)?)?).code != Some(0) {
                break;
            }
        }
        last.context("a Pod without containers")
    }

    pub fn command(&self, pod: &Value, container: &Value) -> Result<Command> {
        ensure!(container["image"] == IMAGE, "{} is not this version", container["image"]);
        let variables = self.variables(pod, container)?;
        let words = Vec::from_iter(list(&container["command"]).iter().map(|word| {
            let expand = |word: String, (name, value): (&String, &String)| {
                word.replace(&format!("$({name})"), value)
            };
            variables.iter().fold(text(word), expand)
        }));
        ensure!(words[0] == "etcdsnap" && !words.concat().contains("$("), "{words:?}");
        let mounts = list(&container["volumeMounts"]).iter().map(|mount| self.mount(pod, mount));
        let mounts: Vec<_> = mounts.collect::<Result<_>>()?;
        let mut command = match self.runtime {
            Runtime::Plain => plain(&words, &variables, &mounts)?,
            Runtime::Image => in_image(pod, container, &words, &variables, &mounts),
        };
        command.current_dir(&self.desk.dir);
        Ok(command)
    }

    /// buildah cannot make the root read-only, so this checks that nothing was left there.
    pub fn left_the_image_alone(&self) -> Result<()> {
        if self.runtime == Runtime::Image {
            let written = self.desk.ok("find rootfs/ -type f -size +0 -newer image.tar")?;
            ensure!(written.is_empty(), "{written}");
        }
        Ok(())
    }

    fn data(&self, pod: &Value, kind: &str, name: &Value) -> Result<Variables> {
        let object = list(&self.settings["items"]).iter().find(|one| {
            let is_near = one["metadata"]["namespace"] == pod["metadata"]["namespace"];
            is_near && one["kind"] == kind && one["metadata"]["name"] == *name
        });
        let data = object.and_then(|one| one["data"].as_object());
        let decoded = |value| match kind {
            "Secret" => anyhow::Ok(String::from_utf8(bytes(&text(value))?)?),
            _ => Ok(text(value)),
        };
        let data = data.with_context(|| format!("no {kind} {name}"))?;
        data.iter().map(|(key, value)| Ok((key.clone(), decoded(value)?))).collect()
    }

    fn variables(&self, pod: &Value, container: &Value) -> Result<Variables> {
        let mut all = Variables::new();
        for source in list(&container["envFrom"]) {
            all.extend(self.data(pod, "Secret", &source["secretRef"]["name"])?);
        }
        for variable in list(&container["env"]) {
            let value = if let Some(secret) = variable.pointer("/valueFrom/secretKeyRef") {
                self.data(pod, "Secret", &secret["name"])?.remove(&text(&secret["key"]))
            } else if let Some(path) = variable.pointer("/valueFrom/fieldRef/fieldPath") {
                field(pod, &text(path))
            } else {
                variable["value"].as_str().map(|value| self.node.addressed(value))
            };
            all.insert(text(&variable["name"]), value.with_context(|| variable.to_string())?);
        }
        Ok(all)
    }

    fn mount(&self, pod: &Value, mount: &Value) -> Result<Mount> {
        let volume = list(&pod["spec"]["volumes"]).iter().find(|one| one["name"] == mount["name"]);
        let volume = volume.context("a volume")?;
        let source = match volume.get("hostPath") {
            Some(host) => self.host_path(host)?,
            None => self.own_volume(pod, volume)?,
        };
        Ok(Mount {
            source,
            target: text(&mount["mountPath"]),
            is_read_only: mount["readOnly"] == true,
        })
    }

    fn host_path(&self, host: &Value) -> Result<PathBuf> {
        let path = self.node.path(&text(&host["path"]));
        match host["type"].as_str() {
            Some("DirectoryOrCreate") => fs::create_dir_all(&path)?,
            Some("Directory") if path.is_dir() => {}
            Some("File") if path.is_file() => {}
            _ => bail!("the node has no {host}"),
        }
        Ok(path)
    }

    fn own_volume(&self, pod: &Value, volume: &Value) -> Result<PathBuf> {
        let dir = self.desk.dir.join(text(&pod["metadata"]["name"])).join(text(&volume["name"]));
        fs::create_dir_all(&dir)?;
        fs::set_permissions(&dir, Permissions::from_mode(0o777))?;
        let files = match (volume.get("secret"), volume.get("configMap")) {
            (Some(secret), _) => self.data(pod, "Secret", &secret["secretName"])?,
            (_, Some(map)) => self.data(pod, "ConfigMap", &map["name"])?,
            _ if volume["emptyDir"].is_object() => Variables::new(),
            _ => bail!("the test cannot provide {volume}"),
        };
        files.iter().try_for_each(|(name, content)| fs::write(dir.join(name), content))?;
        Ok(dir)
    }
}

/// In the order in which they run.
pub fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    list(&pod["spec"]["initContainers"]).iter().chain(list(&pod["spec"]["containers"]))
}

/// Follows a path such as `metadata.labels['name']`.
fn field(pod: &Value, path: &str) -> Option<String> {
    let (map, name) = path.strip_prefix("metadata.")?.strip_suffix("']")?.split_once("['")?;
    pod["metadata"][map][name].as_str().map(str::to_owned)
}

fn plain(words: &[String], variables: &Variables, mounts: &[Mount]) -> Result<Command> {
    let moved = |word: &str| -> Result<String> {
        let (flag, path) = word.split_at(word.find("=/").map_or(0, |at| at + 1));
        if !path.starts_with('/') {
            return Ok(word.to_owned());
        }
        let mount = mounts.iter().find(|mount| Path::new(path).starts_with(&mount.target));
        let mount = mount.with_context(|| format!("{path} is in no volume"))?;
        Ok(format!("{flag}{}{}", mount.source.display(), &path[mount.target.len()..]))
    };
    let mut command = tied(ours::command().get_program().as_ref());
    guard_host(command.env_clear()).env("TMPDIR", moved("/tmp")?);
    for (name, value) in variables {
        command.env(name, moved(value)?);
    }
    for word in &words[1..] {
        command.arg(moved(word)?);
    }
    Ok(command)
}

fn in_image(
    pod: &Value,
    container: &Value,
    words: &[String],
    variables: &Variables,
    mounts: &[Mount],
) -> Command {
    let mut command = tied(Path::new("env"));
    command.args(BUILDAH.split(' ')).args(["run", "--isolation=chroot"]);
    let id = |name: &str| pod["spec"]["securityContext"][name].as_u64().unwrap_or(0);
    command.arg(format!("--user={}:{}", id("runAsUser"), id("runAsGroup")));
    // buildah cannot add one back. The Pods need theirs only for files of other users.
    command.arg("--cap-drop=ALL");
    command.args(container["workingDir"].as_str().map(|dir| format!("--workingdir={dir}")));
    command.args(variables.iter().map(|(name, value)| format!("--env={name}={value}")));
    for Mount { source, target, is_read_only } in mounts {
        let mode = if *is_read_only { "ro" } else { "rw" };
        command.arg(format!("--volume={}:{target}:{mode}", source.display()));
    }
    command.args(["pod", "--"]).args(words);
    command
}
