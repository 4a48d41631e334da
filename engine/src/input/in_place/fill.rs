//! Copies the records of a compressed snapshot to the db of a restore.
//!
//! Only the outline shows which records stay, and in which order. But the usual restore keeps the live ones, and the index
//! lists these. So the first pass copies them [`Ahead`], and a second one is only needed if the outline gives another layout.

use std::{fs::File, path::Path};

use super::Outline;
use crate::{
    base::{os, progress::Progress},
    input::{archive, container::Container},
    keyspace::rewrite::{Filling, Layout},
};

/// An unnamed file with the leaves that the index has predicted.
#[derive(Debug)]
pub(crate) struct Ahead {
    pub file: File,
    fingerprint: u64,
}

impl Ahead {
    /// Lets `pass` fill a file in `directory`. If there is no prediction or that file fails, nothing is lost but time: the
    /// restore then checks the space, writes a file of its own, and reports what goes wrong with that.
    pub(super) fn during<T, E: From<std::io::Error>>(
        container: &Container,
        page_size: u32,
        directory: Option<&Path>,
        pass: impl FnOnce(Option<&Filling<'_>>) -> Result<T, E>,
    ) -> Result<(T, Option<Self>), E> {
        if let Some(directory) = directory
            && let Some(live) = container.live_records()?
            && let Some(layout) = Layout::predict(page_size, live)
            && let Ok(file) = os::unnamed_file(directory)
            && let Ok(filling) = Filling::new(&layout, &file)
        {
            let (result, fingerprint) = (pass(Some(&filling))?, layout.fingerprint());
            let file = filling.finish().and_then(|()| file.try_clone());
            return Ok((result, file.ok().map(|file| Self { file, fingerprint })));
        }
        Ok((pass(None)?, None))
    }

    /// Whether the file has all that `layout` takes from the snapshot.
    pub fn has(&self, layout: &Layout) -> bool {
        self.fingerprint == layout.fingerprint()
    }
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
