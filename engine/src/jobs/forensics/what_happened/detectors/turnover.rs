//! Names the routine that no other detector lists: queues, locks, Events and the leases of nodes.

use super::{
    super::{
        EventKind,
        candidate::{Candidate, weight_of},
        groups::{GroupName, Groups},
    },
    run::{Stretch, Stretches, most_specific},
};

const MIN_CHANGES: u64 = 20;

pub(super) fn find(groups: &Groups<'_>) -> Vec<Candidate> {
    let mut found = Stretches::default();
    for group in &groups.all {
        let is_background = matches!(group.name, GroupName::Objects(it) if it.is_background());
        let (kind, size) = match group.created.min(group.deleted) {
            turnover @ MIN_CHANGES.. if turnover * 2 >= group.created => {
                (EventKind::Turnover, turnover)
            }
            _ if is_background => (EventKind::FrequentWrites, group.created + group.updated),
            _ => continue,
        };
        if size >= MIN_CHANGES {
            let (last, size) = (groups.requests, size as f32);
            found.add(group.name.keys(), Stretch { first: 1, last, size, mark: kind });
        }
    }

    let found = most_specific(found.take(), |it| it.selection.keys.specificity());
    let candidates = found.into_iter().map(|found| Candidate {
        selection: Some(found.selection),
        ..Candidate::new(found.mark, weight_of(found.size) + 20).standing_out_if(false)
    });
    candidates.collect()
}
