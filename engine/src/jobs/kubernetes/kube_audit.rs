//! Converts changes of objects to events of an API server's audit log, for programs that read such
//! logs.
//!
//! The files do not record who requested a change, or how. Each event is therefore marked as
//! reconstructed, and contains only what the files prove.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{
    kube as objects,
    kube_changes::{Change, HistoryContext, Scope, Verb, Verbs},
    kube_compared::Compared,
    kube_read::configuration,
    kube_store::{Store, ask_past_store},
};
use crate::{
    base::{finding::Severity, progress::Progress, time::Time},
    error::Error,
    input::{
        clock::Clock,
        member::{Committed, WantedChanges},
    },
    jobs::{
        Answered, Long, Sink, WalPeriod,
        at::{Reach, Since},
        reading::{
            past::{SearchedRevisions, TimeCutoff},
            sink::sink_error,
        },
    },
    kubernetes::kube::{
        Object, ObjectKey,
        changes::{
            Author, authors, creator, is_delete_request, may_have_created, writer, writers_since,
        },
        encryption::Configuration,
    },
};

/// Selects the objects and the level of detail.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the objects are read. Changes after the given revision are ignored.
    pub objects: objects::Options,
    /// Whether to include the values of Secrets.
    pub secrets: bool,
    /// Limits the result to the changes that may have been written at this time or later. A
    /// continuous archive is then read from the nearest base snapshot.
    pub since: Option<Time>,
    /// Whether to add the changes that compaction has removed from the db, as far as the WAL has
    /// them. A requested revision may then be a compacted one.
    pub past: bool,
}

/// An audit event in the format of `audit.k8s.io/v1`.
///
/// Source: `staging/src/k8s.io/apiserver/pkg/apis/audit/v1/types.go` of Kubernetes.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Event {
    kind: &'static str,
    api_version: &'static str,
    /// `RequestResponse` if the event includes the object, otherwise `Metadata`.
    level: &'static str,
    #[serde(rename = "auditID")]
    audit_id: String,
    stage: &'static str,
    #[serde(rename = "requestURI")]
    request_uri: String,
    verb: &'static str,
    /// Always empty, because etcd does not store who sent the request.
    user: Value,
    /// The field manager. By default, this is the first word of the client's user agent.
    #[serde(skip_serializing_if = "String::is_empty")]
    user_agent: String,
    object_ref: ObjectRef,
    response_status: Value,
    #[serde(flatten)]
    object: Option<RequestAndResponse>,
    request_received_timestamp: String,
    stage_timestamp: String,
    annotations: BTreeMap<&'static str, String>,
}

impl Event {
    /// Returns the event as a line of an audit log. This is faster than serialising it in the
    /// program, which is optimised for size.
    pub fn to_line(&self) -> Vec<u8> {
        // All keys in an event are strings, so serialising it cannot fail.
        let mut line = serde_json::to_vec(self).unwrap_or_default();
        line.push(b'\n');
        line
    }
}

/// The object of an event, which stands for both the request and the response.
#[derive(Clone, Debug, PartialEq)]
struct RequestAndResponse(Value);

impl Serialize for RequestAndResponse {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map([("requestObject", &self.0), ("responseObject", &self.0)])
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct ObjectRef {
    resource: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    namespace: String,
    name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    uid: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    api_group: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    api_version: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    resource_version: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    subresource: String,
}

/// The range of revisions that was searched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head {
    /// The last revision that was searched; 0 if no record of the db can be read.
    pub revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted, and [`i64::MIN`] if
    /// no record of the db can be read.
    pub compact_revision: i64,
    /// Which values were compared with the WAL. Differences, and a wrong digest, are among the
    /// findings of the state.
    pub compared_with_wal: Compared,
    /// Where the changes from the WAL begin; `None` if they were not requested, or there is no WAL.
    pub wal: Option<WalPeriod>,
}

/// The events, and the number of changes without one.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Audit<S> {
    /// The events, in the order of revisions. If an object's first versions are compacted, its
    /// `managedFields` may still describe them; such events come before that of the first available
    /// version.
    pub events: Long<Head, S>,
    /// Number of objects that expired. They have no event, because no client deleted them.
    pub expired: u64,
    /// Number of objects that were deleted or expired. They have no event, because the files do not
    /// show which.
    pub removed: u64,
    /// Number of changes without an event, because their time is unknown.
    pub timeless: u64,
    /// Reasons why objects could not be read, each with the number of events that lack an object.
    pub unreadable: BTreeMap<String, u64>,
}

/// Lists the changes of objects as events. Calls `begin` to create a sink, and `render` to convert
/// each event for it, on several threads.
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, the revision is compacted or in the
/// future, or the sink fails.
pub fn audit<T: Send, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Event) -> T + Sync,
    begin: impl Fn(&Head) -> S,
) -> Result<Answered<Audit<S>>, Error> {
    let objects = options.objects.at_moment(path, Reach::ChangesInWal(options.past), progress)?;
    let options = &Options { objects, ..options.clone() };
    let encryption = options.objects.encryption_config.as_deref().map(configuration).transpose()?;
    let reading = options
        .objects
        .reading
        .with_changes(WantedChanges { since: options.since, ..WantedChanges::default() });

    // Each event says whether the input is damaged, so the check of the checksum must end before
    // the first one.
    let open_options = reading.without_hash_check();
    ask_past_store(path, (&options.objects, &open_options), options.past, progress, |store| {
        let Store { input, space, view, layout } = *store;
        // A prefix that the caller chose may have only deleted objects.
        if options.objects.prefix.is_none() && !(options.past && input.has_holes()) {
            store.require_objects()?;
        }

        let is_wanted = |key: &ObjectKey<'_>| !key.is_internal() && options.objects.is_within(key);
        let read = || HistoryContext::read(store, &reading, options.past, &is_wanted, progress);
        let HistoryContext { compared_with_wal, changed_values: tamper_findings, past, clock } =
            input.check_checksum_during(&reading, progress, read)?;
        let last_revision = options.objects.revision;
        let searched = SearchedRevisions::for_request(input, space, last_revision, view.revision());
        let head = Head {
            revision: searched.revision,
            compact_revision: searched.compact_revision,
            compared_with_wal,
            wal: past.period,
        };
        let builder = EventBuilder {
            clock,
            committed: input.committed(),
            encryption: encryption.as_ref(),
            secrets: options.secrets,
            since: options.since,
            is_damaged: tamper_findings
                .iter()
                .chain(input.known_checksum_damage())
                .any(|it| it.severity == Severity::Damage),
        };

        let since = Since::with_past(options.since, input, space, &builder.clock, &past);
        let listed = since.change_filter(
            options.since,
            last_revision,
            TimeCutoff::for_damaged_input(input, &reading, &builder.clock),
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
        let verbs = Verbs::new(store);
        let [expired, removed, timeless] = [0; 3].map(AtomicU64::new);
        let mut unreadable = BTreeMap::new();
        scope.walk(
            progress,
            is_wanted,
            |change| {
                let verb = verbs.of(change, &builder.clock);
                if matches!(verb, Verb::Expire | Verb::Remove) {
                    let count = if verb == Verb::Expire { &expired } else { &removed };
                    count.fetch_add(u64::from(change.took_effect()), Ordering::Relaxed);
                    return None;
                }
                // Programs that read audit logs reject events without a time.
                let Some(time) = builder.time(change) else {
                    timeless.fetch_add(1, Ordering::Relaxed);
                    return None;
                };
                let (events, reason) = builder.events(change, verb, time);
                Some((events.into_iter().map(&render).collect::<Vec<T>>(), reason))
            },
            |(events, reason)| {
                reason.into_iter().for_each(|reason| *unreadable.entry(reason).or_default() += 1);
                events.into_iter().try_for_each(|event| sink.push(event)).map_err(sink_error)
            },
        )?;

        let [expired, removed, timeless] = [expired, removed, timeless].map(AtomicU64::into_inner);
        let events = Long { head, sink };
        Ok(((Audit { events, expired, removed, timeless, unreadable }, since), tamper_findings))
    })?
    .move_findings_to_state(&reading)
    .map(Since::add_to_state)
}

/// Converts changes to audit events.
struct EventBuilder<'a> {
    clock: Clock,
    committed: Committed,
    encryption: Option<&'a Configuration>,
    /// Whether events include the values of Secrets.
    secrets: bool,
    since: Option<Time>,
    /// Whether the checksum of the input is wrong, or values in its db differ from the WAL.
    is_damaged: bool,
}

impl EventBuilder<'_> {
    /// Returns a time at which the change may have happened. Changes with the same evidence differ
    /// by microseconds, so that programs that sort by time keep their order.
    fn time(&self, change: &Change<'_>) -> Option<Time> {
        let Some(wal_details) = change.wal_details else {
            return self.clock.moment(change.revision());
        };
        let written = change.written(&self.clock);
        let latest = written.not_after.map(|bound| bound.time);
        let Some(earliest) = written.not_before else { return latest };
        let time = earliest.time.plus(Duration::from_micros(wal_details.same_time_position));
        Some(latest.map_or(time, |latest| time.min(latest)))
    }

    /// Returns the events of a change, and the reason why they lack the object if it could not be
    /// read.
    fn events(&self, change: &Change<'_>, verb: Verb, time: Time) -> (Vec<Event>, Option<String>) {
        let revision = change.revision();
        let before = change.object_before(self.encryption).and_then(Result::ok);
        let (object, reason) = match change.object(self.encryption) {
            Some(Ok(object)) => (Some(object), None),
            Some(Err(reason)) => (None, Some(reason.to_string())),
            None => (None, None),
        };
        let verb = match verb {
            Verb::Create => "create",
            // The object is removed once its finalizers are done and its grace period is over.
            Verb::Update if object.as_ref().is_some_and(|it| is_deletion(before.as_ref(), it)) => {
                "delete"
            }
            Verb::Update => "update",
            Verb::Delete | Verb::Expire | Verb::Remove => "delete",
        };
        let written = change.written(&self.clock);
        let author = object.as_ref().filter(|_| verb != "delete" && change.took_effect()).and_then(
            |object| {
                let not_before = written.not_before.map(|bound| bound.time);
                writer(change.earlier(before.as_ref()), object.json(), not_before)
            },
        );

        let subject = EventSubject {
            key: &change.key,
            object: object.as_ref().or(before.as_ref()),
            revision: (revision != 0).then_some(revision),
            time,
            time_bounds: [written.not_before, written.not_after].map(|end| end.map(|end| end.time)),
        };
        let mut event = subject.event(self.id(change, &subject), verb, author.clone());
        if let Some(wal_details) = change.wal_only_details() {
            let outcome = wal_details.request_outcome.to_string().replace(' ', "-");
            event.annotations.insert("etcdsnap/source", "WAL".to_owned());
            event.annotations.insert("etcdsnap/raft-index", wal_details.index.to_string());
            event.annotations.insert("etcdsnap/outcome", outcome);
        }
        if !change.took_effect() {
            event.response_status = json!({ "metadata": {} });
        }
        if verb == "delete" && object.is_some() && before.is_none() {
            event.annotations.insert("etcdsnap/verb-uncertain", "true".to_owned());
        }
        if change.is_uncommitted(self.committed) {
            event.annotations.insert("etcdsnap/uncommitted", "true".to_owned());
        }
        if change.missing_versions > 0 {
            event
                .annotations
                .insert("etcdsnap/missing-versions", change.missing_versions.to_string());
        }

        // The oldest version that is left may describe compacted ones in its metadata.
        let is_first = !change.has_earlier
            && change.record.kv.version != 1
            && change.missing_versions == 0
            && change.took_effect();
        let oldest_version = object.as_ref().filter(|_| is_first);
        let mut events = oldest_version.map_or_else(Vec::new, |object| {
            compacted_events(change, object, author.as_ref(), self.since)
        });

        let shown = object.filter(|_| !change.key.is_secret() || self.secrets);
        if let Some(mut object) = shown.filter(|_| verb != "delete") {
            if revision != 0 {
                object.set_resource_version(revision);
            }
            event.level = "RequestResponse";
            event.object = Some(RequestAndResponse(object.into_json()));
        }
        events.push(event);

        // The reader of the events does not see the job's findings, so each event carries the
        // warning.
        if self.is_damaged {
            for event in &mut events {
                event.annotations.insert("etcdsnap/input-damaged", "true".to_owned());
            }
        }
        (events, reason)
    }

    /// Returns an id that is the same in every backup with this change, so that programs can merge
    /// events from several backups. The id depends on the value, because two clusters can change
    /// the same key at the same revision. Their values differ, because objects contain random ids.
    fn id(&self, change: &Change<'_>, subject: &EventSubject<'_>) -> String {
        if change.record.kv.version == 1 && !subject.uid().is_empty() {
            return created_id(subject.uid());
        }
        let mut digest = Sha256::new();
        digest.update(change.revision().to_be_bytes());
        digest.update(change.record.key.revision.sub.max(0).to_be_bytes());
        if let Some(wal_details) = change.wal_only_details().filter(|_| change.revision() == 0) {
            digest.update(wal_details.index.to_be_bytes());
        }
        digest.update(change.record.kv.key);
        digest.update([0]);
        // A deletion has no value. Use the version before it, which compaction never removes
        // without the deletion.
        let record_with_value =
            if change.record.key.tombstone { change.before } else { Some(change.record) };
        digest.update(record_with_value.map_or(&[][..], |record| record.kv.value));
        uuid(&digest.finalize())
    }
}

/// Returns the id of the event that created an object.
fn created_id(uid: &str) -> String {
    uuid(&Sha256::digest(format!("create {uid}")))
}

/// The change that an event describes.
struct EventSubject<'e> {
    key: &'e ObjectKey<'e>,
    object: Option<&'e Object>,
    /// Revision of the change; `None` if unknown.
    revision: Option<i64>,
    /// Estimated time of the change.
    time: Time,
    /// The earliest and the latest possible time of the change.
    time_bounds: [Option<Time>; 2],
}

impl EventSubject<'_> {
    fn uid(&self) -> &str {
        let metadata = self.object.and_then(Object::metadata);
        metadata.and_then(|metadata| metadata.get("uid")?.as_str()).unwrap_or_default()
    }

    /// Builds an event of the level `Metadata`, which does not contain the object.
    fn event(&self, audit_id: String, verb: &'static str, author: Option<Author>) -> Event {
        let version = self.object.map_or("", Object::api_version);
        let version = match version.rsplit('/').next().unwrap_or_default() {
            // The core group only has `v1`.
            "" if self.key.group.is_empty() => "v1",
            version => version,
        };
        let author = author.unwrap_or_default();
        let revision = self.revision.map(|revision| revision.to_string());
        let object_ref = ObjectRef {
            resource: self.key.resource.to_owned(),
            namespace: self.key.namespace.to_owned(),
            name: self.key.name.to_owned(),
            uid: self.uid().to_owned(),
            api_group: self.key.group.to_owned(),
            api_version: version.to_owned(),
            resource_version: revision.clone().unwrap_or_default(),
            subresource: author.subresource,
        };

        let time = format!("{:.6}", self.time);
        let [not_before, not_after] =
            self.time_bounds.map(|end| end.map(|end| format!("{end:.3}")));
        let annotations = [
            ("etcdsnap/reconstructed", Some("true".to_owned())),
            ("etcdsnap/time-estimated", Some("true".to_owned())),
            ("etcdsnap/revision", revision),
            ("etcdsnap/not-before", not_before),
            ("etcdsnap/not-after", not_after),
        ];
        let code = if verb == "create" { 201 } else { 200 };
        Event {
            kind: "Event",
            api_version: "audit.k8s.io/v1",
            level: "Metadata",
            audit_id,
            stage: "ResponseComplete",
            request_uri: uri(&object_ref, verb),
            verb,
            user: json!({}),
            user_agent: author.manager,
            object_ref,
            response_status: json!({ "metadata": {}, "code": code }),
            object: None,
            request_received_timestamp: time.clone(),
            stage_timestamp: time,
            annotations: annotations
                .into_iter()
                .filter_map(|(name, value)| Some((name, value?)))
                .collect::<BTreeMap<_, _>>(),
        }
    }
}

/// Returns the events of compacted versions that the object's metadata still describes: its
/// creation, and the last change by each client except `last`, which wrote this version.
fn compacted_events(
    change: &Change<'_>,
    object: &Object,
    last: Option<&Author>,
    since: Option<Time>,
) -> Vec<Event> {
    let created =
        object.metadata().and_then(|metadata| metadata.get("creationTimestamp")?.as_str());
    let created = created.unwrap_or_default();
    let event = |time: &str, revision, id: &dyn Fn(&str) -> String, verb, author| {
        // API servers truncate times to seconds.
        let time = Time::parse(time)?;
        let latest = Some(time.plus(Duration::from_secs(1))).filter(|end| Some(*end) > since)?;
        let time_bounds = [Some(time), Some(latest)];
        let (key, object) = (&change.key, Some(object));
        let subject = EventSubject { key, object, revision, time, time_bounds };
        let mut event = subject.event(id(subject.uid()), verb, author);
        event.annotations.insert("etcdsnap/source", "metadata of a later version".to_owned());
        Some(event)
    };

    let mut others = writers_since(None, object.json());
    // An entry from the second of the creation may describe the creation or an update.
    others.retain(|author| Some(author) != last && !may_have_created(author, object.json()));
    let creator = creator(object.json(), change.record.kv.version);
    let revision = Some(change.record.kv.create_revision).filter(|revision| *revision != 0);
    let creation = event(created, revision, &created_id, "create", creator);
    let updates = others.into_iter().filter_map(|author| {
        let time = author.time.clone();
        let id = |uid: &str| uuid(&Sha256::digest(format!("{uid} {author:?}")));
        event(&time, None, &id, "update", Some(author.clone()))
    });
    creation.into_iter().chain(updates).collect()
}

/// Formats a digest as a UUID of version 8, which is for custom formats. Source: RFC 9562, 5.8.
fn uuid(digest: &[u8]) -> String {
    let mut bytes = [0; 16];
    bytes.iter_mut().zip(digest).for_each(|(byte, digest)| *byte = *digest);
    let number = u128::from_be_bytes(bytes);
    // Set the four bits of the version, and the two bits of the variant.
    let number = number & !(0xf << 76) | 0x8 << 76;
    let number = number & !(0x3 << 62) | 0x2 << 62;
    let hex = format!("{number:032x}");
    let part = |from, to| hex.get(from..to).unwrap_or_default();
    [part(0, 8), part(8, 12), part(12, 16), part(16, 20), part(20, 32)].join("-")
}

/// Returns whether a delete request wrote this version. Without the previous version, it is assumed
/// for an object that is being deleted, unless a client wrote the object after that request.
fn is_deletion(before: Option<&Object>, object: &Object) -> bool {
    if let Some(before) = before {
        return is_delete_request(before.json(), object.json());
    }
    let Some(deadline) = object.text_at("/metadata/deletionTimestamp") else { return false };
    let grace = object.json().pointer("/metadata/deletionGracePeriodSeconds");
    let grace = Duration::from_secs(grace.and_then(Value::as_u64).unwrap_or_default());
    let requested = Time::parse(deadline).map(|deadline| deadline.minus(grace));
    authors(None, object.json()).iter().all(|author| Time::parse(&author.time) <= requested)
}

/// Returns the path of the request. It contains the object's storage version, although the client
/// may have used another one.
fn uri(object: &ObjectRef, verb: &str) -> String {
    let mut uri = match object.api_group.as_str() {
        "" => format!("/api/{}", object.api_version),
        group => format!("/apis/{group}/{}", object.api_version),
    };
    if !object.namespace.is_empty() {
        uri += &format!("/namespaces/{}", object.namespace);
    }
    uri += &format!("/{}", object.resource);
    if verb != "create" {
        uri += &format!("/{}", object.name);
    }
    if !object.subresource.is_empty() {
        uri += &format!("/{}", object.subresource);
    }
    uri
}
