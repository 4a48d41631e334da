//! Passes matches on, and counts them and what was not searched.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use super::{Location, Match, Options, Place, Unopened, strays};
use crate::{
    error::Error,
    input::inventory::Entry,
    jobs::{KeyName, kube_history::ObjectName, reading::sink::sink_error},
    kubernetes::search::{Hit, Searched},
};

/// The name of an encryption key is part of a reason, so a hostile file can have any number of them.
const MOST_REASONS: usize = 20;

/// The result for one record, or for the bytes between two.
pub(super) struct Outcome {
    pub key: Option<KeyName>,
    pub object: Option<ObjectName>,
    pub location: Location,
    pub searched: Searched,
}

impl Outcome {
    /// Estimates its memory. The name of the object repeats a part of the key.
    pub fn len_bytes(&self) -> usize {
        let hits = &self.searched.hits;
        let texts =
            hits.iter().map(|hit| hit.field.len() + hit.text.as_ref().map_or(0, String::len));
        let names = 2 * self.key.as_ref().map_or(0, |key| key.0.len());
        size_of::<Self>() + names + hits.capacity() * size_of::<Hit>() + texts.sum::<usize>()
    }
}

pub(in crate::jobs) struct Report<'r> {
    push: &'r mut dyn FnMut(Match) -> io::Result<()>,
    /// The keys with a match, if only the first one counts.
    listed: Option<BTreeSet<KeyName>>,
    unopened: BTreeMap<String, Unopened>,
    skipped: Vec<Unopened>,
    /// The keys that were not searched completely.
    pub unknown: BTreeSet<KeyName>,
    /// Keys that the caller asks about. The search removes those that do not exist.
    pub existing: BTreeSet<KeyName>,
    pub count: u64,
    pub hidden: u64,
    /// Whether a namespace was chosen, and no key of it has been seen.
    pub lacks_namespace: bool,
}

impl<'r> Report<'r> {
    pub fn new(options: &Options, push: &'r mut dyn FnMut(Match) -> io::Result<()>) -> Self {
        let listed = options.first_only.then(BTreeSet::new);
        let (unopened, unknown, existing) = Default::default();
        Self {
            push,
            listed,
            unopened,
            unknown,
            existing,
            skipped: Vec::new(),
            count: 0,
            hidden: 0,
            lacks_namespace: options.namespace.is_some(),
        }
    }

    pub(super) fn add(&mut self, outcome: Outcome) -> Result<(), Error> {
        let Outcome { key, object, location, searched } = outcome;
        self.lacks_namespace &= key.is_none();
        if let Some(reason) = searched.unopened {
            self.unknown.extend(key.clone());
            let group = self.group(&reason, key.clone());
            group.values += 1;
            group.is_encrypted |= searched.is_encrypted;
        }
        for Hit { field, text, offset } in searched.hits {
            if let Some((listed, key)) = self.listed.as_mut().zip(key.as_ref())
                && !listed.insert(key.clone())
            {
                break;
            }
            let mut location = location.clone();
            if location.place == Place::OtherBytes {
                location.offset = location.offset.map(|start| start + offset as u64);
            }
            self.count += 1;
            self.hidden += u64::from(text.is_none());
            let (key, object) = (key.clone(), object.clone());
            (self.push)(Match { key, object, field, text, location }).map_err(sink_error)?;
        }
        Ok(())
    }

    /// Counts `values` that were not searched.
    pub(super) fn leave(&mut self, reason: &str, values: u64, first: Option<KeyName>) {
        self.group(reason, first).values += values;
    }

    /// Returns the values that were not searched for `reason`. A new group begins with the key `first`.
    fn group(&mut self, reason: &str, first: Option<KeyName>) -> &mut Unopened {
        let has_room = self.unopened.len() < MOST_REASONS || self.unopened.contains_key(reason);
        let reason = if has_room { reason } else { "other reasons" };
        self.unopened.entry(reason.to_owned()).or_insert_with(|| Unopened {
            reason: reason.to_owned(),
            values: 0,
            first,
            file: None,
            is_encrypted: false,
        })
    }

    /// Names a file or folder that was not searched.
    pub(super) fn skip(&mut self, entry: &Entry) {
        let (reason, file) = (strays::reason(entry), Some(entry.path.display().to_string()));
        self.skipped.push(Unopened { reason, values: 1, first: None, file, is_encrypted: false });
    }

    pub fn unopened(self) -> Vec<Unopened> {
        self.unopened.into_values().chain(self.skipped).collect()
    }
}
