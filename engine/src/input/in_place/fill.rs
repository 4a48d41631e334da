//! Copies the records of a compressed snapshot to the db of a restore.
//!
//! Only the outline shows which records stay, and in which order. But the usual restore keeps the live ones, and the index
//! lists these. So the first pass copies them [`Ahead`], and a second one is only needed if the outline gives another layout.

use std::{fs::File, io, path::Path};

use super::Outline;
use crate::{
    base::{
        os,
        progress::Progress,
        staging::{Filesystem, Space},
    },
    input::{archive, container::Container},
    keyspace::rewrite::{Filling, Layout},
};

/// An unnamed file with the leaves that the index has predicted.
#[derive(Debug)]
pub(crate) struct Ahead {
    pub file: File,
    /// That of the layout, or why the file could not be written.
    fingerprint: io::Result<u64>,
}

impl Ahead {
    /// Lets `pass` fill a file in `directory`, if there is a prediction, and its file system has the room and unnamed files.
    pub(super) fn during<T, E: From<io::Error>>(
        container: &Container,
        page_size: u32,
        directory: Option<&Path>,
        pass: impl FnOnce(Option<&Filling<'_>>) -> Result<T, E>,
    ) -> Result<(T, Option<Self>), E> {
        if let Some(directory) = directory
            && let Some(live) = container.live_records()?
            && let Some(layout) = Layout::predict(page_size, live)
            && has_room(directory, layout.size_bytes)
            && let Ok(file) = os::unnamed_file(directory)
            && let Some(filling) = Filling::new(&layout, &file)
        {
            let result = pass(Some(&filling))?;
            let fingerprint = filling.finish().map(|()| layout.fingerprint());
            return Ok((result, Some(Self { file, fingerprint })));
        }
        Ok((pass(None)?, None))
    }

    /// Whether the file has all that `layout` takes from the snapshot.
    ///
    /// # Errors
    /// If a write has failed. No cluster should start on such a disk unnoticed.
    pub fn has(&self, layout: &Layout) -> io::Result<bool> {
        match &self.fingerprint {
            Ok(own) => Ok(*own == layout.fingerprint()),
            Err(error) => {
                Err(error.raw_os_error().map_or(error.kind().into(), io::Error::from_raw_os_error))
            }
        }
    }
}

fn has_room(directory: &Path, bytes: u64) -> bool {
    Space::of([(&Filesystem::of(&directory.join("db")), bytes)]).iter().all(|it| it.check().is_ok())
}

impl Outline {
    /// Reads the chunks that `filling` needs once more.
    pub fn fill(
        &self,
        filling: &Filling<'_>,
        progress: &dyn Progress,
    ) -> Result<(), archive::Error> {
        progress.begin("unpack", self.container.plain_bytes());
        let copy = |start, bytes: &[u8]| {
            filling.copy(start, bytes);
            Ok::<_, archive::Error>(())
        };
        let mut done = 0;
        let passed = |start: u64, bytes: &[u8], ()| {
            let end = start + bytes.len() as u64;
            filling.passed(start..end);
            progress.advance(end - std::mem::replace(&mut done, end));
            Ok(progress.go_on()?)
        };
        if !self.container.pass(|chunk| filling.needs(chunk), copy, passed)? {
            return Err(archive::Error::Undecodable("a chunk does not match its checksum".into()));
        }
        progress.advance(self.container.plain_bytes() - done);
        Ok(())
    }
}
