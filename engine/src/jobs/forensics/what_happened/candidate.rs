//! What a detector proposes, and the rule that one incident is one event.

use std::{cmp::Reverse, mem::discriminant, ops::RangeInclusive};

use super::{EventKind, Keys, entries::Entry, history::Position};

/// The limits on the events of one input, which keep the second pass short.
const MAX_STANDING_OUT: usize = 200;
const MAX_ROUTINE: usize = 40;

/// An event whose changes are not counted yet.
pub(super) struct Candidate {
    pub kind: EventKind,
    pub stands_out: bool,
    /// About the number of keys whose deletion would matter as much.
    pub weight: u32,
    /// Its beginning and its end; `None` if they are those of its changes.
    pub span: Option<(Position, Position)>,
    pub selection: Option<Selection>,
    pub users: Vec<String>,
    pub is_outcome_unknown: bool,
}

/// Selects the changes of a candidate.
pub(super) struct Selection {
    pub keys: Keys,
    pub requests: RangeInclusive<u64>,
    /// If it is set, only the changes by these users count.
    pub users: Option<Vec<String>>,
}

impl Selection {
    pub fn new(keys: Keys, requests: RangeInclusive<u64>) -> Self {
        Self { keys, requests, users: None }
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        self.requests.start() <= other.requests.end()
            && other.requests.start() <= self.requests.end()
            && self.keys.overlaps(&other.keys)
    }
}

impl Candidate {
    pub fn new(kind: EventKind, weight: u32) -> Self {
        Self {
            kind,
            stands_out: true,
            weight,
            span: None,
            selection: None,
            users: Vec::new(),
            is_outcome_unknown: false,
        }
    }

    /// Creates a candidate that consists of `entries`.
    pub fn of_entries(kind: EventKind, weight: u32, entries: &[&Entry]) -> Self {
        let mut users = Vec::new();
        entries.iter().flat_map(|it| &it.user).for_each(|user| add_name(&mut users, user));
        let ends = entries.first().zip(entries.last());
        Self {
            span: ends.map(|(first, last)| (first.position, last.position)),
            users,
            is_outcome_unknown: entries.iter().any(|entry| entry.is_outcome_unknown),
            ..Self::new(kind, weight)
        }
    }

    pub fn selecting(self, keys: Keys, requests: RangeInclusive<u64>) -> Self {
        Self { selection: Some(Selection::new(keys, requests)), ..self }
    }

    pub fn standing_out_if(self, stands_out: bool) -> Self {
        Self { stands_out, ..self }
    }

    /// Whether `other` describes a part of this event, or the same one.
    fn explains(&self, other: &Self) -> bool {
        use EventKind::*;

        let Some((own, theirs)) = self.selection.as_ref().zip(other.selection.as_ref()) else {
            return false;
        };
        let is_cause = match (&self.kind, &other.kind) {
            (NamespaceDeletion { .. } | DefinitionDeletion { .. }, Deletion { .. })
            | (Conflict { .. }, FrequentWrites) => true,
            (Alarm { .. }, FrequentWrites | Growth | LargeValues { .. })
            | (LargeValues { .. } | Growth, FrequentWrites)
            | (LargeValues { .. }, Growth)
            | (NamespaceDeletion { .. } | DefinitionDeletion { .. } | Deletion { .. }, Turnover) => {
                self.stands_out
            }
            (Deletion { .. } | FrequentWrites | Growth | LargeValues { .. } | Turnover, kind) => {
                discriminant(&self.kind) == discriminant(kind)
                    && (self.stands_out || !other.stands_out)
            }
            _ => false,
        };
        is_cause && own.overlaps(theirs)
    }
}

/// Drops the candidates that a heavier one explains, and the lightest ones beyond the limits.
pub(super) fn distinct(mut candidates: Vec<Candidate>) -> Vec<Candidate> {
    // A cause comes before its effects, whatever their weights.
    let is_cause = |it: &Candidate| {
        use EventKind::*;
        matches!(
            it.kind,
            NamespaceDeletion { .. } | DefinitionDeletion { .. } | Conflict { .. } | Alarm { .. }
        )
    };
    candidates.sort_by_key(|it| Reverse((is_cause(it), it.stands_out, it.weight)));
    let (mut kept, mut counts) = (Vec::<Candidate>::new(), [0, 0]);
    for candidate in candidates {
        let limit = if candidate.stands_out { MAX_STANDING_OUT } else { MAX_ROUTINE };
        let count = &mut counts[usize::from(candidate.stands_out)];
        if *count < limit && !kept.iter().any(|other| other.explains(&candidate)) {
            *count += 1;
            kept.push(candidate);
        }
    }
    kept
}

/// Adds `name` to the first few different `names`.
pub(super) fn add_name(names: &mut Vec<String>, name: &str) {
    const MAX_NAMES: usize = 8;
    if names.len() < MAX_NAMES && !names.iter().any(|known| known == name) {
        names.push(name.to_owned());
    }
}

/// Converts the size of a change to a weight that grows slowly, so that no count outweighs a
/// restore or an alarm.
pub(super) fn weight_of(size: f32) -> u32 {
    (8.0 * size.max(1.0).log2() + size.min(50.0)) as u32
}
