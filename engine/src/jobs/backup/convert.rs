//! Compresses, encrypts or unpacks a snapshot without changing one of its bytes.

use std::{io::Write as _, path::Path};

use super::save::{self, FindOrigin, Order, Saved, Written};
use crate::{
    base::{progress::Progress, time::Time},
    error::{Cause, Error},
    input::{container::Contents, member},
    jobs::{
        Input,
        writing::{Packing, manifest_facts::Origin, scratch, sources, verified},
    },
    keyspace::snapshot::{self, Digest, Trailer},
};

/// How many bytes are written at a time.
const STEP: usize = 4 << 20;

/// How to convert.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read. Options about a log have no effect.
    pub reading: member::Options,
    /// Whether to compress and encrypt the output.
    pub packing: Packing,
    /// Whether to verify the input without writing anything.
    pub dry_run: bool,
}

/// Verifies the snapshot or db file at `path`, which may be compressed or encrypted, and writes the same bytes to `out`. A
/// new manifest has the modification time of the input as its creation time, so an old backup keeps its age.
///
/// # Errors
/// If the input is a directory, and as [`save`](save::save).
pub fn convert(
    path: &Path,
    out: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Saved, Error> {
    let no_file = || {
        let message = "only a file can be converted: save a snapshot of a data dir instead";
        Err(Error::new(Cause::Option(message.into())).at(path))
    };
    if path.is_dir() {
        return no_file();
    }
    let Options { reading, packing, dry_run } = options.clone();
    let options =
        save::Options { reading: reading.for_file(), packing, dry_run, ..save::Options::default() };
    let order = Order::new(&sources(path, &options.reading), out, &options, progress)?;
    let modified = || reading.unpacking.stored(path).ok()?.map(|file| file.modified);
    let created: Option<Time> = options.packing.created.or_else(modified);
    Input::work_on(path, &options.reading, progress, |input| {
        if input.located().db != path {
            return no_file();
        }
        input.db()?;
        let verification = verified(input, &input.image(), scratch(None).as_ref(), progress)?;
        let origin = || Origin::of(input, &options.reading, created, progress);
        let written = copy(&order, input, verification.file_digest, &origin)?;
        order.answer(input, &written, verification)
    })
}

/// Writes all bytes of a verified input. `sha256` is their digest, if it is known.
pub(crate) fn copy(
    order: &Order<'_>,
    input: &Input,
    sha256: Option<Digest>,
    origin: FindOrigin<'_>,
) -> Result<Written, Error> {
    let (Order { outlet, options, .. }, progress) = (order, order.progress);
    let snapshot_bytes = input.bytes().len() as u64;
    let (bytes, file_digest) = match order.level {
        _ if options.dry_run => (snapshot_bytes, None),
        Some(level) => {
            let contents = Contents::File { bytes: input.bytes(), sha256 };
            let stored =
                options.packing.write(level, (input, origin()?), contents, outlet, progress)?;
            (stored.bytes, stored.file_digest)
        }
        None => {
            outlet.planned(order.on.as_ref(), snapshot_bytes).check()?;
            progress.begin("write", snapshot_bytes);
            let written = outlet.write(input, snapshot_bytes, progress, |out| {
                input.bytes().chunks(STEP).try_for_each(|step| {
                    progress.go_on()?;
                    progress.advance(step.len() as u64);
                    out.write_all(step).map_err(snapshot::Error::Stream)
                })
            });
            (written?.1, sha256.or_else(|| Some(Digest::of(input.bytes()))))
        }
    };
    let digest = match input.image().trailer() {
        Trailer::Present(digest) => Some(digest),
        Trailer::Absent | Trailer::Odd { .. } => None,
    };
    Ok(Written { bytes, snapshot_bytes, digest, file_digest })
}
