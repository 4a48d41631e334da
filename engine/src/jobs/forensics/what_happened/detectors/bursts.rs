//! Finds keys and prefixes that are written or that grow far faster than at other times.
//!
//! etcd stores no times, so the rate is measured against the other requests.

use hashbrown::HashMap;

use super::{
    super::{
        EventKind, Keys,
        candidate::{Candidate, weight_of},
        groups::{Effect, Groups, Observed},
        history::History,
        keys::ObjectName,
    },
    KeyDetector,
    run::{Found, Run, Stretch, Stretches, most_specific},
};

/// A burst has at least this many writes, or a hundredth of all requests up to the upper limit.
const MIN_WRITES: f32 = 40.0;
const MIN_WRITES_OF_LONG_HISTORY: f32 = 1000.0;
/// A burst with less than a quarter of the requests of its time needs this many times the writes.
const FACTOR_IF_SPARSE: f32 = 2.5;
/// The low cost finds a burst among many other writes, and the high one a burst of keys that are
/// always busy.
const COSTS: [f32; 2] = [1.0 / 32.0, 1.0];
/// How much faster than at other times the keys must be written.
const MIN_SPEEDUP: f32 = 6.0;

/// The writes of one key or one group.
#[derive(Default)]
struct Writes {
    runs: [Run<Mark>; COSTS.len()],
    total: f32,
}

#[derive(Clone, Copy, Default)]
struct Mark {
    live_keys: u64,
}

impl Writes {
    fn add(&mut self, request: u64, gain: f32, mark: Mark) -> impl Iterator<Item = Stretch<Mark>> {
        self.total += gain.max(0.0);
        let runs = self.runs.iter_mut().zip(COSTS);
        let ended = runs.filter_map(move |(run, cost)| run.add(request, gain, cost, mark));
        ended.filter(|stretch| stretch.size >= MIN_WRITES / 2.0)
    }

    fn finish(&mut self) -> impl Iterator<Item = Stretch<Mark>> {
        self.runs.iter_mut().filter_map(Run::finish).filter(|it| it.size >= MIN_WRITES / 2.0)
    }
}

#[derive(Default)]
pub(super) struct Bursts<'a> {
    of_keys: HashMap<&'a [u8], (Writes, Option<ObjectName<'a>>)>,
    /// The updates and the creations of each group.
    of_groups: Vec<[Writes; 2]>,
    updates: Stretches<Mark>,
    creations: Stretches<Mark>,
}

impl<'a> KeyDetector<'a> for Bursts<'a> {
    fn add(&mut self, _: &History<'a>, observed: &Observed<'_, 'a>) {
        let Observed { change, groups, effect, .. } = *observed;
        if change.is_baseline || change.is_background() {
            return;
        }
        let (key, request, weight) = (change.key(), change.request, observed.weight());
        self.of_groups.resize_with(groups.all.len(), Default::default);
        for &id in observed.chain {
            let (group, [updates, creations]) = (&groups.all[id], &mut self.of_groups[id]);
            let (writes, gain, found) = match effect {
                // Each rollout updates the status of its workloads many times.
                Effect::Updated if change.object.is_some_and(|it| it.group == "apps") => {
                    (updates, 0.25, &mut self.updates)
                }
                Effect::Updated => (updates, weight, &mut self.updates),
                Effect::Created => (creations, weight, &mut self.creations),
                Effect::Deleted => (creations, -2.0 * weight, &mut self.creations),
            };
            let ended = writes.add(request, gain, Mark { live_keys: group.live });
            ended.for_each(|stretch| found.add(group.name.keys(), stretch));
        }

        let mut record = |stretch| self.updates.add(Keys::one(key, change.object), stretch);
        match effect {
            Effect::Updated => {
                let (writes, _) = self.of_keys.entry(key).or_insert_with(|| {
                    // The put that has created the key may begin its burst.
                    let mut writes = Writes::default();
                    if let Some(creation) = observed.request_before {
                        writes.add(creation, 1.0, Mark::default()).for_each(drop);
                    }
                    (writes, change.object)
                });
                writes.add(request, 1.0, Mark::default()).for_each(record);
            }
            Effect::Deleted => {
                if let Some((mut writes, _)) = self.of_keys.remove(key) {
                    writes.finish().for_each(&mut record);
                }
            }
            Effect::Created => {}
        }
    }

    fn finish(&mut self, groups: &Groups<'a>) -> Vec<Candidate> {
        let mut totals: [HashMap<Keys, f32>; 2] = Default::default();
        let mut busy_keys = Vec::from_iter(self.of_keys.drain().filter(|(_, it)| it.0.is_busy()));
        busy_keys.sort_unstable_by_key(|(key, _)| *key);
        for (key, (mut writes, object)) in busy_keys {
            totals[0].insert(Keys::one(key, object), writes.total);
            writes.finish().for_each(|stretch| self.updates.add(Keys::one(key, object), stretch));
        }
        for (group, writes) in groups.all.iter().zip(&mut self.of_groups) {
            let found = [&mut self.updates, &mut self.creations];
            for ((writes, found), totals) in writes.iter_mut().zip(found).zip(&mut totals) {
                if writes.is_busy() {
                    totals.insert(group.name.keys(), writes.total);
                    writes.finish().for_each(|stretch| found.add(group.name.keys(), stretch));
                }
            }
        }

        let [updates, creations] = &totals;
        let mut candidates = judge(EventKind::FrequentWrites, self.updates.take(), updates, groups);
        candidates.extend(judge(EventKind::Growth, self.creations.take(), creations, groups));
        candidates
    }
}

impl Writes {
    fn is_busy(&self) -> bool {
        self.total >= MIN_WRITES / 2.0
    }
}

/// Converts the bursts of one `kind` to candidates. `totals` has the writes of their keys in the
/// whole history.
fn judge(
    kind: EventKind,
    mut found: Vec<Found<Mark>>,
    totals: &HashMap<Keys, f32>,
    groups: &Groups<'_>,
) -> Vec<Candidate> {
    let min_writes = (groups.requests as f32 / 100.0).clamp(MIN_WRITES, MIN_WRITES_OF_LONG_HISTORY);
    let setup_end = groups.setup_end.unwrap_or(groups.requests);
    let is_unusual = |burst: &Found<Mark>| {
        let total = totals.get(&burst.selection.keys).copied().unwrap_or(burst.size);
        let is_growth_after_setup = || {
            *burst.selection.requests.start() > setup_end
                && burst.size * 2.0 >= burst.mark.live_keys as f32
        };
        // The keys of the set-up say nothing about the later rate.
        let in_setup = if kind == EventKind::Growth { burst.mark.live_keys as f32 } else { 0.0 };
        let requests = &burst.selection.requests;
        let is_dense = burst.size * 4.0 >= (requests.end() - requests.start()) as f32;
        burst.size >= min_writes * if is_dense { 1.0 } else { FACTOR_IF_SPARSE }
            && (kind != EventKind::Growth || is_growth_after_setup())
            && is_faster(
                burst,
                (total - burst.size - in_setup).max(0.0),
                setup_end,
                groups.requests,
            )
            && !recurs(burst, &found)
    };
    let are_unusual = Vec::from_iter(found.iter().map(is_unusual));
    let mut are_unusual = are_unusual.into_iter();
    let unusual = Vec::from_iter(found.extract_if(.., |_| are_unusual.next() == Some(true)));
    found.retain(|burst| burst.size >= min_writes);

    let specificity = |burst: &Found<Mark>| burst.selection.keys.specificity();
    let candidates = |bursts, stands_out| {
        let kind = kind.clone();
        most_specific(bursts, specificity).into_iter().map(move |burst| Candidate {
            selection: Some(burst.selection),
            ..Candidate::new(kind.clone(), weight_of(burst.size / 10.0)).standing_out_if(stands_out)
        })
    };
    candidates(unusual, true).chain(candidates(found, false)).collect()
}

/// Whether the keys of `burst` have far fewer `writes_outside` of it than its rate would give them.
fn is_faster(burst: &Found<Mark>, writes_outside: f32, setup_end: u64, requests: u64) -> bool {
    /// Bounds the rate of a burst without any other request in it.
    const MAX_RATE: f32 = 8.0;
    const MIN_EXPECTED_WRITES: f32 = 20.0;

    let (first, last) = burst.selection.requests.clone().into_inner();
    let others_inside = ((last - first + 1) as f32 - burst.size).max(1.0);
    let outside = first.saturating_sub(setup_end) + requests.saturating_sub(last.max(setup_end));
    let others_outside = (outside as f32 - writes_outside).max(0.0);
    let rate = (burst.size / others_inside).min(MAX_RATE);
    let expected = others_outside * rate;
    // Without a quiet time before it, it may be routine that has ended.
    let has_time_before = first.saturating_sub(setup_end) as f32 * rate >= MIN_EXPECTED_WRITES;
    (has_time_before || rate >= MAX_RATE / 2.0)
        && expected >= MIN_EXPECTED_WRITES.max(MIN_SPEEDUP * writes_outside)
}

/// Whether such keys have bursts of half its size at two other times.
fn recurs(burst: &Found<Mark>, all: &[Found<Mark>]) -> bool {
    let (keys, requests) = (&burst.selection.keys, &burst.selection.requests);
    let is_alike = |other: &Keys| {
        other == keys || keys.specificity() != usize::MAX && other.pattern() == keys.pattern()
    };
    let others = all.iter().filter(|other| other.size * 2.0 >= burst.size);
    let others = others.map(|other| &other.selection).filter(|other| {
        (other.requests.end() < requests.start() || requests.end() < other.requests.start())
            && is_alike(&other.keys)
    });
    let bounds = others.map(|other| (*other.requests.end(), *other.requests.start()));
    let ends = bounds.reduce(|(end, start), other| (end.min(other.0), start.max(other.1)));
    ends.is_some_and(|(first_end, last_start)| first_end < last_start)
}
