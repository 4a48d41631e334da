//! Reads the facts of the backups on a shelf.

use super::{Bombs, Item, Role};
use crate::{
    base::ids::MemberId,
    base::progress::{Progress, Silent},
    base::time::Time,
    error::Error,
    input::archive::is_local,
    input::in_place::StreamingScanNeeds,
    input::member::{self},
    input::timelines::BackupFacts,
    jobs::{Input, ask_without_decompressing},
};

/// A larger file is not unpacked only to learn its cluster.
const MAX_UNPACKED_FILE_BYTES: u64 = 32 << 20;

/// Describes each of the `items` by its manifest, its name, or its db if that opens quickly. After
/// a few decompression bombs, no more files are unpacked. After an interruption, the result lacks
/// the last items.
pub(in crate::jobs) fn describe_items<'i>(
    items: impl Iterator<Item = &'i Item>,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Vec<BackupFacts> {
    let mut bombs = Bombs::default();
    let items = items.take_while(|_| !progress.interrupted());
    items.map(|item| describe_item(item, reading, &mut bombs)).collect()
}

/// Returns the positions of `backups`, from the oldest to the newest. If a copy has given two files
/// the same time, their revisions decide.
pub(in crate::jobs) fn oldest_first(backups: &[BackupFacts]) -> Vec<usize> {
    let mut positions = Vec::from_iter(0..backups.len());
    positions.sort_by_key(|position| {
        let backup = &backups[*position];
        (backup.time.map(Time::whole), backup.revision.unwrap_or(i64::MAX))
    });
    positions
}

/// Describes `item` by its manifest, or else by its db if that opens quickly, or else by its name.
/// `bombs` counts the decompression bombs in this folder. Each wastes time, so no more dbs are
/// opened once there have been too many.
fn describe_item(item: &Item, reading: &member::Options, bombs: &mut Bombs) -> BackupFacts {
    let path = &item.file.path;
    let mut facts = facts_of_name(item);
    let manifest = ask_without_decompressing(path, reading, &Silent, |_, manifest, _| {
        Ok(Some(manifest.clone()))
    });
    if let Ok(Some(manifest)) = manifest {
        facts.add_manifest(&manifest.answer);
        return facts;
    }

    let opens_quickly = item.role == Role::Backup
        && !bombs.are_too_many()
        && is_local(path)
        && (item.file.bytes <= MAX_UNPACKED_FILE_BYTES
            || BackupFacts::can_be_mapped(path, reading));
    if opens_quickly {
        match read_item(item, reading, &Silent) {
            Ok(with_db) => return with_db,
            Err(error) => bombs.count(&error),
        }
    }
    facts
}

/// Opens `item`, which may mean unpacking it, and describes it by its db.
pub(in crate::jobs) fn read_item(
    item: &Item,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<BackupFacts, Error> {
    let reading = item.reading(reading).leaving_db_compressed(StreamingScanNeeds::default());
    let input = Input::open(&item.file.path, &reading, progress)?;
    let mut facts = facts_of_name(item);
    facts.add_db(input.file_db()?)?;
    facts.wal_owner = input.wal().and_then(|wal| wal.metadata?.node_id).map(MemberId);
    input.check()?;
    Ok(facts)
}

/// Describes the backup `item` by its name, size and file time, without opening it.
fn facts_of_name(item: &Item) -> BackupFacts {
    BackupFacts {
        path_pattern: item.shape.clone(),
        bytes: item.file.bytes,
        time: Some(item.time()),
        ..BackupFacts::from_name(&item.file.path)
    }
}
