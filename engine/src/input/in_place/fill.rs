//! Copies the records of a compressed snapshot to the db of a restore.
//!
//! Only the outline shows which records stay, and in which order. But the usual restore keeps the
//! live ones, and the index lists these. So the first pass copies them to [`PrewrittenLeaves`], and
//! a second one is only needed if the outline gives another layout.

use std::{
    fs::File,
    io,
    path::Path,
    sync::{Mutex, PoisonError},
    thread::{self, JoinHandle},
};

use super::StillCompressedDb;
use crate::{
    base::{
        os,
        progress::Progress,
        staging::{Filesystem, Space},
    },
    input::{archive, container::Container},
    keyspace::rewrite::{Layout, LeafPageFiller},
};

/// An unnamed file with the leaves that the index has predicted.
#[derive(Debug)]
pub(crate) struct PrewrittenLeaves {
    pub file: File,
    /// The fingerprint of the predicted layout.
    fingerprint: u64,
    /// The sync is slow, so it runs while the job builds and verifies the outline.
    sync: Mutex<Option<JoinHandle<io::Result<()>>>>,
}

impl PrewrittenLeaves {
    /// Runs `pass`, and lets it fill a file in `directory`. Without a predicted layout, free space,
    /// or support for unnamed files, `pass` runs without a filler.
    pub(super) fn fill_during<T, E: From<io::Error>>(
        container: &Container,
        page_size: u32,
        directory: Option<&Path>,
        pass: impl FnOnce(Option<&LeafPageFiller<'_>>) -> Result<T, E>,
    ) -> Result<(T, Option<Self>), E> {
        if let Some(directory) = directory
            && let Some(live) = container.live_records()?
            && let Some(layout) = Layout::predict(page_size, live)
            && has_room(directory, layout.size_bytes)
            && let Ok(file) = os::unnamed_file(directory)
            && let Some(filler) = LeafPageFiller::new(&layout, &file)
        {
            let result = pass(Some(&filler))?;
            let written = filler.finish().and_then(|()| file.try_clone());
            let sync = Mutex::new(Some(thread::Builder::new().spawn(|| written?.sync_data())?));
            return Ok((result, Some(Self { file, fingerprint: layout.fingerprint(), sync })));
        }
        Ok((pass(None)?, None))
    }

    /// Whether the file has all that `layout` takes from the snapshot, unless
    /// [`PrewrittenLeaves::wait_until_synced`] fails.
    pub fn matches_layout(&self, layout: &Layout) -> bool {
        self.fingerprint == layout.fingerprint()
    }

    /// Waits until the disk has the leaves.
    ///
    /// # Errors
    /// If a write or the sync has failed. The system reports that only once, so a later sync would
    /// succeed.
    pub fn wait_until_synced(&self) -> io::Result<()> {
        let sync = self.sync.lock().unwrap_or_else(PoisonError::into_inner).take();
        sync.map_or(Ok(()), |it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }
}

/// Whether the file system of `directory` has space for a db of this many `bytes`.
fn has_room(directory: &Path, bytes: u64) -> bool {
    Space::of([(&Filesystem::of(&directory.join("db")), bytes)]).iter().all(|it| it.check().is_ok())
}

impl StillCompressedDb {
    /// Makes the second pass: decompresses the chunks that `filler` needs, and copies their
    /// records.
    pub fn copy_records_into(
        &self,
        filler: &LeafPageFiller<'_>,
        progress: &dyn Progress,
    ) -> Result<(), archive::Error> {
        progress.begin("unpack", self.container.plain_bytes());
        let copy = |start, bytes: &[u8]| {
            filler.copy(start, bytes);
            Ok::<_, archive::Error>(())
        };
        let mut done_bytes = 0;
        let in_order = |start: u64, bytes: &[u8], ()| {
            let end = start + bytes.len() as u64;
            filler.passed(start..end);
            progress.advance(end - std::mem::replace(&mut done_bytes, end));
            Ok(progress.go_on()?)
        };

        if !self.container.pass(|chunk| filler.needs(chunk), copy, in_order)? {
            return Err(archive::Error::Undecodable("a chunk does not match its checksum".into()));
        }
        progress.advance(self.container.plain_bytes() - done_bytes);
        Ok(())
    }
}
