//! Finds the keys of a store that hold Kubernetes objects, and counts the objects that a job does not read.

use std::{collections::BTreeMap, path::Path};

use super::kube::Options;
use crate::{
    base::parallel,
    base::{progress::Progress, source::prefetch},
    error::{Cause, Error, Hint},
    input::member,
    jobs::{
        Answered, Input, ask,
        reading::{coverage::Coverage, past::nearest_revision_readable_from_db},
        require_non_negative_revision,
    },
    keyspace::mvcc::{KeySpace, View},
    kubernetes::kube::{Held, ObjectKey, PREFIX, Prefixes, default_prefix},
};

/// Number of keys that one thread divides into folders.
const SHARE: usize = 1 << 14;
/// Maximum number of values that are looked at together.
const MOST_VALUES: usize = 1 << 20;

/// Tells what the values of some keys hold.
pub(crate) type LookAtValues<'k, 'f> = dyn Fn(&[&'k [u8]]) -> Result<Vec<Held<'k>>, Error> + 'f;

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

/// Where a store has its objects.
pub(crate) struct Layout<'k> {
    pub(crate) prefixes: Prefixes,
    /// The keys of the objects to read, in order.
    pub(crate) runs: Vec<Run<'k>>,
    pub(crate) coverage: Coverage,
    chosen: Option<String>,
}

impl<'k> Layout<'k> {
    /// Surveys the live keys of `input`.
    ///
    /// # Errors
    /// If a page or record is damaged, or the work was interrupted.
    pub(crate) fn of(
        input: &Input,
        view: &'k View<'_>,
        chosen: Option<&str>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        Self::survey(view.keys(b""), chosen, &|keys| {
            progress.go_on()?;
            let record = |key: &&'k [u8]| {
                Ok((*key, view.get(key)?.map(|record| record.kv.value).unwrap_or_default()))
            };
            let records = parallel::try_map::<_, _, Error>(keys, record)?;
            let held = |(key, _): &(&'k [u8], &[u8]), value: &[u8]| Held::of(key, value);
            Ok(input.values().map(&records, |(_, value)| value, progress, held)?)
        })
    }

    /// Surveys sorted keys. `look` tells what some of them hold; it is only asked about keys that no known prefix explains.
    ///
    /// # Errors
    /// Those of `look`.
    pub(crate) fn survey(
        keys: &'k [&'k [u8]],
        chosen: Option<&str>,
        look: &LookAtValues<'k, '_>,
    ) -> Result<Self, Error> {
        let shares = Vec::from_iter(keys.chunks(SHARE));
        let folders = parallel::map(&shares, |keys| Vec::from_iter(folders(keys))).concat();
        let defaults: Vec<&[u8]> =
            folders.iter().filter_map(|one| default_namespace(one)).collect();
        let mut prefixes = Prefixes::new(chosen);
        if prefixes.add_clusters(defaults.iter().copied()).is_empty() {
            let mut first = folders.iter().filter_map(|folder| folder.first());
            first.find_map(|key| default_prefix(key)).inspect(|prefix| prefixes.add(prefix));
        }
        let strays = discover(&folders, &mut prefixes, look)?;
        let clusters = defaults.iter().filter_map(|key| {
            let (prefix, object) = prefixes.find(key)?;
            (prefixes.reads(prefix) && object.is_namespace()).then(|| prefix.to_owned())
        });
        let mut coverage = Coverage {
            clusters: clusters.collect(),
            other_prefixes: BTreeMap::new(),
            strays: strays.len() as u64,
            first_stray: strays.first().map(|key| key.to_vec()),
        };
        let prefix = |folder: &[&'k [u8]]| Some(prefixes.find(folder.first()?)?.0);
        let owned = parallel::map(&folders, |one| (prefix(one), one.len()));
        let (mut runs, mut rest) = (Vec::new(), keys);
        for same in owned.chunk_by(|a, b| a.0 == b.0) {
            let (keys, after) = rest.split_at(same.iter().map(|(_, keys)| keys).sum());
            rest = after;
            match same.first().and_then(|(prefix, _)| *prefix) {
                Some(prefix) if prefixes.reads(prefix) => runs.push(Run { prefix, keys }),
                Some(prefix) => {
                    let objects = coverage.other_prefixes.entry(prefix.to_owned()).or_default();
                    *objects += keys.len() as u64;
                }
                None => {}
            }
        }
        Ok(Self { prefixes, runs, coverage, chosen: chosen.map(str::to_owned) })
    }

    /// Iterates over the objects to read, in the order of their keys.
    pub(crate) fn objects(&self) -> impl Iterator<Item = (&'k [u8], ObjectKey<'k>)> + '_ {
        self.runs.iter().copied().flat_map(Run::objects)
    }

    /// Returns the prefixes that are read and have objects.
    pub(crate) fn in_use(&self) -> Vec<String> {
        let mut prefixes: Vec<&str> = self.runs.iter().map(|run| run.prefix).collect();
        prefixes.sort_unstable();
        prefixes.dedup();
        prefixes.into_iter().map(str::to_owned).collect()
    }

    /// Rejects a store without objects to read.
    ///
    /// # Errors
    /// If there are none.
    pub(crate) fn require_objects(&self, path: &Path) -> Result<(), Error> {
        if self.runs.is_empty() {
            let others: Vec<_> = self.coverage.other_prefixes.keys().map(String::as_str).collect();
            return Err(none(self.chosen.as_deref(), &others).at(path));
        }
        Ok(())
    }
}

/// Returns the error for a store without objects below the `chosen` prefix, or without any. `others` have objects.
pub(crate) fn none(chosen: Option<&str>, others: &[&str]) -> Error {
    let others: Vec<_> = others.iter().take(10).map(|one| format!("{one:?}")).collect();
    let message = match chosen {
        Some(chosen) if others.is_empty() => format!("no Kubernetes objects below {chosen:?}"),
        Some(chosen) => {
            format!(
                "no Kubernetes objects under {chosen:?}, but there are some under {}",
                others.join(" and ")
            )
        }
        None => "no Kubernetes objects: no key ends in /namespaces/default".to_owned(),
    };
    Error::new(Cause::Option(message.into()))
}

/// Divides sorted keys into folders: consecutive keys that only differ in the name after their last slash. Either all keys
/// of a folder name objects, or none does.
fn folders<'k>(keys: &'k [&'k [u8]]) -> impl Iterator<Item = &'k [&'k [u8]]> {
    let folder = |key: &'k [u8]| {
        let (folder, name) = key.split_at(memchr::memrchr(b'/', key)? + 1);
        (!name.is_empty() && (name.is_ascii() || str::from_utf8(name).is_ok())).then_some(folder)
    };
    let mut rest = keys;
    std::iter::from_fn(move || {
        let own = folder(rest.first()?);
        let others = rest.iter().enumerate().skip(1).take_while(|(at, key)| {
            // The keys are spread over the whole file.
            rest.get(at + 16).inspect(|soon| prefetch(soon));
            own.is_some() && folder(key) == own
        });
        let (keys, after) = rest.split_at(1 + others.count());
        rest = after;
        Some(keys)
    })
}

/// Returns the key of a folder that can be that of the namespace `default`.
fn default_namespace<'k>(folder: &[&'k [u8]]) -> Option<&'k [u8]> {
    let first = *folder.first()?;
    let place = first.get(..memchr::memrchr(b'/', first)?)?;
    let keys = if place.ends_with(b"/namespaces") { folder } else { &[] };
    keys.iter().copied().find(|key| key.ends_with(b"/default"))
}

/// Adds the prefixes that the values of unexplained keys show. Returns the keys of objects that stay unexplained.
fn discover<'k>(
    folders: &[&'k [&'k [u8]]],
    prefixes: &mut Prefixes,
    look: &LookAtValues<'k, '_>,
) -> Result<Vec<&'k [u8]>, Error> {
    let is_open = |key: &[u8], prefixes: &Prefixes| prefixes.find(key).is_none();
    let open = parallel::filter_map(folders, |one| is_open(one.first()?, prefixes).then_some(*one));
    let mut open = open.into_iter().flatten().copied();
    let (mut objects, mut most) = (Vec::new(), 1);
    loop {
        let keys: Vec<_> = open.by_ref().filter(|key| is_open(key, prefixes)).take(most).collect();
        if keys.is_empty() {
            objects.retain(|key: &&[u8]| is_open(key, prefixes));
            return Ok(objects);
        }
        // One object explains all keys of its prefix, and in a compressed snapshot, each batch can cost a pass.
        most = MOST_VALUES.min(most * 4);
        for (held, key) in look(&keys)?.into_iter().zip(keys) {
            if let Held::Below(prefix) = held {
                prefixes.add(prefix);
            }
            objects.extend((held != Held::Other).then_some(key));
        }
    }
}

/// The state of an input at a revision, and where it has objects.
pub(crate) struct Store<'a> {
    pub(crate) input: &'a Input,
    /// The history. Of a continuous archive, it may have fewer keys than `view`.
    pub(crate) space: &'a KeySpace<'a>,
    pub(crate) view: &'a View<'a>,
    pub(crate) layout: &'a Layout<'a>,
}

impl Store<'_> {
    /// Rejects a store without objects to read.
    ///
    /// # Errors
    /// If there are none.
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
/// If the input cannot be read, a page or record is damaged, the revision is compacted or in the future, or `question` fails.
pub(crate) fn ask_store<T>(
    path: &Path,
    (options, reading): (&Options, &member::Options),
    progress: &dyn Progress,
    question: impl Fn(&Store<'_>) -> Result<T, Error>,
) -> Result<Answered<T>, Error> {
    ask_past_store(path, (options, reading), false, progress, question)
}

/// Like [`ask_store`]. With `past`, the revision may be one that only the WAL has; the view is then that of the nearest one.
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
            options.revision = nearest_revision_readable_from_db(
                input,
                &input.key_space(progress)?,
                options.revision,
                past,
            )?;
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
/// Also if the SHA-256 checksum is wrong and the objects are to be `clean`, because a pipe to kubectl ignores every warning.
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

    // The question may write files, so the check comes first.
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
    // Prefixes, definitions and volumes show in other keys than those whose changes were joined.
    let newest = input
        .position_in_wal_archive()
        .and_then(|it| it.merged_key_history.as_ref()?.unfiltered_state.clone())
        .map(Input);
    let view = match &newest {
        Some(newest) => newest.view(Some(options.revision), progress)?,
        None => View::at(&space, Some(options.revision), progress)?,
    };
    let mut layout = Layout::of(input, &view, options.prefix.as_deref(), progress)?;
    if input.has_holes() && layout.runs.is_empty() {
        // No record is left that shows the prefix of the objects in the WAL.
        layout.prefixes.add(PREFIX);
    }
    let answer = question(&Store { input, space: &space, view: &view, layout: &layout })?;
    newest.iter().try_for_each(Input::check)?;
    Ok((answer, layout.coverage))
}
