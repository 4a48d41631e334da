//! Finds the Kubernetes clients that wrote the objects of an event.

use hashbrown::HashMap;

use super::super::{
    EventKind, Keys,
    candidate::{Candidate, add_name},
    history::Change,
};
use crate::kubernetes::kube::{
    Object,
    changes::{Earlier, writer},
};

/// Decoding is slow, so only this many puts of an event are examined.
const MAX_PUTS: u32 = 40;

pub(in super::super) struct Clients<'a> {
    values: HashMap<&'a [u8], &'a [u8]>,
    puts: u32,
}

impl<'a> Clients<'a> {
    /// Returns `None` unless the puts of objects make `candidate` stand out. `managedFields` never
    /// name the client that deletes an object.
    pub fn of(candidate: &Candidate) -> Option<Self> {
        use EventKind::*;
        let has_objects = matches!(candidate.selection.as_ref()?.keys, Keys::Objects { .. });
        let is_deletion = matches!(
            candidate.kind,
            Deletion { .. } | NamespaceDeletion { .. } | DefinitionDeletion { .. }
        );
        (candidate.stands_out && has_objects && !is_deletion)
            .then(|| Self { values: HashMap::new(), puts: 0 })
    }

    /// Follows an object of the event. If `is_in_event`, adds the client of `change` to `names`.
    pub fn add(&mut self, change: &Change<'a>, is_in_event: bool, names: &mut Vec<String>) {
        if self.puts >= MAX_PUTS {
            return;
        }
        if change.is_deletion() || !change.is_proven() {
            self.values.remove(change.key());
            return;
        }
        let before = self.values.insert(change.key(), change.value());
        if !is_in_event || change.is_baseline {
            return;
        }

        self.puts += 1;
        let before = before.and_then(|value| Object::decode(value).ok());
        let earlier = match (change.record().kv.version, &before) {
            (1, _) => Earlier::Nothing,
            (_, Some(before)) => Earlier::Version(before.json()),
            (writes, None) => Earlier::Writes(writes),
        };
        let after = Object::decode(change.value()).ok();
        if let Some(author) = after.and_then(|after| writer(earlier, after.json(), None)) {
            add_name(names, &author.manager);
        }
    }
}
