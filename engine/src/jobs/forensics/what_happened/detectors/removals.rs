//! Finds deleted namespaces and CustomResourceDefinitions, with the objects that went with them.

use std::sync::LazyLock;

use hashbrown::HashMap;

use super::{
    super::{
        EventKind, Keys,
        candidate::Candidate,
        groups::{Effect, Groups, Observed},
        history::{History, Position},
    },
    KeyDetector,
};
use crate::kubernetes::kube::{Fields, Object};

/// This many namespaces with similar names are those of a test system.
const MIN_ROUTINE_NAMESPACES: usize = 3;
const MAX_REMOVALS: usize = 10_000;

static DELETION_TIME: LazyLock<Fields> =
    LazyLock::new(|| Fields::only(["metadata.deletionTimestamp"]));

struct Removal<'a> {
    name: &'a str,
    is_namespace: bool,
    is_finished: bool,
    /// The request and the position of its beginning and of its last step.
    first: (u64, Position),
    last: (u64, Position),
    /// Number of namespaces that were created before it.
    namespaces_created: u64,
}

#[derive(Default)]
pub(super) struct Removals<'a> {
    all: Vec<Removal<'a>>,
    terminating: HashMap<&'a [u8], usize>,
    namespaces_created: u64,
}

impl<'a> KeyDetector<'a> for Removals<'a> {
    fn add(&mut self, history: &History<'a>, observed: &Observed<'_, 'a>) {
        let change = observed.change;
        let Some(object) = change.object.filter(|_| !change.is_baseline) else { return };
        let is_namespace = match (object.group, object.resource) {
            ("", "namespaces") => true,
            ("apiextensions.k8s.io", "customresourcedefinitions") => false,
            _ => return,
        };
        self.namespaces_created += u64::from(is_namespace && observed.effect == Effect::Created);
        let is_terminating = || {
            Object::decode_fields(change.value(), &DELETION_TIME)
                .is_ok_and(|object| object.terminating_since().is_some())
        };
        if !change.is_proven() || !change.is_deletion() && !is_terminating() {
            return;
        }

        let step = (change.request, history.position_of(change));
        let place = *self.terminating.entry(change.key()).or_insert(self.all.len());
        if place == self.all.len() && place < MAX_REMOVALS {
            self.all.push(Removal {
                name: object.name,
                is_namespace,
                is_finished: false,
                first: step,
                last: step,
                namespaces_created: self.namespaces_created,
            });
        }
        if let Some(removal) = self.all.get_mut(place) {
            (removal.last, removal.is_finished) = (step, change.is_deletion());
        }
        if change.is_deletion() {
            self.terminating.remove(change.key());
        }
    }

    fn finish(&mut self, _: &Groups<'a>) -> Vec<Candidate> {
        let keys_of = |removal: &Removal<'_>| match removal.is_namespace {
            true => Keys::objects(Some(removal.name.to_owned()), None),
            false => Keys::objects(None, Some(removal.name.to_owned())),
        };
        // A single command that deletes several namespaces creates none in between.
        let mut times_of_pattern: HashMap<Keys, Vec<u64>> = HashMap::new();
        for removal in &self.all {
            let times = times_of_pattern.entry(keys_of(removal).pattern()).or_default();
            if times.last() != Some(&removal.namespaces_created) {
                times.push(removal.namespaces_created);
            }
        }

        let candidate = |removal: &Removal<'_>| {
            let Removal { is_namespace, is_finished, first, last, .. } = *removal;
            let (name, keys) = (removal.name.to_owned(), keys_of(removal));
            let times = times_of_pattern.get(&keys.pattern()).map_or(0, Vec::len);
            let kind = match is_namespace {
                true => EventKind::NamespaceDeletion { name, is_finished },
                false => EventKind::DefinitionDeletion { name, is_finished },
            };
            let candidate = Candidate::new(kind, 200)
                .selecting(keys, first.0..=if is_finished { last.0 } else { u64::MAX })
                .standing_out_if(!is_namespace || times < MIN_ROUTINE_NAMESPACES);
            Candidate { span: Some((first.1, last.1)), ..candidate }
        };
        self.all.iter().map(candidate).collect()
    }
}
