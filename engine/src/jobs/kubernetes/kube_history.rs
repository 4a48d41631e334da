//! Shows how objects changed: when, by whom, and in which fields.

use std::{
    collections::BTreeMap,
    collections::HashSet,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use serde::Serialize;

use super::{
    kube::{self as objects, decode, known_resources},
    kube_changes::{Change, HistoryContext, Scope, Verbs},
    kube_read::configuration,
    kube_store::{Store, ask_past_store},
    kube_wanted::{WantedObjects, names},
    kube_writers::AUTHOR_FIELDS,
};
use crate::{
    base::{progress::Progress, time::Time},
    error::{Cause, Error},
    input::clock::{Bounds, Clock},
    input::member::Proof,
    input::member::{Committed, Opened},
    jobs::{
        Answered, FromWal, Long, Sink, WalPeriod,
        at::{Reach, Since},
        reading::{
            change::{min_as_null, zero_as_null},
            past::{SearchedRevisions, TimeCutoff},
            sink::sink_error,
        },
    },
    kubernetes::kube::{
        self, Object, ObjectKey,
        changes::{
            Author, Changes, Earlier, FieldChange, Owned, Shown, compare, is_copied, owned, writer,
        },
        encryption::Configuration,
        view::{Resource, ResourceRequest, Resources},
    },
};

pub use super::{kube_changes::Verb, kube_compared::Compared};

/// Selects the objects and the fields to show.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the objects are read. Changes after the given revision are ignored.
    pub objects: objects::Options,
    /// `TYPE`, `TYPE/NAME` or `TYPE NAME`, as for `kubectl get`. Without arguments, all objects are
    /// included, except those that change all the time, such as Events and Leases.
    pub arguments: Vec<String>,
    /// The only namespace to include; `None` for all namespaces and cluster-scoped objects.
    pub namespace: Option<String>,
    /// Fields to show.
    pub shown: Shown,
    /// Limits the result to the changes that may have been written at this time or later. A
    /// continuous archive is then read from the nearest base snapshot.
    pub since: Option<Time>,
    /// Whether to add the changes that compaction has removed from the db, as far as the WAL has
    /// them. A requested revision may then be a compacted one, and some versions may [lack a
    /// revision](Version::has_revision).
    pub past: bool,
    /// Whether to leave [`Version::fields`] empty for the creation of an object that was not
    /// requested by name. Only its metadata is decoded then, which is several times faster.
    pub omit_created_fields: bool,
}

/// The range of revisions that was searched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Head {
    /// The last revision that was searched; 0, and `null` in JSON, if no record of the db can be
    /// read.
    #[serde(serialize_with = "zero_as_null")]
    pub revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted. It is [`i64::MIN`],
    /// and `null` in JSON, if no record of the db can be read.
    #[serde(serialize_with = "min_as_null")]
    pub compact_revision: i64,
    /// Which values were compared with the WAL. Differences, and a wrong digest, are among the
    /// findings of the state.
    pub compared_with_wal: Compared,
    /// Where the changes from the WAL begin; `None` if they were not requested, or there is no WAL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wal: Option<WalPeriod>,
}

/// A version of an object, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Version {
    /// The object.
    #[serde(flatten)]
    pub object: ObjectName,
    /// How the object changed.
    pub verb: Verb,
    /// Revision of the change. If only the WAL has the change and the number is not proven, it is
    /// 0, and `null` in JSON.
    #[serde(serialize_with = "zero_as_null")]
    pub revision: i64,
    /// The earliest and the latest possible time of the change.
    #[serde(flatten)]
    pub written: Bounds,
    /// The client that made the change, if the object's `managedFields` prove it.
    pub author: Option<Author>,
    /// The fields that changed; `None` if the previous version is compacted, missing or cannot be
    /// read.
    pub fields: Option<Vec<FieldChange>>,
    /// The fields that the request contained, if it comes from the WAL and neither `fields` nor
    /// `owned` can show them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub requested: Vec<FieldChange>,
    /// Whether a damaged db leaves it open if this version has created the object.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub version_guessed: bool,
    /// Whether the files do not prove the record, because its page in the db may be damaged.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub assumed: bool,
    /// Number of fields that `fields` or `requested` leaves out.
    #[serde(skip_serializing_if = "is_zero")]
    pub more_fields: u64,
    /// Minimum number of versions that are missing directly before this one, although no compaction
    /// removed them.
    #[serde(skip_serializing_if = "is_zero")]
    pub missing_versions: u64,
    /// The fields that each client last wrote, if the previous version is compacted or missing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub owned: Vec<Owned>,
    /// The fields of `spec` that no client owns, if `owned` is not empty. `kubectl scale` leaves
    /// such a field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unowned: Vec<FieldChange>,
    /// The reason why the object could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<String>,
    /// Why the previous version cannot be read, if this one can.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_unreadable: Option<String>,
    /// Whether the change comes from an entry that is not known to be committed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uncommitted: bool,
    /// Set if the db lacks the version, and it comes from the WAL.
    #[serde(flatten)]
    pub from_wal: Option<FromWal>,
    /// Raft index of the entry with the version, if it comes from the WAL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub raft_index: Option<u64>,
    /// Whether all objects were requested by name. Otherwise there may be too many to show every
    /// field.
    #[serde(skip)]
    pub is_named: bool,
}

impl Version {
    /// Returns whether the revision is proven. Only a version from the WAL can have an unproven
    /// one.
    pub fn has_revision(&self) -> bool {
        self.from_wal.is_none() || self.revision != 0
    }
}

/// The name of an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[non_exhaustive]
pub struct ObjectName {
    /// The resource with its group, such as `deployments.apps`.
    pub resource: String,
    /// The namespace; empty for a cluster-scoped object.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// The name.
    pub name: String,
}

impl From<&ObjectKey<'_>> for ObjectName {
    fn from(key: &ObjectKey<'_>) -> Self {
        Self {
            resource: kube::with_group(key.resource, key.group),
            namespace: key.namespace.to_owned(),
            name: key.name.to_owned(),
        }
    }
}

impl std::fmt::Display for ObjectName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let slash = if self.namespace.is_empty() { "" } else { "/" };
        write!(f, "{} {}{slash}{}", self.resource, self.namespace, self.name)
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
pub(crate) fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The versions, and the number of those that are left out.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct History<S> {
    /// The versions, in the order of revisions.
    pub versions: Long<Head, S>,
    /// Number of versions.
    pub found: u64,
    /// Number of updates that are left out because they only changed fields that are not shown.
    pub left_out: u64,
    /// Objects that were requested by name, but have no version.
    pub missing: Vec<String>,
    /// Reasons why versions could not be read, each with the number of versions.
    pub unreadable: BTreeMap<String, u64>,
}

/// Lists the versions of objects. Calls `begin` to create a sink, and `render` to convert each
/// version for it, on several threads.
///
/// # Errors
/// If an argument is invalid, the input cannot be read, a page or record is damaged, the revision
/// is compacted or in the future, or the sink fails.
pub fn history<T: Send, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Version) -> T + Sync,
    begin: impl Fn(&Head) -> S,
) -> Result<Answered<History<S>>, Error> {
    let objects = options.objects.at_moment(path, Reach::ChangesInWal(options.past), progress)?;
    let options = &Options { objects, ..options.clone() };
    let encryption = options.objects.encryption_config.as_deref().map(configuration).transpose()?;
    let wanted = WantedObjects {
        arguments: options.arguments.clone(),
        namespace: options.namespace.clone(),
        by_default: |key| !changes_constantly(key),
    };
    let reading = wanted.reading_options(&options.objects, options.since);

    ask_past_store(path, (&options.objects, &reading), options.past, progress, |store| {
        let Store { input, space, view, layout } = *store;
        // A prefix that the caller chose may have only deleted objects.
        if options.objects.prefix.is_none() && !(options.past && input.has_holes()) {
            store.require_objects()?;
        }

        let requested = RequestedObjects::new(store, options, encryption.as_ref())?;
        let is_wanted = |key: &ObjectKey<'_>| requested.request_for(key).is_some();
        let HistoryContext { compared_with_wal, changed_values: tamper_findings, past, clock } =
            HistoryContext::read(store, &reading, options.past, &is_wanted, progress)?;
        let last_revision = options.objects.revision;
        let searched = SearchedRevisions::for_request(input, space, last_revision, view.revision());
        let head = Head {
            revision: searched.revision,
            compact_revision: searched.compact_revision,
            compared_with_wal,
            wal: past.period,
        };
        let reader = VersionReader {
            input,
            clock,
            verbs: Verbs::new(store),
            committed: input.committed(),
            encryption: encryption.as_ref(),
            shown: options.shown,
            is_named: requested.is_named(),
            omits_created_fields: options.omit_created_fields && !requested.is_named(),
        };

        let since = Since::with_past(options.since, input, space, &reader.clock, &past);
        let listed = since.change_filter(
            options.since,
            last_revision,
            TimeCutoff::for_damaged_input(input, &reading, &reader.clock),
        );
        let scope = Scope {
            space,
            view,
            prefixes: &layout.prefixes,
            past: &past,
            shows_wal: options.past,
            listed,
        };

        let mut sink = begin(&head);
        let (mut found, mut left_out, mut unreadable) = (0, 0, BTreeMap::new());
        scope.walk(
            progress,
            |key| requested.match_and_record(key),
            |change| {
                let version = reader.version(change);
                let has_no_shown_fields =
                    version.verb == Verb::Update && version.fields.as_deref() == Some(&[]);
                let reason = version.unreadable.clone();
                let shown = !has_no_shown_fields || reader.is_named;
                Some((reason, shown.then(|| render(version))))
            },
            |(reason, shown)| {
                reason.into_iter().for_each(|reason| *unreadable.entry(reason).or_default() += 1);
                let Some(shown) = shown else {
                    left_out += 1;
                    return Ok(());
                };
                found += 1;
                sink.push(shown).map_err(sink_error)
            },
        )?;

        let missing = requested.missing();
        let versions = Long { head, sink };
        Ok(((History { versions, found, left_out, missing, unreadable }, since), tamper_findings))
    })?
    .move_findings_to_state(&reading)
    .map(Since::add_to_state)
}

/// Converts changes to [`Version`]s.
struct VersionReader<'a> {
    input: &'a Opened,
    clock: Clock,
    verbs: Verbs<'a>,
    committed: Committed,
    encryption: Option<&'a Configuration>,
    shown: Shown,
    is_named: bool,
    omits_created_fields: bool,
}

impl VersionReader<'_> {
    /// Describes a change. The object and its previous version are decoded to find the author and
    /// the changed fields.
    fn version(&self, change: &Change<'_>) -> Version {
        let proof =
            if change.is_in_db { self.input.proof_of(&change.record) } else { Proof::Proven };
        let mut version = Version {
            object: (&change.key).into(),
            verb: self.verbs.of(change, &self.clock),
            revision: change.revision(),
            written: change.written(&self.clock),
            author: None,
            fields: None,
            requested: Vec::new(),
            version_guessed: proof == Proof::VersionAssumed,
            assumed: proof >= Proof::ValueAssumed,
            more_fields: 0,
            missing_versions: change.missing_versions,
            owned: Vec::new(),
            unowned: Vec::new(),
            unreadable: None,
            previous_unreadable: None,
            uncommitted: change.is_uncommitted(self.committed),
            from_wal: change.wal_only_details().map(FromWal::from_details),
            raft_index: change.wal_only_details().map(|details| details.index),
            is_named: self.is_named,
        };

        if self.omits_created_fields && version.verb == Verb::Create && change.is_in_db {
            match decode(&change.stored(&change.record), self.encryption, Some(&AUTHOR_FIELDS)) {
                Ok(object) => {
                    version.author = writer(Earlier::Nothing, object.json(), None);
                    version.fields = Some(Vec::new());
                }
                Err(reason) => version.unreadable = Some(reason.to_string()),
            }
            return version;
        }

        let Some(object) = change.object(self.encryption) else {
            version.fields = Some(Vec::new());
            return version;
        };
        let mut before = change.object_before(self.encryption).transpose();
        if !change.has_earlier && before.is_err() {
            before = Ok(None);
        }
        match (before, object) {
            (Ok(before), Ok(object)) => self.compare(change, before, object, &mut version),
            (Err(reason), Ok(_)) => version.previous_unreadable = Some(reason.to_string()),
            (_, Err(reason)) => version.unreadable = Some(reason.to_string()),
        }
        version
    }

    /// Fills in the author and the changed fields of `version`. Without a previous version to
    /// compare with, it lists the fields that each client owns, or else those that a request in the
    /// WAL contained.
    fn compare(
        &self,
        change: &Change<'_>,
        before: Option<Object>,
        object: Object,
        version: &mut Version,
    ) {
        let is_secret = change.key.is_secret() || object.kind() == "Secret";
        let not_before = version.written.not_before.map(|bound| bound.time);
        if change.took_effect() {
            version.author = writer(change.earlier(before.as_ref()), object.json(), not_before);
        }

        let before = before.filter(|_| change.has_earlier);
        if before.is_none() && version.verb != Verb::Create {
            if change.took_effect() {
                version.owned = owned(object.json(), self.shown, is_secret);
                if !version.owned.is_empty() {
                    let all_fields =
                        compare(None, Some(object.json().clone()), self.shown, is_secret);
                    version.unowned = unowned_spec_fields(all_fields.fields, &version.owned);
                }
                version.owned.retain(|owned| !is_copied(&owned.author, object.json()));
            }
            if version.owned.is_empty() && !change.is_in_db {
                let content = compare(None, Some(object.into_json()), self.shown, is_secret);
                version.requested = content.fields;
                version.more_fields = content.more;
            }
            return;
        }

        let (before, after) = (before.map(Object::into_json), Some(object.into_json()));
        let Changes { fields, more } = compare(before, after, self.shown, is_secret);
        (version.fields, version.more_fields) = (Some(fields), more);
    }
}

/// Returns the fields of `spec` that no client owns. Other fields are left out, because the API
/// server fills the metadata without owning it.
fn unowned_spec_fields(mut fields: Vec<FieldChange>, owned: &[Owned]) -> Vec<FieldChange> {
    let owned_fields = owned.iter().flat_map(|client| &client.fields);
    let owned_paths: HashSet<&str> = owned_fields.map(|field| field.path.as_str()).collect();
    let is_owned = |path: &str| {
        let parents = path.match_indices(['.', '[']).map(|(end, _)| &path[..end]);
        parents.chain([path]).any(|part| owned_paths.contains(part))
    };
    // List items are skipped, because these paths and `managedFields` name them differently.
    fields
        .retain(|it| it.path.starts_with("spec.") && !it.path.contains('[') && !is_owned(&it.path));
    fields
}

/// Returns whether to leave an object out unless it is requested, because such objects change all
/// the time: Events, Leases, and those that API servers use internally.
pub(in crate::jobs) fn changes_constantly(key: &ObjectKey<'_>) -> bool {
    let is_lease = (key.group, key.resource) == ("coordination.k8s.io", "leases");
    key.is_event() || is_lease || key.is_internal()
}

/// The requested objects.
struct RequestedObjects<'o> {
    /// The requests, and whether an object was found for each. Empty for all objects.
    requests: Vec<(ResourceRequest, AtomicBool)>,
    options: &'o Options,
}

impl<'o> RequestedObjects<'o> {
    fn new(
        store: &Store<'_>,
        options: &'o Options,
        encryption: Option<&Configuration>,
    ) -> Result<Self, Error> {
        if options.arguments.is_empty() {
            return Ok(Self { requests: Vec::new(), options });
        }
        let mut resources = known_resources(store, encryption)?;
        add_deleted_resource(&options.arguments, &mut resources);
        let requests = ResourceRequest::parse(&options.arguments, &resources)
            .map_err(|error| Error::from(Cause::Option(error.to_string().into())))?;
        let requests =
            requests.into_iter().map(|request| (request, AtomicBool::new(false))).collect();
        Ok(Self { requests, options })
    }

    /// Returns whether every request has a name.
    fn is_named(&self) -> bool {
        !self.requests.is_empty() && self.requests.iter().all(|(request, _)| request.name.is_some())
    }

    /// Returns the position of the request for an object; 0 if all objects are requested.
    fn request_for(&self, key: &ObjectKey<'_>) -> Option<usize> {
        let namespace = self.options.namespace.as_deref();
        let is_in_namespace = |allows_cluster_scoped: bool| {
            namespace.is_none_or(|namespace| {
                key.namespace == namespace || allows_cluster_scoped && key.namespace.is_empty()
            })
        };
        if self.requests.is_empty() {
            return (is_in_namespace(false) && !changes_constantly(key)).then_some(0);
        }
        self.requests
            .iter()
            .position(|(request, _)| names(request, key))
            .filter(|_| is_in_namespace(true))
    }

    /// Returns whether an object is requested, and records that it was found.
    fn match_and_record(&self, key: &ObjectKey<'_>) -> bool {
        let Some(position) = self.request_for(key) else { return false };
        if let Some((_, seen)) = self.requests.get(position) {
            seen.store(true, Ordering::Relaxed);
        }
        true
    }

    /// Returns the requested names for which no object was found, as `RESOURCE/NAME`.
    fn missing(&self) -> Vec<String> {
        let missing = self.requests.iter().filter(|(_, seen)| !seen.load(Ordering::Relaxed));
        let name = |(request, _): &(ResourceRequest, _)| {
            Some(format!("{}/{}", request.resource.full_name(), request.name.as_ref()?))
        };
        missing.filter_map(name).collect()
    }
}

/// Adds the resource that an argument names in full, such as `widgets.example.com`, if it is
/// unknown. Its definition may have been deleted.
pub(in crate::jobs) fn add_deleted_resource(arguments: &[String], resources: &mut Resources) {
    // An argument after a type is a name, which can also contain dots.
    let types = arguments.iter().enumerate();
    for (_, argument) in
        types.filter(|(position, argument)| *position == 0 || argument.contains('/'))
    {
        let name = argument.split('/').next().unwrap_or_default();
        if let Some((plural, group)) = name.split_once('.')
            && resources.named(name).is_err()
        {
            resources.add(Resource::unknown(group, plural, plural, true));
        }
    }
}
