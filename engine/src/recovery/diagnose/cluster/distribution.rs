//! The steps for k3s and RKE2, which run etcd themselves and restore only from a snapshot.
//!
//! Source: `docs.k3s.io/cli/etcd-snapshot` and `docs.rke2.io/backup_restore`.

use std::{io::Read as _, path::Path};

use super::{facts::Facts, step::Step, words::step};
use crate::base::{os, shell};

/// A distribution of Kubernetes that manages its etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Distribution {
    /// Its program, which is also its directory in `/var/lib/rancher`.
    pub program: &'static str,
    /// The systemd unit of its servers.
    pub unit: &'static str,
}

const ALL: [Distribution; 2] = [
    Distribution { program: "k3s", unit: "k3s" },
    Distribution { program: "rke2", unit: "rke2-server" },
];

impl Distribution {
    /// The distribution of the first input that shows one: by its path, or, for a copy of a data dir, by the paths in the
    /// configuration that the distribution keeps beside `member`.
    pub(super) fn of(facts: &[Facts]) -> Option<Self> {
        facts.iter().find_map(|one| {
            let mut text = one.path.canonicalize().ok()?.display().to_string();
            let config = os::open_input(&one.path.join("config"))
                .ok()
                .filter(|_| one.path.join("name").is_file());
            let is_read =
                config.is_none_or(|file| file.take(1 << 16).read_to_string(&mut text).is_ok());
            Self::named_in(&text).filter(|_| is_read)
        })
    }

    /// The distribution whose directory `text` names.
    pub(crate) fn named_in(text: &str) -> Option<Self> {
        ALL.into_iter().find(|one| text.contains(&format!("/{}/server/db", one.program)))
    }

    /// The command that makes a server forget its member, so that it joins the cluster again when it starts.
    pub(super) fn rejoin(self) -> String {
        let (unit, db) = (self.unit, format!("/var/lib/rancher/{}/server/db", self.program));
        format!("systemctl stop {unit} && mv {db} {db}.old && systemctl start {unit}")
    }

    /// The steps that create a new cluster from `snapshot`.
    pub(crate) fn restore(self, snapshot: &Path) -> Vec<Step> {
        let Self { program, unit } = self;
        let snapshot = std::path::absolute(snapshot).unwrap_or_else(|_| snapshot.to_owned());
        let path = format!("--cluster-reset-restore-path={}", snapshot.display());
        vec![
            step(format!("stop {program} on every server"), format!("systemctl stop {unit}")),
            step(
                "on one server, restore the snapshot from a copy on that node. Remove `server:` from its configuration first. A \
                 new host also needs --token with the token of the old cluster",
                shell::line([program, "server", "--cluster-reset", &path]),
            ),
            step(
                "when that command has ended, start this server",
                format!("systemctl start {unit}"),
            ),
            step(
                "on each other server, one at a time: move its db away, and let it join",
                self.rejoin(),
            ),
        ]
    }
}
