//! Says which etcd releases start on which data, as tested with real servers.
//!
//! Each release line is represented by the patch release that was tested. The conformance tests
//! verify this table against these servers, with data written by each of them, both restored and
//! unchanged.

use std::fmt;

use super::{
    MetaRecords,
    meta::{Downgrade, Version},
};

/// A release line, which is a minor version of etcd with all its patch releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Line {
    /// etcd 3.4.
    V3_4,
    /// etcd 3.5.
    V3_5,
    /// etcd 3.6.
    V3_6,
    /// etcd 3.7. A replay also uses its rules for later releases.
    V3_7,
}

impl Line {
    /// All tested lines, the oldest first.
    pub const ALL: [Line; 4] = [Line::V3_4, Line::V3_5, Line::V3_6, Line::V3_7];

    /// Returns the patch release that was tested, such as `3.5.37`.
    pub fn version(self) -> &'static str {
        match self {
            Line::V3_4 => "3.4.23",
            Line::V3_5 => "3.5.37",
            Line::V3_6 => "3.6.18",
            Line::V3_7 => "3.7.5",
        }
    }

    pub(crate) fn tested_patch(self) -> u64 {
        self.version().rsplit('.').next().and_then(|patch| patch.parse().ok()).unwrap_or_default()
    }

    /// Returns the line of a version such as `3.5`, `v3.5.21` or `3.5.21-0`, if it was tested.
    pub fn of_version(version: &str) -> Option<Line> {
        Release::of_version(version).map(|release| release.line)
    }

    /// Returns the major and the minor version.
    pub(crate) fn numbers(self) -> (u64, u64) {
        match self {
            Line::V3_4 => (3, 4),
            Line::V3_5 => (3, 5),
            Line::V3_6 => (3, 6),
            Line::V3_7 => (3, 7),
        }
    }

    /// Checks that this release starts on a data dir that was restored from a db with these
    /// settings. A restore writes a new log, and for releases up to 3.5 no cluster version.
    ///
    /// # Errors
    /// The reason why it does not start.
    pub fn starts_on_restored(self, meta: &MetaRecords) -> Result<(), Obstacle> {
        match self {
            Line::V3_4 => Ok(()),
            Line::V3_5 => self.accepts(None, meta.downgrade.as_ref()),
            Line::V3_6 | Line::V3_7 => self.starts_on_db(meta),
        }
    }

    /// Says why it is an unsupported downgrade to run this release on a db with these settings,
    /// even if it starts. Only a downgrade that the cluster has begun is supported.
    pub(crate) fn unsupported_downgrade(self, meta: &MetaRecords) -> Option<String> {
        let target = meta.downgrade.as_ref().and_then(Downgrade::target);
        let versions = [target, meta.cluster_version.as_deref(), meta.storage_version.as_deref()];
        // The first cluster version is 3.0, until the leader has asked all members.
        let from =
            versions.into_iter().flatten().filter_map(Version::parse).find(|it| it.minor > 0)?;

        let is_older = self.numbers() < (from.major, from.minor);
        is_older.then(|| format!("a downgrade from {}.{} is not supported", from.major, from.minor))
    }

    /// Checks that this release, which must be 3.6 or later, starts on a db with these settings.
    /// Source: etcd `server/storage/schema/schema.go`, `server/etcdserver/version/downgrade.go`.
    ///
    /// # Errors
    /// The reason why it does not start.
    pub fn starts_on_db(self, meta: &MetaRecords) -> Result<(), Obstacle> {
        let storage = meta.storage_version.as_deref();
        if let Some(version) = storage.and_then(Version::parse)
            && !((3, 5)..=self.numbers()).contains(&(version.major, version.minor))
        {
            return Err(Obstacle::StorageVersion(storage.unwrap_or_default().to_owned()));
        }
        self.accepts(meta.cluster_version.as_deref(), None)
    }

    /// Checks that this release can join a cluster of version `cluster`. `downgrade` is the
    /// downgrade that it knows of. Up to 3.5, a downgrade in progress decides alone; later releases
    /// ignore it here. Source: etcd `membership/downgrade.go` of 3.5.
    ///
    /// # Errors
    /// The reason why it cannot join.
    pub fn accepts(
        self,
        cluster: Option<&str>,
        downgrade: Option<&Downgrade>,
    ) -> Result<(), Obstacle> {
        let target = downgrade.and_then(Downgrade::target);
        if let (Line::V3_5, Some(target)) = (self, target) {
            let own_version = Version { major: 3, minor: 5, patch: 0 };
            return if Version::parse(target) == Some(own_version) {
                Ok(())
            } else {
                Err(Obstacle::Downgrade(target.to_owned()))
            };
        }

        match cluster.and_then(Version::parse) {
            Some(version) if (version.major, version.minor) > self.numbers() => {
                Err(Obstacle::ClusterVersion(cluster.unwrap_or_default().to_owned()))
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (major, minor) = self.numbers();
        write!(f, "{major}.{minor}")
    }
}

/// A release of etcd as a user, an image or a program names it. Its patch number may be unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    /// Its release line.
    pub line: Line,
    pub(crate) patch: Option<u64>,
}

impl Release {
    /// Parses a version such as `3.5`, `v3.5.21` or `3.5.21-0`. Returns `None` if no release of its
    /// line was tested.
    pub fn of_version(version: &str) -> Option<Self> {
        let mut numbers = version.trim_prefix('v').split('-').next()?.split('.');
        let given = (numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?);
        let line = Line::ALL.into_iter().find(|line| line.numbers() == given)?;
        Some(Self { line, patch: numbers.next().and_then(|patch| patch.parse().ok()) })
    }

    /// Returns an unknown patch release of `line`.
    pub(crate) fn in_line_of(line: Line) -> Self {
        Self { line, patch: None }
    }

    /// Returns the same release without its patch number.
    pub fn without_patch(self) -> Self {
        Self::in_line_of(self.line)
    }
}

impl From<Line> for Release {
    fn from(line: Line) -> Self {
        Self { line, patch: Some(line.tested_patch()) }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.line)?;
        self.patch.map_or(Ok(()), |patch| write!(f, ".{patch}"))
    }
}

/// Why a release does not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Obstacle {
    /// It does not know the storage version.
    #[error("the db has storage version {0}")]
    StorageVersion(String),
    /// The cluster version is later than its own.
    #[error("the cluster version is {0}")]
    ClusterVersion(String),
    /// A downgrade to another version is in progress.
    #[error("a downgrade to {0} is in progress")]
    Downgrade(String),
    /// It cannot apply the entry with this raft index.
    #[error("WAL entry {0} is a v2 request")]
    V2Request(u64),
    /// The entry with this raft index is a v2 request with which a server up to 3.5 published its
    /// name or the cluster version. Only 3.7.0 to 3.7.3 exit at it.
    #[error("WAL entry {0} is a v2 request, which etcd 3.7.4 and later skip")]
    V2ServerRequest(u64),
    /// The v2 store contains keys of users.
    #[error("the v2 store contains user data")]
    V2Content,
    /// The entry with this raft index is only known to later releases.
    #[error("WAL entry {0} is a request from a later etcd version")]
    LaterRequest(u64),
    /// It takes the members from the db, which lacks the one with this id.
    #[error("the db does not list member {0:x}")]
    UnlistedMember(u64),
    /// It takes the roles from the db, which lacks the promotion of the member with this id.
    #[error("the db lists voter {0:x} as a learner")]
    LostPromotion(u64),
    /// It takes the voters from the db, and the real ones are no majority of these.
    #[error(
        "the db still lists former voters, so the actual voters are not a majority and no leader can be elected"
    )]
    FormerVoters,
    /// It finds the segment for the raft snapshot with this index by its name, and no name fits.
    #[error("according to the file names, no WAL segment starts at entry {0} or earlier")]
    NoSegment(u64),
}

impl Obstacle {
    /// Returns the patch releases that this obstacle stops, if it does not stop their whole line.
    pub(crate) fn stopped_patch_releases(&self) -> Option<&'static str> {
        matches!(self, Self::V2ServerRequest(_)).then_some("3.7.0 to 3.7.3")
    }
}

/// Returns the release that wrote a db with these settings, such as `3.8`, if that is newer than
/// all tested ones.
pub(crate) fn untested_newer_release(meta: &MetaRecords) -> Option<String> {
    let versions = [meta.storage_version.as_deref(), meta.cluster_version.as_deref()];
    let lines =
        versions.into_iter().flatten().filter_map(Version::parse).map(|it| (it.major, it.minor));
    let (major, minor) = lines.max()?;
    Line::ALL
        .iter()
        .all(|server| server.numbers() < (major, minor))
        .then(|| format!("{major}.{minor}"))
}

/// Lists the releases that do not start, as `3.5.37 (reason)` and separated by commas. Returns
/// `None` if all of them start.
pub fn refusing(starts: impl IntoIterator<Item = (Line, Result<(), Obstacle>)>) -> Option<String> {
    let refusing = starts.into_iter().filter_map(|(server, starts)| {
        let obstacle = starts.err()?;
        Some(format!("{} ({obstacle})", server.version()))
    });
    let refusing: Vec<String> = refusing.collect();
    (!refusing.is_empty()).then(|| refusing.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meta(storage: Option<&str>, cluster: Option<&str>, target: Option<&str>) -> MetaRecords {
        let downgrade = target.map(|target| Downgrade {
            target_version: target.to_owned(),
            enabled: !target.is_empty(),
        });
        MetaRecords {
            storage_version: storage.map(str::to_owned),
            cluster_version: cluster.map(str::to_owned),
            downgrade,
            ..MetaRecords::default()
        }
    }

    /// What the releases did on restored data. The conformance tests repeat this with real servers.
    #[test]
    fn restored_data_is_refused_as_real_servers_refuse_it() {
        let cases = [
            (meta(None, None, None), "1111"),
            (meta(None, Some("3.4.0"), None), "1111"),
            (meta(None, Some("3.5.0"), None), "1111"),
            (meta(Some("3.6.0"), Some("3.6.0"), None), "1111"),
            (meta(Some("3.7.0"), Some("3.7.0"), None), "1101"),
            (meta(Some("3.6.0"), Some("3.7.0"), None), "1101"),
            (meta(Some("3.6.0"), Some("3.6.0"), Some("3.5.0")), "1111"),
            (meta(Some("3.7.0"), Some("3.7.0"), Some("3.6.0")), "1001"),
            (meta(Some("3.6.0"), Some("3.6.0"), Some("3.6.0")), "1011"),
            // A cancelled downgrade.
            (meta(Some("3.6.0"), Some("3.6.0"), Some("")), "1111"),
        ];
        for (meta, expected) in cases {
            let starts = Line::ALL.map(|server| server.starts_on_restored(&meta));
            let digits: String =
                starts.iter().map(|starts| if starts.is_ok() { '1' } else { '0' }).collect();
            assert_eq!(digits, expected, "{meta:?}: {starts:?}");
        }
    }

    #[test]
    fn a_release_keeps_the_patch_number_of_its_tag() {
        let tags = ["3.7", "3.7-0", "v3.7.4", "3.7.3-0", "3.7.0-rc.1", "3.6.4-k3s1"];
        let releases = tags.map(|tag| Release::of_version(tag).unwrap().to_string());
        assert_eq!(releases, ["3.7", "3.7", "3.7.4", "3.7.3", "3.7.0", "3.6.4"]);
        assert_eq!(["3.70.1", "3", "latest"].map(Release::of_version), [None; 3]);
    }

    #[test]
    fn those_that_refuse_are_named_with_their_reasons() {
        let meta = meta(Some("3.7.0"), Some("3.7.0"), Some("3.6.0"));
        let starts = Line::ALL.map(|server| (server, server.starts_on_restored(&meta)));
        assert_eq!(
            refusing(starts).unwrap(),
            "3.5.37 (a downgrade to 3.6.0 is in progress), 3.6.18 (the db has storage version 3.7.0)"
        );
        assert_eq!(refusing([(Line::V3_4, Ok(()))]), None);
    }
}
