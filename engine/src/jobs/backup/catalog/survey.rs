//! Accounts for every file in a folder: a backup, a ruined backup, or a companion.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::Serialize;

use crate::{
    base::progress::Progress,
    base::staging::{IoError, final_name, in_use},
    base::time::Time,
    error::Error,
    input::archive::{self, Holds, Stored, is_local},
    input::continuous::Run,
    input::datadir::{Located, is_member, locate, size_bytes},
    input::member,
    input::shelf::{self, Chain, Link, Name, NameHint, chains},
    jobs::reading::{input::of_archive, json, sibling_backups},
};

/// How many levels of subfolders are searched. kOps stores its backups five levels below its bucket.
const LEVELS: usize = 6;

/// Whether to look into subfolders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::jobs) enum Depth {
    Top,
    All,
}

/// A file or folder on a shelf that is no backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Companion {
    /// Its path or URL.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// Why it was skipped, as a phrase.
    pub reason: &'static str,
}

const FOREIGN: &str = "not checked: another program must unpack or decrypt it";
const TOO_DEEP: &str = "a folder that lies too deep";

#[cfg(feature = "search")]
impl Companion {
    /// Whether it was skipped although it may be a backup, or have some.
    pub(in crate::jobs) fn may_hold_backup(&self) -> bool {
        [FOREIGN, TOO_DEEP].contains(&self.reason)
    }
}

/// What an item is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::jobs) enum Role {
    /// Its content shows that it is a backup, or it is encrypted.
    Backup,
    /// It should be one, but is something else or cannot be read.
    Corrupt,
    DataDir,
}

/// A backup on a shelf.
#[derive(Clone, Debug)]
pub(in crate::jobs) struct Item {
    pub file: Stored,
    pub role: Role,
    /// What its path below the shelf has in common with the others of its series.
    pub shape: String,
    pub chain: Option<Arc<Chain>>,
}

impl Item {
    /// The options that read it with its deltas.
    pub fn reading(&self, reading: &member::Options) -> member::Options {
        member::Options { chain: self.chain.clone(), ..reading.clone() }
    }

    pub fn deltas(&self) -> &[Stored] {
        self.chain.as_ref().map_or(&[], |chain| &chain.deltas)
    }

    /// When it was written, as far as that is known without reading it.
    pub fn time(&self) -> Time {
        let named = || Link::of(&self.file.path).map(|link| Time::from_seconds(link.created));
        self.chain
            .as_ref()
            .map(|chain| chain.time)
            .or_else(named)
            .or_else(|| Some(Name::of(&self.file.path)?.time))
            .unwrap_or(self.file.modified)
    }
}

/// Everything in a folder.
#[derive(Debug, Default)]
pub(in crate::jobs) struct Shelf {
    /// Sorted by path.
    pub items: Vec<Item>,
    pub companions: Vec<Companion>,
    /// The continuous archives. Their runs are among the companions.
    pub archives: BTreeSet<PathBuf>,
    /// Whether it has files that the caller did not want.
    pub has_more: bool,
}

impl Shelf {
    /// Looks at each file in `dir`.
    ///
    /// # Errors
    /// If `dir` cannot be listed, or the work was interrupted.
    pub fn of(
        dir: &Path,
        depth: Depth,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        Self::only(&|_| true, dir, depth, reading, progress)
    }

    /// Like [`Shelf::of`], but opens no file unless its path `is_wanted`.
    pub fn only(
        is_wanted: &dyn Fn(&Path) -> bool,
        dir: &Path,
        depth: Depth,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let mut survey = Survey {
            is_wanted,
            top: dir,
            depth,
            reading,
            progress,
            shelf: Self::default(),
            strangers: Vec::new(),
        };
        survey.folder(dir, 0)?;
        let Survey { mut shelf, strangers, .. } = survey;
        // Whatever a file of a series has become, it should have been a backup.
        let backups = shelf.items.iter().filter(|item| item.role == Role::Backup);
        let shapes: BTreeSet<String> = backups.map(|item| item.shape.clone()).collect();
        for (item, reason) in strangers {
            match shapes.contains(&item.shape) {
                true => shelf.items.push(item),
                false => shelf.companions.push(Companion { path: item.file.path, reason }),
            }
        }
        shelf.items.sort_by(|one, other| one.file.path.cmp(&other.file.path));
        shelf.companions.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(shelf)
    }
}

struct Survey<'s> {
    is_wanted: &'s dyn Fn(&Path) -> bool,
    top: &'s Path,
    depth: Depth,
    reading: &'s member::Options,
    progress: &'s dyn Progress,
    shelf: Shelf,
    /// The files that are no backups, and whose names alone promise none.
    strangers: Vec<(Item, &'static str)>,
}

impl Survey<'_> {
    fn folder(&mut self, dir: &Path, level: usize) -> Result<(), Error> {
        // Its bases look like backups, but its pieces need them.
        if Run::format_of(dir).is_some() {
            self.shelf.archives.extend(dir.parent().map(Path::to_owned));
            self.skip(
                dir.to_owned(),
                "a part of a continuous archive, which is verified on its own",
            );
            return Ok(());
        }
        let mut folder = match self.reading.unpacking.folder(dir, self.depth == Depth::All) {
            Ok(folder) => folder,
            // Its backups are unknown, so it must not pass in silence.
            Err(_) if level > 0 && is_local(dir) => return self.directory(dir, Role::Corrupt),
            Err(archive::Error::Io(error)) if is_local(dir) => {
                return Err(IoError::at("list", dir)(error).into());
            }
            Err(error) => return Err(of_archive(dir)(error)),
        };
        folder.files.retain(|file| self.wants(&file.path));
        let (chains, orphans) = chains(&folder.files);
        for delta in orphans {
            match chains.is_empty() {
                true => self.shelf.items.push(self.item(delta, Role::Corrupt)),
                false => self.skip(delta.path, "a delta that is older than every full snapshot"),
            }
        }
        for chain in chains {
            let role = self.role(&chain.full.path)?.unwrap_or(Role::Corrupt);
            let item = self.item(chain.full.clone(), role);
            self.shelf.items.push(Item { chain: Some(Arc::new(chain)), ..item });
        }
        for file in folder.files.into_iter().filter(|file| Link::of(&file.path).is_none()) {
            self.file(file)?;
        }
        folder.others.into_iter().for_each(|path| self.skip(path, "a link or a special file"));
        folder.folders.into_iter().try_for_each(|path| self.subfolder(path, level + 1))
    }

    fn wants(&mut self, path: &Path) -> bool {
        let is_wanted = (self.is_wanted)(path);
        self.shelf.has_more |= !is_wanted;
        is_wanted
    }

    fn subfolder(&mut self, path: PathBuf, level: usize) -> Result<(), Error> {
        let name = path.file_name().unwrap_or_default();
        // Only `member` ends the search, because scripts put snapshots beside it in the data dir.
        let is_member = is_local(&path) && is_member(&path);
        let reason = match () {
            () if Link::of_chunks(&path).is_some() => "the chunks of an upload",
            () if self.depth == Depth::Top => "a subfolder",
            () if name.as_encoded_bytes().starts_with(b".") || name == "lost+found" => {
                "a hidden folder"
            }
            () if final_name(name).is_some() => "unfinished",
            () if level > LEVELS => TOO_DEEP,
            () if !is_member => return self.folder(&path, level),
            () if self.is_empty_beside_backup(&path) => "a copy of the v2 store without keys",
            () => {
                return self.directory(
                    path.parent().filter(|_| name == "member").unwrap_or(&path),
                    Role::DataDir,
                );
            }
        };
        self.skip(path, reason);
        Ok(())
    }

    fn is_empty_beside_backup(&self, member: &Path) -> bool {
        !sibling_backups::instead_of(member, self.reading, self.progress).is_empty()
    }

    fn directory(&mut self, path: &Path, role: Role) -> Result<(), Error> {
        if !self.wants(path) {
            return Ok(());
        }
        let db = locate(path).ok().map(|Located { db, .. }| db).filter(|db| db.exists());
        let modified = db.as_deref().unwrap_or(path).metadata().and_then(|it| it.modified());
        let modified = modified.map_err(IoError::at("open", path))?.into();
        let file = Stored { path: path.to_path_buf(), bytes: size_bytes(path), modified };
        self.shelf.items.push(self.item(file, role));
        Ok(())
    }

    fn file(&mut self, file: Stored) -> Result<(), Error> {
        let path = &file.path;
        let is_ours = path.file_name().and_then(final_name).is_some();
        if is_ours && !in_use(path) {
            self.progress.remains(path);
        }
        // etcdctl writes to a name with `.part` until it is done.
        if is_ours || path.extension().is_some_and(|extension| extension == "part") {
            self.skip(file.path, "unfinished");
            return Ok(());
        }
        match self.role(path)? {
            Ok(role) => self.shelf.items.push(self.item(file, role)),
            Err(reason) => self.strangers.push((self.item(file, Role::Corrupt), reason)),
        }
        Ok(())
    }

    /// Returns the role of a file, or the reason to skip it if neither its content nor its name suggests a backup.
    fn role(&self, path: &Path) -> Result<Result<Role, &'static str>, Error> {
        let (unpacking, promise) = (&self.reading.unpacking, NameHint::of(path));
        let holds = unpacking.holds(path, self.progress);
        self.progress.go_on()?;
        let is_ruin = match holds {
            Ok(Holds::Secret) if promise == NameHint::Other => false,
            Ok(Holds::Backup | Holds::Secret) => return Ok(Ok(Role::Backup)),
            Ok(Holds::Foreign) if promise == NameHint::Possible => {
                return Ok(Err(FOREIGN));
            }
            Ok(Holds::Blank | Holds::Ruin | Holds::Unknown) if shelf::is_packed(path) => {
                promise != NameHint::Other
            }
            Err(_) if promise == NameHint::Other => return Ok(Err("cannot be read")),
            Ok(Holds::Blank | Holds::Ruin) | Err(_) => promise != NameHint::Other,
            Ok(Holds::Other | Holds::Unknown | Holds::Foreign | Holds::Delta | Holds::Segment) => {
                promise == NameHint::Backup
            }
        };
        Ok(if is_ruin { Ok(Role::Corrupt) } else { Err("holds no database") })
    }

    fn item(&self, file: Stored, role: Role) -> Item {
        let below = file.path.strip_prefix(self.top).unwrap_or(&file.path);
        // The suffixes of gardener's snapshots follow its settings.
        let shape = shelf::shape(
            &Link::of(below).map_or(below.to_path_buf(), |_| below.with_file_name("Full-0")),
        );
        Item { file, role, shape, chain: None }
    }

    fn skip(&mut self, path: PathBuf, reason: &'static str) {
        self.shelf.companions.push(Companion { path, reason });
    }
}
