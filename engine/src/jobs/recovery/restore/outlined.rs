//! Writes the new db from a compressed snapshot that was not unpacked, and reads it back.

use std::{io, path::Path};

use super::running::Restoring;
use crate::{
    base::parallel,
    base::{limits::Limits, source::Source, staging::IoError},
    error::Error,
    formats::bolt::{Db, check::used_pages},
    input::in_place::Outline,
    jobs::{reading::input::of_archive, writing::restore_error},
    keyspace::mvcc::{self, Record, ValueForm, abridged::Value},
    keyspace::rewrite::Filling,
    keyspace::schema::{Store, bucket},
    recovery::restore::{Draft, Prepared},
};

impl Restoring<'_> {
    /// Writes and syncs the first db of `draft`.
    pub(super) fn write_outlined(
        &self,
        outline: &Outline,
        prepared: &Prepared<'_, '_>,
        draft: &mut Draft,
    ) -> Result<(), Error> {
        let (values, progress) = (self.input.values(), self.progress);
        let has_adopted = draft.has_adopted;
        let begun = prepared.write_around(draft, &|record| values.complete(record), progress);
        let Some((layout, file, path)) = begun.map_err(restore_error)? else { return Ok(()) };
        let failed = |error| IoError::at("write", path)(error);
        if !outline.ahead.as_ref().is_some_and(|ahead| has_adopted && ahead.has(&layout)) {
            let filling = Filling::new(&layout, file).ok_or_else(|| {
                failed(io::Error::other(
                    "the records overlap in the output file, or there are too many records",
                ))
            })?;
            outline.fill(&filling, progress).map_err(of_archive(&self.input.located().path))?;
            filling.finish().map_err(failed)?;
        }
        layout.write_own(file).map_err(failed)?;
        drop(layout);
        self.read_back(path, || {
            outline.ahead.iter().try_for_each(|ahead| ahead.wait())?;
            file.sync_all()
        })
    }

    /// Checks the pages of the new db and compares its records with the outline, during its `sync`.
    fn read_back(
        &self,
        path: &Path,
        sync: impl FnOnce() -> io::Result<()> + Send,
    ) -> Result<(), Error> {
        let (old, source) = (self.input.db()?, Source::open(path, self.options.reading.access)?);
        let (is_sound, synced) = std::thread::scope(|scope| {
            let sync = scope.spawn(sync);
            let is_sound =
                Db::from_bytes(source.bytes(), Limits::default()).map_or(Ok(false), |new| {
                    let (used, is_part) = parallel::join(
                        || used_pages(&new, self.progress),
                        || is_part_of(&new, &old),
                    );
                    used.map(|used| used.is_some() && matches!(is_part, Ok(true)))
                });
            (is_sound, sync.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        synced.map_err(IoError::at("write", path))?;
        source.check()?;
        let differs =
            "the data read back differs from what was written, so the disk cannot be trusted";
        match is_sound? {
            true => Ok(()),
            false => Err(IoError::at("write", path)(io::Error::other(differs)).into()),
        }
    }
}

/// Whether the outline `old` has each record of `new` at the same revision, with the same key and length of the value.
fn is_part_of(new: &Db<'_>, old: &Db<'_>) -> Result<bool, mvcc::Error> {
    let [originals, records] = [old, new].map(|db| Store::new(*db).bucket(bucket::KEY));
    let mut originals = originals?.into_iter().flat_map(|bucket| bucket.items());
    for leaf in records?.into_iter().flat_map(|bucket| bucket.leaves()) {
        for item in leaf.inspect(|leaf| leaf.prefetch())?.items() {
            let item = item?;
            // The record of a raised revision is new.
            if item.value.is_empty() {
                continue;
            }
            let original = originals.find(|it| !it.as_ref().is_ok_and(|it| it.key != item.key));
            let Some(original) = original.transpose()? else { return Ok(false) };
            let (kv, original) = (Record::decode(&item)?.kv, Record::decode(&original)?.kv);
            let has_value = match ValueForm::Locator.value(original.value) {
                Value::Bytes(added) => added == kv.value,
                Value::Located(it) => it.len_bytes() == kv.value.len(),
            };
            if !has_value || original.key != kv.key {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
