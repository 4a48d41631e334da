//! Finds the release line of the servers that wrote a log. A replay follows their rules.

use super::membership::v2;
use crate::{
    base::parallel,
    formats::pb::entry::Decoded,
    formats::wal::{Log, LoggedEntry},
    keyspace::schema::{MetaRecords, meta::Version, servers::Line},
};

impl Line {
    /// Determines the release line of the server that wrote last. No file contains it, so this
    /// looks at differences in what the servers write.
    ///
    /// If an older server starts on the data of a newer one, which is possible after a restore,
    /// most of the old records stay. So only records of the member itself count. Tested with
    /// 3.4.23, 3.5.35, 3.6.16 and 3.7.3:
    ///
    /// - 3.7 omits fields with the value zero in its entries.
    /// - Whenever a member starts, it publishes its name: up to 3.5 with a v2 request, since 3.6
    ///   with a v3 request.
    /// - 3.5 updates the term of the consistent index in the db, while 3.4 leaves it unchanged. 3.5
    ///   includes raft's configuration in snapshot marks, 3.4 does not.
    ///
    /// If the log gives no answer, the versions in the db decide.
    pub fn detect(meta: &MetaRecords, log: &Log<'_>) -> Line {
        let last_normal = log.entries.iter().rev().find(|logged| logged.entry.is_normal());
        if last_normal.is_some_and(|logged| logged.entry.r#type.is_none()) {
            return Line::V3_7;
        }

        let hints = VersionHints::of(log);
        let line_up_to_3_5 = || {
            // A member can be newer than the cluster version, but never older.
            let cluster_line = hints.version.filter(|version| *version > Line::V3_4);
            let known =
                cluster_line.or_else(|| line_from_term(meta, log)).or_else(|| line_from_mark(log));
            let fallback = meta.term.map_or(Line::V3_4, |_| Line::V3_5);
            known.or(hints.version).unwrap_or(fallback).min(Line::V3_5)
        };
        match hints.published {
            Some(Published::V3) => Line::V3_6,
            Some(Published::V2) => line_up_to_3_5(),
            None => {
                // An older server on newer data overwrites the cluster version, but not the storage
                // version.
                let version = meta.cluster_version.as_ref().or(meta.storage_version.as_ref());
                let version = version.and_then(|version| Line::of(version));
                let newest = if last_normal.is_some() { Line::V3_6 } else { Line::V3_7 };
                let known = [version, hints.version].into_iter().flatten().max();
                known.filter(|line| *line >= Line::V3_6).unwrap_or_else(line_up_to_3_5).min(newest)
            }
        }
    }

    /// Lists each start of the member: the index of the entry that publishes its name, and the
    /// release line of that server. The last server has `self`. For an earlier server, the highest
    /// cluster version during its run gives the line.
    pub(super) fn server_starts(self, log: &Log<'_>) -> Vec<(u64, Line)> {
        let (mut starts, mut version) = (Vec::<(u64, Line, Published)>::new(), Line::V3_4);
        for (index, hint) in hints(log) {
            match hint {
                Hint::Published(published) => starts.push((index, version, published)),
                Hint::Version(line) => {
                    version = line;
                    starts
                        .last_mut()
                        .into_iter()
                        .for_each(|(_, highest, _)| *highest = line.max(*highest));
                }
            }
        }

        let last = starts.pop().map(|(index, ..)| (index, self));
        let earlier = starts.into_iter().map(|(index, line, published)| match published {
            Published::V2 => (index, line.min(Line::V3_5)),
            Published::V3 => (index, line.max(Line::V3_6)),
        });
        earlier.chain(last).collect()
    }

    /// Returns the release line of a version such as `3.5.0`. Releases before 3.4 count as 3.4.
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
    /// Finds the last hint of each kind in `log`.
    fn of(log: &Log<'_>) -> Self {
        let mut last = Self::default();
        for (_, hint) in hints(log).rev() {
            match hint {
                Hint::Published(published) => last.published = last.published.or(Some(published)),
                Hint::Version(line) => last.version = last.version.or(Some(line)),
            }
            if last.published.is_some() && last.version.is_some() {
                break;
            }
        }
        last
    }
}

/// What an entry says about the release of the log's member.
enum Hint {
    /// The member published its name, as it does at every start.
    Published(Published),
    /// The cluster version.
    Version(Line),
}

/// The hints in `log`, each with the index of its entry.
fn hints(log: &Log<'_>) -> impl DoubleEndedIterator<Item = (u64, Hint)> {
    let owner_id = log.metadata.map(|metadata| metadata.node_id());
    let published = move |id, kind| (Some(id) == owner_id).then_some(Hint::Published(kind));

    let cluster_entries =
        parallel::filter_map(&log.entries, |it| it.may_concern_cluster().then_some(it));
    cluster_entries.into_iter().filter_map(move |LoggedEntry { entry, .. }| {
        let hint = match Decoded::from_entry(entry) {
            Decoded::V2(request) => match v2::effect(&request)? {
                v2::Effect::Version(version) => Hint::Version(Line::of(&version)?),
                v2::Effect::Attributes(id, ..) => published(id.0, Published::V2)?,
            },
            Decoded::Request(request) => match &request.cluster_version_set {
                Some(set) => Hint::Version(Line::of(&set.ver)?),
                None => {
                    published(request.cluster_member_attr_set.as_ref()?.member_id, Published::V3)?
                }
            },
            Decoded::Empty | Decoded::ConfChange(_) | Decoded::Unknown => return None,
        };
        Some((entry.index, hint))
    })
}

/// Tells 3.5 from 3.4 by whether the term in the db is that of its last entry, because 3.4 never
/// updates it. Returns `None` if the files do not show this, or if only a restore has written.
fn line_from_term(meta: &MetaRecords, log: &Log<'_>) -> Option<Line> {
    let index =
        meta.consistent_index.filter(|index| *index > log.restored().unwrap_or_default())?;
    let entry_terms =
        log.entries.iter().rev().map(|logged| (logged.entry.index, logged.entry.term));
    let mark_terms = log.snapshots.iter().rev().map(|mark| (mark.index(), mark.term()));
    let (_, term) =
        entry_terms.chain(mark_terms).find(|(logged_index, _)| *logged_index == index)?;
    Some(if meta.term == Some(term) { Line::V3_5 } else { Line::V3_4 })
}

/// Tells 3.5 from 3.4 by whether the last snapshot mark includes raft's configuration. The mark of
/// a restore does not count, because the member did not write it.
fn line_from_mark(log: &Log<'_>) -> Option<Line> {
    let restored = log.restored().unwrap_or_default();
    let last = log.snapshots.iter().rev().find(|mark| mark.index() > restored)?;
    Some(if last.conf_state.is_some() { Line::V3_5 } else { Line::V3_4 })
}
