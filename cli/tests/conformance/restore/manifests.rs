//! `restore --manifest` and `--plan-from`: etcd starts as the new manifest says, and serves what the snapshot has.
//!
//! The manifests are those that kubeadm writes, with addresses and directories of one machine. A kubelet is played by
//! [`Container`], which knows nothing but the new manifest.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::internal::yaml;
use fastrand::Rng;
use serde_json::Value;

use crate::support::{
    authority::Authority,
    boot::compare_content,
    dataset::{Dataset, loaded, seed},
    facts::content,
    gateway::{list, text},
    ours,
    peers::{Line, Needs, programs},
    run::run,
    server::{Member, Spec, tied},
    suite::Suite,
};

/// The port for the test's own clients, without TLS.
const SIDE_DOOR: u16 = 2378;

/// Manifests of `testdata/kubeadm` whose flags an etcd of this line knows, for cp1, cp2 and cp3.
const WRITTEN_BY: [(Line, [&str; 3]); 2] = [
    (Line::V35, ["1.22.17", "1.28.15-joined", "1.16.15-joined"]),
    (Line::V36, ["1.36.3-cp1", "1.36.3-cp2", "1.36.3-cp3"]),
];

/// What a test does with the snapshot of a server and the nodes.
type Test = fn(&Dataset, &[Node]) -> Result<()>;

pub fn trials(suite: &mut Suite) {
    let tests: [(&str, Test); 4] = [
        ("a_node_starts_alone", alone),
        ("nodes_restored_one_by_one_form_a_cluster", one_by_one),
        ("nodes_restored_together_form_a_cluster", together),
        ("a_node_without_its_data_dir_joins_the_others", without_copy),
    ];
    for (line, manifests) in WRITTEN_BY {
        for (name, test) in tests {
            let name = format!("manifests::{name}_on_{}", line.tag());
            suite.add(name, Needs::lines(&[line]).and_tools(&["openssl"]), move |dir| {
                test(&*loaded(line)?, &nodes(line, &manifests, dir)?)
            });
        }
    }
}

/// A machine of kubeadm whose etcd is stopped.
struct Node {
    line: Line,
    name: String,
    /// Where it serves clients without TLS.
    door: String,
    /// Its etcd.yaml.
    manifest: PathBuf,
}

fn nodes(line: Line, manifests: &[&str], dir: &Path) -> Result<Vec<Node>> {
    // Tests that run at the same time need networks of their own.
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let mut rng = Rng::with_seed(seed().wrapping_mul(31).wrapping_add(number));
    let network = free_network(&mut rng)?;
    let authority = Authority::new(dir)?;
    let made = (1..).zip(manifests).map(|(number, file)| {
        let name = format!("cp{number}");
        let root = dir.join(&name);
        fs::create_dir_all(root.join("pki"))?;
        fs::create_dir_all(root.join("lib/etcd/member"))?;
        let (host, loopback) = (format!("{network}.1{number}"), format!("{network}.{number}"));
        authority
            .issue(&root.join("pki"), &[host.clone(), loopback.clone(), "127.0.0.1".into()])?;
        let file = format!("../testdata/kubeadm/{file}.yaml");
        let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file))?;
        let door = format!("http://{host}:{SIDE_DOOR}");
        let text = text
            .replace("10.0.0.", &format!("{network}."))
            .replace("127.0.0.1", &loopback)
            .replace("--listen-client-urls=", &format!("--listen-client-urls={door},"))
            .replace("path: /var/lib/etcd", &format!("path: {}", root.join("lib/etcd").display()))
            .replace(
                "path: /etc/kubernetes/pki/etcd",
                &format!("path: {}", root.join("pki").display()),
            );
        let manifest = root.join("etcd.yaml");
        fs::write(&manifest, text)?;
        Ok(Node { line, name, door, manifest })
    });
    made.collect()
}

impl Node {
    /// Starts etcd as a kubelet does with the manifest at `path`.
    fn start(&self, path: &Path) -> Result<Member> {
        let Container { arguments, data_dir } = Container::of(path)?;
        let mut spec = Spec::single(self.line, &data_dir, &self.door);
        spec.name.clone_from(&self.name);
        let mut etcd = tied(&programs(self.line)?.etcd);
        etcd.args(arguments).env("ETCD_UNSAFE_NO_FSYNC", "true");
        Member::spawn_command(spec, self.door.clone(), etcd)
    }
}

/// What a kubelet makes of a manifest: the command of its container, with directories of the node where the container has
/// its mounts.
struct Container {
    arguments: Vec<String>,
    data_dir: PathBuf,
}

impl Container {
    fn of(manifest: &Path) -> Result<Self> {
        let pod = yaml::read(&fs::read_to_string(manifest)?)?;
        let container = &pod["spec"]["containers"][0];
        let mut mounts = Vec::new();
        for mount in list(&container["volumeMounts"]) {
            let volumes = list(&pod["spec"]["volumes"]);
            let volume = volumes.iter().find(|volume| volume["name"] == mount["name"]);
            let on_node = PathBuf::from(text(&volume.context("no volume")?["hostPath"]["path"]));
            // DirectoryOrCreate.
            fs::create_dir_all(&on_node)?;
            mounts.push((text(&mount["mountPath"]), on_node));
        }
        let mut words = list(&container["command"]).iter().map(text);
        ensure!(words.next().as_deref() == Some("etcd"), "{pod}");
        let mut data_dir = None;
        let arguments = words.map(|word| {
            let mount = mounts.iter().find(|(at, _)| word.contains(&format!("={at}")));
            let Some((at, on_node)) = mount else { return word };
            if word.starts_with("--data-dir=") {
                data_dir = Some(on_node.clone());
            }
            word.replacen(at, &on_node.display().to_string(), 1)
        });
        Ok(Self { arguments: arguments.collect(), data_dir: data_dir.context("no data dir")? })
    }
}

/// All members have the content of the snapshot, and each other's names.
fn serve(mut members: Vec<Member>, set: &Dataset) -> Result<()> {
    members.iter_mut().try_for_each(Member::wait_until_healthy)?;
    for member in &members {
        let gateway = member.gateway();
        compare_content(&content(&gateway)?, &set.content)
            .with_context(|| format!("{} serves", member.spec.name))?;
        let (_, listed) = crate::support::facts::members(&gateway)?;
        ensure!(listed.len() == members.len(), "{listed:?}");
    }
    Ok(())
}

fn path(value: &Value) -> PathBuf {
    text(value).into()
}

/// The last node: its manifest knows the others, and it must not wait for them.
fn alone(set: &Dataset, nodes: &[Node]) -> Result<()> {
    let node = nodes.last().context("no node")?;
    let flags =
        ["--manifest", &node.manifest.display().to_string(), "-w", "json"].map(str::to_owned);
    let ran = ours::succeed(&restore(set, &flags))?;
    let answer: Value = serde_json::from_slice(&ran.stdout)?;
    serve(vec![node.start(&path(&answer["nodes"][0]["newManifest"]))?], set)
}

/// The command that the plan prints, on each node.
fn one_by_one(set: &Dataset, nodes: &[Node]) -> Result<()> {
    let ran = ours::succeed(&restore(set, &plan(nodes, &[])))?;
    let answer: Value = serde_json::from_slice(&ran.stdout)?;
    let command = text(&answer["command"]);
    let mut members = Vec::new();
    for (node, planned) in nodes.iter().zip(list(&answer["nodes"])) {
        let line = command
            .replace("/etc/kubernetes/manifests/etcd.yaml", &node.manifest.display().to_string());
        let program = ours::command();
        let program = program.get_program().display().to_string();
        let mut shell = std::process::Command::new("sh");
        shell.arg("-c").arg(line.replacen("etcdsnap", &program, 1));
        let ran = run(&mut shell)?;
        ensure!(ran.code == Some(0), "{line}\n{ran}");
        members.push(node.start(&path(&planned["newManifest"]))?);
    }
    serve(members, set)
}

fn together(set: &Dataset, nodes: &[Node]) -> Result<()> {
    serve(made(set, nodes, nodes.len())?, set)
}

fn without_copy(set: &Dataset, nodes: &[Node]) -> Result<()> {
    serve(made(set, nodes, nodes.len() - 1)?, set)
}

/// Restores all data dirs in one place, copies the first `copied` of them to their nodes, and starts all nodes.
fn made(set: &Dataset, nodes: &[Node], copied: usize) -> Result<Vec<Member>> {
    let root = nodes[0].manifest.with_file_name("all");
    let flags = plan(nodes, &["--all-members", &root.display().to_string()]);
    let ran = ours::succeed(&restore(set, &flags))?;
    let answer: Value = serde_json::from_slice(&ran.stdout)?;
    let mut members = Vec::new();
    for (number, (node, made)) in nodes.iter().zip(list(&answer["nodes"])).enumerate() {
        if number < copied {
            fs::rename(root.join(&node.name), path(&made["dataDir"]))?;
        } else {
            // Until the others have a leader, etcd ends and a kubelet starts it again.
            members.iter_mut().try_for_each(Member::wait_until_healthy)?;
        }
        members.push(node.start(&path(&made["newManifest"]))?);
    }
    Ok(members)
}

fn plan(nodes: &[Node], more: &[&str]) -> Vec<String> {
    let manifests = nodes.iter().map(|node| node.manifest.display().to_string());
    let more = more.iter().map(|word| (*word).to_owned());
    let plan = ["--plan-from".to_owned()].into_iter().chain(manifests);
    plan.chain(more).chain(["-w".to_owned(), "json".to_owned()]).collect()
}

fn restore(set: &Dataset, flags: &[String]) -> Vec<String> {
    let mut words = vec!["restore".to_owned(), set.snapshot.display().to_string()];
    words.extend_from_slice(flags);
    if !flags.iter().any(|flag| flag.starts_with("--bump-revision")) {
        words.push("--bump-revision=0".to_owned());
    }
    words
}

/// Returns a network `127.A.B` in which nothing listens on etcd's ports.
fn free_network(rng: &mut Rng) -> Result<String> {
    for _ in 0..100 {
        let network = format!("127.{}.{}", rng.u8(1..=254), rng.u8(..));
        let is_free = |number: usize| {
            let bound = |port: u16| TcpListener::bind((format!("{network}.1{number}"), port));
            bound(2379).is_ok() && bound(2380).is_ok() && bound(SIDE_DOOR).is_ok()
        };
        if (1..=3).all(is_free) {
            return Ok(network);
        }
    }
    anyhow::bail!("no network of 100 has its ports free")
}
