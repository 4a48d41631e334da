//! Real members, of which the first is in trouble, and an operator who does what the program says.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::support::{
    advice::{Desk, OTHERS_RUN},
    facts,
    gateway::{Gateway, key, list, text},
    holes,
    markdown::repository,
    ours,
    peers::Line,
    run::Ran,
    server::{Member, Spec, free_url},
};

/// Repeats `attempt` until it succeeds.
pub fn eventually<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < Duration::from_secs(90) => {
                std::thread::sleep(Duration::from_millis(200))
            }
            outcome => return outcome,
        }
    }
}

/// The settings of a member, and its server while that runs.
pub struct Node {
    pub spec: Spec,
    pub client_url: String,
    pub server: Option<Member>,
}

impl Node {
    /// The node of a recorded data dir, with the addresses that its members know.
    pub fn recorded(line: Line, data_dir: &Path) -> Result<Self> {
        let own = format!("{:x},", ours::own_id(data_dir)?);
        let listed = ours::etcdsnap(&ours::words(&["members"], data_dir, &[]))?.stdout_text();
        let fields = Vec::from_iter(
            listed.lines().filter(|row| row.starts_with(&own)).flat_map(|row| row.split(", ")),
        );
        let url = |at: usize| {
            fields
                .get(at)
                .filter(|url| !url.is_empty())
                .map_or_else(free_url, |url| Ok((*url).to_owned()))
        };
        let mut spec = Spec::single(line, data_dir, &url(3)?);
        if let Some(name) = fields.get(2).filter(|name| !name.is_empty()) {
            spec.name = (*name).to_owned();
        }
        Ok(Self { spec, client_url: url(4)?, server: None })
    }

    pub fn start(&mut self) -> Result<()> {
        self.server = None;
        self.server = Some(Member::spawn_at(self.spec.clone(), self.client_url.clone())?);
        Ok(())
    }

    pub fn stop(&mut self) -> Result<()> {
        self.server.take().context("it does not run")?.sigterm().map(drop)
    }

    pub fn gateway(&self) -> Gateway {
        Gateway::with_timeout(&self.client_url, Duration::from_secs(10))
    }
}

pub struct Ward {
    pub dir: PathBuf,
    pub nodes: Vec<Node>,
    /// The acknowledged writes, as the gateway encodes them.
    acked: BTreeMap<String, String>,
    desk: Desk,
}

impl Ward {
    /// Running members with 40 keys, and a backup of these.
    pub fn new(dir: &Path, line: Line, size: usize, flags: &[&str]) -> Result<Self> {
        let node = |mut spec: Spec| {
            spec.extra.extend(flags.iter().map(|flag| (*flag).to_owned()));
            Ok(Node { spec, client_url: free_url()?, server: None })
        };
        let nodes = Spec::cluster(line, dir, size)?.into_iter().map(node).collect::<Result<_>>()?;
        let mut ward =
            Self { dir: dir.into(), nodes, acked: BTreeMap::new(), desk: Desk::new(line, dir)? };
        ward.nodes.iter_mut().try_for_each(Node::start)?;
        ward.nodes
            .iter_mut()
            .flat_map(|node| &mut node.server)
            .try_for_each(Member::wait_until_healthy)?;
        ward.write("key")?;
        ward.sh("etcdctl snapshot save BACKUP")?;
        ward.is_well()?;
        Ok(ward)
    }

    /// The stopped members of a case.
    pub fn recorded(dir: &Path, line: Line, case: &str, names: &[&str]) -> Result<Self> {
        for archive in repository().join("testdata/cases").join(case).read_dir()? {
            holes::unpack(&archive?.path(), dir)?;
        }
        let nodes = names
            .iter()
            .map(|name| Node::recorded(line, &dir.join(name)))
            .collect::<Result<_>>()?;
        let record = std::fs::read(dir.join("acked.json")).unwrap_or_else(|_| b"{}".into());
        let record: BTreeMap<String, String> = serde_json::from_slice(&record)?;
        let acked = record
            .iter()
            .map(|(name, value)| (key(name.as_bytes()), key(value.as_bytes())))
            .collect();
        Ok(Self { dir: dir.into(), nodes, acked, desk: Desk::new(line, dir)? })
    }

    /// Installs another release on the first node.
    pub fn install(&mut self, line: Line) -> Result<()> {
        self.nodes[0].spec.line = line;
        self.desk = Desk::new(line, &self.dir.join(line.tag()))?;
        Ok(())
    }

    fn last(&self) -> &Node {
        &self.nodes[self.nodes.len() - 1]
    }

    /// Writes 40 keys through the last member.
    pub fn write(&mut self, prefix: &str) -> Result<()> {
        let gateway = self.last().gateway();
        for number in 0..40 {
            let (name, value) =
                (format!("{prefix}{number:02}"), format!("value{number:02}{}", "x".repeat(600)));
            let (name, value) = (key(name.as_bytes()), key(value.as_bytes()));
            eventually(|| gateway.call("kv/put", &json!({"key": name, "value": value})))?;
            self.acked.insert(name, value);
        }
        Ok(())
    }

    /// Fills in the words in capitals, and directs etcdctl at the last member.
    fn filled(&self, command: &str) -> String {
        let Spec { line, older_release, name, data_dir, peer_url, .. } = &self.nodes[0].spec;
        let older_version = older_release.map(|it| it.trim_prefix("etcd-").trim_suffix("/etcd"));
        let version = older_version.unwrap_or(line.release().trim_end_matches('.'));
        let others = Vec::from_iter(
            self.nodes[1..].iter().map(|node| node.spec.data_dir.display().to_string()),
        );
        let words = [
            ("OTHER-DATA-DIRS", others.join(" ")),
            ("DATA-DIR", data_dir.display().to_string()),
            ("BACKUP", self.dir.join("backup.db").display().to_string()),
            ("VERSION", version.to_owned()),
            (" NAME", format!(" {name}")),
            ("PEER-URL", peer_url.clone()),
            (" USER", " $(id -u)".to_owned()),
            (" ID", format!(" $(etcdctl member list | grep -F {peer_url}, | cut -d, -f1)")),
            ("etcdctl ", format!("etcdctl --endpoints={} ", self.last().client_url)),
        ];
        words.iter().fold(command.to_owned(), |command, (word, value)| command.replace(word, value))
    }

    /// Runs a command with words in capitals. Members refuse some requests for a few seconds.
    pub fn sh(&self, command: &str) -> Result<()> {
        let run = || self.desk.run(&self.filled(command));
        if command.starts_with("etcdctl ") { eventually(run) } else { run() }
    }

    /// Runs a command with words in capitals, which may fail.
    pub fn output(&self, command: &str) -> Result<Ran> {
        self.desk.output(&self.filled(command))
    }

    pub fn json(&self, command: &str) -> Result<Value> {
        let ran = self.output(&format!("{command} -w json"))?;
        serde_json::from_slice(&ran.stdout).with_context(|| ran.to_string())
    }

    /// Runs this command of `doctor`, and those of its steps that apply.
    pub fn follow(&mut self, doctor: &str) -> Result<()> {
        self.follow_also(doctor, &[])
    }

    /// Like [`Self::follow`], and also runs the steps whose conditions begin with one of `situations`.
    pub fn follow_also(&mut self, doctor: &str, situations: &[&str]) -> Result<()> {
        let said = self.json(doctor)?;
        let others_run = self.nodes[1..].iter().any(|node| node.server.is_some());
        let is_lost = self.nodes[0].server.is_none();
        for step in list(&said["next"]) {
            let (only_if, command) = (text(&step["onlyIf"]), text(&step["command"]));
            let applies = only_if.is_empty()
                || situations.iter().any(|it| only_if.starts_with(it))
                || only_if.ends_with("should become a member again")
                || only_if.starts_with("only if the data dir of") && is_lost
                || only_if.starts_with("only if the missing WALs") && !others_run
                || only_if.starts_with("only if the cluster still runs") && others_run
                || only_if.starts_with(OTHERS_RUN) && others_run;
            if applies && !command.contains("/path/to/") {
                self.take(&text(&step["why"]), &command)
                    .with_context(|| format!("{:#}", said["next"]))?;
            }
        }
        Ok(())
    }

    fn take(&mut self, why: &str, command: &str) -> Result<()> {
        if command == "systemctl start etcd" {
            let is_meant = |node: &&mut Node| {
                ["node of", "start"]
                    .iter()
                    .any(|words| why.contains(&format!("{words} {}", node.spec.name)))
            };
            let node = self.nodes.iter_mut().find(is_meant).context("no such node")?;
            return if node.server.is_none() { node.start() } else { Ok(()) };
        }
        if command.starts_with("etcd ") {
            let server = self.desk.serve(command)?;
            self.nodes[0].client_url.clone_from(&server.client_url);
            self.nodes[0].server = Some(server);
            return Ok(());
        }
        if why.contains("It must not restart automatically") {
            self.nodes[0].server = None;
        }
        // A difference gives exit code 1.
        if command.starts_with("etcdsnap diff ") {
            let ran = self.desk.output(command)?;
            ensure!(matches!(ran.code, Some(0 | 1)), "{ran}");
            return Ok(());
        }
        let data_dir = self.nodes[0].spec.data_dir.display().to_string();
        self.desk.run(&command.replace("DATA-DIR", &data_dir))
    }

    /// Checks that all nodes are the voters of one cluster, which has every acknowledged write. Returns how many keys it has.
    pub fn is_well(&self) -> Result<usize> {
        let mut count = 0;
        for node in &self.nodes {
            let log =
                || node.server.as_ref().and_then(|server| server.log().ok()).unwrap_or_default();
            let tail = || Vec::from_iter(log().lines().rev().take(8)).join("\n");
            let all = json!({"key": key(b"\0"), "range_end": key(b"\0")});
            let served = eventually(|| node.gateway().call("kv/range", &all)).with_context(tail)?;
            let served = BTreeMap::from_iter(
                list(&served["kvs"]).iter().map(|kv| (text(&kv["key"]), text(&kv["value"]))),
            );
            ensure!(
                self.acked.iter().all(|(name, value)| served.get(name) == Some(value)),
                "{} lacks writes",
                node.spec.name
            );
            let (_, members) = eventually(|| facts::members(&node.gateway()))?;
            ensure!(
                members.len() == self.nodes.len() && members.iter().all(|one| !one.is_learner),
                "{members:?}"
            );
            count = served.len();
        }
        Ok(count)
    }
}
