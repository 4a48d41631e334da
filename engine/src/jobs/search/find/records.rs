//! Searches the key space: one pass over the stored bytes chooses the few records that are decoded.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use rayon::prelude::*;

use super::{Location, Options, Place, Report, past, report::SearchResult};
use crate::{
    base::parallel,
    base::progress::Progress,
    error::{Cause, Error},
    input::inventory::Entry,
    input::member::{self, NeededContent, WantedChanges},
    jobs::{Input, kubernetes::kube_read::configuration, require_non_negative_revision},
    keyspace::mvcc::{
        self, KeyIndex, KeySpace, Record, has_prefix, is_readable_by_clients,
        log::{Span, changes},
    },
    kubernetes::{
        kube::{ObjectKey, encryption::Configuration},
        search::{Access, Pattern, search},
    },
};

/// Number of values whose matches are in memory together.
pub(super) const BATCH_SIZE: usize = 256;
/// How much memory the matches of a compressed snapshot may take until they can be reported in
/// order.
const MAX_BUFFERED_BYTES: usize = 32 << 20;

/// A search that is ready for any number of inputs.
pub(in crate::jobs) struct Finder<'f> {
    pub(super) options: &'f Options,
    pattern: Pattern,
    /// A copy for each thread, because threads that share a pattern take a lock for each search.
    thread_patterns: Vec<Pattern>,
    pub(super) progress: &'f dyn Progress,
    configuration: Option<Configuration>,
}

/// A record that may match.
type Candidate<'a> = (Record<'a>, Place);

impl<'f> Finder<'f> {
    pub fn new(options: &'f Options, progress: &'f dyn Progress) -> Result<Self, Error> {
        require_non_negative_revision(options.revision)?;
        let invalid = |message: String| Error::new(Cause::Option(message.into()));
        let pattern =
            Pattern::new(&options.pattern, options.fixed, options.ignore_case).map_err(invalid)?;
        let configuration = options.encryption_config.as_deref().map(configuration).transpose()?;
        let thread_patterns = vec![pattern.clone(); rayon::current_num_threads()];
        Ok(Self { options, pattern, thread_patterns, progress, configuration })
    }

    /// Returns the copy of the pattern for the current thread.
    pub(super) fn pattern(&self) -> &Pattern {
        let thread_pattern =
            rayon::current_thread_index().and_then(|thread| self.thread_patterns.get(thread));
        thread_pattern.unwrap_or(&self.pattern)
    }

    /// Returns the options with which the input of [`Finder::run`] must be opened.
    pub fn reading(&self, reading: &member::Options) -> member::Options {
        let (reading, prefix) =
            (reading.at_revision(self.options.revision), self.options.prefix.clone());
        match self.options.past {
            true => {
                reading.with_changes(WantedChanges::of_keys(move |key| has_prefix(key, &prefix)))
            }
            false => reading.with_needed_content(NeededContent::Records),
        }
    }

    /// Searches `input`, and returns the revision that was searched. The `strays` beside it are
    /// only searched with [`Options::past`]; otherwise they are reported as skipped.
    pub fn run(
        &self,
        input: &Input,
        strays: &[Entry],
        report: &mut Report<'_>,
    ) -> Result<i64, Error> {
        let space = input.key_space(self.progress)?;
        let revision = space.readable(Some(self.options.revision))?;
        let mut candidates = self.find_candidates(input, &space, revision, report)?;
        candidates.par_sort_by_key(|(record, _)| record.kv.key);
        if input.values().are_compressed() {
            self.search_compressed(input, candidates, report)?;
        } else {
            self.search_each(&candidates, report, |candidate| {
                self.search_candidate(candidate, candidate.0.kv.value)
            })?;
        }

        if self.options.past {
            past::search(self, input, &space, strays, report)?;
            return Ok(revision);
        }
        strays.iter().for_each(|entry| report.add_skipped(entry));
        if let keys @ 1.. = input.read_v2_summary().keys {
            report.add_unopened(
                "in the v2 store, which is only read when you search past versions",
                keys,
                None,
            );
        }
        Ok(revision)
    }

    /// Scans the key space for the records that may match. Values that are still compressed cannot
    /// be tested here, so each record of a selected key is then a candidate. Also updates which
    /// keys of `report` exist, and whether the namespace does.
    fn find_candidates<'a>(
        &self,
        input: &Input,
        space: &KeySpace<'a>,
        revision: i64,
        report: &mut Report<'_>,
    ) -> Result<Vec<Candidate<'a>>, Error> {
        let index = KeyIndex::build(space.bucket(), revision, self.progress)?;
        report.existing.retain(|key| !matches!(index.get(&key.0), Ok(None)));
        let has_values = !input.values().are_compressed();
        let lacks_namespace = AtomicBool::new(report.lacks_namespace);

        let filter_records =
            |records: &mut dyn Iterator<Item = Result<Record<'a>, mvcc::Error>>| {
                let (mut found, pattern) = (Vec::new(), self.pattern());
                for record in records {
                    let record = record?;
                    let (key, value) = (record.kv.key, record.kv.value);
                    if lacks_namespace.load(Relaxed)
                        && self.is_in_namespace(key)
                        && (self.options.past || index.get(key)?.is_some())
                    {
                        lacks_namespace.store(false, Relaxed);
                    }
                    if !self.is_selected(key) || (has_values && !pattern.may_match(key, value)) {
                        continue;
                    }
                    if index.get(key)?.is_some_and(|newest| newest.key == record.key) {
                        found.push((record, Place::Current));
                    } else if self.options.past {
                        found.push((record, Place::History));
                    }
                }
                Ok(found)
            };

        let mut candidates = Vec::new();
        changes(space, &Span::default(), self.progress, filter_records, |found| {
            candidates.extend(found);
            Ok::<_, Error>(())
        })?;
        report.lacks_namespace = lacks_namespace.into_inner();
        Ok(candidates)
    }

    /// Searches the values of a compressed snapshot in one pass over the file. If the results do
    /// not fit into [`MAX_BUFFERED_BYTES`], the values that have one are searched again in batches,
    /// each of which can cost another pass.
    fn search_compressed(
        &self,
        input: &Input,
        candidates: Vec<Candidate<'_>>,
        report: &mut Report<'_>,
    ) -> Result<(), Error> {
        let values = input.values();
        let result_bytes = AtomicUsize::new(0);
        let fits = |result: &SearchResult| {
            result_bytes.fetch_add(result.len_bytes(), Relaxed) < MAX_BUFFERED_BYTES
        };
        let search = |candidate: &Candidate<'_>, value: &[u8]| {
            let may_match = self.pattern().may_match(candidate.0.kv.key, value);
            let result = may_match.then(|| self.search_candidate(candidate, value)).flatten();
            (result.is_some(), result.filter(fits).map(Box::new))
        };
        let results =
            values.map(&candidates, |candidate| candidate.0.kv.value, self.progress, search)?;
        let (has_result, buffered): (Vec<_>, Vec<_>) = results.into_iter().unzip();
        if result_bytes.into_inner() < MAX_BUFFERED_BYTES {
            return buffered.into_iter().flatten().try_for_each(|result| {
                self.progress.go_on()?;
                report.add(*result)
            });
        }
        drop(buffered);

        let with_result =
            candidates.into_iter().zip(has_result).filter(|it| it.1).map(|it| Ok::<_, Error>(it.0));
        for batch in values.batches(with_result, |candidate| values.len_bytes(candidate.0.kv.value))
        {
            let decompressed = values.map(
                &batch?,
                |candidate| candidate.0.kv.value,
                self.progress,
                |candidate, value| (*candidate, value.to_vec()),
            )?;
            self.search_each(&decompressed, report, |(candidate, value)| {
                self.search_candidate(candidate, value)
            })?;
        }
        Ok(())
    }

    /// Searches `items` on all threads, and reports the results in the order of the items.
    pub(super) fn search_each<I: Sync>(
        &self,
        items: &[I],
        report: &mut Report<'_>,
        search: impl Fn(&I) -> Option<SearchResult> + Sync,
    ) -> Result<(), Error> {
        items.chunks(BATCH_SIZE).try_for_each(|batch| {
            self.progress.go_on()?;
            let results: Vec<SearchResult> = parallel::filter_map(batch, &search);
            results.into_iter().try_for_each(|result| report.add(result))
        })
    }

    /// Searches a record of the key space. `value` is its value, after decompression if necessary.
    fn search_candidate(
        &self,
        (record, place): &Candidate<'_>,
        value: &[u8],
    ) -> Option<SearchResult> {
        let revision = Some(record.key.revision.main);
        let location = Location {
            place: *place,
            revision,
            raft_index: None,
            outcome: None,
            file: None,
            offset: None,
        };
        self.search_record(record.kv.key, value, location)
    }

    /// Returns whether `key` has the requested prefix and clients can read it.
    pub(super) fn is_selected(&self, key: &[u8]) -> bool {
        is_readable_by_clients(key) && has_prefix(key, &self.options.prefix)
    }

    /// Returns whether `key` looks like that of the selected namespace, or of an object in it.
    fn is_in_namespace(&self, key: &[u8]) -> bool {
        let mut parts = key.rsplit(|byte| *byte == b'/');
        let (name, parent) = (parts.next(), parts.next());
        let chosen = self.options.namespace.as_deref().map(str::as_bytes);
        parent == chosen || (name == chosen && parent == Some(b"namespaces".as_slice()))
    }

    /// Searches one record. Returns `None` if it is outside the selected namespace, or if it was
    /// searched completely without a hit.
    pub(super) fn search_record(
        &self,
        key: &[u8],
        value: &[u8],
        location: Location,
    ) -> Option<SearchResult> {
        let object = ObjectKey::of_record(key, value);
        if let Some(namespace) = &self.options.namespace {
            // Below an unusual prefix, an unreadable value is not recognised as an object, so only
            // its key can show the namespace.
            let by_key = || self.is_in_namespace(key);
            object.map_or_else(by_key, |it| it.belongs_to(namespace)).then_some(())?;
        }
        let searched = search(self.pattern(), self.access(), (key, value), object);
        (!searched.hits.is_empty() || searched.unopened.is_some()).then(|| SearchResult {
            key: Some(key.into()),
            object: object.as_ref().map(Into::into),
            location,
            searched,
        })
    }

    /// Returns what the search may decrypt and show.
    pub(super) fn access(&self) -> Access<'_> {
        let configuration = self.configuration.as_ref();
        Access { configuration, shows_secrets: self.options.show_secrets }
    }
}
