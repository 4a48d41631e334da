//! Applies to a backup the changes that a restore makes.

use crate::{
    base::ids::MemberId,
    formats::bolt::{Db, patch::Patched},
    formats::pb::{entry::Decoded, requestpb::AlarmAction},
    formats::wal::{Log, LoggedEntry},
    input::replay::{
        Error, Records,
        image::{DbContentChanges, compaction_meta_record, patch_with},
        kv::NewRecord,
    },
    keyspace::mvcc::KeySpace,
    keyspace::schema::{MetaRecords, RecordKey, Revision, Store, bucket, json, meta},
};

/// Creates the pages that turn `backup` into the db with which `log` began, at revision `start`.
pub(crate) fn patch_as_restored(
    backup: &Db<'_>,
    log: &Log<'_>,
    start: i64,
) -> Result<Patched, Error> {
    let restore_index = log.restored().unwrap_or_default();

    // A restore writes one entry for each member.
    let (mut members, mut conf) = (Records::new(), meta::ConfState::default());
    for logged in log.entries.iter().take_while(|logged| logged.entry.index <= restore_index) {
        let decoded = Decoded::from_entry(&logged.entry);
        if let Decoded::ConfChange(change) = decoded {
            members
                .push((MemberId(change.node_id()).to_string().into(), change.context().to_vec()));
            conf.voters.push(change.node_id());
        }
    }
    members.sort();
    members.dedup_by(|member, other| member.0 == other.0);

    let mut content = bump_changes(backup, start)?;
    content.meta.push((meta::CONSISTENT_INDEX, restore_index.to_be_bytes().to_vec()));
    let (old_meta, _) = MetaRecords::read(&Store::new(*backup))?;
    content.meta.extend(old_meta.term.map(|_| (meta::TERM, 1_u64.to_be_bytes().to_vec())));
    content
        .meta
        .extend(old_meta.conf_state.map(|_| (meta::CONF_STATE, json::conf_state(&conf).into())));
    content.buckets = vec![(bucket::MEMBERS, members), (bucket::MEMBERS_REMOVED, Records::new())];
    content.buckets.extend((!keeps_alarms(log)).then_some((bucket::ALARM, Records::new())));
    patch_with(backup, content)
}

/// Creates the pages that raise the revision of `db` to `revision`, and mark it as compacted.
pub(crate) fn patch_with_bumped_revision(db: &Db<'_>, revision: i64) -> Result<Patched, Error> {
    patch_with(db, bump_changes(db, revision)?)
}

/// Returns the changes that raise the revision of `db` to `main` and mark it as compacted. There
/// are none if the db has reached that revision.
fn bump_changes(db: &Db<'_>, main: i64) -> Result<DbContentChanges, Error> {
    if main <= KeySpace::open(&Store::new(*db))?.current_revision() {
        return Ok(DbContentChanges::default());
    }
    // The record is empty, like etcdutl's.
    let key = RecordKey { revision: Revision { main, sub: 0 }, tombstone: false };
    let written = vec![NewRecord { key, value: Vec::new() }];
    Ok(DbContentChanges {
        meta: vec![compaction_meta_record(main)],
        buckets: Vec::new(),
        new_key_records: written,
    })
}

/// Whether the alarms of the backup survived the restore: the log disarms one before it raises any.
/// Otherwise they count as cleared, because an alarm that is kept by mistake would refuse
/// acknowledged writes.
pub(crate) fn keeps_alarms(log: &Log<'_>) -> bool {
    let requests = log.entries.iter().filter_map(LoggedEntry::request);
    let mut actions = requests.filter_map(|request| Some(request.alarm?.action));
    actions.find(|action| *action != AlarmAction::Get as i32)
        == Some(AlarmAction::Deactivate as i32)
}
