//! Writes the new db from a compressed snapshot that was not unpacked, and reads it back.

use std::{fs::File, io, path::Path};

use super::writer::DataDirWriter;
use crate::{
    base::parallel,
    base::{limits::Limits, source::Source, staging::IoError},
    error::Error,
    formats::bolt::{Db, Item, check::used_pages},
    input::in_place::StillCompressedDb,
    jobs::{reading::input::archive_error_at, writing::restore_error},
    keyspace::mvcc::{self, Record, ValueEncoding, abridged::Value},
    keyspace::rewrite::LeafPageFiller,
    keyspace::schema::{Store, bucket},
    recovery::restore::{Prepared, UnverifiedRestoreFiles},
};

impl DataDirWriter<'_> {
    /// Writes and syncs the first db of `unfinished_files`. The values are decompressed into it,
    /// unless the scan of the snapshot has already written them to the right places.
    pub(super) fn write_from_compressed(
        &self,
        compressed_snapshot: &StillCompressedDb,
        contents: &Prepared<'_>,
        unfinished_files: &mut UnverifiedRestoreFiles,
    ) -> Result<(), Error> {
        let Self { input, progress, .. } = *self;
        let values = input.values();
        let reuses_scan_output = unfinished_files.reuses_prewritten_file;

        let remaining_work = contents
            .write_all_but_key_leaves(
                unfinished_files,
                &|record| values.record_with_value(record),
                progress,
            )
            .map_err(restore_error)?;
        let Some((leaf_layout, db_file, db_path)) = remaining_work else { return Ok(()) };
        let write_error = |error| IoError::at("write", db_path)(error);

        let prewritten = compressed_snapshot.prewritten_leaves.as_ref();
        let are_values_in_place = reuses_scan_output
            && prewritten.is_some_and(|prewritten| prewritten.matches_layout(&leaf_layout));
        if !are_values_in_place {
            let Some(value_writer) = LeafPageFiller::new(&leaf_layout, db_file) else {
                let message =
                    "the records overlap in the output file, or there are too many records";
                return Err(write_error(io::Error::other(message)).into());
            };
            compressed_snapshot
                .copy_records_into(&value_writer, progress)
                .map_err(archive_error_at(&input.located().path))?;
            value_writer.finish().map_err(write_error)?;
        }

        // These are the records that the snapshot never had, such as that of a revision bump.
        leaf_layout.write_added_records(db_file).map_err(write_error)?;
        drop(leaf_layout);

        self.read_back_while_syncing(db_file, db_path, || {
            if let Some(prewritten) = prewritten {
                prewritten.wait_until_synced()?;
            }
            db_file.sync_all()
        })
    }

    /// Checks the written db against the source, while `sync` runs on another thread.
    fn read_back_while_syncing(
        &self,
        db_file: &File,
        db_path: &Path,
        sync: impl FnOnce() -> io::Result<()> + Send,
    ) -> Result<(), Error> {
        let source_db = self.input.db()?;
        // A network share changes the times of the file during the sync.
        let written_file =
            Source::open_file(db_file, db_path, self.options.reading.access)?.private();

        let (is_intact, sync_result) = std::thread::scope(|scope| {
            let sync_thread = scope.spawn(sync);
            let is_intact = self.is_written_db_intact(written_file.bytes(), &source_db);
            let sync_result =
                sync_thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            (is_intact, sync_result)
        });
        sync_result.map_err(IoError::at("write", db_path))?;
        written_file.check()?;

        if !is_intact? {
            let message =
                "the data read back differs from what was written, so the disk cannot be trusted";
            return Err(IoError::at("write", db_path)(io::Error::other(message)).into());
        }
        Ok(())
    }

    /// Whether the db in `bytes` has an intact page tree, and only records that match `source_db`.
    fn is_written_db_intact(&self, bytes: &[u8], source_db: &Db<'_>) -> Result<bool, Error> {
        let Ok(written_db) = Db::from_bytes(bytes, Limits::default()) else { return Ok(false) };

        let (used, record_check) = parallel::join(
            || used_pages(&written_db, self.progress),
            || records_match_source(&written_db, source_db),
        );

        let are_pages_intact = used?.is_some();
        Ok(are_pages_intact && matches!(record_check, Ok(true)))
    }
}

/// Whether each record of `written_db`, except that of a revision bump, matches one of `source_db`.
/// Both are sorted by revision, so one pass over each is enough.
fn records_match_source(written_db: &Db<'_>, source_db: &Db<'_>) -> Result<bool, mvcc::Error> {
    let source_bucket = Store::new(*source_db).bucket(bucket::KEY)?;
    let written_bucket = Store::new(*written_db).bucket(bucket::KEY)?;
    let mut originals = source_bucket.into_iter().flat_map(|bucket| bucket.items());

    for leaf in written_bucket.into_iter().flat_map(|bucket| bucket.leaves()) {
        let leaf = leaf?;
        leaf.prefetch();

        for written in leaf.items() {
            let written = written?;
            let is_revision_bump = written.value.is_empty();
            if is_revision_bump {
                continue;
            }

            let found = originals.find(|original| match original {
                Ok(original) => original.key == written.key,
                Err(_read_error) => true,
            });
            let Some(original) = found.transpose()? else { return Ok(false) };
            if !matches_original_record(&written, &original)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Whether both records have the same key and value. Of a value that is still compressed, only the
/// length can be compared.
fn matches_original_record(written: &Item<'_>, original: &Item<'_>) -> Result<bool, mvcc::Error> {
    let written = Record::decode(written)?.kv;
    let original = Record::decode(original)?.kv;

    let value_matches = match ValueEncoding::Locator.decode(original.value) {
        Value::Bytes(value) => value == written.value,
        Value::Located(locator) => locator.len_bytes() == written.value.len(),
    };
    Ok(value_matches && original.key == written.key)
}
