//! Gives records of a db other values before its log is applied. The file does not change.

use super::Error;
use crate::{
    base::{limits::Limits, source::Source},
    keyspace::schema::{MetaRecords, Store, bucket, members::members, meta::ConfState},
    keyspace::snapshot::Image,
};

/// Keys in the bucket `key`, each with a new value of the same length.
pub(crate) type Values = Vec<(Vec<u8>, Vec<u8>)>;

/// Returns `db` with these values. Skips a record that it lacks, or that has another length.
pub(super) fn with_values(db: Source, values: &Values) -> Result<Source, Error> {
    if values.is_empty() {
        return Ok(db);
    }
    let mut writes = Vec::new();
    let store = Store::new(Image::of_member(db.bytes()).db(Limits::default())?);
    if let Some(records) = store.bucket(bucket::KEY)? {
        for (key, new) in values {
            let old = records.get(key)?.filter(|old| old.len() == new.len());
            let offset =
                old.and_then(|old| old.as_ptr().addr().checked_sub(db.bytes().as_ptr().addr()));
            writes.extend(offset.map(|offset| (offset as u64, new.as_slice())));
        }
    }
    let len = db.len() as u64;
    db.overlaid(len, &writes).map_err(Error::Apply)
}

/// The settings of `db` with raft's configuration. etcd 3.4 stores that only in snapfiles, but the db lists the same members.
pub(super) fn with_conf(meta: &MetaRecords, db: &Source) -> MetaRecords {
    let listed = || {
        let store = Store::new(Image::of_member(db.bytes()).db(Limits::default()).ok()?);
        let members = members(&store).ok()?.records;
        let ids = |is_learner: bool| {
            members.iter().filter(|one| one.is_learner == is_learner).map(|one| one.id.0).collect()
        };
        Some(ConfState { voters: ids(false), learners: ids(true), ..ConfState::default() })
    };
    MetaRecords { conf_state: meta.conf_state.clone().or_else(listed), ..meta.clone() }
}
