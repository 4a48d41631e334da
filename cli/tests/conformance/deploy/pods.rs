//! Follows the README of the manifests on a real API server, and runs the Pods that its controllers make. No kubelet runs.
//!
//! Guards against a manifest that is refused, and against a Pod that lacks a file, a variable or a flag.

use std::{fs, path::Path, time::UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{
    kubelet::{Kubelet, Runtime, containers},
    node::{Daemon, Node},
    shipped,
};
use crate::{
    support::{
        api_server::Cluster,
        files::names,
        gateway::{list, text},
        machine::Ability,
        markdown::{Page, repository},
        peers::{Line, Needs},
        run::run,
        server::free_url,
        store_servers::Store,
        suite::{Suite, is_long},
        workdir::Desk,
    },
    undo::eventually,
};

const PREFIX: &str = "s3://bucket/clusters/prod";
const TOOLS: &[&str] = &["moto_server", "curl", "openssl", "age-keygen"];
const IMAGE_TOOLS: &[&str] = &["buildah", "readelf", "ldd"];

pub fn trials(suite: &mut Suite) {
    let needs = || Needs { stores: true, ..Needs::lines(&[Line::V36]).and_kube() };
    let plain = needs().and_tools(TOOLS);
    suite.add("deploy::every_pod_does_its_job", plain, |dir| live(dir, Runtime::Plain));
    if is_long() {
        let needs =
            needs().and_tools(TOOLS).and_tools(IMAGE_TOOLS).and_abilities(&[Ability::Mounting]);
        suite.add("deploy::every_pod_does_its_job_in_the_image", needs, |dir| {
            live(dir, Runtime::Image)
        });
    }
}

fn live(dir: &Path, runtime: Runtime) -> Result<()> {
    let node = Node::start(dir)?;
    let (store, mut desk) = Store::s3("moto_server", dir, true)?;
    write_settings(&desk)?;
    desk.variables.push(("AWS_CA_BUNDLE", "ca.crt".to_owned()));
    let cluster = start_cluster(dir)?;
    let [nightly, bucket, archivers, shards] = apply(&cluster, &desk)?;
    let kubelet = Kubelet::new(dir, &node, &cluster, runtime)?;
    drop(cluster);

    let site = Site { node: &node, kubelet, desk, store };
    site.nightly(&nightly[0]).context("nightly")?;
    site.bucket(&bucket[0]).context("bucket")?;
    site.archivers(&archivers).context("archiver")?;
    site.fleet(&shards).context("fleet")?;
    site.kubelet.left_the_image_alone()
}

/// The blocks of the README in a language, joined.
fn readme(wanted: &str) -> Result<String> {
    Ok(Page::read(shipped("README.md"))?.blocks(wanted).concat())
}

/// Fills in the README's settings. Those of the desk keep every request on loopback.
fn write_settings(desk: &Desk) -> Result<()> {
    let recipient = desk.ok("age-keygen -o key.txt; age-keygen -y key.txt")?;
    let sample = readme("ini")?.replace("age1…", recipient.trim());
    let mut lines =
        Vec::from_iter(sample.lines().filter(|line| !line.ends_with('…')).map(str::to_owned));
    let own = desk
        .variables
        .iter()
        .filter(|(name, value)| !value.is_empty() && !["HOME", "AWS_ALLOW_HTTP"].contains(name));
    lines.extend(own.map(|(name, value)| format!("{name}={value}")));
    let settings = lines.join("\n") + "\nAWS_CA_BUNDLE=/store-ca/ca.crt\n";
    fs::write(desk.dir.join("fleet.env"), settings.replace(PREFIX, "s3://bucket/clusters"))?;
    Ok(fs::write(desk.dir.join("bucket.env"), settings)?)
}

/// A cluster with two control plane nodes and a worker.
fn start_cluster(dir: &Path) -> Result<Cluster> {
    let unencrypted = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"identity": {}}]}]});
    fs::write(dir.join("encryption.json"), unencrypted.to_string())?;
    let cluster = Cluster::start(dir)?;
    let nodes = [("cp1", "control-plane"), ("cp2", "control-plane"), ("w1", "worker")].map(|(name, role)| {
        let role = format!("node-role.kubernetes.io/{role}");
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": {&role: ""}},
            "spec": {"taints": [{"key": role, "effect": "NoSchedule"}]}}).to_string()
    });
    let file = dir.join("nodes.json");
    fs::write(&file, nodes.join("\n"))?;
    cluster.kubectl(&["create", "-f", &file.to_string_lossy()])?;
    // The fleet needs no privileges.
    cluster.kubectl(&[
        "label",
        "namespace",
        "default",
        "pod-security.kubernetes.io/enforce=restricted",
    ])?;
    Ok(cluster)
}

/// Runs the README's commands, and returns the Pods of each kustomization.
fn apply(cluster: &Cluster, desk: &Desk) -> Result<[Vec<Value>; 4]> {
    let (commands, kubectl) = (readme("sh")?, cluster.kubectl_function());
    for name in names(&shipped(""))? {
        let is_applied = commands.contains(&format!("apply -k cli/dist/deploy/{name}\n"));
        ensure!(is_applied == shipped(&name).join("kustomization.yaml").exists(), "{name}");
    }
    let strict = format!("--validate=strict --warnings-as-errors -k {:?}/", repository());
    for command in commands.lines().filter(|line| line.starts_with("kubectl ")) {
        desk.ok(&format!("{kubectl}; {}", command.replace("-k ", &strict)))?;
    }
    let _controllers = cluster.controller_manager()?;
    let made = eventually(|| {
        // Each call of kubectl takes the processor from the controllers.
        std::thread::sleep(std::time::Duration::from_secs(1));
        let all: Value =
            serde_json::from_str(&cluster.kubectl(&["get", "pods", "-A", "-o", "json"])?)?;
        let made =
            ["first-backup", "first-upload", "etcdsnap-archiver", "etcdsnap-fleet"].map(|owner| {
                let is_owned =
                    |pod: &&Value| pod["metadata"]["ownerReferences"][0]["name"] == owner;
                Vec::from_iter(list(&all["items"]).iter().filter(is_owned).cloned())
            });
        ensure!(made.each_ref().map(Vec::len) == [1, 1, 2, 8]);
        Ok(made)
    })?;
    made.iter().flatten().try_for_each(is_confined)?;
    let jobs: Value =
        serde_json::from_str(&cluster.kubectl(&["get", "jobs", "-A", "-o", "json"])?)?;
    ensure!(list(&jobs["items"]).iter().all(|job| job["spec"]["activeDeadlineSeconds"].is_u64()));
    Ok(made)
}

fn is_confined(pod: &Value) -> Result<()> {
    for container in containers(pod) {
        let limits = &container["resources"]["limits"];
        ensure!(limits["cpu"].is_string() && limits["memory"].is_string(), "{container}");
        ensure!(container["securityContext"]["readOnlyRootFilesystem"] == true, "{container}");
    }
    for path in
        list(&pod["spec"]["volumes"]).iter().filter_map(|one| one["hostPath"]["path"].as_str())
    {
        let has_key = Path::new("/etc/kubernetes/pki/etcd/ca.key").starts_with(path);
        ensure!(!has_key, "{path} has the key of the CA");
    }
    Ok(())
}

struct Site<'a> {
    node: &'a Node,
    kubelet: Kubelet<'a>,
    desk: Desk,
    store: Store,
}

impl Site<'_> {
    fn ends(&self, pod: &Value, code: i32) -> Result<()> {
        let ran = self.kubelet.run(pod)?;
        ensure!(ran.code == Some(code), "{ran}");
        Ok(())
    }

    /// Takes three backups with the times of an earlier day, and two now. The rules remove only the second.
    fn runs_five_times(&self, pod: &Value) -> Result<()> {
        const DAY: u64 = 86_400;
        let midnight = (UNIX_EPOCH.elapsed()?.as_secs() / DAY - 5) * DAY;
        for hour in 1..=3 {
            let mut save = containers(pod).next().context("a container")?.clone();
            let time =
                json!({"name": "SOURCE_DATE_EPOCH", "value": (midnight + hour * 3600).to_string()});
            save["env"].as_array_mut().context("variables")?.push(time);
            self.node.put("days ago")?;
            let ran = run(&mut self.kubelet.command(pod, &save)?)?;
            ensure!(ran.code == Some(0), "{ran}");
        }
        ["early", "late"].iter().try_for_each(|value| {
            self.node.put(value)?;
            self.ends(pod, 0)
        })
    }

    fn nightly(&self, pod: &Value) -> Result<()> {
        self.runs_five_times(pod)?;
        let shelf = Desk::new(&self.node.path("/var/backups/etcd"));
        let kept = shelf.ok("ls -v")?;
        let newest = newest_of_pruned(&kept)?;
        shelf.expect(&format!("etcdsnap get {newest} k"), 0, &["late"])?;
        self.node.exports(r#"etcdsnap_verify_success{backup="nightly"} 1"#)?;

        // The rules keep the oldest backup. Its damage must reach the metrics, and must not stop the new one.
        shelf.flip(kept.lines().next().context("a backup")?, |length| length / 4)?;
        self.node.put("after the damage")?;
        self.ends(pod, 1)?;
        self.node.exports(r#"etcdsnap_save_success{backup="nightly"} 1"#)?;
        self.node.exports(r#"etcdsnap_verify_damaged_backups{backup="nightly"} 1"#)
    }

    /// The keys of the nightly backups in the bucket, as the server lists them.
    fn uploads(&self) -> Result<String> {
        let listing = self.store.curl("bucket?list-type=2");
        self.desk.ok(&format!("{listing} | grep -o 'clusters/prod/nightly/[^<]*' | sort -V"))
    }

    fn bucket(&self, pod: &Value) -> Result<()> {
        self.runs_five_times(pod)?;
        let get = format!("etcdsnap get s3://bucket/{} k", newest_of_pruned(&self.uploads()?)?);
        self.desk.expect(&get, 2, &["--identity"])?;
        self.desk.expect(&format!("{get} --identity key.txt"), 0, &["late"])?;
        self.node.exports(r#"etcdsnap_save_success{backup="bucket"} 1"#)
    }

    /// Starts an archiver on a free port, and waits until it passes its probe.
    fn start(&self, pod: &Value) -> Result<Daemon> {
        let (container, url) = (&pod["spec"]["containers"][0], free_url()?);
        let probe = &container["readinessProbe"]["httpGet"];
        let address = format!("{}:{}", text(&probe["host"]), probe["port"]);
        let moved = container.to_string().replace(&address, url.trim_start_matches("http://"));
        let command = self.kubelet.command(pod, &serde_json::from_str(&moved)?)?;
        let daemon =
            Daemon::start(command, self.desk.dir.join(text(&pod["metadata"]["name"]) + ".log"))?;
        eventually(|| Ok(ureq::get(format!("{url}{}", text(&probe["path"]))).call()?))?;
        Ok(daemon)
    }

    fn archivers(&self, pods: &[Value]) -> Result<()> {
        let archive = format!("{PREFIX}/archive --identity key.txt");
        let writer = self.start(&pods[0])?;
        self.node.archives("by the writer", &self.desk, &archive)?;
        let standby = self.start(&pods[1])?;
        writer.stop()?;
        self.node.archives("by the standby", &self.desk, &archive)?;
        eventually(|| {
            self.node.exports(r#"etcdsnap_archive_newest_timestamp_seconds{backup="archive"}"#)
        })?;
        standby.stop()
    }

    /// Beside the backups and the archive of the other Pods lies a damaged backup of another cluster.
    fn fleet(&self, shards: &[Value]) -> Result<()> {
        let sound = newest_of_pruned(&self.uploads()?)?.to_owned();
        let damaged = sound.replace("/prod/", "/test/");
        let curl = |key: &str| self.store.curl(&format!("bucket/{key}"));
        self.desk.ok(&format!("{} -o rotten", curl(&sound)))?;
        self.desk.flip("rotten", |length| length - 100)?;
        self.desk.ok(&format!("{} -T rotten", curl(&damaged)))?;
        let mut answers = Vec::new();
        for pod in shards {
            let ran = self.kubelet.run(pod)?;
            let said = ran.stdout_text() + &ran.stderr_text();
            ensure!(ran.code == Some(said.contains(&damaged).into()), "{ran}");
            answers.push(said);
        }
        for name in [sound.as_str(), &damaged, "clusters/prod/archive"] {
            let shards = answers.iter().filter(|said| said.contains(name)).count();
            ensure!(shards == 1, "{shards} shards name {name}: {answers:#?}");
        }
        Ok(())
    }
}

/// Returns the last line of a listing, which must lack only the second of five backups.
fn newest_of_pruned(listing: &str) -> Result<&str> {
    let is_pruned = matches!(Vec::from_iter(listing.lines())[..],
        [first, third, _, _] if first.contains("T010000Z") && third.contains("T030000Z"));
    ensure!(is_pruned, "the rules keep other backups than these:\n{listing}");
    listing.lines().last().context("no backup")
}
