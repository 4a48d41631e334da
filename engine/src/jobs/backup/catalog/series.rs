//! Groups the backups of a shelf by their cluster and by the job that wrote them.

use super::{Bombs, Item, Origin, Role};
use crate::{
    base::ids::ClusterId,
    base::progress::{Progress, Silent},
    base::source::Access,
    base::time::Time,
    input::archive::{HEAD, is_database, is_local},
    input::{member, shelf::Name},
    jobs::ask_container,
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
    pub origin: Origin,
    cluster: Option<ClusterId>,
}

impl<'i> Known<'i> {
    fn of((place, item): (usize, &'i Item), reading: &member::Options, bombs: &mut Bombs) -> Self {
        let path = &item.file.path;
        if let Ok(Some(stated)) =
            ask_container(path, reading, &Silent, |_, facts, _| Ok(Some(facts.clone())))
        {
            let facts = stated.answer;
            let origin = Origin {
                revision: Some(facts.revision),
                members: facts.members.into_iter().collect(),
                owner: None,
            };
            return Self { item, place, time: facts.created, origin, cluster: facts.cluster_id };
        }
        let is_mapped = || {
            let head = reading.unpacking.head(path, HEAD, &Silent);
            head.is_some_and(|head| is_database(&head)) && !matches!(reading.access, Access::Read)
        };
        let is_cheap = item.role == Role::Backup
            && !bombs.are_too_many()
            && is_local(path)
            && (item.file.bytes <= SMALL || is_mapped());
        let origin = is_cheap
            .then(|| Origin::read(item, reading, &Silent).inspect_err(|it| bombs.count(it)).ok())
            .flatten();
        let name = Name::of(path);
        let origin =
            origin.unwrap_or(Origin { revision: name.map(|it| it.revision), ..Origin::default() });
        Self { item, place, time: item.time(), origin, cluster: name.map(|it| it.cluster) }
    }
}

/// The backups that one job took of one cluster, the newest first.
pub(in crate::jobs) type Series<'i> = Vec<Known<'i>>;

/// Groups `items`, the series with the newest backup first. A cluster id decides alone. Without one, the paths must have one
/// shape, and the origins must fit as far as they are known.
pub(in crate::jobs) fn series<'i>(
    items: impl Iterator<Item = (usize, &'i Item)>,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Vec<Series<'i>> {
    let items = items.take_while(|_| !progress.interrupted());
    let mut bombs = Bombs::default();
    let mut known: Vec<Known<'i>> =
        items.map(|item| Known::of(item, reading, &mut bombs)).collect();
    // A copy can give all files the same time.
    known.sort_by_key(|one| {
        std::cmp::Reverse((one.time.whole(), one.origin.revision.unwrap_or(i64::MAX), one.place))
    });
    // Each series has the origins of all its backups together.
    let mut all: Vec<(Series<'i>, Origin)> = Vec::new();
    for one in known {
        let fits = |(series, origin): &(Series<'i>, Origin)| {
            series.first().is_some_and(|first| match (first.cluster, one.cluster) {
                (Some(cluster), Some(own)) => cluster == own,
                _ => first.item.shape == one.item.shape && origin.fits(&one.origin),
            })
        };
        match all.iter_mut().find(|series| fits(series)) {
            Some((series, origin)) => {
                origin.members.extend(&one.origin.members);
                origin.owner = origin.owner.or(one.origin.owner);
                series.push(one);
            }
            None => {
                let origin = one.origin.clone();
                all.push((vec![one], origin));
            }
        }
    }
    all.into_iter().map(|(series, _)| series).collect()
}
