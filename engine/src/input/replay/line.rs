//! etcd's release lines. Their servers apply some entries differently.

use std::fmt;

use rayon::prelude::*;

use super::membership::v2;
use crate::{
    formats::pb::{entry::Decoded, raftpb::EntryType},
    formats::wal::{Log, LoggedEntry},
    keyspace::schema::{MetaRecords, meta::Version},
};

/// A release line. A log is applied by the rules of the server that wrote its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Line {
    /// etcd 3.4.
    V3_4,
    /// etcd 3.5.
    V3_5,
    /// etcd 3.6.
    V3_6,
    /// etcd 3.7 and later.
    V3_7,
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Line::V3_4 => "3.4",
            Line::V3_5 => "3.5",
            Line::V3_6 => "3.6",
            Line::V3_7 => "3.7",
        })
    }
}

impl Line {
    /// Determines the release line of the server that wrote last. No file contains it, so this looks at differences in
    /// what the servers write.
    ///
    /// If an older server starts on the data of a newer one, which is possible after a restore, most of the old records
    /// stay. So only records of the member itself count. Tested with 3.4.23, 3.5.35, 3.6.16 and 3.7.3:
    ///
    /// - 3.7 omits fields with the value zero in its entries.
    /// - Whenever a member starts, it publishes its name: up to 3.5 with a v2 request, since 3.6 with a v3 request.
    /// - 3.5 updates the term of the consistent index in the db, while 3.4 leaves it unchanged. 3.5 includes raft's
    ///   configuration in snapshot marks, 3.4 does not.
    ///
    /// If the log gives no answer, the versions in the db decide.
    pub fn detect(meta: &MetaRecords, log: &Log<'_>) -> Line {
        let normal = |logged: &&LoggedEntry<'_>| {
            logged.entry.r#type.unwrap_or_default() == EntryType::Normal as i32
        };
        let last = log.entries.iter().rev().find(normal);
        if last.is_some_and(|logged| logged.entry.r#type.is_none()) {
            return Line::V3_7;
        }
        let hints = VersionHints::of(log);
        let older = || {
            // A member can be newer than the cluster version, but never older.
            let given = hints.version.filter(|version| *version > Line::V3_4);
            let known = given.or_else(|| term(meta, log)).or_else(|| marked(log));
            let term = meta.term.map_or(Line::V3_4, |_| Line::V3_5);
            known.or(hints.version).unwrap_or(term).min(Line::V3_5)
        };
        match hints.published {
            Some(Published::V3) => Line::V3_6,
            Some(Published::V2) => older(),
            None => {
                // An older server on newer data overwrites the cluster version, but not the storage version.
                let version = meta.cluster_version.as_ref().or(meta.storage_version.as_ref());
                let version = version.and_then(|version| Line::of(version));
                let newest = if last.is_some() { Line::V3_6 } else { Line::V3_7 };
                let known = [version, hints.version].into_iter().flatten().max();
                known.filter(|line| *line >= Line::V3_6).unwrap_or_else(older).min(newest)
            }
        }
    }

    pub(crate) fn of(version: &str) -> Option<Line> {
        let version = Version::parse(version)?;
        Some(match (version.major, version.minor) {
            (..3, _) | (3, ..=4) => Line::V3_4,
            (3, 5) => Line::V3_5,
            (3, 6) => Line::V3_6,
            _ => Line::V3_7,
        })
    }
}

/// The request with which a member publishes its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Published {
    /// A v2 request, up to 3.5.
    V2,
    /// A v3 request, since 3.6.
    V3,
}

/// Information about versions in the log.
#[derive(Debug, Default)]
struct VersionHints {
    /// The request with which the member last published its name.
    published: Option<Published>,
    /// The last cluster version in the log.
    version: Option<Line>,
}

impl VersionHints {
    fn of(log: &Log<'_>) -> Self {
        let own = log.metadata.map(|metadata| metadata.node_id());
        let mut hints = Self::default();
        let few: Vec<_> = log.entries.par_iter().filter(|it| it.may_concern_cluster()).collect();
        for LoggedEntry { entry, .. } in few.into_iter().rev() {
            match Decoded::new(entry.r#type.unwrap_or_default(), entry.data) {
                Decoded::V2(request) => match v2::effect(&request) {
                    Some(v2::Effect::Version(version)) => hints.set_version(&version),
                    Some(v2::Effect::Attributes(id, ..)) if Some(id.0) == own => {
                        hints.set_published(Published::V2);
                    }
                    Some(v2::Effect::Attributes(..)) | None => {}
                },
                Decoded::Request(request) => {
                    if let Some(set) = &request.cluster_version_set {
                        hints.set_version(&set.ver);
                    }
                    let set = request.cluster_member_attr_set.as_ref();
                    if set.is_some_and(|set| Some(set.member_id) == own) {
                        hints.set_published(Published::V3);
                    }
                }
                Decoded::Empty | Decoded::ConfChange(_) | Decoded::Unknown => {}
            }
            if hints.published.is_some() && hints.version.is_some() {
                break;
            }
        }
        hints
    }

    /// Entries are read from the end, so the first call has the last value.
    fn set_published(&mut self, published: Published) {
        self.published = self.published.or(Some(published));
    }

    /// The first call has the last value.
    fn set_version(&mut self, version: &str) {
        self.version = self.version.or_else(|| Line::of(version));
    }
}

/// Whether the term in the db belongs to its last entry. Returns `None` if the files do not show this, or if only a
/// restore has written.
fn term(meta: &MetaRecords, log: &Log<'_>) -> Option<Line> {
    let index =
        meta.consistent_index.filter(|index| *index > log.restored().unwrap_or_default())?;
    let of_entry = log.entries.iter().rev().map(|logged| (logged.entry.index, logged.entry.term));
    let of_mark = log.snapshots.iter().rev().map(|mark| (mark.index(), mark.term()));
    let (_, term) = of_entry.chain(of_mark).find(|(own, _)| *own == index)?;
    Some(if meta.term == Some(term) { Line::V3_5 } else { Line::V3_4 })
}

/// Whether the last snapshot mark of the member itself includes raft's configuration.
fn marked(log: &Log<'_>) -> Option<Line> {
    let restored = log.restored().unwrap_or_default();
    let last = log.snapshots.iter().rev().find(|mark| mark.index() > restored)?;
    Some(if last.conf_state.is_some() { Line::V3_5 } else { Line::V3_4 })
}
