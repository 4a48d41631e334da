//! Finds runs of writes that etcd has refused.

use super::super::{
    EventKind,
    candidate::{Candidate, weight_of},
    entries::{Content, Entry},
};
use crate::formats::pb::etcdserverpb::AlarmType;

const MIN_REFUSALS: u64 = 10;
/// A run stands out if at least one in this many requests is refused.
const MAX_REQUESTS_PER_REFUSAL: u64 = 25;

pub(super) fn find(entries: &[Entry]) -> Vec<Candidate> {
    let (mut candidates, mut has_alarm) = (Vec::new(), false);
    for entry in entries {
        match &entry.content {
            Content::Alarm {
                alarm: AlarmType::Nospace | AlarmType::Corrupt, is_raised, ..
            } => {
                has_alarm = *is_raised;
            }
            Content::Refusals { count: count @ MIN_REFUSALS.., keys, last } => {
                let kind = EventKind::Refusals { count: *count, keys: keys.clone() };
                let candidate = Candidate::of_entries(kind, weight_of(*count as f32), &[entry]);
                let revisions = last.reached.abs_diff(entry.position.reached);
                let requests =
                    last.index.zip(entry.position.index).map_or(revisions, |(a, b)| a - b.min(a));
                let is_dense = requests <= count * MAX_REQUESTS_PER_REFUSAL;
                // An alarm refuses every write, and is an event itself.
                candidates.push(Candidate {
                    span: Some((entry.position, *last)),
                    ..candidate.standing_out_if(is_dense && !has_alarm)
                });
            }
            _ => {}
        }
    }
    candidates
}
