//! Creates the database of the restored members, which is the same for all of them: with the new members, the end of
//! the new log, a raised revision if requested, and without what the options exclude.

use std::collections::BTreeMap;

use super::{Error, Plan, json::member_json, raft, rescue::without_auth};
use crate::{
    base::collections::CollectTree,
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

/// Number of revisions that must remain for the new cluster after raising the revision. They last thirty years at a
/// thousand writes per second.
const LEFT: i64 = 1_000_000_000_000;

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
pub(super) struct Edited<'a> {
    pub(super) new: NewDb<'a>,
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
/// This follows etcd's `v3_snapshot.go`: it replaces the members, creates the bucket `cluster` if it is missing, and
/// sets the consistent index and term to those of the new log. Everything else stays unless the options say
/// otherwise.
pub(super) fn edit<'a>(
    db: &Db<'a>,
    plan: &Plan,
    known_cut: Option<Cut<'a>>,
    progress: &dyn Progress,
) -> Result<Edited<'a>, Error> {
    let store = Store::new(*db);
    let space = KeySpace::open(&store)?;
    let rewrite = match known_cut {
        Some(cut) => Some(Rewrite::with_cut(*db, cut)?),
        None => rewrite(&store, &space, plan, progress)?,
    };
    let whole = Rewrite::new(*db);
    let current = rewrite.as_ref().unwrap_or(&whole);
    let cut = current.cut();
    let mut compact_revision =
        cut.and_then(Cut::compaction).map_or_else(|| space.compact_revision(), |mark| mark.main);
    // For an empty store, servers report revision 1 and `snapshot status` reports 0; this is the revision from which
    // to raise. etcdutl counts from the last record, but a compaction may have removed later ones.
    let source_revision = space.last_record().max(space.compact_revision());
    let mut revision = cut.map_or(source_revision, |cut| cut.revision().min(source_revision));

    let mut changed: BTreeMap<&str, Records> = BTreeMap::new();
    let mut records = current.records(bucket::META)?;
    let mut set = |key: &str, value: &[u8]| records.insert(key.into(), value.to_vec());
    set(meta::CONSISTENT_INDEX, &raft::last_index(&plan.cluster).to_be_bytes());
    set(meta::TERM, &raft::TERM.to_be_bytes());
    let mut raised = None;
    if plan.bump_revision > 0 {
        revision = self::raised(revision, plan.bump_revision)?;
        let key = Revision { main: revision, sub: 0 }.encode();
        set(meta::SCHEDULED_COMPACT, &key);
        if plan.drops_history() {
            set(meta::FINISHED_COMPACT, &key);
        }
        raised = Some(key);
        compact_revision = revision;
    }
    changed.insert(bucket::META, records);
    let members = plan.cluster.members.iter();
    changed.insert(
        bucket::MEMBERS,
        members
            .map(|member| (member.id.to_string().into(), member_json(member).into()))
            .collect_map(),
    );
    changed.insert(bucket::MEMBERS_REMOVED, Records::new());
    if store.bucket(bucket::CLUSTER)?.is_none() {
        changed.insert(bucket::CLUSTER, Records::new());
    }
    change_settings(&store, current, plan, &mut changed)?;
    let mut alarms_cleared = 0;
    if plan.contents.clear_alarms {
        alarms_cleared = current.records(bucket::ALARM)?.len() as u64;
        if alarms_cleared > 0 {
            changed.insert(bucket::ALARM, Records::new());
        }
    }

    // The record is empty, like etcdutl's.
    let new = match rewrite {
        Some(mut rewrite) => {
            changed.into_iter().for_each(|(name, records)| rewrite.replace(name, records));
            if let Some(key) = raised {
                rewrite.append(key.to_vec(), Vec::new());
            }
            NewDb::Rewritten(Box::new(rewrite.for_server()))
        }
        None => {
            let mut patch = Patch::new(db)?;
            if let Some(key) = raised {
                patch.append(bucket::KEY.as_bytes(), &key, &[])?;
            }
            for (name, records) in changed {
                patch.replace_bucket(name.as_bytes(), BucketOptions::default(), records)?;
            }
            NewDb::Patched(patch.finish()?)
        }
    };
    Ok(Edited { new, revision, source_revision, compact_revision, alarms_cleared })
}

/// Makes the changes to versions and authentication that `plan` asks for.
fn change_settings(
    store: &Store<'_>,
    current: &Rewrite<'_>,
    plan: &Plan,
    changed: &mut BTreeMap<&str, Records>,
) -> Result<(), Error> {
    let mut set = |name: &'static str, key: &str, value: Option<String>| -> Result<(), Error> {
        let records = changed.entry(name).or_insert(current.records(name)?);
        match value {
            Some(value) => records.insert(key.into(), value.into_bytes()),
            None => records.remove(key.as_bytes()),
        };
        Ok(())
    };
    let (mut settings, _) = meta::MetaRecords::read(store)?;
    if plan.contents.ends_downgrade() && settings.downgrade.take().is_some_and(|it| it.enabled) {
        // A server that cancels a downgrade leaves the same record.
        set(bucket::CLUSTER, meta::DOWNGRADE, Some(json::downgrade(&meta::Downgrade::default())))?;
    }
    if let Some(release) = plan.contents.for_etcd {
        release.check(store, &settings)?;
        release.lower(&mut settings);
        set(bucket::META, meta::STORAGE_VERSION, settings.storage_version)?;
        set(bucket::CLUSTER, meta::CLUSTER_VERSION, settings.cluster_version)?;
    }
    if plan.contents.disable_auth && auth::enabled(store)? {
        changed.insert(bucket::AUTH, without_auth(current.records(bucket::AUTH)?));
    }
    Ok(())
}

/// Raises the revision `latest` by `bump`.
pub(crate) fn raised(latest: i64, bump: u64) -> Result<i64, Error> {
    let raised = i64::try_from(bump).ok().and_then(|bump| latest.checked_add(bump));
    raised
        .filter(|raised| i64::MAX.saturating_sub(*raised) >= LEFT)
        .ok_or(Error::Bump { bump, latest })
}

/// Prepares a rewrite of the database if the options require one.
fn rewrite<'a>(
    store: &Store<'a>,
    space: &KeySpace<'a>,
    plan: &Plan,
    progress: &dyn Progress,
) -> Result<Option<Rewrite<'a>>, Error> {
    let contents = &plan.contents;
    if !plan.selects() && !plan.drops_history() {
        return Ok(contents.compact.then(|| Rewrite::new(*store.db())));
    }
    progress.begin("index", store.db().bytes_in_file());
    let revision = contents.revision.filter(|revision| *revision != 0);
    let part = Part {
        revision,
        keys: contents.keys.clone(),
        orphans: contents.orphans.unwrap_or(LeaseOrphans::Keep),
    };
    let cut =
        if plan.drops_history() { Cut::live } else { Cut::part }(store, space, &part, progress)?;
    if let Some(prefix) = cut.summary().barren_prefixes.first() {
        return Err(Error::KeepsNothing { prefix: prefix.clone(), revision: cut.revision() });
    }
    let orphans = &cut.summary().orphans;
    if revision.is_some() && contents.orphans.is_none() && !orphans.is_empty() {
        return Err(Error::Orphans { orphans: orphans.clone() });
    }
    Ok(Some(Rewrite::with_cut(*store.db(), cut)?))
}
