//! Groups the backups of a shelf by their cluster and by the job that wrote them.

use std::collections::BTreeSet;

use super::{Item, Role};
use crate::{
    archive::{HEAD, is_database, is_local},
    ids::{ClusterId, MemberId},
    jobs::{Input, ask_container},
    member,
    mvcc::KeySpace,
    progress::{Progress, Silent},
    schema::{Store, members::members},
    source::Access,
    time::Time,
};

/// A larger file is not unpacked only to learn its cluster.
const SMALL: u64 = 32 << 20;

/// A backup, and what it says about itself at little cost.
#[derive(Debug)]
pub(in crate::jobs) struct Known<'i> {
    pub item: &'i Item,
    /// Its number among the items.
    pub place: usize,
    pub time: Time,
    pub revision: Option<i64>,
    cluster: Option<ClusterId>,
    members: BTreeSet<MemberId>,
}

impl<'i> Known<'i> {
    fn of((place, item): (usize, &'i Item), reading: &member::Options) -> Self {
        let path = &item.file.path;
        let unknown = Self {
            item,
            place,
            time: item.time(),
            revision: None,
            cluster: None,
            members: BTreeSet::new(),
        };
        if let Ok(Some(stated)) =
            ask_container(path, reading, &Silent, |_, facts, _| Ok(Some(facts.clone())))
        {
            let facts = stated.answer;
            let members = facts.members.into_iter().collect();
            return Self {
                time: facts.created,
                revision: Some(facts.revision),
                cluster: facts.cluster_id,
                members,
                ..unknown
            };
        }
        let read = || {
            let head = reading.unpacking.bytes(path, &Silent).ok()?.read(0..HEAD).ok()?;
            let is_mapped = is_database(&head) && !matches!(reading.access, Access::Read);
            (is_mapped || item.file.bytes <= SMALL).then_some(())?;
            let input = Input::open(path, &item.reading(reading), &Silent).ok()?;
            let store = Store::new(input.db().ok()?);
            let members = members(&store).ok()?.records.iter().map(|member| member.id).collect();
            let revision = KeySpace::open(&store).ok()?.current_revision();
            input.settle().ok().map(|()| (revision, members))
        };
        match (item.role == Role::Backup && is_local(path)).then(read).flatten() {
            Some((revision, members)) => Self { revision: Some(revision), members, ..unknown },
            None => unknown,
        }
    }
}

/// The backups that one job took of one cluster, the newest first.
pub(in crate::jobs) type Series<'i> = Vec<Known<'i>>;

/// Groups `items`, the series with the newest backup first. A cluster id decides alone. Without one, the paths must have one
/// shape, and the members must overlap if they are known.
pub(in crate::jobs) fn series<'i>(
    items: impl Iterator<Item = (usize, &'i Item)>,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Vec<Series<'i>> {
    let items = items.take_while(|_| !progress.interrupted());
    let mut known: Vec<Known<'i>> = items.map(|item| Known::of(item, reading)).collect();
    // A copy can give all files the same time.
    known.sort_by_key(|one| {
        std::cmp::Reverse((one.time.whole(), one.revision.unwrap_or(i64::MAX), one.place))
    });
    let mut all: Vec<(Series<'i>, BTreeSet<MemberId>)> = Vec::new();
    for one in known {
        let fits = |(series, members): &&mut (Series<'i>, BTreeSet<MemberId>)| {
            series.first().is_some_and(|first| match (first.cluster, one.cluster) {
                (Some(cluster), Some(own)) => cluster == own,
                _ if first.item.shape != one.item.shape => false,
                _ => {
                    members.is_empty()
                        || one.members.is_empty()
                        || !members.is_disjoint(&one.members)
                }
            })
        };
        match all.iter_mut().find(fits) {
            Some((series, members)) => {
                members.extend(&one.members);
                series.push(one);
            }
            None => {
                let members = one.members.clone();
                all.push((vec![one], members));
            }
        }
    }
    all.into_iter().map(|(series, _)| series).collect()
}
