//! Executes a prepared restore: creates the files next to their targets, syncs them, and renames them last.
//!
//! First all files are written and synced, then all directories, from the innermost to the outermost. After that,
//! separate WAL dirs are renamed, then the data dirs (or `member` inside them). If the process is killed before the
//! first rename, only temporary files remain; between two renames, the finished directories remain too.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Read as _, Write as _},
    path::{Path, PathBuf},
};

use super::{
    Error, Outcome, Prepared,
    copy::DraftDb,
    db::NewDb,
    place::{Seat, Unit, UnitKind},
    prepare::{Content, NewFile, of_patched},
    raft,
};
use crate::{
    base::large_file::ReadBack,
    base::os::{self, DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    base::progress::{Progress, Step},
    base::source::begin_writeback,
    base::staging::{IoError, Owner, Stage, TargetError, parent, sync_directory},
    formats::wal::SEGMENT_BYTES,
    keyspace::rewrite::{self, Complete, Layout, Rewritten},
};

/// The files of a restore, with as much of the dbs as can be written before the input is verified. Dropping this removes them.
pub(crate) struct Draft {
    stages: Vec<Stage>,
    /// The temporary path of each member's db.
    paths: Vec<PathBuf>,
    /// The first of these dbs, or all of them if they are copies.
    files: Vec<DraftDb>,
    written: Rewritten,
    /// Whether the first db of an abridged input is the adopted file, and not an empty one.
    pub has_adopted: bool,
}

impl Prepared<'_, '_> {
    /// Writes all planned files under temporary names and syncs them. The caller must publish them after checking
    /// that the input did not change.
    ///
    /// # Errors
    /// If there is too little free space, a system call fails, or the caller stopped the operation. Nothing was then
    /// created at any target.
    pub fn write(&self, progress: &dyn Progress) -> Result<Written<'_>, Error> {
        self.finish(self.draft(progress)?, progress)
    }

    /// The first and longer part of [`Prepared::write`].
    pub(crate) fn draft(&self, progress: &dyn Progress) -> Result<Draft, Error> {
        self.check_space(progress)?;
        let mut site = Site { stages: Vec::new(), owner: self.plan.owner, progress };
        for unit in self.plan.layout.units() {
            site.begin(unit)?;
        }
        if !self.is_abridged() {
            self.raft_files(&site)?;
        }
        let files = self.files().into_iter();
        let dbs = files.filter(|file| matches!(file.content, Content::Db));
        let paths: Vec<_> = dbs.map(|file| site.path(&file.seat)).collect();
        let (first, mut has_adopted) =
            (paths.first().map_or(Path::new(""), PathBuf::as_path), false);
        let (files, written) = match &self.edited.new {
            NewDb::Patched(patched) => (self.copy(&site, &paths)?, of_patched(patched)),
            NewDb::Rewritten(rewrite) if rewrite.expands() => {
                let linked = self.adopted.map_or(Ok(None), |file| site.link(file, first))?;
                has_adopted = linked.is_some();
                let file = linked.map_or_else(|| site.create(first, 0o600), Ok)?;
                (
                    vec![DraftDb::without_holes(file)],
                    Rewritten { size_bytes: 0, records_removed: 0 },
                )
            }
            NewDb::Rewritten(rewrite) => {
                let file = site.create(first, 0o600)?;
                progress.step(Step::Write, first);
                let written = rewrite.write_file(&file, first, ReadBack::Ends, None, progress);
                (vec![DraftDb::without_holes(file)], written.map_err(of_rewrite(first))?)
            }
        };
        Ok(Draft { stages: site.stages, paths, files, written, has_adopted })
    }

    fn is_abridged(&self) -> bool {
        self.db.original_bytes().is_some()
    }

    fn raft_files(&self, site: &Site<'_>) -> Result<(), Error> {
        for NewFile { seat, content } in self.files() {
            site.progress.go_on()?;
            let path = site.path(&seat);
            match content {
                Content::Snapfile => {
                    site.file(&path, 0o666, |file| file.write_all(&self.snapfile.1))?
                }
                Content::Segment(member) => {
                    let head = raft::wal_head(&self.plan.cluster, member);
                    if seat.inside.as_os_str().is_empty() {
                        site.fill_staged(&seat, |file| write_segment(file, &head))?;
                    } else {
                        site.file(&path, 0o600, |file| write_segment(file, &head))?;
                    }
                }
                Content::Db => {}
            }
        }
        Ok(())
    }

    /// The draft of an abridged input only creates the first db. This writes all its pages except the leaves of the returned layout.
    pub(crate) fn write_around<'d>(
        &self,
        draft: &'d mut Draft,
        complete: Complete<'_>,
        progress: &dyn Progress,
    ) -> Result<Option<(Layout, &'d File, &'d Path)>, Error> {
        let (NewDb::Rewritten(rewrite), [DraftDb { file, .. }], [path, ..]) =
            (&self.edited.new, &draft.files[..], &draft.paths[..])
        else {
            return Ok(None);
        };
        progress.step(Step::Write, path);
        let (written, layout) =
            rewrite.write_around(file, complete, progress).map_err(of_rewrite(path))?;
        draft.written = written;
        Ok(Some((layout, file, path)))
    }

    /// The rest of [`Prepared::write`], which needs a verified input.
    pub(crate) fn finish(
        &self,
        draft: Draft,
        progress: &dyn Progress,
    ) -> Result<Written<'_>, Error> {
        let Draft { stages, paths, files, mut written, .. } = draft;
        let site = Site { stages, owner: self.plan.owner, progress };
        // During the draft, the syncs of the raft files would wait for all leaves of the first pass.
        if self.is_abridged() {
            self.raft_files(&site)?;
        }
        if let NewDb::Patched(patched) = &self.edited.new {
            let patched = self.with_freelist(patched, progress)?;
            written = of_patched(&patched);
            progress.begin("sync", written.size_bytes.saturating_mul(files.len() as u64));
            for (path, file) in paths.iter().zip(&files) {
                progress.step(Step::Sync, path);
                self.patch(file, &patched).map_err(IoError::at("write", path))?;
                progress.advance(written.size_bytes);
            }
        } else if let Some((first, others)) = paths.split_first() {
            others.iter().try_for_each(|other| site.copy(first, other, written.size_bytes))?;
        }
        site.sync_directories()?;
        Ok(Written {
            stages: site.stages,
            units: self.plan.layout.units(),
            existing: self.plan.owner.map(|owner| (owner, self.plan.layout.existing())),
            outcome: self.outcome_of(written),
        })
    }
}

/// The finished files of a restore, which still have temporary names. Dropping this before [`Written::publish`]
/// removes them.
#[derive(Debug)]
#[must_use = "call `publish` to give the data dirs their final names"]
pub struct Written<'p> {
    stages: Vec<Stage>,
    units: &'p [Unit],
    /// The owner, and the targets that exist and get it too.
    existing: Option<(Owner, &'p [PathBuf])>,
    outcome: Outcome,
}

impl Written<'_> {
    /// Returns a description of what was written.
    pub fn outcome(&self) -> &Outcome {
        &self.outcome
    }

    /// Renames all data dirs to their final names.
    ///
    /// # Errors
    /// If a target was created in the meantime, a system call fails, or the caller stopped the operation. Directories
    /// that were already renamed are removed again.
    pub fn publish(self, progress: &dyn Progress) -> Result<Outcome, Error> {
        progress.go_on()?;
        // A server writes to its data dir, not only to `member`.
        for (owner, directory) in
            self.existing.iter().flat_map(|(owner, all)| all.iter().map(move |one| (owner, one)))
        {
            File::open(directory)
                .and_then(|open| owner.take(&open))
                .map_err(IoError::at("set the owner of", directory))?;
        }
        for (done, (stage, unit)) in self.stages.into_iter().zip(self.units).enumerate() {
            progress.step(Step::Rename, &unit.target);
            let identity = |file: fs::Metadata| (file.dev(), file.ino());
            // The open handle keeps other files from reusing the inode number.
            let own = stage.handle().try_clone();
            let named = match unit.kind {
                UnitKind::OverEmpty => stage.commit(),
                UnitKind::New | UnitKind::File => stage.commit_new().map_err(TargetError::from),
            };
            if let Err(error) = named {
                // If only the sync after the rename failed, this unit has its name too. It must go first: no data dir
                // may stay without its WAL.
                let own = own.as_ref().ok().and_then(|own| own.metadata().ok()).map(identity);
                let is_named = fs::symlink_metadata(&unit.target)
                    .is_ok_and(|there| Some(identity(there)) == own);
                for unit in self.units.iter().take(done + usize::from(is_named)).rev() {
                    unmake(unit).map_err(IoError::at("remove", &unit.target))?;
                }
                return Err(error.into());
            }
        }
        Ok(self.outcome)
    }
}

pub(super) struct Site<'s> {
    stages: Vec<Stage>,
    owner: Option<Owner>,
    pub progress: &'s dyn Progress,
}

impl Site<'_> {
    /// Creates the temporary file or directory of a unit, and missing parent directories.
    fn begin(&mut self, unit: &Unit) -> Result<(), Error> {
        // A loss of power must not take a new parent away, and the unit with it.
        for created in self.directories(parent(&unit.target))? {
            sync_directory(parent(created))?;
        }
        self.progress.step(Step::Create, &unit.target);
        let stage = match unit.kind {
            UnitKind::File => Stage::file(&unit.target)?,
            UnitKind::New | UnitKind::OverEmpty => Stage::directory(&unit.target)?,
        };
        let at = |source| Error::Io(IoError::at("set the owner of", stage.path())(source));
        let keeps_owner =
            || self.owner.is_none() || self.owner == super::owner::inherited(&unit.target);
        match (self.owner, unit.kind) {
            (_, UnitKind::OverEmpty) if keeps_owner() => take_after(&stage, &unit.target)?,
            (Some(owner), _) => owner.take(stage.handle()).map_err(at)?,
            (None, _) => {}
        }
        self.stages.push(stage);
        Ok(())
    }

    fn path(&self, seat: &Seat) -> PathBuf {
        let stage = self.stages.get(seat.unit).map(|stage| stage.path().to_path_buf());
        let stage = stage.unwrap_or_default();
        if seat.inside.as_os_str().is_empty() { stage } else { stage.join(&seat.inside) }
    }

    /// Creates the directory `path` and its missing parents. Returns those that were missing.
    fn directories<'p>(&self, path: &'p Path) -> Result<Vec<&'p Path>, Error> {
        let missing =
            path.ancestors().take_while(|above| !above.as_os_str().is_empty() && !above.is_dir());
        let missing: Vec<_> = missing.collect();
        for &directory in missing.iter().rev() {
            self.progress.step(Step::Create, directory);
            let at = |source| IoError::at("create", directory)(source);
            match DirBuilder::new().mode(0o700).create(directory) {
                // A path with `..` can refer to a directory that was just created.
                Err(_) if directory.is_dir() => continue,
                made => made.map_err(at)?,
            }
            if let Some(owner) = self.owner {
                let open = File::open(directory).map_err(at)?;
                owner.take(&open).map_err(IoError::at("set the owner of", directory))?;
            }
        }
        Ok(missing)
    }

    pub fn create(&self, path: &Path, mode: u32) -> Result<File, Error> {
        self.directories(parent(path))?;
        self.progress.step(Step::Create, path);
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(path)
            .map_err(IoError::at("create", path))?;
        self.owned(file, path)
    }

    /// Gives an unnamed `file` the name `path`. Returns `None` if the system refuses, as it does without `/proc`.
    pub fn link(&self, file: &File, path: &Path) -> Result<Option<File>, Error> {
        self.directories(parent(path))?;
        self.progress.step(Step::Create, path);
        let file = file.try_clone().map_err(IoError::at("create", path))?;
        os::link(&file, path).ok().map(|()| self.owned(file, path)).transpose()
    }

    fn owned(&self, file: File, path: &Path) -> Result<File, Error> {
        if let Some(owner) = self.owner {
            owner.take(&file).map_err(IoError::at("set the owner of", path))?;
        }
        Ok(file)
    }

    fn file(
        &self,
        path: &Path,
        mode: u32,
        write: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> Result<(), Error> {
        let mut file = self.create(path, mode)?;
        self.progress.step(Step::Write, path);
        write(&mut file).map_err(IoError::at("write", path))?;
        self.progress.step(Step::Sync, path);
        Ok(file.sync_all().map_err(IoError::at("sync", path))?)
    }

    /// Writes a unit that is a single file.
    fn fill_staged(
        &self,
        seat: &Seat,
        write: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> Result<(), Error> {
        let Some(stage) = self.stages.get(seat.unit) else { return Ok(()) };
        let mut file = stage.handle().try_clone().map_err(IoError::at("open", stage.path()))?;
        self.progress.step(Step::Write, stage.path());
        write(&mut file)
            .and_then(|()| file.sync_all())
            .map_err(IoError::at("write", stage.path()))?;
        Ok(())
    }

    /// Copies a finished db for another member, inside the kernel if the filesystem supports it.
    fn copy(&self, original: &Path, path: &Path, bytes: u64) -> Result<(), Error> {
        const AT_ONCE: u64 = 64 << 20;
        self.progress.begin("copy", bytes);
        let source = File::open(original).map_err(IoError::at("open", original))?;
        let mut copied = 0;
        let file = self.create(path, 0o600)?;
        self.progress.step(Step::Write, path);
        loop {
            self.progress.go_on()?;
            let step = io::copy(&mut (&source).take(AT_ONCE), &mut &file)
                .map_err(IoError::at("write", path))?;
            if step == 0 {
                break;
            }
            begin_writeback(&file, copied, step);
            copied += step;
            self.progress.advance(step);
        }
        if copied != bytes {
            let short = io::Error::from(io::ErrorKind::UnexpectedEof);
            return Err(IoError::at("read back", original)(short).into());
        }
        self.progress.step(Step::Sync, path);
        Ok(file.sync_all().map_err(IoError::at("sync", path))?)
    }

    /// Syncs every directory, the innermost first.
    fn sync_directories(&self) -> Result<(), Error> {
        for stage in &self.stages {
            let mut found = BTreeSet::new();
            directories_of(stage.path(), &mut found).map_err(IoError::at("list", stage.path()))?;
            for directory in found.iter().rev() {
                self.progress.step(Step::Sync, directory);
                sync_directory(directory)?;
            }
        }
        Ok(())
    }
}

/// Names the new db at `path` if writing it has failed.
fn of_rewrite(path: &Path) -> impl Fn(rewrite::Error) -> Error {
    move |error| {
        error.into_io().map_or_else(Error::from, |it| IoError::at("write", path)(it).into())
    }
}

/// Gives a stage the owner and mode of the empty directory that it replaces.
fn take_after(stage: &Stage, replaced: &Path) -> Result<(), Error> {
    let old = fs::metadata(replaced).map_err(IoError::at("open", replaced))?;
    let own = stage.handle().metadata().map_err(IoError::at("open", stage.path()))?;
    if (old.uid(), old.gid()) != (own.uid(), own.gid()) {
        let owner = Owner { uid: old.uid(), gid: old.gid() };
        owner.take(stage.handle()).map_err(IoError::at("keep the owner of", replaced))?;
    }
    Ok(os::set_mode(stage.handle(), old.mode() & 0o7777)
        .map_err(IoError::at("keep the mode of", replaced))?)
}

/// Collects `directory` and all directories in it, in path order, which puts the outermost first. Does nothing for a
/// file.
fn directories_of(directory: &Path, found: &mut BTreeSet<PathBuf>) -> io::Result<()> {
    if !fs::metadata(directory)?.is_dir() {
        return Ok(());
    }
    found.insert(directory.to_path_buf());
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            directories_of(&entry.path(), found)?;
        }
    }
    Ok(())
}

/// Removes a unit that already has its final name.
fn unmake(unit: &Unit) -> io::Result<()> {
    match unit.kind {
        UnitKind::File => fs::remove_file(&unit.target),
        UnitKind::New => fs::remove_dir_all(&unit.target),
        UnitKind::OverEmpty => {
            for entry in fs::read_dir(&unit.target)? {
                fs::remove_dir_all(entry?.path())?;
            }
            Ok(())
        }
    }
}

/// Writes a segment and allocates its full size, as etcd does, so that a full disk is noticed now.
fn write_segment(file: &mut File, head: &[u8]) -> io::Result<()> {
    os::allocate(file, SEGMENT_BYTES)?;
    file.write_all(head)
}
