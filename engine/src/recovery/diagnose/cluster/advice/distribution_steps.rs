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
const PROGRAMS_AND_UNITS: [(&str, &str); 2] = [("k3s", "k3s"), ("rke2", "rke2-server")];
/// Both write the same files. A shell refuses these words until the user has set the variables.
const PLACEHOLDERS: (&str, &str) =
    ("\"${PROGRAM:?set it to k3s or rke2}\"", "\"${UNIT:?set it to k3s or rke2-server}\"");
const DB_SUBDIR: &str = "/server/db";

impl Distribution {
    /// Detects whether the inputs come from the embedded etcd of k3s or RKE2, which need their own recovery commands. The
    /// evidence, best first, is the `config` file in a data dir, an input's path, and the pattern of the member names. The
    /// names do not show which of the two it is, so the program and its systemd unit are then placeholders. `None` means
    /// plain etcd.
    pub(crate) fn of(facts: &[Facts]) -> Option<Self> {
        let by_config = |input: &Facts| {
            let file = os::open_input(&input.path.join("config")).ok();
            let mut text = String::new();
            let file = file.filter(|_| input.path.join("name").is_file())?;
            file.take(1 << 16).read_to_string(&mut text).ok()?;
            Self::named_in(&text)
        };
        // The path may be that of a copy.
        let by_path = |input: &Facts| {
            let found = Self::at(input.path.canonicalize().ok()?.to_str()?)?;
            (found.program != PLACEHOLDERS.0).then_some(Self { data_dir: None, ..found })
        };
        let either = Self { program: PLACEHOLDERS.0, unit: PLACEHOLDERS.1, data_dir: None };
        let found = facts.iter().find_map(by_config).or_else(|| facts.iter().find_map(by_path));
        found.or_else(|| facts.iter().any(has_k3s_member_names).then_some(either))
    }

    /// Recognizes k3s or RKE2 by the `data-dir` in `text`, an etcd configuration file. Returns `None` unless that is an
    /// absolute path in their layout.
    pub(crate) fn named_in(text: &str) -> Option<Self> {
        let path = text.lines().find_map(|line| line.strip_prefix("data-dir:"))?;
        let path = path.trim().trim_matches(['"', '\'']);
        Self::at(path).filter(|_| path.starts_with('/') && path.ends_with("/server/db/etcd"))
    }

    /// Recognizes k3s or RKE2 by a path of the form `DATA_DIR/server/db...`, and returns `None` for any other path. If
    /// `DATA_DIR` is named after neither, the program and the unit are shell variables that the user must set.
    pub(crate) fn at(path: &str) -> Option<Self> {
        let (data_dir, _) = path.rsplit_once(DB_SUBDIR)?;
        let named =
            PROGRAMS_AND_UNITS.into_iter().find(|(name, _)| Path::new(data_dir).ends_with(name));
        let (program, unit) = named.unwrap_or(PLACEHOLDERS);
        Some(Self { program, unit, data_dir: Some(data_dir.to_owned()) })
    }

    /// Returns the data dir that k3s or RKE2 uses unless another is configured.
    fn default_data_dir(&self) -> String {
        format!("/var/lib/rancher/{}", self.program)
    }

    /// Returns the step that makes a k3s or RKE2 server join the cluster as a new etcd member, by moving its db away and
    /// restarting it. `place` is a phrase that says where to do so, such as "on this server".
    pub(crate) fn rejoin(&self, place: &str) -> Step {
        let Self { program, unit, data_dir } = self;
        let db =
            data_dir.as_ref().map_or_else(|| self.default_data_dir(), shell::quote) + DB_SUBDIR;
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

    /// Returns the steps that restore a k3s or RKE2 cluster from the file `snapshot`: stop all servers, reset and start
    /// one, and let the others rejoin it.
    pub(crate) fn restore(&self, snapshot: &Path) -> Vec<Step> {
        let Self { program, unit, data_dir } = self;
        let snapshot = std::path::absolute(snapshot).unwrap_or_else(|_| snapshot.to_owned());
        // With S3 in its configuration, the server would look for the file in the bucket.
        let mut flags = vec![
            format!("--cluster-reset-restore-path={}", snapshot.display()),
            "--etcd-s3=false".to_owned(),
        ];
        let custom_data_dir = data_dir.iter().filter(|dir| **dir != self.default_data_dir());
        flags.extend(custom_data_dir.map(|dir| format!("--data-dir={dir}")));
        let stop = match *program == PLACEHOLDERS.0 {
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

/// Returns whether the members in `input` are named as k3s and RKE2 name them: the node name, a dash and eight hex digits.
/// Suffixes of decimal digits may be dates, so one must contain a letter, unless the file is also named like a k3s
/// snapshot.
fn has_k3s_member_names(input: &Facts) -> bool {
    let members = input.state.iter().flat_map(|state| &state.members);
    let names = members.map(|member| &member.name).filter(|name| !name.is_empty());
    let suffixes: Vec<&str> =
        names.map(|name| name.rsplit_once('-').unwrap_or_default().1).collect();
    let is_hex =
        |suffix: &&str| suffix.len() == 8 && suffix.bytes().all(|byte| byte.is_ascii_hexdigit());
    let file = input.path.file_name().unwrap_or_default().to_string_lossy();
    let is_snapshot = file.starts_with("etcd-snapshot-") || file.starts_with("on-demand-");
    suffixes.iter().all(is_hex)
        && suffixes.iter().any(|suffix| is_snapshot || suffix.parse::<u32>().is_err())
}
