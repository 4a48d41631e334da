//! Opens a store, to answer the requests of etcd's clients.

use std::{
    env,
    fs::File,
    path::{Path, PathBuf},
};

use serde::Serialize;

use super::{
    Answered, Input, Output,
    reading::ask::{add_path_and_hint, require_non_negative_revision},
    reading::input::{archive_error_at, explain_open_error},
    require_enough_memory,
    writing::{
        OutputKind, Replacement, Standing, check_new_object, file_target, require_outside_input,
        require_plain_name, require_plaintext_staging, sources, unless_denied,
        write_file_or_object,
    },
};
use crate::{
    base::{
        os,
        progress::Progress,
        staging::{parent, sync_directory},
    },
    error::Error,
    input::archive::{Unpacking, is_url},
    input::member::{self, NeededContent},
    jobs::at,
    keyspace::{mvcc::Versions, snapshot::Digest},
    serve::{self, Served},
};

/// Selects the state to serve, and what clients may do with it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// The last revision that clients see; 0 is the latest.
    pub revision: i64,
    /// Whether clients may write. What they write is kept in memory; the files never change.
    pub scratch: bool,
    /// Whether the users and roles of the store decide which requests are answered.
    pub auth: bool,
    /// Where [`save`] will write the result. The path is checked before clients can write anything
    /// that would be lost.
    pub save: Option<PathBuf>,
    /// The limit on the size of a write, like etcd's flag of this name. `None` is etcd's default.
    pub max_request_bytes: Option<usize>,
}

/// A snapshot of a served store, including the writes of its clients.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Saved {
    /// Where it was written.
    #[serde(flatten)]
    pub output: Output,
    /// Length in bytes, including the digest.
    pub bytes: u64,
    /// SHA-256 of the database.
    #[serde(rename = "sha256")]
    pub digest: Digest,
    /// The latest revision.
    pub revision: i64,
}

/// Opens the store at `path` and indexes its keys. The answer stays valid as long as the content
/// of the files does not change; each of its methods checks that.
///
/// # Errors
/// If the input cannot be read or lacks entries, a page or record is damaged, the checksum of a
/// snapshot is wrong, the revision is compacted or in the future, or the result could not be saved.
pub fn serve(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Served>, Error> {
    let (reading, revision) =
        at::resolve(path, &options.reading, options.revision, at::Reach::Db, progress)?;
    let options = &Options { reading, revision, ..options.clone() };
    require_non_negative_revision(options.revision)?;
    let output = match &options.save {
        Some(out) => check_output(path, out, &options.reading, progress)?,
        None => None,
    };

    let index = |input: &Input| {
        let space = input.key_space(progress)?;
        let visible_revision = space.readable(Some(options.revision))?;
        // What clients write takes the place of later revisions.
        let versions =
            Versions::build(&space, options.scratch.then_some(visible_revision), progress)?;
        Ok((versions, visible_revision, space.current_revision()))
    };
    // Saving needs the pages. If there is no space for them, that must show before clients write
    // anything.
    let needed_content = if options.save.is_some() {
        NeededContent::UnpackedDbFile(None)
    } else {
        NeededContent::Records
    };
    let reading = options
        .reading
        .at_revision(options.revision)
        .with_needed_content(needed_content)
        .with_adjacent_wal();
    let check_and_index = |input: &Input| {
        let indexed = input.check_checksum_during(&reading, progress, || index(input));
        input.look_for_lost_revisions();
        indexed
    };
    let (input, indexed) = require_enough_memory(|| {
        member::with(path, &reading, progress, check_and_index)
            .map_err(|error| explain_open_error(path, error))
    })?;

    let unpacking = &options.reading.unpacking;
    // A refusal at the end would lose what clients have written.
    if let Some(out) = options.save.as_ref().filter(|out| is_url(out) && unpacking.has_plaintext())
    {
        require_plaintext_staging(out, unpacking)?;
    }
    let (versions, visible_revision, latest_revision) =
        indexed.map_err(|error| add_path_and_hint(&input, error))?;
    input.refuse_checksum_damage()?;

    let Answered { committed, state, .. } = Answered::of(&input, &reading, ());
    input.require_acceptable(&state, &reading)?;
    let mut opened = input.into_opened();
    if options.save.is_some() {
        // What clients write can only be saved together with the data that it changes.
        opened.detach_from_file(&reading).map_err(|error| explain_open_error(path, error))?;
    }
    let served = Served::new(opened, versions, visible_revision, latest_revision);
    let served = served.map_err(|error| Error::new(error).at(path))?;
    if options.save.is_some() && served.is_past() {
        return Err(Error::new(serve::Error::PastSnapshot).at(path));
    }
    if let Some(output) = &output {
        replacement(&served, served.revision(), &options.reading).check(output, progress)?;
    }
    let add_path = |error| Error::new(error).at(path);
    let served = if options.auth { served.with_users().map_err(add_path)? } else { served };
    let served = served.limited(options.max_request_bytes);
    let answer = if options.scratch { served.writable().map_err(add_path)? } else { served };
    Ok(Answered { answer, committed, state })
}

/// Checks that [`save`] may write a snapshot of the input at `path` to the file or object `out`.
/// Describes the output if it is a file.
fn check_output(
    path: &Path,
    out: &Path,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<Option<Output>, Error> {
    require_plain_name(out)?;
    match check_new_object(out, &reading.unpacking)? {
        // Only a listing tells a missing bucket from a missing object.
        Some(stores) => {
            unless_denied(stores.list(out)).map(|_| None).map_err(archive_error_at(out))
        }
        None => file_target(&sources(path, reading), out, OutputKind::Backup, progress)
            .map(|target| Some(Output::new(&target, false))),
    }
}

/// Describes a snapshot of `served` at `revision`, for the comparison with an existing backup.
fn replacement<'r>(
    served: &Served,
    revision: i64,
    reading: &'r member::Options,
) -> Replacement<'r> {
    let standing = served.store().ok().and_then(|store| Standing::of_db(*store.db(), None).ok());
    Replacement::new(standing.map(|before_writes| Standing { revision, ..before_writes }), reading)
}

/// Saves the store that [`serve()`] opened at `path`, with everything that clients have written, as
/// a snapshot to `out`. The file appears only when it is complete.
///
/// # Errors
/// If the files of the store have changed, or if `out` cannot be written. In the second case, the
/// snapshot is saved to another place if possible, and the error names that file.
pub fn save(
    path: &Path,
    options: &Options,
    served: &Served,
    out: &Path,
    progress: &dyn Progress,
) -> Result<Saved, Error> {
    let write = |out: &Path| {
        let target =
            file_target(&sources(path, &options.reading), out, OutputKind::Backup, progress)?;
        let mut output = Output::new(&target, false);
        let (revision, staged) =
            served.save(&target, progress).map_err(|error| Error::new(error).at(out))?;
        let (saved, stage) = staged.into_parts();
        replacement(served, revision, &options.reading).publish(
            Some(stage),
            &mut output,
            progress,
            || {},
        )?;
        Ok(Saved { output, bytes: saved.bytes, digest: saved.digest, revision })
    };

    let unpacking = &options.reading.unpacking;
    let saved = write_file_or_object((path, out), unpacking, progress, write, |saved| {
        (&mut saved.output, None)
    });
    // What clients have written exists nowhere else.
    let rescue = |place: PathBuf| {
        require_outside_input(&sources(path, &options.reading), &place).ok()?;
        let directory = tempfile::TempDir::with_prefix_in("etcdsnap-saved-", &place).ok()?;
        let saved = write(&directory.path().join("snapshot.db")).ok()?;
        drop(directory.keep());
        // A snapshot that may not survive a crash is better than none.
        let _ignored = sync_directory(&place);
        Some(saved.output.path)
    };
    saved.map_err(|error| match places_for_rescue(out, unpacking).find_map(rescue) {
        Some(file) => {
            error.with_message_prefix(format!("the snapshot is in {} instead", file.display()))
        }
        None => error,
    })
}

/// Returns the directories that may take a snapshot which cannot be written to `out`, best first.
/// Decrypted data only goes to the directory of `out`, into memory, or where the caller allows it.
fn places_for_rescue(out: &Path, unpacking: &Unpacking) -> impl Iterator<Item = PathBuf> {
    let is_allowed = |place: &PathBuf| {
        !unpacking.has_plaintext()
            || File::open(place).is_ok_and(|directory| os::is_in_memory(&directory))
            || (*place == env::temp_dir() && unpacking.temp_file_policy.require_disk().is_ok())
    };
    // The disk of the output may be the reason for the failure, so it is not the first choice.
    let temp_dir = Some(env::temp_dir()).filter(is_allowed);
    let beside_output = (!is_url(out)).then(|| parent(out).to_owned());
    let others = [
        env::current_dir().ok(),
        env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from),
        Some("/dev/shm".into()),
    ];
    temp_dir.into_iter().chain(beside_output).chain(others.into_iter().flatten().filter(is_allowed))
}
