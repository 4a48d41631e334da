//! Compares the records of a db with the requests that wrote them, without rebuilding the db.

use std::collections::BTreeSet;

use crate::{
    base::progress::Progress,
    error::Error,
    input::wal_changes::{WalChanges, WriteKind},
    keyspace::mvcc::{KeySpace, Record, log},
};

/// Returns the keys with a record in `space` that is no write of the request that has created its
/// revision. `wal` must have all entries since the first.
pub(super) fn keys_differing_from_wal(
    space: &KeySpace<'_>,
    wal: &WalChanges<'_>,
    progress: &dyn Progress,
) -> Result<BTreeSet<Vec<u8>>, Error> {
    let revision_at = |position| Some((wal.committed_revision(position)?, position));
    let positions = Vec::from_iter((0..wal.len()).filter_map(revision_at));
    let request_of =
        |revision| wal.get(positions[positions.binary_search_by_key(&revision, |it| it.0).ok()?].1);

    let mut all_keys = BTreeSet::new();
    log::changes(
        space,
        &log::Span::default(),
        progress,
        |records| {
            let (mut last, mut keys) = (None, Vec::new());
            for record in records {
                let Record { key, kv } = record?;
                let revision = key.revision.main;
                last.take_if(|(known, _)| *known != revision);
                let (_, request) = last.get_or_insert_with(|| (revision, request_of(revision)));
                // The sub revision is usually the index of the write, so the search starts there.
                let writes = request.as_ref().map_or(&[][..], |request| &request.writes);
                let place = usize::try_from(key.revision.sub).unwrap_or_default();
                let (earlier, later) = writes.split_at(place.min(writes.len()));
                let mut writes = later.iter().chain(earlier);
                let is_written = writes.any(|write| match write.kind {
                    WriteKind::Put => {
                        !key.tombstone && (write.key, write.value) == (kv.key, Some(kv.value))
                    }
                    _ => key.tombstone,
                });
                if !is_written {
                    keys.push(kv.key.to_vec());
                }
            }
            Ok(keys)
        },
        |keys| {
            all_keys.extend(keys);
            Ok::<_, Error>(())
        },
    )?;
    Ok(all_keys)
}
