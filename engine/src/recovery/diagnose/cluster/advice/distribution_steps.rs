//! The steps for k3s and RKE2, which run etcd themselves and restore only from a snapshot.
//!
//! Source: `docs.k3s.io/cli/etcd-snapshot`, `docs.rke2.io/backup_restore`, and `pkg/cluster/managed.go` of k3s.

use std::{io::Read as _, path::Path};

use super::{step::Step, words::step};
use crate::{
    base::{os, shell},
    recovery::diagnose::cluster::comparison::facts::Facts,
};

/// A distribution of Kubernetes that manages its etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Distribution {
    /// Its program, as a word for a shell.
    program: &'static str,
    /// The systemd unit of its servers, as a word for a shell.
    pub unit: &'static str,
    /// Its own data dir, which contains `server/db`, if an input names it.
    data_dir: Option<String>,
}

/// The program and the unit of each.
const ALL: [(&str, &str); 2] = [("k3s", "k3s"), ("rke2", "rke2-server")];
/// Both write the same files. A shell refuses these words until the user has set the variables.
const EITHER: (&str, &str) =
    ("\"${PROGRAM:?set it to k3s or rke2}\"", "\"${UNIT:?set it to k3s or rke2-server}\"");
const DB: &str = "/server/db";

impl Distribution {
    /// The distribution that an input shows: by the configuration that it keeps beside `member`, by the path, or by the names
    /// of the members.
    pub(crate) fn of(facts: &[Facts]) -> Option<Self> {
        let by_config = |one: &Facts| {
            let file = os::open_input(&one.path.join("config")).ok();
            let mut text = String::new();
            let file = file.filter(|_| one.path.join("name").is_file())?;
            file.take(1 << 16).read_to_string(&mut text).ok()?;
            Self::named_in(&text)
        };
        // The path may be that of a copy.
        let by_path = |one: &Facts| {
            let found = Self::at(one.path.canonicalize().ok()?.to_str()?)?;
            (found.program != EITHER.0).then_some(Self { data_dir: None, ..found })
        };
        let either = Self { program: EITHER.0, unit: EITHER.1, data_dir: None };
        let found = facts.iter().find_map(by_config).or_else(|| facts.iter().find_map(by_path));
        found.or_else(|| facts.iter().any(has_their_names).then_some(either))
    }

    /// The distribution that wrote `text`, a configuration of etcd.
    pub(crate) fn named_in(text: &str) -> Option<Self> {
        let path = text.lines().find_map(|line| line.strip_prefix("data-dir:"))?;
        let path = path.trim().trim_matches(['"', '\'']);
        Self::at(path).filter(|_| path.starts_with('/') && path.ends_with("/server/db/etcd"))
    }

    pub(crate) fn at(path: &str) -> Option<Self> {
        let (data_dir, _) = path.rsplit_once(DB)?;
        let named = ALL.into_iter().find(|(name, _)| Path::new(data_dir).ends_with(name));
        let (program, unit) = named.unwrap_or(EITHER);
        Some(Self { program, unit, data_dir: Some(data_dir.to_owned()) })
    }

    fn usual_dir(&self) -> String {
        format!("/var/lib/rancher/{}", self.program)
    }

    /// The step that makes the servers at `place` forget their members, so that they join the cluster again.
    pub(crate) fn rejoin(&self, place: &str) -> Step {
        let Self { program, unit, data_dir } = self;
        let db = data_dir.as_ref().map_or_else(|| self.usual_dir(), shell::quote) + DB;
        let elsewhere = if data_dir.is_none() {
            ". If the configuration sets `data-dir:`, correct the path in the command"
        } else {
            ""
        };
        let configure = format!(
            "set `server:` (the URL of a running server) and `token:` in the configuration {place}"
        );
        let rejoin = step(
            format!(
                "rejoin the cluster {place}. The command moves the db away and restarts the server. Without `server:` it does nothing, \
                 because the server would bootstrap a second cluster{elsewhere}"
            ),
            format!(
                "grep -rqsE '^server:|--server|^(K3S|RKE2)_URL=' /etc/rancher/{program}/config.yaml /etc/rancher/{program}/config.yaml.d \
                 /etc/systemd/system/{unit}.service* && systemctl stop {unit} && {{ test ! -e {db} || mv -T {db} {db}.old; }} && \
                 systemctl start {unit}"
            ),
        );
        rejoin.after([configure])
    }

    /// The steps that create a new cluster from `snapshot`.
    pub(crate) fn restore(&self, snapshot: &Path) -> Vec<Step> {
        let Self { program, unit, data_dir } = self;
        let snapshot = std::path::absolute(snapshot).unwrap_or_else(|_| snapshot.to_owned());
        // With S3 in its configuration, the server would look for the file in the bucket.
        let mut flags = vec![
            format!("--cluster-reset-restore-path={}", snapshot.display()),
            "--etcd-s3=false".to_owned(),
        ];
        let moved = data_dir.iter().filter(|dir| **dir != self.usual_dir());
        flags.extend(moved.map(|dir| format!("--data-dir={dir}")));
        let stop = match *program == EITHER.0 {
            true => "stop every server. The files appear to be from either k3s or RKE2, so set PROGRAM and UNIT in \
                each shell. If this is plain etcd, restore the snapshot in the usual way instead"
                .to_owned(),
            false => format!("stop {program} on every server"),
        };
        let why = "restore the snapshot on that server, from a local copy. A new host also needs --token with the old cluster's token";
        let reset = step(why, format!("{program} server --cluster-reset {}", shell::line(flags)));
        vec![
            step(stop, format!("systemctl stop {unit}")),
            reset.after(["remove `server:` from the configuration of one server"]),
            step("start this server after the restore finishes", format!("systemctl start {unit}")),
            self.rejoin("on all other servers, one at a time"),
        ]
    }
}

/// Whether each member is named after its node and eight random hex digits. Decimal digits alone may be a date.
fn has_their_names(one: &Facts) -> bool {
    let members = one.state.iter().flat_map(|state| &state.members);
    let names = members.map(|member| &member.name).filter(|name| !name.is_empty());
    let ends: Vec<&str> = names.map(|name| name.rsplit_once('-').unwrap_or_default().1).collect();
    let is_hex = |end: &&str| end.len() == 8 && end.bytes().all(|byte| byte.is_ascii_hexdigit());
    let file = one.path.file_name().unwrap_or_default().to_string_lossy();
    let is_snapshot = file.starts_with("etcd-snapshot-") || file.starts_with("on-demand-");
    ends.iter().all(is_hex) && ends.iter().any(|end| is_snapshot || end.parse::<u32>().is_err())
}
