//! Finds and checks the output location of a job.

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use super::{
    OutputKind, publish, replacing::may_be_backup, require_outside_input, require_replaceable,
};
use crate::{
    base::os,
    base::progress::{Progress, Silent},
    base::staging::{IoError, Stage, Target, check_parent, followed, parent, remains},
    error::{Cause, Error},
    input::archive::is_url,
};

/// Resolves and checks the path `out` of an output of this `kind`. `sources` are the paths of the
/// input. If `out` is a symbolic link to a backup with another name, a new backup replaces the link.
///
/// # Errors
/// If `out` lies inside a source, is something that must not be overwritten, or cannot be written.
pub fn target(
    sources: &[&Path],
    out: &Path,
    kind: OutputKind,
    progress: &dyn Progress,
) -> Result<Target, Error> {
    refuse_url(out)?;
    if out != Path::new("-") {
        require_outside_input(sources, out)?;
    }
    let mut target = Target::find(out)?;
    if let Some(file) = target.file() {
        require_outside_input(sources, file)?;
        require_replaceable(out, kind)?;
        let is_backup = matches!(kind, OutputKind::Backup | OutputKind::CertificateBundle);
        if is_backup && file != out && may_be_backup(file) {
            target = target.stopping_at_link_to_other_name()?;
            require_outside_input(sources, parent(target.require_file()?))?;
        }
    }
    if let Some(file) = target.file() {
        report_remains(file, progress);
    }
    target.check_writable()?;
    Ok(target)
}

/// Refuses a dry run to standard output, because its text would look like the output.
///
/// # Errors
/// If `dry_run` is set and `target` is standard output.
pub fn refuse_dry_stream(target: &Target, dry_run: bool) -> Result<(), Error> {
    if dry_run && target.is_standard_output() {
        let message = "a dry run needs the name of the output file, not standard output";
        return Err(Cause::Option(message.into()).into());
    }
    Ok(())
}

/// Like [`target`], for a job that reads its output back.
///
/// # Errors
/// As [`target`], and if `out` is a stream.
pub fn file_target(
    sources: &[&Path],
    out: &Path,
    kind: OutputKind,
    progress: &dyn Progress,
) -> Result<Target, Error> {
    let target = target(sources, out, kind, progress)?;
    target.require_file()?;
    Ok(target)
}

/// Resolves the name of a directory to create.
///
/// # Errors
/// If a symbolic link must not be followed, or if `given` is `-`.
pub fn directory(given: &Path) -> Result<PathBuf, Error> {
    refuse_url(given)?;
    if given == Path::new("-") {
        let message = "a data dir cannot be written to standard output: pass a directory";
        return Err(Cause::Option(message.into()).into());
    }
    followed(given).map_err(|error| Error::new(error).with_message_prefix("nothing was written"))
}

/// Like [`directory`], for one that must not exist yet. `sources` are the paths of the input.
///
/// # Errors
/// As [`directory`], and if the directory lies inside a source, exists, or cannot be created.
pub fn new_directory(
    sources: &[&Path],
    given: &Path,
    progress: &dyn Progress,
) -> Result<PathBuf, Error> {
    let directory = directory(given)?;
    require_outside_input(sources, &directory)?;
    report_remains(&directory, progress);
    if fs::symlink_metadata(&directory).is_ok() {
        let message =
            format!("{} exists: choose a directory that does not exist yet", given.display());
        return Err(Cause::Option(message.into()).into());
    }
    check_parent(&directory)?;
    Ok(directory)
}

/// Tells `progress` about the temporary files that killed runs left next to `target`.
pub fn report_remains(target: &Path, progress: &dyn Progress) {
    remains(target).iter().for_each(|path| progress.remains(path));
}

/// Writes a small file of this `kind` with the permissions `mode`.
/// It appears completely or not at all.
///
/// # Errors
/// If the file cannot be written.
pub fn write_small(
    target: &Target,
    kind: OutputKind,
    bytes: &[u8],
    mode: u32,
) -> Result<(), Error> {
    let stage = Stage::of(target)?;
    let mut file = stage.handle();
    file.write_all(bytes)
        .and_then(|()| os::set_mode(file, mode))
        .map_err(IoError::at("write", stage.path()))?;
    publish(stage, kind, &Silent)
}

fn refuse_url(out: &Path) -> Result<(), Error> {
    if is_url(out) {
        let message =
            "only a snapshot or a db can be written to an object store: specify a local path";
        return Err(Error::new(Cause::Option(message.into())).at(out));
    }
    Ok(())
}
