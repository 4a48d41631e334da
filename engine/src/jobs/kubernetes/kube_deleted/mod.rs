//! Finds deleted Kubernetes objects that the files still contain.
//!
//! `search` looks for them in the history of the database, in WAL entries whose revisions are
//! compacted, and on pages that the database no longer uses. `lives` collects the results by key,
//! and `settle` merges those that belong to the same object. `show` selects and decodes the
//! objects, and `termination` finds the ones that were lost with a namespace. `interrupted`
//! distinguishes Pods that had finished from those that were stopped by their deletion. Without a
//! usable db, `wal_only` runs the same search on the WAL alone.
//!
//! Start reading at [`deleted`].

mod interrupted;
mod lives;
mod search;
mod settle;
mod show;
mod termination;
mod wal_only;

use std::{collections::BTreeMap, path::Path};

use serde::Serialize;

pub use lives::FoundIn;
pub use termination::Termination;

use super::{
    kube::{Caveats, Claim, Head, Options as Objects, add_reclaim_policies},
    kube_read::configuration,
    kube_store::{Store, ask_checked_store},
    kube_wanted::WantedObjects,
};
use crate::{
    base::{progress::Progress, time::Time},
    error::Error,
    input::clock::{Bounds, Clock},
    input::wal_changes::WalChanges,
    jobs::{
        Answered, Long, Sink,
        at::{Reach, Since},
        reading::without_db::may_blame_db,
    },
    kubernetes::kube::{Object, PREFIX},
};
use search::{Search, Sources};

/// Selects the deleted objects to return.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read. With a revision, only objects that were deleted up to it are
    /// returned.
    pub objects: Objects,
    /// `TYPE`, `TYPE/NAME` or `TYPE NAME`, as for kubectl. `all` selects every resource. Without
    /// arguments, Events are left out, because they expire all the time.
    pub arguments: Vec<String>,
    /// Limits the result to the objects in this namespace, and the namespace itself.
    pub namespace: Option<String>,
    /// Whether to prepare the objects for `kubectl apply`. This removes fields that it would
    /// reject, and keeps only the newest object with each name. Objects that exist again, and
    /// finished Jobs and Pods, are returned only if `arguments` name them. If `arguments` name no
    /// type, objects that the cluster recreates by itself are left out, and a deleted namespace is
    /// as it was when its deletion began.
    pub clean: bool,
    /// Limits the result to the deletions that may have been written at this time or later. A
    /// continuous archive is then read from the nearest base snapshot.
    pub since: Option<Time>,
    /// Whether the answer says which entries and revisions it covers. The WAL is always searched.
    pub past: bool,
}

/// An object that was deleted.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Deleted {
    /// The resource, such as `deployments.apps`.
    pub resource: String,
    /// The kind as kubectl prints it before names, such as `deployment.apps`.
    #[serde(skip)]
    pub kind: String,
    /// The namespace; empty for a cluster-scoped object.
    pub namespace: String,
    /// The name.
    pub name: String,
    /// The uid, if the object can be read.
    pub uid: Option<String>,
    /// Where the object was found; `None` if only its name is left.
    pub found_in: Option<FoundIn>,
    /// Revision of the version that was found. It can be unknown for a version from the log.
    pub revision: Option<i64>,
    /// Whether the object had a newer version, which was not found.
    pub outdated: bool,
    /// Revision of the deletion, if it is known.
    pub deleted_revision: Option<i64>,
    /// When the object was deleted.
    #[serde(flatten)]
    pub deleted: Bounds,
    /// Raft index of the log entry that deleted the object, if it is known.
    pub raft_index: Option<u64>,
    /// Whether the deletion is not known to be committed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uncommitted: bool,
    /// Whether the files do not prove that the deletion was applied. This only happens without a
    /// usable db.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unverified: bool,
    /// Whether a new object has this name.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub exists_again: bool,
    /// The reason why the object cannot be read although it was found.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The object; `None` for a Secret that [`Summary::secrets_left_out`] counts.
    #[serde(skip)]
    pub object: Option<Object>,
}

/// Totals that are available after the last object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Summary {
    /// Number of objects that were passed to the sink.
    pub objects: u64,
    /// Number of these objects of which only the name is left.
    pub lost: u64,
    /// Reasons why objects cannot be read although they were found, each with the number of
    /// objects.
    pub unreadable: BTreeMap<String, u64>,
    /// Requested names that no deleted object has.
    pub missing: Vec<Missing>,
    /// Number of the returned objects that exist again.
    pub existing: u64,
    /// Number of objects that are left out because they exist again.
    pub existing_left_out: u64,
    /// Number of objects that are left out because the cluster recreates them.
    pub remade_left_out: u64,
    /// Number of Secrets and similar objects that are returned without their content, by resource.
    /// See [`Objects::show_secrets`].
    #[serde(skip)]
    pub secrets_left_out: BTreeMap<String, u64>,
    /// Whether the objects include custom resources and their definition. `kubectl apply` must then
    /// run twice, because it looks up all kinds first.
    pub has_definitions: bool,
    /// Whether Events are left out.
    pub events_left_out: bool,
    /// Objects that were deleted up to this revision are left out, because there are too many.
    pub left_out_to: Option<i64>,
    /// With [`Options::clean`], the returned claims whose volume is not among the returned objects.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<Claim>,
    /// With [`Options::clean`], what does not come back as it was.
    #[serde(flatten)]
    pub caveats: Caveats,
    /// The last deletion of each namespace, unless the arguments name a type.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub terminations: Vec<Termination>,
}

/// A name that no deleted object has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Missing {
    /// The name, such as `deployments.apps/web`.
    pub name: String,
    /// Whether the object still exists.
    pub exists: bool,
}

/// Finds deleted objects. Calls `begin` to create a sink, and `render` to convert each object for
/// it. A namespace comes before its objects, and a custom resource definition before its custom
/// resources, so that `kubectl apply` can create them in this order.
///
/// If the db of a member is missing, empty or damaged, only its WAL is searched. A finding in the
/// state of the answer says so, and [`Head::revision`] is 0.
///
/// # Errors
/// If an argument is invalid, the input has no Kubernetes objects or cannot be read, a page or
/// record is damaged, the revision is compacted or in the future, or the sink fails. With
/// [`Options::clean`], also if the SHA-256 of a snapshot fails.
pub fn deleted<T: Send, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Deleted) -> T + Sync,
    begin: impl Fn(&Head) -> S,
) -> Result<Answered<Long<Summary, S>>, Error> {
    let objects = options.objects.at_moment(path, Reach::Db, progress)?;
    let options = &Options { objects, ..options.clone() };
    let encryption_config = options.objects.encryption_config.as_deref();
    let configuration = encryption_config.map(configuration).transpose()?;
    let wanted = WantedObjects {
        arguments: if options.names_type() { options.arguments.clone() } else { Vec::new() },
        namespace: options.namespace.clone(),
        by_default: |_| true,
    };
    let reports_coverage = options.past || options.objects.reading.salvage;
    let reading = wanted
        .reading_options(&options.objects, options.since)
        .searching_wal_history_if(reports_coverage);

    let list = |store: &Store<'_>, sources: Sources<'_>, since: Option<(&Clock, i64)>| {
        if options.clean {
            // A deleted namespace does not show which cluster is meant.
            sources.layout.of_one_cluster(None)?;
        }
        let Store { input, space, view, layout } = *store;
        let (mut prefixes, mut prefixes_in_use) =
            (sources.layout.prefixes.clone(), sources.layout.prefixes_in_use());
        if prefixes_in_use.is_empty() {
            // All objects may have been deleted, so search below the default prefix.
            prefixes.add(PREFIX);
            prefixes_in_use.push(options.objects.prefix.as_deref().unwrap_or(PREFIX).to_owned());
        }
        let search = Search {
            input,
            space,
            view,
            layout,
            wal: sources.wal,
            has_db: sources.has_db,
            prefixes: &prefixes,
            configuration: configuration.as_ref(),
            includes_events: !options.arguments.is_empty(),
            progress,
        };
        let objects = search.run()?;
        if objects.ended.is_empty() && sources.has_db {
            store.require_objects()?;
        }

        let revision = if sources.has_db { view.revision() } else { 0 };
        let (mut sink, no_clock) =
            (begin(&Head { revision, prefixes: prefixes_in_use }), Clock::default());
        let since = since.unwrap_or((&no_clock, 0));
        let mut summary = show::show(&search, &objects, options, since, &render, &mut sink)?;
        add_reclaim_policies(store, &mut summary.claims, configuration.as_ref(), progress)?;
        Ok(Long { head: summary, sink })
    };

    let answered =
        ask_checked_store(path, (&options.objects, &reading), options.clean, progress, |store| {
            let wal = WalChanges::read_and_cache_extent(store.input, progress)?;
            if store.input.is_wal_only() {
                let found = wal_only::with_sources(&wal, options, |it| list(store, it, None))?;
                return Ok((found, Since::default()));
            }
            let clock = Clock::read(store.input, progress)?;
            let since = Since::of(options.since, store.input, store.space, &clock);
            let sources = Sources { wal: &wal, layout: store.layout, has_db: true };
            Ok((list(store, sources, Some((&clock, since.first)))?, since))
        });

    // If the db may have caused a failure, try again with the WAL alone.
    match answered {
        Err(error) if may_blame_db(&error) && options.objects.revision == 0 => {
            let list = |store: &Store<'_>, sources: Sources<'_>| list(store, sources, None);
            wal_only::ask_wal(path, (options, &reading), error, progress, list)
        }
        answered => answered.map(Since::add_to_state),
    }
}
