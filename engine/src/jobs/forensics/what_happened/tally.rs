//! Counts the changes that the candidates select, in one pass over the history.

use std::cmp::Reverse;

use hashbrown::HashMap;

use super::{
    Changes, Keys, Part, Span,
    candidate::{Candidate, Selection, add_name},
    groups::GroupName,
    history::{Change, History, Position},
};
use crate::error::Error;

/// With more groups than this, none of them is named.
const MAX_COUNTED_PARTS: usize = 256;
const MAX_LISTED_PARTS: usize = 8;

/// The changes of one candidate.
pub(super) struct Counted {
    pub changes: Changes,
    pub first: Position,
    pub last: Position,
    /// Whether the ends of leases made all of the deletions.
    pub is_lease_end: bool,
}

/// Returns the changes of each candidate, or `None` for one that has none.
pub(super) fn count(
    history: &History<'_>,
    candidates: &[Candidate],
) -> Result<Vec<Option<Counted>>, Error> {
    let tally_of = |candidate| Tally::of(candidate);
    let mut tallies = Vec::from_iter(candidates.iter().map(tally_of));
    if tallies.iter().any(Option::is_some) {
        let mut changes_so_far = 0;
        history.each_change(&mut |change| {
            changes_so_far += u64::from(!change.is_baseline && change.is_proven());
            for tally in tallies.iter_mut().flatten() {
                tally.add(change, changes_so_far);
            }
        })?;
    }
    Ok(tallies.into_iter().map(|tally| tally?.finish(history)).collect())
}

struct Tally<'c, 'a> {
    selection: &'c Selection,
    /// Its keys are the smallest set around the changes so far.
    changes: Changes,
    ends: Option<(Change<'a>, Change<'a>)>,
    changes_before: u64,
    last_proven_request: u64,
    deletions_by_request: u64,
    parts: HashMap<GroupName<'a>, (u64, u64)>,
    #[cfg(feature = "kube")]
    clients: Option<super::detectors::Clients<'a>>,
}

impl<'c, 'a> Tally<'c, 'a> {
    fn of(candidate: &'c Candidate) -> Option<Self> {
        let selection = candidate.selection.as_ref()?;
        let changes = Changes {
            keys: Keys::ALL,
            span: Span::default(),
            puts: 0,
            creations: 0,
            deletions: 0,
            unproven: 0,
            is_exact: true,
            requests: 0,
            bytes: 0,
            largest_value: 0,
            changes_of_all_keys: 0,
            parts: Vec::new(),
            users: Vec::new(),
            lacks_users: false,
            clients: Vec::new(),
        };
        Some(Self {
            selection,
            changes,
            ends: None,
            changes_before: 0,
            last_proven_request: 0,
            deletions_by_request: 0,
            parts: HashMap::new(),
            #[cfg(feature = "kube")]
            clients: super::detectors::Clients::of(candidate),
        })
    }

    fn add(&mut self, change: &Change<'a>, changes_so_far: u64) {
        let Selection { keys, requests, users } = self.selection;
        let is_in_range = requests.contains(&change.request);
        #[cfg(feature = "kube")]
        if let Some(clients) = &mut self.clients
            && change.request <= *requests.end()
            && keys.contains(change.key(), change.object)
        {
            clients.add(change, is_in_range, &mut self.changes.clients);
        }
        if !is_in_range || !keys.contains(change.key(), change.object) {
            return;
        }
        let is_by = |user: &String| change.user == Some(user.as_bytes());
        if change.is_baseline {
            // The changes before it are compacted.
            self.changes.is_exact &= self.ends.is_none();
        } else if change.range_end().is_some() {
            self.changes.is_exact = false;
        } else if users.as_ref().is_none_or(|users| users.iter().any(is_by)) {
            self.count(change, changes_so_far);
        }
    }

    fn count(&mut self, change: &Change<'a>, changes_so_far: u64) {
        let changes = &mut self.changes;
        let object = change.object.filter(|_| matches!(self.selection.keys, Keys::Objects { .. }));
        match &mut self.ends {
            Some((_, last)) => {
                changes.keys.extend_to(change.key(), object);
                *last = *change;
            }
            None => {
                changes.keys = Keys::one(change.key(), object);
                self.changes_before = changes_so_far - u64::from(change.is_proven());
                self.ends = Some((*change, *change));
            }
        }
        changes.changes_of_all_keys = changes_so_far - self.changes_before;
        changes.lacks_users |= change.user.is_none();
        if let Some(user) = change.user {
            add_name(&mut changes.users, &String::from_utf8_lossy(user));
        }
        self.deletions_by_request += u64::from(change.is_deletion() && !change.ends_lease);
        changes.largest_value = changes.largest_value.max(change.value().len() as u64);
        if !change.is_proven() {
            changes.unproven += 1;
            return;
        }

        let (deletions, bytes) = (u64::from(change.is_deletion()), change.value().len() as u64);
        changes.deletions += deletions;
        changes.puts += 1 - deletions;
        changes.creations += u64::from(change.record().kv.version == 1);
        changes.bytes += bytes;

        changes.requests += u64::from(change.request != self.last_proven_request);
        self.last_proven_request = change.request;
        if self.parts.len() <= MAX_COUNTED_PARTS {
            let part = self.parts.entry(GroupName::of(change)).or_default();
            *part = (part.0 + 1 - deletions, part.1 + deletions);
        }
    }

    fn finish(self, history: &History<'_>) -> Option<Counted> {
        let (first, last) = self.ends?;
        let (first, last) = (history.position_of(&first), history.position_of(&last));
        let mut changes = Changes { span: Span::between(first, last), ..self.changes };
        // The set around the changes of a range may have other keys than the range.
        if changes.keys.specificity() < self.selection.keys.specificity()
            || matches!(
                (&self.selection.keys, &changes.keys),
                (Keys::Range { .. }, Keys::Prefix(_))
            )
        {
            changes.keys = self.selection.keys.clone();
        }
        changes.is_exact &= changes.unproven == 0
            && first.revision.and(last.revision).is_some()
            && !history.input.has_holes();

        if (2..=MAX_COUNTED_PARTS).contains(&self.parts.len()) {
            let part = |(name, (puts, deletions)): (GroupName<'_>, _)| Part {
                keys: name.keys(),
                puts,
                deletions,
            };
            changes.parts = self.parts.into_iter().map(part).collect();
            changes
                .parts
                .sort_by_cached_key(|it| (Reverse((it.deletions, it.puts)), it.keys.clone()));
            changes.parts.truncate(MAX_LISTED_PARTS);
        }
        Some(Counted { changes, first, last, is_lease_end: self.deletions_by_request == 0 })
    }
}
