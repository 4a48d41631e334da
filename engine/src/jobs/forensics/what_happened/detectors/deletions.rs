//! Finds large deletions, by one request or by many.
//!
//! New keys count against the deleted ones, so a queue has none. A deletion is routine if the same
//! keys were filled and emptied at another time too.

use hashbrown::HashMap;

use super::{
    super::{
        EventKind, Keys,
        candidate::{Candidate, add_name, weight_of},
        groups::{Effect, GroupId, Groups, Observed},
        history::History,
    },
    KeyDetector,
    run::{Found, Run, Stretch, Stretches, most_specific},
};

/// Smaller deletions are not even compared with.
const MIN_RECORDED: f32 = 3.0;
const MIN_KEYS: f32 = 8.0;
/// A deletion of this many keys stands out if they are a tenth of all.
const MIN_KEYS_OF_SMALL_STORE: f32 = 5.0;
/// From this size on, the number of remaining keys does not matter.
const MANY_KEYS: f32 = 50.0;
/// A deletion goes on as long as it gains a key in every 200 requests.
const COST_OF_REQUEST: f32 = 1.0 / 200.0;
const MAX_RANGES: usize = 1000;

/// The state before a deletion.
#[derive(Clone, Copy, Default)]
struct Before {
    is_one_request: bool,
    group: GroupId,
    group_keys: u64,
    group_created: u64,
    all_keys: u64,
    all_created: u64,
    is_count_known: bool,
}

/// The deletions of the current request.
struct OpenRequest {
    stretch: Stretch<Before>,
    /// The groups that contain all of its keys.
    chain: Vec<GroupId>,
    has_objects: bool,
}

#[derive(Default)]
pub(super) struct Deletions {
    runs: Vec<Run<Before>>,
    request: Option<OpenRequest>,
    found: Stretches<Before>,
    /// The range deletions whose keys are unknown.
    ranges: Vec<Candidate>,
    has_unknown_keys: bool,
}

impl<'a> KeyDetector<'a> for Deletions {
    fn add(&mut self, history: &History<'a>, observed: &Observed<'_, 'a>) {
        let Observed { change, groups, .. } = *observed;
        // Between the records that a compaction has left, the keys of a WAL are only some of all.
        self.has_unknown_keys |= !change.is_proven()
            || history.input.has_holes()
            || change.is_only_in_wal() && !history.past.period.is_some_and(|it| it.is_complete);
        if change.is_baseline || change.is_background() {
            return;
        }
        if let Some(range_end) = change.range_end() {
            return self.add_range(history, observed, range_end);
        }
        if self.request.as_ref().is_some_and(|open| open.stretch.first != change.request) {
            self.close_request(groups);
        }

        let gain = match observed.effect {
            Effect::Deleted => observed.weight(),
            Effect::Created => -2.0 * observed.weight(),
            Effect::Updated => return,
        };
        self.runs.resize_with(groups.all.len(), Run::default);
        let is_count_known = !self.has_unknown_keys && change.object.is_none();
        let before = |id: GroupId| Before {
            is_one_request: false,
            group: id,
            group_keys: groups.all[id].live + 1,
            group_created: groups.all[id].created,
            all_keys: groups.live_keys() + 1,
            all_created: groups.created,
            is_count_known,
        };
        for &id in observed.chain {
            let ended = self.runs[id].add(change.request, gain, COST_OF_REQUEST, before(id));
            self.record(groups, id, ended);
        }

        if let Some(&smallest) = observed.chain.last().filter(|_| gain > 0.0) {
            let (first, mark) =
                (change.request, Before { is_one_request: true, ..before(smallest) });
            let open = self.request.get_or_insert_with(|| OpenRequest {
                stretch: Stretch { first, last: first, size: 0.0, mark },
                chain: observed.chain.to_vec(),
                has_objects: true,
            });
            open.chain.retain(|id| observed.chain.contains(id));
            open.has_objects &= change.object.is_some();
        }
        if let Some(open) = &mut self.request {
            open.stretch.size += gain.max(-observed.weight());
        }
    }

    fn finish(&mut self, groups: &Groups<'a>) -> Vec<Candidate> {
        self.close_request(groups);
        for id in 0..self.runs.len() {
            let ended = self.runs[id].finish();
            self.record(groups, id, ended);
        }
        let specificity = |found: &Found<Before>| match found.mark.is_one_request {
            true => usize::MAX,
            false => found.selection.keys.specificity(),
        };
        let found = most_specific(self.found.take(), specificity);

        let mut by_pattern: HashMap<Keys, Vec<&Found<Before>>> = HashMap::new();
        for deletion in &found {
            by_pattern.entry(deletion.selection.keys.pattern()).or_default().push(deletion);
        }
        let candidate = |deletion: &Found<Before>| {
            let alike = by_pattern.get(&deletion.selection.keys.pattern());
            let recurs = alike.into_iter().flatten().any(|other| is_repetition(deletion, other));
            let Before { all_keys, is_count_known, .. } = deletion.mark;
            let kind = EventKind::Deletion { keys_before: is_count_known.then_some(all_keys) };
            Candidate::new(kind, weight_of(deletion.size) + 20)
                .selecting(deletion.selection.keys.clone(), deletion.selection.requests.clone())
                .standing_out_if(is_large(deletion) && !recurs && !is_fluctuation(deletion, groups))
        };
        let listed = found.iter().filter(|it| it.size >= MIN_KEYS || is_large(it));
        let mut candidates = Vec::from_iter(listed.map(candidate));
        let ranges = self.unusual_ranges(groups, &candidates);
        candidates.extend(ranges);
        candidates
    }
}

impl Deletions {
    fn record(&mut self, groups: &Groups<'_>, id: GroupId, ended: Option<Stretch<Before>>) {
        if let Some(stretch) = ended.filter(|stretch| stretch.size >= MIN_RECORDED) {
            self.found.add(groups.all[id].name.keys(), stretch);
        }
    }

    fn close_request(&mut self, groups: &Groups<'_>) {
        let open = self.request.take().filter(|open| open.stretch.size >= MIN_RECORDED);
        let Some(OpenRequest { mut stretch, chain, has_objects }) = open else { return };
        let group = chain.last().map(|id| &groups.all[*id]);
        stretch.mark.group_created = group.map_or(groups.created, |group| group.created);
        stretch.mark.group_keys = group.map_or(0, |group| group.live) + stretch.size as u64;
        let all = if has_objects { Keys::ALL_OBJECTS } else { Keys::ALL };
        self.found.add(group.map_or(all, |group| group.name.keys()), stretch);
    }

    fn add_range<'a>(&mut self, history: &History<'a>, observed: &Observed<'_, 'a>, end: &[u8]) {
        let change = observed.change;
        if self.ranges.len() < MAX_RANGES {
            let kind = EventKind::RangeDeletion { keys: Keys::of_range(change.key(), end) };
            let mut candidate = Candidate::new(kind, 40);
            let position = history.position_of(change);
            candidate.span = Some((position, position));
            if let Some(user) = change.user {
                add_name(&mut candidate.users, &String::from_utf8_lossy(user));
            }
            let keys = Keys::of_range(change.key(), end);
            self.ranges.push(candidate.selecting(keys, change.request..=change.request));
        }
    }

    /// Returns the range deletions without known keys that no `known` deletion describes. One stands
    /// out if nothing else deletes such keys.
    fn unusual_ranges(&mut self, groups: &Groups<'_>, known: &[Candidate]) -> Vec<Candidate> {
        let pattern = |it: &Candidate| it.selection.as_ref().map(|it| it.keys.pattern());
        let mut counts: HashMap<Option<Keys>, u32> = HashMap::new();
        self.ranges.iter().for_each(|range| *counts.entry(pattern(range)).or_default() += 1);
        let mut refilled = hashbrown::HashSet::new();
        if !self.ranges.is_empty() {
            let groups = groups.all.iter().filter(|group| group.created.min(group.deleted) >= 3);
            refilled.extend(groups.map(|group| Some(group.name.keys().pattern())));
        }

        let mut ranges = std::mem::take(&mut self.ranges);
        ranges.retain(|range| {
            let mut selections = known.iter().filter_map(|it| it.selection.as_ref());
            !selections.any(|known| range.selection.iter().any(|own| own.overlaps(known)))
        });
        for range in &mut ranges {
            let pattern = pattern(range);
            range.stands_out = counts.get(&pattern) == Some(&1) && !refilled.contains(&pattern);
            range.weight = if range.stands_out { range.weight } else { 0 };
        }
        ranges
    }
}

fn is_large(deletion: &Found<Before>) -> bool {
    let (size, Before { group_keys, all_keys, is_count_known, .. }) =
        (deletion.size, deletion.mark);
    let is_large_share = size * 5.0 >= group_keys as f32 || size * 100.0 >= all_keys as f32;
    size >= MANY_KEYS
        || size >= MIN_KEYS && is_large_share
        || size >= MIN_KEYS_OF_SMALL_STORE && is_count_known && size * 10.0 >= all_keys as f32
}

/// Whether the deletion is a chance run of the single deletions that its keys always have.
fn is_fluctuation(deletion: &Found<Before>, groups: &Groups<'_>) -> bool {
    let (size, Before { is_one_request, group, group_keys, .. }) = (deletion.size, deletion.mark);
    let empties_group = size >= 2.0 * MIN_KEYS && size * 1.5 >= group_keys as f32;
    !is_one_request
        && !empties_group
        && size < MANY_KEYS
        && groups.all[group].deleted as f32 >= 3.0 * size
}

/// Whether `other` is a deletion of a similar size, with a refill between the two.
fn is_repetition(deletion: &Found<Before>, other: &Found<Before>) -> bool {
    let created = |found: &Found<Before>| match deletion.selection.keys == other.selection.keys {
        true => found.mark.group_created,
        false => found.mark.all_created,
    };
    other.size * 3.0 >= deletion.size
        && !deletion.selection.overlaps(&other.selection)
        && created(deletion).abs_diff(created(other)) as f32 >= deletion.size.min(other.size) / 2.0
}
