//! Passes the matches to the caller, counts them, and records what was not searched.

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

/// Maximum number of distinct reasons for which values were not searched. The name of an encryption
/// key is part of a reason, so a hostile file can have any number of them.
const MAX_REASONS: usize = 20;

/// The result of searching one record, or the bytes between two records.
pub(super) struct SearchResult {
    pub key: Option<KeyName>,
    pub object: Option<ObjectName>,
    pub location: Location,
    pub searched: Searched,
}

impl SearchResult {
    /// Estimates the memory that this result uses. The key counts twice, because the name of the
    /// object repeats a part of it.
    pub fn len_bytes(&self) -> usize {
        let hits = &self.searched.hits;
        let texts =
            hits.iter().map(|hit| hit.field.len() + hit.text.as_ref().map_or(0, String::len));
        let names = 2 * self.key.as_ref().map_or(0, |key| key.0.len());
        size_of::<Self>() + names + hits.capacity() * size_of::<Hit>() + texts.sum::<usize>()
    }
}

/// Receives the results of a search in order, and passes each match to `push`.
pub(in crate::jobs) struct Report<'r> {
    push: &'r mut dyn FnMut(Match) -> io::Result<()>,
    /// The keys with a match, if only the first one counts.
    matched_keys: Option<BTreeSet<KeyName>>,
    /// The values that were not searched completely, by reason.
    unopened: BTreeMap<String, Unopened>,
    /// The files and folders that were not searched.
    skipped: Vec<Unopened>,
    /// The keys that were not searched completely.
    pub unknown: BTreeSet<KeyName>,
    /// Keys that the caller asks about. The search removes those that do not exist.
    pub existing: BTreeSet<KeyName>,
    /// Number of matches.
    pub count: u64,
    /// Number of matches whose text is hidden.
    pub hidden: u64,
    /// Whether a namespace was chosen, and no key of it has been seen.
    pub lacks_namespace: bool,
}

impl<'r> Report<'r> {
    pub fn new(options: &Options, push: &'r mut dyn FnMut(Match) -> io::Result<()>) -> Self {
        let matched_keys = options.first_only.then(BTreeSet::new);
        let (unopened, unknown, existing) = Default::default();
        Self {
            push,
            matched_keys,
            unopened,
            unknown,
            existing,
            skipped: Vec::new(),
            count: 0,
            hidden: 0,
            lacks_namespace: options.namespace.is_some(),
        }
    }

    /// Reports each hit of `result` as a match, and counts its value if it was not searched
    /// completely.
    pub(super) fn add(&mut self, result: SearchResult) -> Result<(), Error> {
        let SearchResult { key, object, location, searched } = result;
        self.lacks_namespace &= key.is_none();
        if let Some(reason) = searched.unopened {
            self.unknown.extend(key.clone());
            let group = self.unopened_group(&reason, key.clone());
            group.values += 1;
            group.is_encrypted |= searched.is_encrypted;
        }

        for Hit { field, text, offset } in searched.hits {
            if let Some((matched_keys, key)) = self.matched_keys.as_mut().zip(key.as_ref())
                && !matched_keys.insert(key.clone())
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

    /// Records that a number of `values` were not searched for `reason`.
    pub(super) fn add_unopened(&mut self, reason: &str, values: u64, first: Option<KeyName>) {
        self.unopened_group(reason, first).values += values;
    }

    /// Returns the values that were not searched for `reason`. A new group begins with the key
    /// `first`.
    fn unopened_group(&mut self, reason: &str, first: Option<KeyName>) -> &mut Unopened {
        let has_room = self.unopened.len() < MAX_REASONS || self.unopened.contains_key(reason);
        let reason = if has_room { reason } else { "other reasons" };
        self.unopened.entry(reason.to_owned()).or_insert_with(|| Unopened {
            reason: reason.to_owned(),
            values: 0,
            first,
            file: None,
            is_encrypted: false,
        })
    }

    /// Records a file or folder that was not searched.
    pub(super) fn add_skipped(&mut self, entry: &Entry) {
        let (reason, file) = (strays::skip_reason(entry), Some(entry.path.display().to_string()));
        self.skipped.push(Unopened { reason, values: 1, first: None, file, is_encrypted: false });
    }

    /// Returns everything that was not searched: first the values, then the files and folders.
    pub fn into_unopened(self) -> Vec<Unopened> {
        self.unopened.into_values().chain(self.skipped).collect()
    }
}
