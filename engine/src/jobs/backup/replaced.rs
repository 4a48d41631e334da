//! Keeps a backup that is about to be replaced by one with a lower revision, as after a wipe.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use serde::Serialize;

use super::save::{SaveJob, Saved};
use crate::{
    base::{
        ids::MemberId,
        os::MetadataExt as _,
        progress::Silent,
        staging::{IoError, Stage, parent, sync_directory},
        time::Time,
    },
    error::{Cause, Error},
    input::{
        member,
        shelf::{
            RetentionCandidate, has_cluster_revision_dropped, node_files_path_of,
            path_before_backup_was_renamed_aside, path_for_displaced_backup,
        },
    },
    jobs::{Input, Output, ask_without_decompressing, reading::json},
};

/// The backup that had the output's name before, and has a higher revision than the new one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct KeptBackup {
    /// Its new path. Its certificate bundle, if it has one, is named after this path.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// Its revision.
    pub revision: i64,
}

pub(super) fn refuse_replacing_kept_backup(output: &Output) -> Result<(), Error> {
    if output.replaced
        && output.file.as_deref().and_then(path_before_backup_was_renamed_aside).is_some()
    {
        let message = "this backup was kept when a lower revision replaced it: choose another name";
        return Err(Error::new(Cause::Option(message.into())).at(&output.path));
    }
    Ok(())
}

impl SaveJob<'_> {
    /// Calls `write`, which saves `input` of `member`. If the revision has dropped, the old file
    /// gets a second name first, so no crash can leave either name without a backup.
    pub(super) fn write_keeping_old_backup_if_revision_dropped(
        &self,
        input: &Input,
        member: Option<MemberId>,
        write: impl FnOnce() -> Result<Saved, Error>,
    ) -> Result<Saved, Error> {
        let output = &self.destination.output;
        let Some(file) = output.file.as_deref().filter(|file| file.is_file()) else {
            return write();
        };
        let Some(revision) = self.revision_before_drop(file, input, member) else { return write() };

        let kept = KeptBackup { path: unused_kept_path(file, revision), revision };
        let old_stamp = FileStamp::of(file);
        if !output.dry_run {
            keep_with_bundle(file, &node_files_path_of(&output.path), &kept.path)
                .map_err(|error| error.while_doing("the existing backup has a higher revision and cannot be kept, so nothing was written"))?;
        }

        let written = write();
        if written.is_err() && !output.dry_run && FileStamp::of(file) == old_stamp {
            // Nothing was replaced. A second name that stays does no harm.
            let _stay = [&kept.path, &node_files_path_of(&kept.path)].map(fs::remove_file);
        }
        Ok(Saved { kept_backup: Some(kept), ..written? })
    }

    /// Returns the revision of the existing `file`, if that of `input` has dropped below it.
    fn revision_before_drop(
        &self,
        file: &Path,
        input: &Input,
        member: Option<MemberId>,
    ) -> Option<i64> {
        let now = Time::from(SystemTime::now());
        let old = self.read_existing(file, now)?;

        // The verification reports an input without a revision.
        let revision = input.revisions().ok()?.current;
        let member = input.manifest().and_then(|it| it.facts.member_id).or(member);
        let new = RetentionCandidate {
            time_by_writer_clock: now,
            revision: Some(revision),
            member,
            ..old
        };

        let is_emptied = revision <= 1 && old.revision > new.revision;
        old.revision.filter(|_| is_emptied || has_cluster_revision_dropped(&old, &new))
    }

    /// Returns `None` if `file` is no snapshot, or cannot be read.
    fn read_existing(&self, file: &Path, now: Time) -> Option<RetentionCandidate> {
        let mut reading = member::Options::new(self.options.reading.access);
        let recipients = self.options.packing.recipients.as_ref();
        reading.unpacking.identities =
            self.options.reading.unpacking.identities.without_prompt(recipients);

        let facts = ask_without_decompressing(file, &reading, &Silent, |_, facts, _| {
            Ok(Some(facts.clone()))
        });
        let facts = facts.ok()?.map(|facts| facts.answer);
        let revision = match &facts {
            Some(facts) => facts.revision,
            None => {
                Input::open(file, &reading.with_only_file_access_options(), &Silent)
                    .ok()?
                    .revisions()
                    .ok()?
                    .current
            }
        };

        let stored = Time::from(FileStamp::of(file)?.modified);
        Some(RetentionCandidate {
            taken_at: None,
            // A wrong clock must not hide the drop.
            time_by_writer_clock: facts.as_ref().map_or(stored, |facts| facts.created).min(now),
            stored_at: stored,
            revision: Some(revision),
            member: facts.and_then(|facts| facts.member_id),
            reason_to_exempt_from_policy: None,
            has_node_files: false,
            was_just_saved: false,
        })
    }
}

/// Changes when a file is replaced.
#[derive(PartialEq, Eq)]
struct FileStamp {
    inode: u64,
    modified: SystemTime,
}

impl FileStamp {
    fn of(file: &Path) -> Option<Self> {
        let metadata = file.metadata().ok()?;
        Some(Self { inode: metadata.ino(), modified: metadata.modified().ok()? })
    }
}

fn unused_kept_path(file: &Path, revision: i64) -> PathBuf {
    let mut attempt = 1;
    loop {
        let path = path_for_displaced_backup(file, revision, attempt);
        if [&path, &node_files_path_of(&path)].iter().all(|it| it.symlink_metadata().is_err()) {
            return path;
        }
        attempt += 1;
    }
}

fn keep_with_bundle(file: &Path, bundle: &Path, kept: &Path) -> Result<(), Error> {
    link_or_copy(file, kept)?;
    if let Ok(bundle) = bundle.canonicalize() {
        link_or_copy(&bundle, &node_files_path_of(kept))?;
    }
    Ok(sync_directory(parent(kept))?)
}

/// Never replaces `target`. Some file systems have no hard links.
fn link_or_copy(source: &Path, target: &Path) -> Result<(), Error> {
    if fs::hard_link(source, target).is_ok() {
        return Ok(());
    }

    let stage = Stage::file(target)?;
    copy_with_time(source, stage.handle()).map_err(IoError::at("copy", source))?;
    Ok(stage.commit_new()?)
}

fn copy_with_time(source: &Path, mut copy: &File) -> io::Result<()> {
    let mut original = File::open(source)?;
    io::copy(&mut original, &mut copy)?;
    copy.set_modified(original.metadata()?.modified()?)?;
    copy.sync_all()
}
