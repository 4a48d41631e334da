//! The name that a snapshot gets on a shelf. It says enough to prune a backup that cannot be decrypted.

use std::{fmt, path::Path};

use serde::Serialize;

use crate::base::{ids::ClusterId, time::Time};

/// Why a sound backup may not have the state of its cluster. Its name says so, as in `…-r21.no-leader.db.zst`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Suspect {
    /// Its member had no leader, so others may have had later writes.
    NoLeader,
    /// Its member had the alarm CORRUPT, so its data may be wrong.
    Corrupt,
}

impl Suspect {
    /// Reads the mark in the name of a backup.
    pub fn of(path: &Path) -> Option<Self> {
        Name::of(path)?.suspect
    }

    /// A phrase about the backup.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NoLeader => "from a member without a leader",
            Self::Corrupt => "from a member with a CORRUPT alarm",
        }
    }

    fn mark(self) -> &'static str {
        match self {
            Self::NoLeader => "no-leader.",
            Self::Corrupt => "corrupt.",
        }
    }
}

/// A name such as `etcd-20261228T020000Z-cdf818194e3a8c32-r4711.db.zst.age`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub time: Time,
    pub cluster: ClusterId,
    pub revision: i64,
    pub suspect: Option<Suspect>,
    pub is_encrypted: bool,
}

impl Name {
    /// What all such names have in common.
    pub const PATTERN: &str = "etcd-TIME-CLUSTER-rREVISION.db.zst";

    /// Returns `None` unless the file has exactly such a name.
    pub fn of(path: &Path) -> Option<Self> {
        let text = path.file_name()?.to_str()?;
        let (time, rest) = text.strip_prefix("etcd-")?.split_once('-')?;
        let (cluster, rest) = rest.split_once("-r")?;
        let (revision, suffix) = rest.split_once('.')?;
        let [year, month, to_hour, minute, second] =
            [0..4, 4..6, 6..11, 11..13, 13..16].map(|part| time.get(part));
        let name = Self {
            time: Time::parse(&format!(
                "{}-{}-{}:{}:{}",
                year?, month?, to_hour?, minute?, second?
            ))?,
            cluster: ClusterId(u64::from_str_radix(cluster, 16).ok()?),
            revision: revision.parse().ok()?,
            suspect: [Suspect::NoLeader, Suspect::Corrupt]
                .into_iter()
                .find(|it| suffix.starts_with(it.mark())),
            is_encrypted: suffix.ends_with(".age"),
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self.time.whole().to_string().replace(['-', ':'], "");
        let age = if self.is_encrypted { ".age" } else { "" };
        let mark = self.suspect.map_or("", Suspect::mark);
        write!(f, "etcd-{time}-{:016x}-r{}.{mark}db.zst{age}", self.cluster.0, self.revision)
    }
}
