//! Prints the objects of an input as `kubectl get` would.

mod ahead;
mod past;
mod selection;

use std::{
    collections::BTreeMap,
    io::{self, BufWriter, Write},
    path::Path,
    slice,
};

use self::selection::{Objects, Selection, Shown};
use super::{
    Flaws, Options, Restoring, decode,
    namespace::{self, Scope},
    read,
};
use crate::{
    base::collections::CollectTree,
    base::parallel,
    base::{progress::Progress, time::Time},
    error::{Cause, Error},
    input::member::NeededContent,
    jobs::{
        Answered, Sink,
        at::Reach,
        kubernetes::kube_history::add_deleted,
        kubernetes::kube_read::{self, configuration},
        kubernetes::kube_store::{Layout, Run, Store, ask_checked_past_store, ask_past_store},
        reading::sink::sink_error,
    },
    kubernetes::kube::{
        DEFINED_RESOURCE, Fields, Object, ObjectKey,
        encryption::Configuration,
        view::{self, Asked, FieldSelector, Format, LabelSelector, Printer, Resource, Resources},
    },
};

/// Selects the objects and the output format. Options that kubectl has too take the same values.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GetOptions {
    /// How the objects are read. [`Options::fields`] is ignored.
    pub objects: Options,
    /// `TYPE`, `TYPE/NAME` or `TYPE NAME`. Without arguments, or with `all`, every resource is shown except for Secrets; see
    /// [`Options::show_secrets`].
    pub arguments: Vec<String>,
    /// Include only this namespace. With `None`, all namespaces are included, and tables have a column for them.
    pub namespace: Option<String>,
    /// A label selector, such as `app=web,tier!=db`.
    pub selector: String,
    /// A field selector, such as `status.phase=Running`.
    pub field_selector: String,
    /// JSONPath of the field to sort by; `None` for key order.
    pub sort_by: Option<String>,
    /// `wide`, `yaml`, `json`, `jsonl`, `name`, `jsonpath=TEMPLATE` or `custom-columns=HEADER:PATH`; empty for a table.
    pub output: String,
    /// Whether to add a column with the labels to tables.
    pub show_labels: bool,
    /// Whether to omit the header line of tables.
    pub no_headers: bool,
    /// The current time, from which the ages in tables are computed.
    pub now: Time,
    /// Whether to remove fields that `kubectl apply` would reject. Finished Jobs and Pods are then left out, unless they are requested
    /// by name. With `all` or without a type, the output brings the namespace or the whole cluster back: it is in the order in which the
    /// objects can be created, and has neither Events nor objects that the cluster recreates. A namespace comes without other
    /// cluster-scoped objects.
    pub clean: bool,
    /// Whether to read objects from the WAL if the revision is compacted. They must be requested by name, and the job fails
    /// unless the files prove their state.
    pub past: bool,
}

impl GetOptions {
    /// Prints all objects in tables, with ages relative to `now`.
    pub fn new(now: Time) -> Self {
        Self {
            objects: Options::default(),
            arguments: Vec::new(),
            namespace: None,
            selector: String::new(),
            field_selector: String::new(),
            sort_by: None,
            output: String::new(),
            show_labels: false,
            no_headers: false,
            now,
            clean: false,
            past: false,
        }
    }
}

/// The output, and the objects that are missing from it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Got<S> {
    /// The sink with the text.
    pub text: S,
    /// Number of objects in the text.
    pub shown: u64,
    /// Requested names that no object has, such as `pods/web-0`.
    pub missing: Vec<String>,
    /// Reasons why objects could not be read, each with the number of objects. The text has only their names, or
    /// nothing.
    pub unreadable: BTreeMap<String, u64>,
    /// How many of these objects could not be read because an API server encrypted them.
    pub encrypted: usize,
    /// What is left out and what else is needed, if the text is for `kubectl apply`.
    pub restoring: Option<Restoring>,
    /// Number of Secrets and similar objects that are left out, by resource.
    pub secrets_left_out: BTreeMap<String, u64>,
    /// The objects on which an API server would fail. Except in a table, the text has as much of them as can be decoded.
    pub flaws: Flaws,
    /// Whether a table has so many Pods that only the fields of its columns were read. [`Got::flaws`] may then lack some.
    pub skimmed: bool,
}

/// Prints objects as `kubectl get` does. Calls `begin` to create a sink for the text.
///
/// # Errors
/// If an option is invalid, the input cannot be read, a page or record is damaged, the revision is compacted or in the
/// future, or the sink fails. With [`GetOptions::clean`], also if the SHA-256 of a snapshot fails.
pub fn get<S: Sink<Vec<u8>>>(
    path: &Path,
    options: &GetOptions,
    progress: &dyn Progress,
    begin: impl Fn() -> S,
) -> Result<Answered<Got<S>>, Error> {
    let objects = options.objects.at_moment(path, Reach::StateInWal(options.past), progress)?;
    let options = &GetOptions { objects, ..options.clone() };
    let encryption_config = options.objects.encryption_config.as_deref();
    let question = Question {
        options,
        progress,
        configuration: encryption_config.map(configuration).transpose()?,
        labels: LabelSelector::parse(&options.selector).map_err(refused)?,
        fields: FieldSelector::parse(&options.field_selector).map_err(refused)?,
    };
    let reading = options.objects.reading.with_needed_content(NeededContent::Records);
    let answer = |store: &Store<'_>| {
        let mut text = begin();
        let Got {
            text: (),
            shown,
            missing,
            unreadable,
            encrypted,
            restoring,
            secrets_left_out,
            flaws,
            skimmed,
        } = question.answer(store, &mut text)?;
        Ok(Got {
            text,
            shown,
            missing,
            unreadable,
            encrypted,
            restoring,
            secrets_left_out,
            flaws,
            skimmed,
        })
    };
    let state = (&options.objects, &reading);
    let searches_past = options.past && options.objects.revision != 0;
    match options.clean {
        true => ask_checked_past_store(path, state, true, searches_past, progress, answer),
        false => ask_past_store(path, state, searches_past, progress, answer),
    }
}

pub(in crate::jobs) fn refused(error: view::Error) -> Error {
    match error {
        view::Error::Output(error) => sink_error(error),
        error => Cause::Option(error.to_string().into()).into(),
    }
}

/// An etcd key, and the object that it names.
type Stored<'v> = (&'v [u8], ObjectKey<'v>);

/// The keys of each resource, by group and plural.
pub(in crate::jobs) type Places<'v> = BTreeMap<(&'v str, &'v str), Vec<Stored<'v>>>;

/// The runs of keys of each resource, by group and plural.
type Runs<'v> = BTreeMap<(&'v str, &'v str), Vec<Run<'v>>>;

fn runs<'v>(layout: &Layout<'v>) -> Runs<'v> {
    let mut runs = Runs::new();
    for &Run { prefix, keys } in &layout.runs {
        for (first, keys) in ObjectKey::runs(prefix, keys) {
            runs.entry((first.group, first.resource)).or_default().push(Run { prefix, keys });
        }
    }
    runs
}

/// Returns the resources of `objects` in their order, each with a run for each of its objects.
fn in_order<'a, 'v>(
    asked: &'a [Asked],
    objects: &'v [Stored<'v>],
    layout: &Layout<'_>,
) -> Vec<(&'a Asked, Vec<Run<'v>>)> {
    let types = asked.iter().filter(|one| one.name.is_none() && !one.is_second_view);
    let asked: BTreeMap<(&str, &str), _> =
        types.map(|one| ((&*one.resource.group, &*one.resource.plural), one)).collect_map();
    let place = |(_, key): &Stored<'v>| (key.group, key.resource);
    let run = |(key, _): &'v Stored<'v>| {
        Some(Run { prefix: layout.prefixes.find(key)?.0, keys: slice::from_ref(key) })
    };
    let resources = objects.chunk_by(|a, b| place(a) == place(b)).filter_map(|same| {
        Some((*asked.get(&place(same.first()?))?, same.iter().filter_map(run).collect()))
    });
    resources.collect()
}

/// Returns the keys that [`resources`] needs: all definitions, and one key of each other resource.
fn first_keys<'v>(runs: &Runs<'v>) -> Places<'v> {
    let keys = runs.iter().map(|((group, resource), runs)| {
        let objects = runs.iter().copied().flat_map(Run::objects);
        let most = if *resource == "customresourcedefinitions" { usize::MAX } else { 1 };
        ((*group, *resource), objects.take(most).collect())
    });
    keys.collect_map()
}

struct Question<'o> {
    options: &'o GetOptions,
    progress: &'o dyn Progress,
    /// Configuration for decrypting objects.
    configuration: Option<Configuration>,
    labels: LabelSelector,
    fields: FieldSelector,
}

impl Question<'_> {
    /// Prints the objects to `sink`. A generic function would be compiled in the caller's crate, which may be optimised for size.
    fn answer(&self, store: &Store<'_>, sink: &mut dyn Sink<Vec<u8>>) -> Result<Got<()>, Error> {
        if self.options.objects.prefix.is_some() {
            store.require_objects()?;
        }
        let (view, values, runs) = (store.view, store.input.values(), runs(store.layout));
        let mut resources = resources(&first_keys(&runs), |(stored, key), fields| {
            let Some(stored) = kube_read::stored(view, stored, *key)? else { return Ok(None) };
            let stored = kube_read::Stored { value: &values.get(stored.value)?, ..stored };
            Ok(decode(&stored, self.configuration.as_ref(), fields).ok())
        })?;
        let is_past =
            self.options.past && ![0, view.revision()].contains(&self.options.objects.revision);
        if is_past {
            add_deleted(&self.options.arguments, &mut resources);
        }
        let asked = Asked::parse(&self.options.arguments, &resources).map_err(refused)?;
        let past = is_past.then(|| self.past_objects(store, &asked)).transpose()?;
        let is_whole = self.options.clean && asked.iter().any(|one| one.is_implied);
        let whole = is_whole.then(|| {
            let namespace = self.options.namespace.as_deref();
            let scope = Scope { namespace, asked: &asked, matches: &|object| self.matches(object) };
            namespace::restorable(store, &scope, self.configuration.as_ref(), self.progress)
        });
        let (kept, mut restoring) = whole.transpose()?.unzip();
        let asked: Vec<_> = match (&past, &kept) {
            (Some(past), _) => asked
                .iter()
                .zip(past)
                .map(|(one, found)| (one, past::runs(found, store.layout)))
                .collect(),
            (None, Some(kept)) => {
                let absent = asked
                    .iter()
                    .filter(|one| one.name.is_some() && self.keys(one, &runs).is_empty());
                let mut all = in_order(&asked, kept, store.layout);
                all.extend(absent.map(|one| (one, Vec::new())));
                all
            }
            (None, None) => asked.iter().map(|one| (one, self.keys(one, &runs))).collect(),
        };
        // Several namespaces can have an object with this name.
        let is_single =
            matches!(asked.as_slice(), [(one, runs)] if one.name.is_some() && runs.len() < 2);
        let format = self.format(asked.len() > 1)?;
        let mut printer = Printer::new(BufWriter::new(Text(sink)), &format, is_single);
        let (mut missing, mut unreadable) = (Vec::new(), BTreeMap::new());
        let (mut flaws, mut skimmed) = (Flaws::default(), false);
        let (mut encrypted, mut secrets_left_out) = (0, BTreeMap::new());
        let mut has_namespace = false;
        for (position, (one, runs)) in asked.into_iter().enumerate() {
            let served = one.served();
            self.fields.check(&served).map_err(refused)?;
            // Once kubectl has printed a namespace column, all later tables have one.
            has_namespace |= self.options.namespace.is_none() && one.resource.namespaced;
            let form = format.form(&served).single(is_single).with_namespace(has_namespace);
            let form = form.with_managed_fields(self.options.objects.managed_fields);
            printer.begin(&form).map_err(refused)?;
            if let Some(name) = one.name.as_ref().filter(|_| runs.is_empty()) {
                missing.push(format!("{}/{name}", served.full_name()));
            }
            let mut print = |shown| match shown {
                Shown::Piece(piece) => printer.print(piece).map_err(refused),
                Shown::Hidden => {
                    *secrets_left_out.entry(served.full_name()).or_default() += 1;
                    Ok(())
                }
                Shown::Omitted(caveats) => {
                    restoring.get_or_insert_default().caveats.add(*caveats);
                    Ok(())
                }
                Shown::Not { why, is_encrypted, piece } => {
                    encrypted += usize::from(is_encrypted);
                    *unreadable.entry(why).or_default() += 1;
                    piece.map_or(Ok(()), |piece| printer.print(piece).map_err(refused))
                }
            };
            let selection = Selection::new(self, one, form, store.layout, &runs, is_whole);
            skimmed |= selection.skims;
            let objects = match past.as_ref().and_then(|past| past.get(position)) {
                Some(found) => Objects::Past(found),
                None => Objects::Stored { view, values, runs: &runs },
            };
            selection.show(objects, &mut flaws, &mut print)?;
        }
        let (text, shown) = printer.finish().map_err(refused)?;
        text.into_inner().map_err(|error| sink_error(error.into_error()))?;
        Ok(Got {
            text: (),
            shown,
            missing,
            unreadable,
            encrypted,
            restoring,
            secrets_left_out,
            flaws,
            skimmed,
        })
    }

    fn matches(&self, object: &Object) -> bool {
        self.labels.matches(object.json()) && self.fields.matches(object.json())
    }

    fn format(&self, has_several: bool) -> Result<Format, Error> {
        let table = view::TableOptions {
            wide: self.options.output == "wide",
            kind: has_several,
            labels: self.options.show_labels,
            headers: !self.options.no_headers,
            now: self.options.now,
        };
        Format::parse(&self.options.output, table).map_err(refused)
    }

    /// Returns the keys of the requested objects, before namespace and selectors are applied. With a name, there is a run
    /// for each object that has it.
    fn keys<'v>(&self, asked: &Asked, runs: &Runs<'v>) -> Vec<Run<'v>> {
        let place = (asked.resource.group.as_ref(), asked.resource.plural.as_ref());
        let runs = runs.get(&place).map(Vec::as_slice).unwrap_or_default();
        let Some(name) = &asked.name else { return runs.to_vec() };
        let named = |run: &Run<'v>| {
            let Run { prefix, keys } = *run;
            let is_named = move |key: &ObjectKey<'_>| key.name == name && self.is_in(asked, key);
            parallel::filter_map(keys, |key| {
                let is_match = ObjectKey::parse(prefix, key).as_ref().is_some_and(is_named);
                is_match.then(|| Run { prefix, keys: slice::from_ref(key) })
            })
        };
        runs.iter().flat_map(named).collect()
    }

    /// Returns whether an object is in the requested namespace.
    fn is_in(&self, asked: &Asked, key: &ObjectKey<'_>) -> bool {
        let namespace = self.options.namespace.as_deref().filter(|_| asked.resource.namespaced);
        namespace.is_none_or(|namespace| namespace == key.namespace)
    }
}

/// Returns the resources that can be requested by name. Memory use does not grow with the number of objects.
pub(in crate::jobs) fn known_resources(
    store: &Store<'_>,
    configuration: Option<&Configuration>,
) -> Result<Resources, Error> {
    let places = first_keys(&runs(store.layout));
    resources(&places, |(stored, key), fields| {
        let found = read(store.view, stored, *key, configuration, fields)?;
        Ok(found.and_then(|found| found.object.ok()))
    })
}

/// Returns the built-in resources, those that the definitions at `places` define, and those that have objects but no
/// definition. `read` decodes an object, or only some of its fields.
pub(in crate::jobs) fn resources<'v>(
    places: &Places<'v>,
    read: impl Fn(&Stored<'v>, Option<&Fields>) -> Result<Option<Object>, Error>,
) -> Result<Resources, Error> {
    let mut custom = Vec::new();
    let definitions = places.get(&("apiextensions.k8s.io", "customresourcedefinitions"));
    for stored in definitions.into_iter().flatten() {
        let definition = read(stored, Some(&DEFINED_RESOURCE))?;
        custom.extend(definition.and_then(|definition| Resource::custom(definition.json())));
    }
    let mut resources = Resources::of_cluster(custom, places.keys().map(|(group, _)| *group));
    for ((group, plural), keys) in places {
        if resources.of(group, plural).is_none()
            && let Some(stored) = keys.first()
        {
            let kind = read(stored, None)?.map(|object| object.kind().to_owned());
            let kind = kind.unwrap_or_else(|| (*plural).to_owned());
            let namespaced = !stored.1.namespace.is_empty();
            resources.add(Resource::unknown(group, plural, &kind, namespaced));
        }
    }
    Ok(resources)
}

/// Writes to a sink.
struct Text<'s>(&'s mut dyn Sink<Vec<u8>>);

impl Write for Text<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.push(bytes.to_vec())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
