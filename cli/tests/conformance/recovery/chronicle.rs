//! A random life of a real cluster, and the record that its client keeps of it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use serde_json::{Value, json};

use crate::{
    restore::restoring::done,
    support::{
        files::names,
        fleet::Fleet,
        gateway::{Gateway, int, key, list},
        ours,
        peers::{self, Line, etcdctl},
        restore_flags::RestoreFlags,
    },
};

/// Each key with its value and its lease.
pub type Keys = BTreeMap<String, (String, i64)>;

/// The keys after a write that was acknowledged.
#[derive(Clone, Debug, Default)]
pub struct Moment {
    pub keys: Keys,
    pub revision: i64,
    /// The value that this write stored. No other write has it.
    pub mark: Option<String>,
}

/// One client, which waits for each answer.
pub struct Client {
    rng: Rng,
    /// What it knows to have happened. A restore takes back the moments after its backup.
    pub moments: Vec<Moment>,
    /// The keys if the request that got no answer was applied.
    pub pending: Option<Keys>,
    /// Every revision of every key that it has seen, also before a restore.
    seen: Vec<(String, i64)>,
    leases: Vec<i64>,
    sent: u64,
}

impl Client {
    fn now(&self) -> &Moment {
        self.moments.last().expect("the empty store is the first moment")
    }

    /// Sends one random request.
    pub fn write(&mut self, gateway: &Gateway) -> Result<()> {
        self.sent += 1;
        let (mut name, value) =
            (format!("/k/{:02}", self.rng.u8(..24)), format!("<mark {:05}>", self.sent));
        let (mut keys, kind) = (self.now().keys.clone(), self.rng.u8(..20));
        let lease = self.rng.choice(&self.leases).copied().filter(|_| kind < 2).unwrap_or_default();
        let stale = self.rng.choice(&self.seen).cloned().filter(|_| kind == 7);
        name = stale.as_ref().map_or(name, |(name, _)| name.clone());
        let put = json!({"key": key(name.as_bytes()), "value": key(value.as_bytes()), "lease": lease.to_string()});
        let (path, body) = match kind {
            0..7 => ("kv/put", put),
            7..16 => {
                let read = gateway.call("kv/range", &json!({"key": key(name.as_bytes())}))?;
                let current =
                    list(&read["kvs"]).first().map_or(Ok(0), |kv| int(&kv["mod_revision"]))?;
                let revision = stale.map_or(current, |(_, revision)| revision).to_string();
                let compare =
                    json!({"key": key(name.as_bytes()), "target": "MOD", "mod_revision": revision});
                ("kv/txn", json!({"compare": [compare], "success": [{"request_put": put}]}))
            }
            16 | 17 => ("kv/deleterange", json!({"key": key(name.as_bytes())})),
            18 if !self.leases.is_empty() => {
                let lease = self.leases.remove(0);
                keys.retain(|_, (_, own)| *own != lease);
                ("lease/revoke", json!({"ID": lease.to_string()}))
            }
            _ => ("lease/grant", json!({"ID": self.sent.to_string(), "TTL": "86400"})),
        };
        match path {
            "kv/put" | "kv/txn" => drop(keys.insert(name.clone(), (value.clone(), lease))),
            "kv/deleterange" => drop(keys.remove(&name)),
            _ => {}
        }
        self.pending = Some(keys.clone());
        let answer = gateway.call(path, &body)?;
        self.pending = None;
        let (revision, is_put) =
            (int(&answer["header"]["revision"])?, path == "kv/put" || answer["succeeded"] == true);
        self.leases.extend((path == "lease/grant").then_some(self.sent as i64));
        self.seen.extend(is_put.then_some((name, revision)));
        if is_put || (path != "kv/txn" && keys != self.now().keys) {
            self.moments.push(Moment { keys, revision, mark: is_put.then_some(value) });
        }
        Ok(())
    }
}

/// A snapshot that the client took.
#[derive(Clone, Debug)]
pub struct Backup {
    pub path: PathBuf,
    /// The number of moments in it, and its leases.
    moments: usize,
    leases: Vec<i64>,
    /// How many restores came before it.
    pub generation: usize,
}

/// A cluster with its past.
pub struct Chronicle {
    pub line: Line,
    pub fleet: Fleet,
    /// The members of the cluster, and those of them that clients can use.
    pub members: Vec<usize>,
    voters: Vec<usize>,
    size: usize,
    pub client: Client,
    pub backups: Vec<Backup>,
    /// The backup and the bump of each restore.
    pub restores: Vec<(PathBuf, u64)>,
    /// Whether a log may lack its beginning.
    pub has_gaps: bool,
    pub told: Vec<String>,
    dir: PathBuf,
}

impl Chronicle {
    /// Starts a cluster in `dir`, and lets random things happen to it.
    pub fn live(line: Line, dir: &Path, rng: &mut Rng) -> Result<Self> {
        let size = if rng.bool() { 1 } else { 3 };
        let count = rng.choice([20, 50, 10_000]).unwrap_or_default();
        let flags =
            [format!("--snapshot-count={count}"), "--strict-reconfig-check=false".to_owned()];
        let client = Client {
            rng: rng.fork(),
            moments: vec![Moment::default()],
            pending: None,
            seen: Vec::new(),
            leases: Vec::new(),
            sent: 0,
        };
        let mut life = Self {
            line,
            fleet: Fleet::start(line, dir, size, &flags)?,
            members: (0..size).collect(),
            voters: (0..size).collect(),
            size,
            client,
            backups: Vec::new(),
            restores: Vec::new(),
            has_gaps: false,
            told: vec![format!("{size} of {line}")],
            dir: dir.to_owned(),
        };
        life.write(rng.u32(10..40))?;
        for _ in 0..rng.u32(1..6) {
            match rng.u8(..14) {
                0..3 => life.back_up()?,
                3..7 => life.restore(rng)?,
                7..10 => life.compact(rng)?,
                10..13 if life.members.len() == size => life.change_members(rng)?,
                13 if count < 100 => life.purge()?,
                _ => {}
            }
            life.write(rng.u32(3..40))?;
        }
        Ok(life)
    }

    /// A connection to the leader. A follower forwards requests, and loses those that an election overtakes.
    pub fn gateway(&self) -> Result<Gateway> {
        Ok(Gateway::with_timeout(
            &self.fleet.client_urls[self.fleet.leader()?],
            Duration::from_secs(30),
        ))
    }

    pub fn write(&mut self, count: u32) -> Result<()> {
        let gateway = self.gateway()?;
        (0..count).try_for_each(|_| self.client.write(&gateway))
    }

    fn back_up(&mut self) -> Result<()> {
        let path = self.dir.join(format!("backup-{}.db", self.backups.len()));
        let args = ["snapshot".as_ref(), "save".as_ref(), path.as_os_str()];
        etcdctl(self.line, &self.fleet.client_urls[self.fleet.leader()?], None, &args)?;
        let (moments, leases) = (self.client.moments.len(), self.client.leases.clone());
        self.backups.push(Backup { path, moments, leases, generation: self.restores.len() });
        self.told.push("backup".into());
        Ok(())
    }

    /// Takes a backup, writes a little more, and restores that backup on the first nodes.
    fn restore(&mut self, rng: &mut Rng) -> Result<()> {
        self.back_up()?;
        self.write(rng.u32(..15))?;
        self.fleet.kill_all()?;
        let backup = self.backups.last().context("no backup")?.clone();
        let bump = rng.choice([0, 0, 5000, 1_000_000_000, 1_000_000_000]).unwrap_or_default();
        let is_ours = rng.bool() || (bump > 0 && self.line == Line::V34);
        let token = if rng.u8(..3) == 0 {
            "conformance".to_owned()
        } else {
            format!("again-{}", self.restores.len())
        };
        for spec in &self.fleet.specs[..self.size] {
            if spec.data_dir.exists() {
                fs::remove_dir_all(&spec.data_dir)?;
            }
            let flags = RestoreFlags {
                name: spec.name.clone(),
                initial_cluster: spec.initial_cluster.clone(),
                token: token.clone(),
                bump: Some(bump).filter(|bump| *bump > 0),
                ..RestoreFlags::single(spec.data_dir.clone(), &spec.peer_url)
            };
            done(if is_ours {
                ours::restore(&backup.path, &flags, &[])
            } else {
                peers::restore(self.line, &backup.path, &flags)
            }?)?;
        }
        (self.members, self.voters) = ((0..self.size).collect(), (0..self.size).collect());
        self.fleet.start_again(&self.members)?;
        self.client.moments.truncate(backup.moments);
        self.client.leases = backup.leases;
        self.told.push(format!(
            "restore by {} +{bump} as {token}",
            if is_ours { "us" } else { "etcdutl" }
        ));
        self.restores.push((backup.path, bump));
        self.has_gaps = false;
        Ok(())
    }

    fn compact(&mut self, rng: &mut Rng) -> Result<()> {
        let revision = (self.client.now().revision - rng.i64(0..4)).to_string();
        // The server refuses a revision that is compacted already, and its log has that request too.
        self.gateway()?.send("kv/compaction", &json!({"revision": revision}))?;
        self.told.push("compaction".into());
        Ok(())
    }

    /// Removes a follower, or adds a learner and perhaps promotes it.
    fn change_members(&mut self, rng: &mut Rng) -> Result<()> {
        let leader = self.fleet.leader()?;
        let id = |fleet: &Fleet, n: usize| -> Result<Value> {
            Ok(fleet.gateway(n).call("maintenance/status", &json!({}))?["header"]["member_id"]
                .clone())
        };
        if self.size > 1 && rng.bool() {
            let gone = (leader + 1) % self.size;
            let gone_id = id(&self.fleet, gone)?;
            self.fleet.remove(leader, gone_id.as_str().context("no id")?)?;
            self.fleet.kill(gone)?;
            self.members.retain(|n| *n != gone);
            self.voters.retain(|n| *n != gone);
            self.told.push("removal".into());
            return Ok(());
        }
        let new = self.fleet.add_learner(self.line, &self.dir)?;
        self.members.push(new);
        // The leader may send it a snapshot instead of the log.
        self.has_gaps = true;
        let is_promoted = rng.bool();
        if is_promoted {
            self.fleet.change(
                leader,
                "cluster/member/promote",
                &json!({"ID": id(&self.fleet, new)?}),
            )?;
            self.voters.push(new);
        }
        self.told.push(if is_promoted { "new voter" } else { "learner" }.into());
        Ok(())
    }

    /// Fills the segment of each log, and removes it as a server does within half a minute once a raft snapshot follows it.
    fn purge(&mut self) -> Result<()> {
        let never = json!({"key": key(b"filler"), "target": "VERSION", "version": "7"});
        let put =
            json!({"request_put": {"key": key(b"filler"), "value": key(&vec![b'x'; 1_400_000])}});
        let (gateway, filler) = (self.gateway()?, json!({"compare": [never], "success": [put]}));
        for _ in 0..46 {
            gateway.call("kv/txn", &filler)?;
        }
        self.write(70)?;
        for n in &self.members {
            let wal = self.fleet.specs[*n].data_dir.join("member/wal");
            let segments: Vec<String> =
                names(&wal)?.into_iter().filter(|name| name.ends_with(".wal")).collect();
            let last = segments.last().and_then(|name| u64::from_str_radix(&name[17..33], 16).ok());
            let snapfiles = names(&wal.with_file_name("snap"))?;
            let indexes = snapfiles.iter().filter(|name| name.ends_with(".snap"));
            let covered =
                indexes.filter_map(|name| u64::from_str_radix(&name[17..33], 16).ok()).max();
            if covered > last {
                segments
                    .iter()
                    .rev()
                    .skip(1)
                    .try_for_each(|name| fs::remove_file(wal.join(name)))?;
            }
        }
        self.has_gaps = true;
        self.told.push("purge".into());
        Ok(())
    }

    /// Kills a follower if the others keep a majority, so that it is behind at the end.
    pub fn leave_one_behind(&mut self, rng: &mut Rng) -> Result<()> {
        let leader = self.fleet.leader()?;
        let follower =
            self.voters.iter().copied().find(|n| *n != leader).filter(|_| self.voters.len() > 2);
        if let Some(follower) = follower {
            self.fleet.kill(follower)?;
            self.told.push(format!("n{} behind", follower + 1));
            self.write(rng.u32(5..30))?;
        }
        ensure!(self.client.pending.is_none(), "a request got no answer");
        Ok(())
    }
}
