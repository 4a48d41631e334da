//! Tells the backups of the wanted cluster from those of others. A recovery changes all ids, so ids alone do not decide.

use std::collections::BTreeSet;

use crate::{
    base::{ids::MemberId, progress::Progress},
    input::in_place::Wanted,
    input::member::{self, Opened, Options, Stated},
    input::shelf::shape,
    keyspace::mvcc::{KeySpace, Record},
    keyspace::schema::{Store, members::members},
    recovery::diagnose::cluster::Examined,
};

/// How many of the oldest records are compared.
const RECORDS: usize = 256;

/// The backups with one cluster id or with common members, the oldest first.
pub(super) type Series = Vec<Stated>;

/// Groups `backups`, the series with the latest one last. If a backup names no cluster, the shape of its path decides.
pub(super) fn grouped(mut backups: Vec<Stated>) -> Vec<Series> {
    backups.sort_by_cached_key(Stated::order);
    let mut all: Vec<Series> = Vec::new();
    for one in backups {
        let fits = |series: &Series| {
            let by_ids = series.iter().rev().find_map(|other| other.has_cluster_of(&one));
            by_ids.unwrap_or_else(|| {
                series.last().is_some_and(|it| shape(&it.path) == shape(&one.path))
            })
        };
        let mut series = all.iter().rposition(fits).map(|at| all.remove(at)).unwrap_or_default();
        series.push(one);
        all.push(series);
    }
    all
}

/// Whether `backup` has the cluster id or a member of one of the `inputs`.
pub(super) fn is_of(backup: &Stated, inputs: &[&Examined]) -> bool {
    inputs.iter().any(|Examined { facts, .. }| {
        let listed = facts.state.iter().flat_map(|state| &state.members).map(|it| it.id);
        let logged = facts.log.iter().flat_map(|log| &log.conf.voters).map(|id| MemberId(*id));
        let members = listed.chain(logged).chain(facts.member).collect();
        let input = Stated { cluster: facts.cluster, members, ..Stated::default() };
        backup.has_cluster_of(&input) == Some(true)
    })
}

/// For each series, whether it may belong to the history of the `inputs`. Without inputs, to that of the latest backup.
pub(super) fn related(
    all: &[Series],
    inputs: &[&Examined],
    options: &Options,
    progress: &dyn Progress,
) -> Vec<bool> {
    let is_own = |series: &Series| series.iter().any(|one| is_of(one, inputs));
    let own = all.iter().rfind(|it| if inputs.is_empty() { has_ids(it) } else { is_own(it) });
    let latest = |series: &Series| {
        let path = &series.iter().rfind(|one| one.revision.is_some())?.path;
        member::open(path, &options.outlined(Wanted { sums: true, ..Wanted::default() }), progress)
            .ok()
    };
    let is_related = |series: &Series| {
        if all.len() == 1 || own == Some(series) || is_own(series) || !has_ids(series) {
            return true;
        }
        if own.is_some_and(|own| alternate(series, own)) {
            return false;
        }
        let is_passed = |(last, next): (&Stated, &Stated)| {
            last.order() < next.order() && last.revision <= next.revision
        };
        // Nobody will read such a series.
        if !inputs.is_empty()
            && series.last().zip(own.and_then(|own| own.first())).is_some_and(is_passed)
        {
            return true;
        }
        let (Some(other), backup) = (latest(series), own.and_then(latest)) else { return true };
        let known = inputs.iter().filter_map(|input| input.opened.as_ref()).chain(&backup);
        known.filter_map(|opened| are_related(opened, &other)).max().unwrap_or(true)
    };
    all.iter().map(is_related).collect()
}

pub(super) fn has_ids(series: &Series) -> bool {
    series.iter().any(|one| one.cluster.is_some() || !one.members.is_empty())
}

/// Whether two clusters ran side by side, so that their backups take turns. An old id also returns after each empty start, and a
/// copy can mix the times of plain files.
fn alternate(one: &Series, other: &Series) -> bool {
    const TURNS: usize = 6;
    let mut both = Vec::from_iter(one.iter().chain(other).filter(|it| it.cluster.is_some()));
    both.sort_by_cached_key(|it| it.order());
    both.chunk_by(|one, next| one.cluster == next.cluster).count() >= TURNS
}

/// Whether two dbs have a member at one address, or most of their oldest records in common. `None` if one cannot be read.
fn are_related(one: &Opened, other: &Opened) -> Option<bool> {
    let stores = [Store::new(one.database().ok()?), Store::new(other.database().ok()?)];
    let [urls, other_urls] = stores.each_ref().map(|store| {
        Some(BTreeSet::from_iter(
            members(store).ok()?.records.into_iter().flat_map(|it| it.peer_urls),
        ))
    });
    if !urls?.is_disjoint(&other_urls?) {
        return Some(true);
    }
    let [one, other] = stores.each_ref().map(|store| KeySpace::open(store).ok());
    let (one, other, mut lead) = (one?, other?, 0);
    for item in one.bucket()?.items().take(RECORDS) {
        let item = item.ok()?;
        let Some(twin) = other.bucket()?.item(item.key).ok()? else { continue };
        let (own, twin) = (Record::decode(&item).ok()?.kv, Record::decode(&twin).ok()?.kv);
        let is_same =
            own.key == twin.key && one.form().is_same(own.value, (other.form(), twin.value));
        lead += if is_same { 1 } else { -1 };
    }
    Some(lead > 0)
}
