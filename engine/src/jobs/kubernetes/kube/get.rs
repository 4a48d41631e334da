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

use self::selection::{ObjectOutput, Objects, Selection};
use super::{
    Flaws, Options, Restoring, decode,
    namespace::{self, Scope},
    read_object,
};
use crate::{
    base::parallel,
    base::{progress::Progress, time::Time},
    error::{Cause, Error},
    input::member::NeededContent,
    jobs::kubernetes::kube_wanted::WantedObjects,
    jobs::{
        Answered, Sink,
        at::Reach,
        kubernetes::kube_history::add_deleted_resource,
        kubernetes::kube_read::{self, configuration},
        kubernetes::kube_store::{Layout, Run, Store, ask_checked_past_store, ask_past_store},
        reading::sink::sink_error,
    },
    kubernetes::kube::{
        DEFINED_RESOURCE, Fields, Object, ObjectKey,
        encryption::Configuration,
        view::{
            self, FieldSelector, Format, LabelSelector, Printer, Resource, ResourceRequest,
            Resources,
        },
    },
};

/// Selects the objects and the output format. Options that kubectl has too take the same values.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GetOptions {
    /// How the objects are read. [`Options::fields`] is ignored.
    pub objects: Options,
    /// `TYPE`, `TYPE/NAME` or `TYPE NAME`. Without arguments, or with `all`, every resource is
    /// shown except for Secrets; see [`Options::show_secrets`].
    pub arguments: Vec<String>,
    /// The only namespace to include. With `None`, all namespaces are included, and tables have a
    /// column for them.
    pub namespace: Option<String>,
    /// A label selector, such as `app=web,tier!=db`.
    pub selector: String,
    /// A field selector, such as `status.phase=Running`.
    pub field_selector: String,
    /// JSONPath of the field to sort by; `None` for key order.
    pub sort_by: Option<String>,
    /// `wide`, `yaml`, `json`, `jsonl`, `name`, `jsonpath=TEMPLATE` or
    /// `custom-columns=HEADER:PATH`; empty for a table.
    pub output: String,
    /// Whether to add a column with the labels to tables.
    pub show_labels: bool,
    /// Whether to omit the header line of tables.
    pub no_headers: bool,
    /// Whether `name`, `jsonpath` and `custom-columns` escape the control characters in values.
    /// Every line break in the text then belongs to the format, and none to the data.
    pub escape_values: bool,
    /// The current time, from which the ages in tables are computed.
    pub now: Time,
    /// Whether to remove fields that `kubectl apply` would reject. Finished Jobs and Pods are then
    /// left out, unless they are requested by name. With `all` or without a type, the output brings
    /// the namespace or the whole cluster back: it is in the order in which the objects can be
    /// created, and has neither Events nor objects that the cluster recreates. A namespace comes
    /// without other cluster-scoped objects.
    pub clean: bool,
    /// Whether to read objects from the WAL if the revision is compacted. They must be requested by
    /// name, and the job fails unless the files prove their state.
    pub past: bool,
}

impl GetOptions {
    /// Returns options that print all objects in tables, with ages relative to `now`.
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
            escape_values: false,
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
    /// Reasons why objects could not be read, each with the number of objects. The text has only
    /// their names, or nothing.
    pub unreadable: BTreeMap<String, u64>,
    /// How many of these objects could not be read because an API server encrypted them.
    pub encrypted: usize,
    /// What is left out and what else is needed, if the text is for `kubectl apply`.
    pub restoring: Option<Restoring>,
    /// Number of Secrets and similar objects that are left out, by resource.
    pub secrets_left_out: BTreeMap<String, u64>,
    /// The objects on which an API server would fail. Except in a table, the text has as much of
    /// them as can be decoded.
    pub flaws: Flaws,
    /// Whether a table has so many Pods that only the fields of its columns were read.
    /// [`Got::flaws`] may then lack some.
    pub skimmed: bool,
}

/// Prints objects as `kubectl get` does. Calls `begin` to create a sink for the text.
///
/// # Errors
/// If an option is invalid, the input cannot be read, a page or record is damaged, the revision is
/// compacted or in the future, or the sink fails. With [`GetOptions::clean`], also if the SHA-256
/// of a snapshot fails.
pub fn get<S: Sink<Vec<u8>>>(
    path: &Path,
    options: &GetOptions,
    progress: &dyn Progress,
    begin: impl Fn() -> S,
) -> Result<Answered<Got<S>>, Error> {
    let objects = options.objects.at_moment(path, Reach::StateInWal(options.past), progress)?;
    let options = &GetOptions { objects, ..options.clone() };
    let encryption_config = options.objects.encryption_config.as_deref();
    let query = Query {
        options,
        progress,
        configuration: encryption_config.map(configuration).transpose()?,
        labels: LabelSelector::parse(&options.selector).map_err(view_error)?,
        fields: FieldSelector::parse(&options.field_selector).map_err(view_error)?,
    };

    let reading = options.objects.reading.with_needed_content(NeededContent::Records);
    let answer = |store: &Store<'_>| {
        let (arguments, namespace) = (options.arguments.clone(), options.namespace.clone());
        WantedObjects { arguments, namespace, by_default: |_| true }
            .limit_answer(store, &options.objects);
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
        } = query.answer(store, &mut text)?;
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

    let one_cluster = (options.clean, options.namespace.as_deref());
    let answer = |store: &Store<'_>| store.ask_one_cluster(one_cluster, answer);
    let store_options = (&options.objects, &reading);
    let searches_past = options.past && options.objects.revision != 0;
    match options.clean {
        true => ask_checked_past_store(path, store_options, true, searches_past, progress, answer),
        false => ask_past_store(path, store_options, searches_past, progress, answer),
    }
}

/// Converts an error from parsing kubectl's options or from printing. Anything but a failure of the
/// output is an invalid option.
pub(in crate::jobs) fn view_error(error: view::Error) -> Error {
    match error {
        view::Error::Output(error) => sink_error(error),
        error => Cause::Option(error.to_string().into()).into(),
    }
}

/// An etcd key, and the object that it names.
type KeyPair<'v> = (&'v [u8], ObjectKey<'v>);

/// The keys of each resource, by group and plural.
pub(in crate::jobs) type KeysByResource<'v> = BTreeMap<(&'v str, &'v str), Vec<KeyPair<'v>>>;

/// The runs of keys of each resource, by group and plural.
type RunsByResource<'v> = BTreeMap<(&'v str, &'v str), Vec<Run<'v>>>;

/// Splits the runs of `layout` so that each has only one resource, and groups them by it.
fn runs_by_resource<'v>(layout: &Layout<'v>) -> RunsByResource<'v> {
    let mut runs = RunsByResource::new();
    for &Run { prefix, keys } in &layout.runs {
        for (first, keys) in ObjectKey::runs(prefix, keys) {
            runs.entry((first.group, first.resource)).or_default().push(Run { prefix, keys });
        }
    }
    runs
}

/// Groups consecutive `objects` of the same resource under the request for that resource. Each
/// object gets a run of its own, so that their order is kept.
fn runs_in_order<'a, 'v>(
    requests: &'a [ResourceRequest],
    objects: &'v [KeyPair<'v>],
    layout: &Layout<'_>,
) -> Vec<(&'a ResourceRequest, Vec<Run<'v>>)> {
    let types = requests.iter().filter(|request| request.name.is_none() && !request.is_second_view);
    let requests: BTreeMap<(&str, &str), _> = types
        .map(|request| ((&*request.resource.group, &*request.resource.plural), request))
        .collect();
    let resource_of = |(_, key): &KeyPair<'v>| (key.group, key.resource);
    let run = |(key, _): &'v KeyPair<'v>| {
        Some(Run { prefix: layout.prefixes.find(key)?.0, keys: slice::from_ref(key) })
    };
    let resources =
        objects.chunk_by(|a, b| resource_of(a) == resource_of(b)).filter_map(|same_resource| {
            Some((
                *requests.get(&resource_of(same_resource.first()?))?,
                same_resource.iter().filter_map(run).collect(),
            ))
        });
    resources.collect()
}

/// Returns the keys that [`resources`] needs: all definitions, and one key of each other resource.
fn first_keys<'v>(runs: &RunsByResource<'v>) -> KeysByResource<'v> {
    let keys = runs.iter().map(|((group, resource), runs)| {
        let objects = runs.iter().copied().flat_map(Run::objects);
        let limit = if *resource == "customresourcedefinitions" { usize::MAX } else { 1 };
        ((*group, *resource), objects.take(limit).collect())
    });
    keys.collect::<BTreeMap<_, _>>()
}

/// The options of [`get`], with the selectors and the encryption configuration parsed.
struct Query<'o> {
    options: &'o GetOptions,
    progress: &'o dyn Progress,
    /// Configuration for decrypting objects.
    configuration: Option<Configuration>,
    labels: LabelSelector,
    fields: FieldSelector,
}

impl Query<'_> {
    /// Prints the objects to `sink`. It takes a trait object, because a generic function would be
    /// compiled in the caller's crate, which may be optimised for size.
    fn answer(&self, store: &Store<'_>, sink: &mut dyn Sink<Vec<u8>>) -> Result<Got<()>, Error> {
        if self.options.objects.prefix.is_some() {
            store.require_objects()?;
        }

        // Resolve the arguments against the resources of this cluster.
        let (view, values, runs) =
            (store.view, store.input.values(), runs_by_resource(store.layout));
        let mut resources = resources(&first_keys(&runs), |(stored, key), fields| {
            let Some(stored) = kube_read::stored(view, stored, *key)? else { return Ok(None) };
            let stored = kube_read::Stored { value: &values.get(stored.value)?, ..stored };
            Ok(decode(&stored, self.configuration.as_ref(), fields).ok())
        })?;
        let is_past =
            self.options.past && ![0, view.revision()].contains(&self.options.objects.revision);
        if is_past {
            add_deleted_resource(&self.options.arguments, &mut resources);
        }
        let requests =
            ResourceRequest::parse(&self.options.arguments, &resources).map_err(view_error)?;

        // Find the keys for each request.
        let past = is_past.then(|| self.past_objects(store, &requests)).transpose()?;
        let restores_all = self.options.clean && requests.iter().any(|request| request.is_implied);
        let restorable = restores_all.then(|| {
            let namespace = self.options.namespace.as_deref();
            let scope =
                Scope { namespace, requests: &requests, matches: &|object| self.matches(object) };
            namespace::restorable(store, &scope, self.configuration.as_ref(), self.progress)
        });
        let (kept, mut restoring) = restorable.transpose()?.unzip();
        let requests: Vec<_> = match (&past, &kept) {
            (Some(past), _) => requests
                .iter()
                .zip(past)
                .map(|(request, found)| (request, past::runs(found, store.layout)))
                .collect(),
            (None, Some(kept)) => {
                let absent = requests.iter().filter(|request| {
                    request.name.is_some() && self.keys(request, &runs).is_empty()
                });
                let mut ordered = runs_in_order(&requests, kept, store.layout);
                ordered.extend(absent.map(|request| (request, Vec::new())));
                ordered
            }
            (None, None) => {
                requests.iter().map(|request| (request, self.keys(request, &runs))).collect()
            }
        };

        // A single name can still select an object in each of several namespaces.
        let is_single = matches!(requests.as_slice(), [(request, runs)] if request.name.is_some() && runs.len() < 2);
        let format = self.format(requests.len() > 1)?;
        let mut printer = Printer::new(BufWriter::new(SinkWriter(sink)), &format, is_single);
        let (mut missing, mut unreadable) = (Vec::new(), BTreeMap::new());
        let (mut flaws, mut skimmed) = (Flaws::default(), false);
        let (mut encrypted, mut secrets_left_out) = (0, BTreeMap::new());
        let mut has_namespace_column = false;
        for (position, (request, runs)) in requests.into_iter().enumerate() {
            let served = request.served();
            self.fields.check(&served).map_err(view_error)?;
            // Once kubectl has printed a namespace column, all later tables have one.
            has_namespace_column |= self.options.namespace.is_none() && request.resource.namespaced;
            let form = format.form(&served).single(is_single).with_namespace(has_namespace_column);
            let form = form.with_managed_fields(self.options.objects.managed_fields);
            let form = form.with_escaped_values(self.options.escape_values);
            printer.begin(&form).map_err(view_error)?;
            if let Some(name) = request.name.as_ref().filter(|_| runs.is_empty()) {
                missing.push(format!("{}/{name}", served.full_name()));
            }

            let mut print = |output| match output {
                ObjectOutput::Piece(piece) => printer.print(piece).map_err(view_error),
                ObjectOutput::Hidden => {
                    *secrets_left_out.entry(served.full_name()).or_default() += 1;
                    Ok(())
                }
                ObjectOutput::Omitted(caveats) => {
                    restoring.get_or_insert_default().caveats.add(*caveats);
                    Ok(())
                }
                ObjectOutput::Unreadable { reason, is_encrypted, piece } => {
                    encrypted += usize::from(is_encrypted);
                    *unreadable.entry(reason).or_default() += 1;
                    piece.map_or(Ok(()), |piece| printer.print(piece).map_err(view_error))
                }
            };
            let selection = Selection::new(self, request, form, store.layout, &runs, restores_all);
            skimmed |= selection.skims;
            let objects = match past.as_ref().and_then(|past| past.get(position)) {
                Some(found) => Objects::Past(found),
                None => Objects::Stored { view, values, runs: &runs },
            };
            selection.print(objects, &mut flaws, &mut print)?;
        }

        let (text, shown) = printer.finish().map_err(view_error)?;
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

    /// Returns whether an object matches both the label selector and the field selector.
    fn matches(&self, object: &Object) -> bool {
        self.labels.matches(object.json()) && self.fields.matches(object.json())
    }

    /// Parses the output format. With `has_several` requests, tables show the kind before each
    /// name.
    fn format(&self, has_several: bool) -> Result<Format, Error> {
        let table = view::TableOptions {
            wide: self.options.output == "wide",
            kind: has_several,
            labels: self.options.show_labels,
            headers: !self.options.no_headers,
            now: self.options.now,
        };
        Format::parse(&self.options.output, table).map_err(view_error)
    }

    /// Returns the keys of the requested objects, before namespace and selectors are applied. With
    /// a name, there is a run for each object that has it.
    fn keys<'v>(&self, request: &ResourceRequest, runs: &RunsByResource<'v>) -> Vec<Run<'v>> {
        let resource = (request.resource.group.as_ref(), request.resource.plural.as_ref());
        let runs = runs.get(&resource).map(Vec::as_slice).unwrap_or_default();
        let Some(name) = &request.name else { return runs.to_vec() };
        let named = |run: &Run<'v>| {
            let Run { prefix, keys } = *run;
            let is_named =
                move |key: &ObjectKey<'_>| key.name == name && self.is_in_namespace(request, key);
            parallel::filter_map(keys, |key| {
                let is_match = ObjectKey::parse(prefix, key).as_ref().is_some_and(is_named);
                is_match.then(|| Run { prefix, keys: slice::from_ref(key) })
            })
        };
        runs.iter().flat_map(named).collect()
    }

    /// Returns whether an object is in the requested namespace.
    fn is_in_namespace(&self, request: &ResourceRequest, key: &ObjectKey<'_>) -> bool {
        let namespace = self.options.namespace.as_deref().filter(|_| request.resource.namespaced);
        namespace.is_none_or(|namespace| namespace == key.namespace)
    }
}

/// Returns the resources that can be requested by name. Memory use does not grow with the number of
/// objects.
pub(in crate::jobs) fn known_resources(
    store: &Store<'_>,
    configuration: Option<&Configuration>,
) -> Result<Resources, Error> {
    let places = first_keys(&runs_by_resource(store.layout));
    resources(&places, |(stored, key), fields| {
        let found = read_object(store.view, stored, *key, configuration, fields)?;
        Ok(found.and_then(|found| found.object.ok()))
    })
}

/// Returns the built-in resources, those that the definitions at `places` define, and those that
/// have objects but no definition. `read` decodes an object, or only some of its fields.
pub(in crate::jobs) fn resources<'v>(
    places: &KeysByResource<'v>,
    read: impl Fn(&KeyPair<'v>, Option<&Fields>) -> Result<Option<Object>, Error>,
) -> Result<Resources, Error> {
    let mut custom = Vec::new();
    let definitions = places.get(&("apiextensions.k8s.io", "customresourcedefinitions"));
    for key_pair in definitions.into_iter().flatten() {
        let definition = read(key_pair, Some(&DEFINED_RESOURCE))?;
        custom.extend(definition.and_then(|definition| Resource::custom(definition.json())));
    }
    let mut resources = Resources::of_cluster(custom, places.keys().map(|(group, _)| *group));
    for ((group, plural), keys) in places {
        if resources.of(group, plural).is_none()
            && let Some(key_pair) = keys.first()
        {
            let kind = read(key_pair, None)?.map(|object| object.kind().to_owned());
            let kind = kind.unwrap_or_else(|| (*plural).to_owned());
            let namespaced = !key_pair.1.namespace.is_empty();
            resources.add(Resource::unknown(group, plural, &kind, namespaced));
        }
    }
    Ok(resources)
}

/// Adapts a sink to [`Write`].
struct SinkWriter<'s>(&'s mut dyn Sink<Vec<u8>>);

impl Write for SinkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.push(bytes.to_vec())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
