//! Finds the keys of a store that hold Kubernetes objects, and counts the objects that a job does
//! not read.

use std::{collections::BTreeMap, path::Path};

use super::kube::Options;
use crate::{
    base::parallel,
    base::{finding::comma_list_up_to, progress::Progress, source::prefetch},
    error::{Cause, Error, Hint},
    input::member,
    jobs::{
        Answered, Input, ask,
        reading::{coverage::Coverage, past::nearest_db_revision},
        require_non_negative_revision,
    },
    keyspace::mvcc::{KeySpace, View},
    kubernetes::kube::{KeyContent, ObjectKey, PREFIX, Prefixes, default_prefix},
};

/// Number of keys that one parallel task divides into [`folders`].
const KEYS_PER_TASK: usize = 1 << 14;
/// Maximum number of values that are classified in one call.
const MAX_VALUES_PER_BATCH: usize = 1 << 20;
/// Maximum number of other prefixes that an error message lists.
const MAX_LISTED_PREFIXES: usize = 10;
/// How many keys ahead of the current one [`folders`] prefetches.
const PREFETCH_DISTANCE: usize = 16;

/// Reads the values of some keys, and returns for each whether it is a Kubernetes object.
pub(crate) type ClassifyValues<'k, 'f> =
    dyn Fn(&[&'k [u8]]) -> Result<Vec<KeyContent<'k>>, Error> + 'f;

/// Consecutive keys of objects below one prefix.
#[derive(Clone, Copy)]
pub(crate) struct Run<'k> {
    pub(crate) prefix: &'k str,
    pub(crate) keys: &'k [&'k [u8]],
}

impl<'k> Run<'k> {
    /// Iterates over the keys, each with the object that it names.
    pub(crate) fn objects(self) -> impl Iterator<Item = (&'k [u8], ObjectKey<'k>)> {
        self.keys.iter().filter_map(move |key| Some((*key, ObjectKey::parse(self.prefix, key)?)))
    }
}

/// The key prefixes and the keys below which a store has Kubernetes objects.
#[derive(Clone)]
pub(crate) struct Layout<'k> {
    pub(crate) prefixes: Prefixes,
    /// The keys of the objects to read, in order.
    pub(crate) runs: Vec<Run<'k>>,
    /// The clusters that were found, and the objects that are not read.
    pub(crate) coverage: Coverage,
    /// The prefix that the caller asked for, if any.
    chosen_prefix: Option<String>,
}

impl<'k> Layout<'k> {
    /// Finds the objects among the live keys of `input`.
    ///
    /// # Errors
    /// If a page or record is damaged, or the work was interrupted.
    pub(crate) fn of(
        input: &Input,
        view: &'k View<'_>,
        chosen_prefix: Option<&str>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        Self::survey(view.all_keys(), chosen_prefix, &|keys| {
            progress.go_on()?;
            let record = |key: &&'k [u8]| {
                Ok((*key, view.get(key)?.map(|record| record.kv.value).unwrap_or_default()))
            };
            let records = parallel::try_map::<_, _, Error>(keys, record)?;
            let content_of =
                |(key, _): &(&'k [u8], &[u8]), value: &[u8]| KeyContent::of(key, value);
            Ok(input.values().map(&records, |(_, value)| value, progress, content_of)?)
        })
    }

    /// Finds the objects among sorted keys. Prefixes are recognised from the keys where possible,
    /// so `classify` only reads the values of keys outside all known prefixes.
    ///
    /// # Errors
    /// Those of `classify`.
    pub(crate) fn survey(
        keys: &'k [&'k [u8]],
        chosen_prefix: Option<&str>,
        classify: &ClassifyValues<'k, '_>,
    ) -> Result<Self, Error> {
        let chunks = Vec::from_iter(keys.chunks(KEYS_PER_TASK));
        let folders = parallel::map(&chunks, |keys| Vec::from_iter(folders(keys))).concat();
        let default_namespaces: Vec<&[u8]> =
            folders.iter().filter_map(|folder| default_namespace_key(folder)).collect();

        // Every cluster has the namespace `default`, whose key shows the cluster's prefix.
        let mut prefixes = Prefixes::new(chosen_prefix);
        if prefixes.add_clusters(default_namespaces.iter().copied()).is_empty() {
            let mut first_keys = folders.iter().filter_map(|folder| folder.first());
            first_keys.find_map(|key| default_prefix(key)).inspect(|prefix| prefixes.add(prefix));
        }
        let strays = discover_prefixes(&folders, &mut prefixes, classify)?;

        let clusters = default_namespaces.iter().filter_map(|key| {
            let (prefix, object) = prefixes.find(key)?;
            (prefixes.reads(prefix) && object.is_namespace()).then(|| prefix.to_owned())
        });
        let mut coverage = Coverage {
            clusters: clusters.collect(),
            other_prefixes: BTreeMap::new(),
            strays: strays.len() as u64,
            first_stray: strays.first().map(|key| key.to_vec()),
        };

        // Consecutive folders with the same prefix form a run.
        let prefix = |folder: &[&'k [u8]]| Some(prefixes.find(folder.first()?)?.0);
        let folder_prefixes = parallel::map(&folders, |folder| (prefix(folder), folder.len()));
        let (mut runs, mut rest) = (Vec::new(), keys);
        for same_prefix in folder_prefixes.chunk_by(|a, b| a.0 == b.0) {
            let (keys, after) = rest.split_at(same_prefix.iter().map(|(_, keys)| keys).sum());
            rest = after;
            match same_prefix.first().and_then(|(prefix, _)| *prefix) {
                Some(prefix) if prefixes.reads(prefix) => runs.push(Run { prefix, keys }),
                Some(prefix) => {
                    let objects = coverage.other_prefixes.entry(prefix.to_owned()).or_default();
                    *objects += keys.len() as u64;
                }
                None => {}
            }
        }
        Ok(Self { prefixes, runs, coverage, chosen_prefix: chosen_prefix.map(str::to_owned) })
    }

    /// Iterates over the objects to read, in the order of their keys.
    pub(crate) fn objects(&self) -> impl Iterator<Item = (&'k [u8], ObjectKey<'k>)> + '_ {
        self.runs.iter().copied().flat_map(Run::objects)
    }

    /// Returns the prefixes that are read and have objects.
    pub(crate) fn prefixes_in_use(&self) -> Vec<String> {
        let mut prefixes: Vec<&str> = self.runs.iter().map(|run| run.prefix).collect();
        prefixes.sort_unstable();
        prefixes.dedup();
        prefixes.into_iter().map(str::to_owned).collect()
    }

    /// Returns the layout for a result that must not mix clusters, such as the input of kubectl. If
    /// several clusters are read, it has the only one that contains `namespace`.
    ///
    /// # Errors
    /// If the caller has to choose a cluster.
    pub(crate) fn of_one_cluster(&self, namespace: Option<&str>) -> Result<Self, Error> {
        let (clusters, mut layout) = (&self.coverage.clusters, self.clone());
        if clusters.len() < 2 {
            return Ok(layout);
        }

        let has_namespace = |cluster: &&String| {
            let runs = self.runs.iter().filter(|run| run.prefix == *cluster);
            runs.flat_map(|run| run.objects())
                .any(|(_, key)| namespace.is_some_and(|name| key.belongs_to(name)))
        };
        let (wanted, others): (Vec<_>, Vec<_>) = clusters.iter().partition(has_namespace);
        if wanted.len() != 1 {
            let prefixes = clusters.iter().map(|prefix| format!("{prefix:?}"));
            let message = format!(
                "the input contains several clusters, under the prefixes {}",
                comma_list_up_to(prefixes, MAX_LISTED_PREFIXES)
            );
            return Err(Error::new(Cause::Option(message.into())).hint(Hint::ChooseCluster));
        }
        others.into_iter().for_each(|prefix| layout.prefixes.skip(prefix));
        layout.runs.retain(|run| layout.prefixes.reads(run.prefix));
        layout.coverage.clusters = wanted.into_iter().cloned().collect();
        Ok(layout)
    }

    /// Rejects a store without objects to read.
    ///
    /// # Errors
    /// If there is no such object.
    pub(crate) fn require_objects(&self, path: &Path) -> Result<(), Error> {
        if self.runs.is_empty() {
            let others: Vec<_> = self.coverage.other_prefixes.keys().map(String::as_str).collect();
            return Err(no_objects_error(self.chosen_prefix.as_deref(), &others).at(path));
        }
        Ok(())
    }
}

/// Returns the error for a store without objects below `chosen_prefix`, or without any objects.
/// `others` are the prefixes that do have objects.
pub(crate) fn no_objects_error(chosen_prefix: Option<&str>, others: &[&str]) -> Error {
    let others: Vec<_> =
        others.iter().take(MAX_LISTED_PREFIXES).map(|prefix| format!("{prefix:?}")).collect();
    let message = match chosen_prefix {
        Some(chosen_prefix) if others.is_empty() => {
            format!("no Kubernetes objects below {chosen_prefix:?}")
        }
        Some(chosen_prefix) => {
            format!(
                "no Kubernetes objects under {chosen_prefix:?}, but there are some under {}",
                others.join(" and ")
            )
        }
        None => "no Kubernetes objects: no key ends in /namespaces/default".to_owned(),
    };
    Error::new(Cause::Option(message.into()))
}

/// Divides sorted keys into folders: consecutive keys that only differ in the name after their last
/// slash. If one key of a folder names an object, they all do.
fn folders<'k>(keys: &'k [&'k [u8]]) -> impl Iterator<Item = &'k [&'k [u8]]> {
    let folder = |key: &'k [u8]| {
        let (folder, name) = key.split_at(memchr::memrchr(b'/', key)? + 1);
        (!name.is_empty() && (name.is_ascii() || str::from_utf8(name).is_ok())).then_some(folder)
    };
    let mut rest = keys;
    std::iter::from_fn(move || {
        let current = folder(rest.first()?);
        let others = rest.iter().enumerate().skip(1).take_while(|(position, key)| {
            // The keys are spread over the whole file, so the processor cannot predict these reads.
            rest.get(position + PREFETCH_DISTANCE).inspect(|upcoming| prefetch(upcoming));
            current.is_some() && folder(key) == current
        });
        let (keys, after) = rest.split_at(1 + others.count());
        rest = after;
        Some(keys)
    })
}

/// Returns the key in `folder` that ends in `/namespaces/default`, if there is one.
fn default_namespace_key<'k>(folder: &[&'k [u8]]) -> Option<&'k [u8]> {
    let first = *folder.first()?;
    let parent = first.get(..memchr::memrchr(b'/', first)?)?;
    let keys = if parent.ends_with(b"/namespaces") { folder } else { &[] };
    keys.iter().copied().find(|key| key.ends_with(b"/default"))
}

/// Reads the values of keys outside all known prefixes, and adds the prefixes of the objects among
/// them. Returns the strays: the keys that have an object, but still no known prefix.
fn discover_prefixes<'k>(
    folders: &[&'k [&'k [u8]]],
    prefixes: &mut Prefixes,
    classify: &ClassifyValues<'k, '_>,
) -> Result<Vec<&'k [u8]>, Error> {
    let is_unexplained = |key: &[u8], prefixes: &Prefixes| prefixes.find(key).is_none();
    let unexplained = parallel::filter_map(folders, |folder| {
        is_unexplained(folder.first()?, prefixes).then_some(*folder)
    });
    let mut unexplained = unexplained.into_iter().flatten().copied();
    let (mut objects, mut batch_size) = (Vec::new(), 1);
    loop {
        let keys: Vec<_> = unexplained
            .by_ref()
            .filter(|key| is_unexplained(key, prefixes))
            .take(batch_size)
            .collect();
        if keys.is_empty() {
            objects.retain(|key: &&[u8]| is_unexplained(key, prefixes));
            return Ok(objects);
        }

        // Batches start small, because a single object explains all keys of its prefix. They grow,
        // because each can cost a pass over a compressed snapshot.
        batch_size = MAX_VALUES_PER_BATCH.min(batch_size * 4);
        for (content, key) in classify(&keys)?.into_iter().zip(keys) {
            // An object whose key fits no API server may be a misplaced one, so it is reported.
            let is_stray = content == KeyContent::Lookalike(None);
            let content = if is_stray { KeyContent::Stray } else { prefixes.owner(key, content) };
            if let KeyContent::Below(prefix) = content {
                prefixes.add(prefix);
            }
            objects.extend((content != KeyContent::Other).then_some(key));
        }
    }
}

/// The state of an input at a revision, and where it has objects.
pub(crate) struct Store<'a> {
    pub(crate) input: &'a Input,
    /// The history. For a continuous archive, it may have fewer keys than `view`.
    pub(crate) space: &'a KeySpace<'a>,
    pub(crate) view: &'a View<'a>,
    pub(crate) layout: &'a Layout<'a>,
}

impl Store<'_> {
    /// Asks `question` about one cluster if that `is_needed`. See [`Layout::of_one_cluster`].
    pub(crate) fn ask_one_cluster<T>(
        &self,
        (is_needed, namespace): (bool, Option<&str>),
        question: impl FnOnce(&Store<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if !is_needed {
            return question(self);
        }
        let layout = self.layout.of_one_cluster(namespace);
        let layout = &layout.map_err(|error| error.at(&self.input.located().path))?;
        question(&Store { layout, ..*self })
    }

    /// Rejects a store without objects to read.
    ///
    /// # Errors
    /// If there is no such object.
    pub(crate) fn require_objects(&self) -> Result<(), Error> {
        self.input.require_db_records()?;
        self.layout.require_objects(&self.input.located().path)
    }

    /// Rejects a namespace without objects, so that no check passes because of a misspelt name.
    ///
    /// # Errors
    /// If [`Options::within`] names such a namespace.
    pub(crate) fn require_namespace(&self, options: &Options) -> Result<(), Error> {
        match &options.within {
            Some(name) if !self.layout.objects().any(|(_, key)| key.belongs_to(name)) => {
                let message = format!("no namespace is called {name:?}");
                Err(Error::new(Cause::Option(message.into())).at(&self.input.located().path))
            }
            _ => Ok(()),
        }
    }
}

/// Answers a question about the objects of an input, and records which of them it could not see.
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, the revision is compacted or in the
/// future, or `question` fails.
pub(crate) fn ask_store<T>(
    path: &Path,
    (options, reading): (&Options, &member::Options),
    progress: &dyn Progress,
    question: impl Fn(&Store<'_>) -> Result<T, Error>,
) -> Result<Answered<T>, Error> {
    ask_past_store(path, (options, reading), false, progress, question)
}

/// Like [`ask_store`]. With `past`, the revision may be one that only the WAL has. The view then
/// shows the nearest revision that the db has.
pub(super) fn ask_past_store<T>(
    path: &Path,
    (options, reading): (&Options, &member::Options),
    past: bool,
    progress: &dyn Progress,
    question: impl Fn(&Store<'_>) -> Result<T, Error>,
) -> Result<Answered<T>, Error> {
    require_non_negative_revision(options.revision)?;
    let reading = reading.at_revision(options.revision).searching_wal_history_if(past);
    let answered = ask(path, &reading, progress, |input: &Input| {
        let mut options = options.clone();
        if options.revision != 0 && input.wal().is_some() {
            options.revision =
                nearest_db_revision(input, &input.key_space(progress)?, options.revision, past)?;
        }
        with_store(input, &options, progress, &question)
    })?;
    let Answered { answer: (answer, coverage), committed, mut state } = answered;
    state.kube = coverage;
    Ok(Answered { answer, committed, state })
}

/// Like [`ask_store`], for objects that may go back into a cluster.
///
/// # Errors
/// Also if the SHA-256 checksum is wrong and the objects are to be `clean`, because a pipe to
/// kubectl ignores every warning.
pub(crate) fn ask_checked_store<T>(
    path: &Path,
    (options, reading): (&Options, &member::Options),
    clean: bool,
    progress: &dyn Progress,
    question: impl Fn(&Store<'_>) -> Result<T, Error>,
) -> Result<Answered<T>, Error> {
    ask_checked_past_store(path, (options, reading), clean, false, progress, question)
}

/// Combines [`ask_checked_store`] and [`ask_past_store`].
pub(super) fn ask_checked_past_store<T>(
    path: &Path,
    (options, reading): (&Options, &member::Options),
    clean: bool,
    past: bool,
    progress: &dyn Progress,
    question: impl Fn(&Store<'_>) -> Result<T, Error>,
) -> Result<Answered<T>, Error> {
    if !clean {
        return ask_past_store(path, (options, reading), past, progress, question);
    }

    // The question may write files, so the checksum is checked before it runs.
    let accepts_damage = options.skip_hash_check || reading.skip_hash_check;
    ask_past_store(path, (options, &reading.without_hash_check()), past, progress, |store| {
        if store.input.checksum_damage(progress)?.is_some() && !accepts_damage {
            store.input.refuse_checksum_damage().map_err(|error| {
                error
                    .with_message_prefix(
                        "nothing was written because the SHA-256 checksum does not match",
                    )
                    .hint(Hint::WrongDigest)
            })?;
        }
        question(store)
    })
}

/// Like [`ask_store`], for an input that is open.
pub(super) fn with_store<T>(
    input: &Input,
    options: &Options,
    progress: &dyn Progress,
    question: impl Fn(&Store<'_>) -> Result<T, Error>,
) -> Result<(T, Coverage), Error> {
    let space = input.key_space(progress)?;
    // The history of a continuous archive may be limited to the wanted keys. Prefixes, definitions
    // and volumes are found in other keys, so the view needs the unfiltered state.
    let unfiltered = input
        .position_in_wal_archive()
        .and_then(|it| it.merged_key_history.as_ref()?.unfiltered_state.clone())
        .map(Input::from);
    let view = match &unfiltered {
        Some(unfiltered) => unfiltered.view(Some(options.revision), progress)?,
        None => View::at(&space, Some(options.revision), progress)?,
    };

    let mut layout = Layout::of(input, &view, options.prefix.as_deref(), progress)?;
    if input.has_holes() && layout.runs.is_empty() {
        // No record is left that shows the prefix of the objects in the WAL.
        layout.prefixes.add(PREFIX);
    }

    let answer = question(&Store { input, space: &space, view: &view, layout: &layout })?;
    unfiltered.iter().try_for_each(Input::check)?;
    Ok((answer, layout.coverage))
}
