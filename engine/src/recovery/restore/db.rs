//! Creates the database of the restored members, which is the same for all of them: with the new
//! members, the end of the new log, a raised revision if requested, and without what the options
//! exclude.

use std::collections::BTreeMap;

use super::{Error, Plan, json::member_json, raft, rescue::without_auth};
use crate::{
    base::progress::Progress,
    formats::bolt::{
        Db,
        patch::{Patch, Patched},
        write::BucketOptions,
    },
    keyspace::mvcc::{Cut, KeySpace, LeaseOrphans, Part},
    keyspace::rewrite::{Records, Rewrite},
    keyspace::schema::{Revision, Store, auth, bucket, json, meta},
};

/// Number of revisions that must remain for the new cluster after raising the revision. They last
/// thirty years at a thousand writes per second.
const MIN_REMAINING_REVISIONS: i64 = 1_000_000_000_000;

/// The complete new content of each bucket that changes, by its name.
type ChangedBuckets = BTreeMap<&'static str, Records>;

/// How to create the new database.
#[derive(Debug)]
pub(super) enum NewDb<'a> {
    /// A copy of the old database with some changed pages.
    Patched(Patched),
    /// A completely rewritten database.
    Rewritten(Box<Rewrite<'a>>),
}

/// The new database and its revisions.
#[derive(Debug)]
pub(super) struct EditedDb<'a> {
    pub(super) new_db: NewDb<'a>,
    /// The latest revision, raised if requested.
    pub(super) revision: i64,
    /// The latest revision of the source.
    pub(super) source_revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub(super) compact_revision: i64,
    pub(super) alarms_cleared: u64,
}

/// Creates the database for the members of `plan` from `db`.
///
/// This follows etcd's `v3_snapshot.go`: it replaces the members, creates the bucket `cluster` if
/// it is missing, and sets the consistent index and term to those of the new log. Everything else
/// stays unless the options say otherwise.
pub(super) fn prepare_db<'a>(
    db: &Db<'a>,
    plan: &Plan,
    preselected_records: Option<Cut<'a>>,
    progress: &dyn Progress,
) -> Result<EditedDb<'a>, Error> {
    let store = Store::new(*db);
    let key_space = KeySpace::open(&store)?;
    let rewrite = match preselected_records {
        Some(cut) => Some(Rewrite::with_cut(*db, cut)?),
        None => prepare_rewrite(&store, &key_space, plan, progress)?,
    };
    let unchanged = Rewrite::new(*db);
    let kept_data = rewrite.as_ref().unwrap_or(&unchanged);
    let record_selection = kept_data.cut();

    let mut compact_revision = match record_selection.and_then(Cut::compaction) {
        Some(compaction) => compaction.main,
        None => key_space.compact_revision(),
    };
    let source_revision = key_space.revision_to_bump();
    let mut revision = record_selection
        .map_or(source_revision, |selection| selection.revision().min(source_revision));

    let mut meta_records = kept_data.records(bucket::META)?;
    let mut bumped_revision = None;
    if plan.bump_revision > 0 {
        revision = add_revision_bump(revision, plan.bump_revision)?;
        compact_revision = revision;
        bumped_revision = Some(Revision { main: revision, sub: 0 });
    }
    update_meta_records(&mut meta_records, plan, bumped_revision);

    let mut changed_buckets = ChangedBuckets::new();
    changed_buckets.insert(bucket::META, meta_records);
    changed_buckets.insert(bucket::MEMBERS, member_records(plan));
    changed_buckets.insert(bucket::MEMBERS_REMOVED, Records::new());
    if store.bucket(bucket::CLUSTER)?.is_none() {
        changed_buckets.insert(bucket::CLUSTER, Records::new());
    }
    change_versions_and_auth(&store, kept_data, plan, &mut changed_buckets)?;

    let mut alarms_cleared = 0;
    if plan.contents.clear_alarms {
        alarms_cleared = kept_data.records(bucket::ALARM)?.len() as u64;
        if alarms_cleared > 0 {
            changed_buckets.insert(bucket::ALARM, Records::new());
        }
    }

    let new_db = match rewrite {
        Some(rewrite) => rewritten_db(rewrite, changed_buckets, bumped_revision),
        None => patched_db(db, changed_buckets, bumped_revision)?,
    };
    Ok(EditedDb { new_db, revision, source_revision, compact_revision, alarms_cleared })
}

/// Sets the consistent index and the term to those of the new log, and marks a raised revision as
/// compacted. If the history is kept, that compaction is only scheduled, and etcd runs it.
fn update_meta_records(records: &mut Records, plan: &Plan, bumped_revision: Option<Revision>) {
    let mut set = |key: &str, value: &[u8]| records.insert(key.into(), value.to_vec());
    set(meta::CONSISTENT_INDEX, &raft::last_index(&plan.cluster).to_be_bytes());
    set(meta::TERM, &raft::TERM.to_be_bytes());

    if let Some(revision) = bumped_revision {
        set(meta::SCHEDULED_COMPACT, &revision.encode());
        let is_already_compacted = plan.drops_history();
        if is_already_compacted {
            set(meta::FINISHED_COMPACT, &revision.encode());
        }
    }
}

fn member_records(plan: &Plan) -> Records {
    plan.cluster
        .members
        .iter()
        .map(|member| (member.id.to_string().into(), member_json(member).into()))
        .collect::<BTreeMap<_, _>>()
}

/// Adds the changed buckets and the raised revision to a `rewrite` of the whole db.
fn rewritten_db(
    mut rewrite: Rewrite<'_>,
    changed_buckets: ChangedBuckets,
    bumped_revision: Option<Revision>,
) -> NewDb<'_> {
    for (name, records) in changed_buckets {
        rewrite.replace(name, records);
    }
    if let Some(revision) = bumped_revision {
        // An empty record raises the revision, as with etcdutl.
        rewrite.append(revision.encode().to_vec(), Vec::new());
    }
    NewDb::Rewritten(Box::new(rewrite.optimized_for_etcd_startup()))
}

/// Builds the patch that gives a copy of `db` the changed buckets and the raised revision.
fn patched_db<'a>(
    db: &Db<'a>,
    changed_buckets: ChangedBuckets,
    bumped_revision: Option<Revision>,
) -> Result<NewDb<'a>, Error> {
    let mut patch = Patch::new(db)?;
    if let Some(revision) = bumped_revision {
        // An empty record raises the revision, as with etcdutl.
        patch.append(bucket::KEY.as_bytes(), &revision.encode(), &[])?;
    }
    for (name, records) in changed_buckets {
        patch.replace_bucket(name.as_bytes(), BucketOptions::default(), records)?;
    }
    Ok(NewDb::Patched(patch.finish()?))
}

/// Adds to `changed_buckets` what the options ask for: a cancelled downgrade, the version marks of
/// an earlier release, and disabled authentication.
fn change_versions_and_auth(
    store: &Store<'_>,
    kept_data: &Rewrite<'_>,
    plan: &Plan,
    changed_buckets: &mut ChangedBuckets,
) -> Result<(), Error> {
    let mut set_or_remove =
        |name: &'static str, key: &str, value: Option<String>| -> Result<(), Error> {
            let records = changed_buckets.entry(name).or_insert(kept_data.records(name)?);
            match value {
                Some(value) => records.insert(key.into(), value.into_bytes()),
                None => records.remove(key.as_bytes()),
            };
            Ok(())
        };

    let (mut settings, _) = meta::MetaRecords::read(store)?;
    if plan.contents.ends_downgrade()
        && settings.downgrade.take().is_some_and(|downgrade| downgrade.enabled)
    {
        // A server that cancels a downgrade leaves the same record.
        let cancelled_downgrade = json::downgrade(&meta::Downgrade::default());
        set_or_remove(bucket::CLUSTER, meta::DOWNGRADE, Some(cancelled_downgrade))?;
    }

    if let Some(release) = plan.contents.for_etcd {
        release.refuse_unsupported_data(store, &settings)?;
        release.lower_versions(&mut settings);
        set_or_remove(bucket::META, meta::STORAGE_VERSION, settings.storage_version)?;
        set_or_remove(bucket::CLUSTER, meta::CLUSTER_VERSION, settings.cluster_version)?;
    }

    if plan.contents.disable_auth && auth::enabled(store)? {
        changed_buckets.insert(bucket::AUTH, without_auth(kept_data.records(bucket::AUTH)?));
    }
    Ok(())
}

/// Raises the revision `latest` by `bump`. Fails if too few revisions would remain for new writes.
pub(crate) fn add_revision_bump(latest: i64, bump: u64) -> Result<i64, Error> {
    let raised = i64::try_from(bump).ok().and_then(|bump| latest.checked_add(bump));
    raised
        .filter(|raised| i64::MAX.saturating_sub(*raised) >= MIN_REMAINING_REVISIONS)
        .ok_or(Error::Bump { bump, latest })
}

/// Prepares a rewrite of the database if the options require one.
fn prepare_rewrite<'a>(
    store: &Store<'a>,
    key_space: &KeySpace<'a>,
    plan: &Plan,
    progress: &dyn Progress,
) -> Result<Option<Rewrite<'a>>, Error> {
    let contents = &plan.contents;
    if !plan.filters_keys_or_revisions() && !plan.drops_history() {
        return Ok(contents.compact.then(|| Rewrite::new(*store.db())));
    }

    progress.begin("index", store.db().bytes_in_file());
    const LATEST_REVISION: i64 = 0;
    let past_revision = contents.revision.filter(|revision| *revision != LATEST_REVISION);
    let selection = Part {
        revision: past_revision,
        keys: contents.keys.clone(),
        orphans: contents.orphans.unwrap_or(LeaseOrphans::Keep),
    };
    let kept_records = if plan.drops_history() {
        Cut::keeping_live_records(store, key_space, &selection, progress)?
    } else {
        Cut::part(store, key_space, &selection, progress)?
    };

    let empty_prefixes = &kept_records.summary().barren_prefixes;
    if let Some(prefix) = empty_prefixes.first() {
        return Err(Error::KeepsNothing {
            prefix: prefix.clone(),
            revision: kept_records.revision(),
        });
    }

    let keys_with_missing_lease = &kept_records.summary().orphans;
    let needs_lease_policy = past_revision.is_some() && contents.orphans.is_none();
    if needs_lease_policy && !keys_with_missing_lease.is_empty() {
        return Err(Error::Orphans { orphans: keys_with_missing_lease.clone() });
    }

    Ok(Some(Rewrite::with_cut(*store.db(), kept_records)?))
}
