//! The directory or prefix of an archive, for its only writer. A file appears whole, and never changes.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use super::{
    Event,
    claim::{self, Claim},
    refused,
};
use crate::{
    base::os::{self, DirBuilderExt as _},
    base::progress::Progress,
    base::staging::{IoError, Stage, final_name, parent, sync_directory},
    error::Error,
    input::archive::{Stores, Unpacking},
    input::continuous::{Contents, Run, runs},
    jobs::{reading::input::of_archive, writing::apart},
};

pub(super) struct Dest<'d> {
    pub path: PathBuf,
    pub unpacking: &'d Unpacking,
    place: Place<'d>,
}

enum Place<'d> {
    /// The kernel releases the lock however the process ends.
    Directory {
        _locked: File,
    },
    Store(&'d dyn Stores, Mutex<Claim>),
}

impl<'d> Dest<'d> {
    pub fn claim(
        given: &Path,
        sources: &[&Path],
        unpacking: &'d Unpacking,
        progress: &dyn Progress,
        tell: &dyn Fn(Event<'_>),
    ) -> Result<Self, Error> {
        // Both spellings of a directory must meet at one lock.
        let path =
            given.to_str().and_then(|url| url.strip_prefix("file://")).map_or(given, Path::new);
        if path == Path::new("-") || path.is_file() || Run::format_of(path).is_some() {
            return Err(refused(given, "an archive needs a directory or a prefix of its own"));
        }
        let stores = unpacking.stores_for(path).map_err(of_archive(path))?;
        if stores.is_none() {
            apart(sources, path)?;
            create(path)?;
        }
        require_own(path, unpacking)?;
        let place = match stores.zip(unpacking.stores.clone()) {
            Some((stores, shared)) => Claim::take(shared, path, progress, tell)
                .map(|claim| Place::Store(stores, claim.into())),
            None => lock(&path.join(claim::NAME)),
        };
        let place = place.map_err(|error| match error.kind() {
            io::ErrorKind::Unsupported => refused(path, "this store cannot exclude a second writer: use one with conditional writes, or a directory with locks"),
            _ => of_archive(path)(error),
        })?;
        Ok(Self { path: path.to_owned(), unpacking, place })
    }

    pub fn runs(&self) -> Result<Vec<Run>, Error> {
        runs(&self.path, self.unpacking).map_err(of_archive(&self.path))
    }

    pub fn contents(&self, run: &Run) -> Result<Contents, Error> {
        run.contents(self.unpacking).map_err(of_archive(&run.path))
    }

    pub fn hold(&self) -> Result<(), Error> {
        match &self.place {
            Place::Store(_, claim) => claim
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .hold()
                .map_err(of_archive(&self.path)),
            // If the file system was unmounted, new pieces would land in a directory without their base.
            Place::Directory { .. } => Ok(fs::metadata(self.path.join(claim::NAME))
                .map(drop)
                .map_err(IoError::at("find the archive in", &self.path))?),
        }
    }

    pub fn is_lost(&self) -> bool {
        matches!(&self.place, Place::Store(_, claim) if claim.lock().is_ok_and(|claim| claim.is_lost))
    }

    /// Stores a file. A name stands for its content, so one that an earlier attempt has stored is as good.
    pub fn put(&self, path: &Path, content: &mut dyn Read) -> Result<(), Error> {
        self.hold()?;
        if let Place::Store(stores, _) = self.place {
            let sent = stores.create(path).and_then(|mut upload| {
                io::copy(content, &mut upload).and_then(|_| upload.finish())
            });
            return sent
                .or_else(|error| stores.find(path).ok().flatten().map(drop).ok_or(error))
                .map_err(of_archive(path));
        }
        create(parent(path))?;
        let stage = Stage::file(path)?;
        io::copy(content, &mut stage.handle())
            .and_then(|_| stage.handle().sync_all())
            .map_err(IoError::at("write", stage.path()))?;
        Ok(stage.commit()?)
    }

    pub fn remove(&self, path: &Path) -> Result<(), Error> {
        self.hold()?;
        match self.place {
            Place::Store(stores, _) => stores.delete(path).map_err(of_archive(path)),
            Place::Directory { .. } => {
                Ok(fs::remove_file(path).map_err(IoError::at("remove", path))?)
            }
        }
    }

    pub fn remove_if_empty(&self, folder: &Path) {
        if let Place::Directory { .. } = self.place {
            let _not_empty = fs::remove_dir(folder);
        }
    }

    /// Removes what a killed writer has left unfinished in `run`. Readers ignore what stays.
    pub fn sweep(&self, run: &Run) {
        let Place::Directory { .. } = self.place else { return };
        let list = |path: &Path| self.unpacking.folder(path, true).unwrap_or_default();
        for folder in list(&run.path).folders.iter().chain([&run.path]) {
            for file in list(folder)
                .files
                .iter()
                .filter(|file| file.path.file_name().and_then(final_name).is_some())
            {
                let _ = fs::remove_file(&file.path);
            }
            self.remove_if_empty(folder);
        }
    }
}

/// Refuses to turn a folder of other files into an archive: commands would no longer see the backups in it.
fn require_own(path: &Path, unpacking: &Unpacking) -> Result<(), Error> {
    let folder = unpacking.folder(path, true).map_err(of_archive(path))?;
    let names = folder
        .files
        .iter()
        .map(|file| &file.path)
        .chain(&folder.folders)
        .filter_map(|one| one.file_name());
    let other = names
        .map(|name| name.to_string_lossy())
        .find(|name| ![claim::NAME, ".", "lost+found"].iter().any(|own| name.starts_with(own)));
    match other.filter(|_| folder.folders.iter().all(|one| Run::format_of(one).is_none())) {
        Some(name) => Err(refused(
            path,
            format!("this is no archive, and it has {name:?}: choose an empty directory or prefix"),
        )),
        None => Ok(()),
    }
}

fn lock<'d>(path: &Path) -> io::Result<Place<'d>> {
    let file = File::options().create(true).append(true).open(path)?;
    match os::try_lock(&file) {
        Ok(()) => Ok(Place::Directory { _locked: file }),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(claim::taken()),
        Err(_) => Err(io::ErrorKind::Unsupported.into()),
    }
}

/// Creates a private directory and those above it, so that they survive a crash.
fn create(dir: &Path) -> Result<(), IoError> {
    let missing = Vec::from_iter(
        dir.ancestors().take_while(|one| !one.as_os_str().is_empty() && !one.is_dir()),
    );
    missing.into_iter().rev().try_for_each(|dir| {
        fs::DirBuilder::new().mode(0o700).create(dir).map_err(IoError::at("create", dir))?;
        // The next attempt must sync it again.
        sync_directory(parent(dir)).inspect_err(|_| drop(fs::remove_dir(dir)))
    })
}
