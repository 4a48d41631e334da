//! Tells the backups of the wanted cluster from those of others. A recovery changes all ids, so ids
//! alone do not decide.

use std::collections::BTreeSet;

use crate::{
    base::{ids::MemberId, progress::Progress},
    input::in_place::StreamingScanNeeds,
    input::member::{self, Opened, Options},
    input::timelines::{BackupFacts, SeriesGrouping, group_into_series},
    keyspace::mvcc::{KeySpace, Record},
    keyspace::schema::{Store, members::members},
    recovery::diagnose::cluster::Examined,
};

/// How many of the oldest records are compared.
const COMPARED_RECORDS: usize = 256;

/// The backups with one cluster id or with common members, the oldest first.
pub(super) type Series = Vec<BackupFacts>;

/// Groups `backups` into one series for each cluster: by their cluster or member ids, or else by
/// the pattern of their paths. Each series is sorted by time, and the one with the latest backup
/// comes last.
pub(super) fn series_of(backups: &[BackupFacts]) -> Vec<Series> {
    let mut sorted = Vec::from_iter(backups);
    sorted.sort_by_key(|backup| backup.sort_key());
    let backups_at = |positions: Vec<usize>| {
        positions.into_iter().map(|position| sorted[position].clone()).collect()
    };
    group_into_series(&sorted, SeriesGrouping::ForRecovery).into_iter().map(backups_at).collect()
}

/// Whether `backup` has the cluster id or a member of one of the `inputs`.
pub(super) fn has_ids_of_input(backup: &BackupFacts, inputs: &[&Examined]) -> bool {
    inputs.iter().any(|Examined { facts, .. }| {
        let in_db = facts.state.iter().flat_map(|state| &state.members).map(|member| member.id);
        let in_log = facts.log.iter().flat_map(|log| &log.conf.voters).map(|id| MemberId(*id));
        let members = in_db.chain(in_log).chain(facts.member).collect::<BTreeSet<_>>();
        let input = BackupFacts { cluster: facts.cluster, members, ..BackupFacts::default() };
        backup.is_same_cluster_as(&input) == Some(true)
    })
}

/// Whether some backup of `series` names its cluster or its members.
pub(super) fn has_ids(series: &Series) -> bool {
    series.iter().any(|backup| backup.cluster.is_some() || !backup.members.is_empty())
}

/// For each of `all` series of backups, whether it may belong to the history of the `inputs`.
/// Without inputs, the history is that of the latest series with known ids.
///
/// A restore changes the ids, so other ids do not rule a series out. It is only unrelated if both
/// clusters ran at the same time, or if its latest backup shares neither a peer URL nor its oldest
/// records with the known dbs. What cannot be read counts as related.
pub(super) fn related_series(
    all: &[Series],
    inputs: &[&Examined],
    options: &Options,
    progress: &dyn Progress,
) -> Vec<bool> {
    let is_of_inputs =
        |series: &Series| series.iter().any(|backup| has_ids_of_input(backup, inputs));
    let own_series = if inputs.is_empty() {
        all.iter().rfind(|series| has_ids(series))
    } else {
        all.iter().rfind(|series| is_of_inputs(series))
    };

    let is_related = |series: &Series| {
        if all.len() == 1 || own_series == Some(series) || is_of_inputs(series) || !has_ids(series)
        {
            return true;
        }
        if own_series.is_some_and(|own_series| ran_concurrently(series, own_series)) {
            return false;
        }
        // A series that ends before that of the inputs is never chosen. Counting it as related is
        // harmless, and avoids opening it.
        if !inputs.is_empty()
            && own_series.is_some_and(|own_series| ends_before(series, own_series))
        {
            return true;
        }
        let Some(latest) = open_latest(series, options, progress) else { return true };
        let own_latest =
            own_series.and_then(|own_series| open_latest(own_series, options, progress));
        let known = inputs.iter().filter_map(|input| input.opened.as_ref()).chain(&own_latest);
        known.filter_map(|opened| have_common_past(opened, &latest)).max().unwrap_or(true)
    };
    all.iter().map(is_related).collect()
}

/// Whether the last backup of `earlier` is older than the first one of `later`, and has no higher
/// revision.
fn ends_before(earlier: &Series, later: &Series) -> bool {
    earlier.last().zip(later.first()).is_some_and(|(last, first)| {
        last.sort_key() < first.sort_key() && last.revision <= first.revision
    })
}

/// Opens the latest backup of `series` whose revision is known. Of a compressed snapshot, it reads
/// only the keys and the checksums of the values, which are enough to compare it with another db.
fn open_latest(series: &Series, options: &Options, progress: &dyn Progress) -> Option<Opened> {
    let latest = series.iter().rfind(|backup| backup.revision.is_some())?;
    let options = options.leaving_db_compressed(StreamingScanNeeds {
        needs_value_checksums: true,
        ..StreamingScanNeeds::default()
    });
    member::open(&latest.path, &options, progress).ok()
}

/// Whether two clusters ran at the same time, because their backups, sorted by time, alternate
/// again and again. A few turns show nothing: a cluster gets its original id back whenever it
/// starts with empty data dirs, and copying can reorder file times.
fn ran_concurrently(one: &Series, other: &Series) -> bool {
    const MIN_TURNS: usize = 6;
    let mut both = Vec::from_iter(one.iter().chain(other).filter(|it| it.cluster.is_some()));
    both.sort_by_key(|backup| backup.sort_key());
    both.chunk_by(|backup, next| backup.cluster == next.cluster).count() >= MIN_TURNS
}

/// Whether two dbs have a member at the same peer URL, or most of their oldest records in common.
/// Returns `None` if one cannot be read.
fn have_common_past(one: &Opened, other: &Opened) -> Option<bool> {
    let (one, other) = (Store::new(one.database().ok()?), Store::new(other.database().ok()?));
    if !peer_urls(&one)?.is_disjoint(&peer_urls(&other)?) {
        return Some(true);
    }

    let (one, other) = (KeySpace::open(&one).ok()?, KeySpace::open(&other).ok()?);
    let (mut equal, mut different) = (0, 0);
    for item in one.bucket()?.items().take(COMPARED_RECORDS) {
        let item = item.ok()?;
        let Some(counterpart) = other.bucket()?.item(item.key).ok()? else { continue };
        let (own, counterpart) =
            (Record::decode(&item).ok()?.kv, Record::decode(&counterpart).ok()?.kv);
        if own.key == counterpart.key
            && one
                .value_encoding()
                .are_records_equal(own.value, (other.value_encoding(), counterpart.value))
        {
            equal += 1;
        } else {
            different += 1;
        }
    }
    Some(equal > different)
}

/// The peer URLs of all members in `store`, or `None` if they cannot be read.
fn peer_urls(store: &Store<'_>) -> Option<BTreeSet<String>> {
    let listed = members(store).ok()?.records;
    Some(listed.into_iter().flat_map(|member| member.peer_urls).collect::<BTreeSet<_>>())
}
