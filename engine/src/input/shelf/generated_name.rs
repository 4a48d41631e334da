//! The name that a snapshot gets in a backup directory. It says enough to prune a backup that
//! cannot be decrypted.

use std::{fmt, path::Path, time::Duration};

use serde::{Deserialize, Serialize};

use super::marks;
use crate::base::{ids::ClusterId, time::Time};

/// Why an intact backup may not have the state of its cluster. Its name says so, as in
/// `…-r21.no-leader.db.zst`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Suspect {
    /// Its member had no leader, so others may have had later writes.
    NoLeader,
    /// Its member had the alarm CORRUPT, so its data may be wrong.
    Corrupt,
    /// A quorum of members contradicted its member, so its data is wrong.
    Diverged,
}

impl Suspect {
    /// Reads the mark in the name of a backup, or else in the attributes of its file.
    pub fn of(path: &Path) -> Option<Self> {
        let in_name = GeneratedName::of(path).and_then(|name| name.suspect);
        in_name.or_else(|| marks(path).into_iter().next())
    }

    /// Returns whether the data may be wrong, and not only out of date.
    pub fn is_damage(self) -> bool {
        self != Self::NoLeader
    }

    /// Returns a phrase that describes the backup in a message.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NoLeader => "from a member without a leader",
            Self::Corrupt => "from a member with a CORRUPT alarm",
            Self::Diverged => "from a member that a quorum contradicts",
        }
    }

    fn file_name_tag(self) -> &'static str {
        match self {
            Self::NoLeader => "no-leader.",
            Self::Corrupt => "corrupt.",
            Self::Diverged => "diverged.",
        }
    }
}

/// A name such as `etcd-20261228T020000Z-cdf818194e3a8c32-r4711.db.zst.age`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GeneratedName {
    pub time: Time,
    pub cluster: ClusterId,
    pub revision: i64,
    pub suspect: Option<Suspect>,
    /// Whether elements were removed from one of its pages.
    pub is_repaired: bool,
    pub is_encrypted: bool,
}

const REPAIRED_TAG: &str = "repaired.";

impl GeneratedName {
    /// What all such names have in common.
    pub const PATTERN: &str = "etcd-TIME-CLUSTER-rREVISION.db.zst";

    /// How much later than its backup a name may be dated, because the earlier names were taken.
    pub const MAX_REDATING: Duration = Duration::from_secs(120);

    /// Whether this name may belong to a backup from `taken_at` that was *redated*: it got a later
    /// time because its own name was in use.
    pub fn is_redated_from(&self, taken_at: Time) -> bool {
        taken_at < self.time && self.time <= taken_at.plus(Self::MAX_REDATING)
    }

    /// The time in the name of `path` if that was redated, and otherwise `taken_at`.
    pub fn date_of(path: &Path, taken_at: Time) -> Time {
        Self::of(path).filter(|name| name.is_redated_from(taken_at)).map_or(taken_at, |it| it.time)
    }

    /// Parses the name of `path`. Returns `None` unless it is exactly such a name.
    pub fn of(path: &Path) -> Option<Self> {
        let file_name = path.file_name()?.to_str()?;
        let (timestamp, rest) = file_name.strip_prefix("etcd-")?.split_once('-')?;
        let (cluster_id, rest) = rest.split_once("-r")?;
        let (revision, suffix) = rest.split_once('.')?;

        let name = Self {
            time: parse_compact_timestamp(timestamp)?,
            cluster: ClusterId(u64::from_str_radix(cluster_id, 16).ok()?),
            revision: revision.parse().ok()?,
            suspect: [Suspect::NoLeader, Suspect::Corrupt, Suspect::Diverged]
                .into_iter()
                .find(|suspect| suffix.starts_with(suspect.file_name_tag())),
            is_repaired: suffix.contains(REPAIRED_TAG),
            is_encrypted: suffix.ends_with(".age"),
        };
        let round_trips = name.to_string() == file_name;
        round_trips.then_some(name)
    }
}

/// Parses a time such as `20261228T020000Z`.
fn parse_compact_timestamp(timestamp: &str) -> Option<Time> {
    let year = timestamp.get(0..4)?;
    let month = timestamp.get(4..6)?;
    let day_and_hour = timestamp.get(6..11)?;
    let minute = timestamp.get(11..13)?;
    let second_and_zone = timestamp.get(13..16)?;
    Time::parse(&format!("{year}-{month}-{day_and_hour}:{minute}:{second_and_zone}"))
}

impl fmt::Display for GeneratedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whole_seconds = self.time.whole();
        let time = whole_seconds.to_string().replace(['-', ':'], "");
        let encryption_suffix = if self.is_encrypted { ".age" } else { "" };
        let unhealthy_member_tag = self.suspect.map_or("", Suspect::file_name_tag);
        let repair_tag = if self.is_repaired { REPAIRED_TAG } else { "" };
        write!(
            f,
            "etcd-{time}-{:016x}-r{}.{unhealthy_member_tag}{repair_tag}db.zst{encryption_suffix}",
            self.cluster.0, self.revision
        )
    }
}
