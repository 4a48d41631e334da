//! Finds values that are far larger than the earlier ones of such keys.

use hashbrown::HashMap;

use super::{
    super::{
        EventKind, Keys,
        candidate::Candidate,
        groups::{GroupName, Groups, Observed},
        history::History,
    },
    KeyDetector,
};

const MIN_BYTES: usize = 48 << 10;
/// Dashboards and bundles of certificates in ConfigMaps are often larger than [`MIN_BYTES`].
const MIN_OBJECT_BYTES: usize = 256 << 10;
const MIN_FACTOR: usize = 4;
const MAX_SERIES: usize = 1000;

/// The large values of keys with one pattern.
struct Series {
    keys: Keys,
    /// The size of its first value.
    bytes: usize,
    count: u64,
    first: u64,
    last: u64,
    is_expected: bool,
}

#[derive(Default)]
pub(super) struct LargeValues {
    open: HashMap<Keys, usize>,
    all: Vec<Series>,
    /// The size of the largest value of each group so far.
    largest: Vec<usize>,
}

impl<'a> KeyDetector<'a> for LargeValues {
    fn add(&mut self, _: &History<'a>, observed: &Observed<'_, 'a>) {
        let change = observed.change;
        let (bytes, request) = (change.value().len(), change.request);
        self.largest.resize(observed.groups.all.len(), 0);
        let largest = observed.chain.last().map(|id| &mut self.largest[*id]);
        let largest_before = largest.map_or(0, |it| std::mem::replace(it, bytes.max(*it)));
        // Schemas and Helm's releases are large by nature.
        let is_exempt = change.object.is_some_and(|it| {
            it.resource == "customresourcedefinitions" || it.name.starts_with("sh.helm.release.")
        });
        if is_exempt || bytes < if change.object.is_some() { MIN_OBJECT_BYTES } else { MIN_BYTES } {
            return;
        }

        let pattern = GroupName::of(change).keys().pattern();
        let series = self.open.get(&pattern).map(|place| &mut self.all[*place]);
        if let Some(series) = series.filter(|series| bytes < MIN_FACTOR * series.bytes) {
            series.keys.extend_to(change.key(), change.object);
            (series.count, series.last) = (series.count + u64::from(!change.is_baseline), request);
        } else if self.all.len() < MAX_SERIES {
            self.open.insert(pattern, self.all.len());
            self.all.push(Series {
                keys: Keys::one(change.key(), change.object),
                bytes,
                count: u64::from(!change.is_baseline),
                first: request + u64::from(change.is_baseline),
                last: request,
                is_expected: change.is_baseline
                    || observed.groups.is_setup()
                    || bytes < MIN_FACTOR * largest_before,
            });
        }
    }

    fn finish(&mut self, groups: &Groups<'a>) -> Vec<Candidate> {
        let candidate = |series: Series| {
            let Series { first, last, count, .. } = series;
            let is_regular = count >= 3 && last.saturating_sub(first) * 3 >= groups.requests * 2;
            let weight = 40 + (count * series.bytes as u64 / MIN_BYTES as u64).max(1).ilog2() * 4;
            Candidate::new(EventKind::LargeValues { count }, weight)
                .selecting(series.keys, first..=last)
                .standing_out_if(!series.is_expected && !is_regular)
        };
        self.all.drain(..).filter(|series| series.count > 0).map(candidate).collect()
    }
}
