//! Gives each entry in the inventory of a folder its role: a backup, a corrupt backup, or a companion.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::Serialize;

use super::sieve::{PAIRED, SPECIAL, Sieve, Sifted, UNFINISHED, is_unfinished};
use crate::{
    base::progress::Progress,
    base::staging::IoError,
    base::time::Time,
    error::Error,
    input::archive::{self, Folder, Holds, Stored, is_local},
    input::continuous::Run,
    input::datadir::{Located, locate, size_bytes},
    input::inventory::{Entry, EntryKind, Inventory},
    input::member,
    input::shelf::{self, Chain, Link, Name, NameHint},
    jobs::reading::{input::of_archive, json, sibling_backups},
};

/// Whether to look into subfolders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::jobs) enum Depth {
    Top,
    All,
    /// Also into hidden folders and members, and behind links.
    Hidden,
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
    #[serde(skip)]
    pub(in crate::jobs) may_hold_data: bool,
}

impl Companion {
    /// Whether these are node files, and their backup lies beside them.
    pub(in crate::jobs) fn is_paired(&self) -> bool {
        self.reason == PAIRED
    }
}

const UNREAD: &str = "cannot be read";
const FOREIGN: &str = "not checked: another program must unpack or decrypt it";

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
        let (sieve, mut sifted) =
            (Sieve { is_wanted, top: dir, depth, progress }, Sifted::default());
        let entries = entries(&sieve, reading, &mut sifted)?;
        let Sifted { mut companions, chains, orphans, unwanted } = sifted;
        let members = entries.iter().filter(|entry| entry.kind == EntryKind::Member);
        let members = BTreeSet::from_iter(members.map(|entry| entry.path.clone()));
        let is_in_member = |path: &Path| path.ancestors().skip(1).any(|dir| members.contains(dir));
        let is_shown = |path: &Path| depth == Depth::Hidden || !is_in_member(path);
        companions.retain(|it| is_shown(&it.path));
        let has_more = unwanted.iter().any(|path| is_shown(path));
        let shelf = Self { companions, has_more, ..Self::default() };
        let mut survey = Survey { sieve, reading, chains, shelf, strangers: Vec::new() };
        for delta in orphans {
            survey.shelf.items.push(survey.item(delta, Role::Corrupt));
        }
        for entry in entries.into_iter().filter(|entry| is_shown(&entry.path)) {
            if !(entry.is_left_by_server() && is_in_member(&entry.path)) {
                survey.add(entry)?;
            }
        }
        let Survey { mut shelf, strangers, .. } = survey;
        // Whatever a file of a series has become, it should have been a backup.
        let backups = shelf.items.iter().filter(|item| item.role == Role::Backup);
        let shapes: BTreeSet<String> = backups.map(|item| item.shape.clone()).collect();
        for (item, companion) in strangers {
            match shapes.contains(&item.shape) {
                true => shelf.items.push(item),
                false => shelf.companions.push(companion),
            }
        }
        shelf.items.sort_by(|one, other| one.file.path.cmp(&other.file.path));
        shelf.companions.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(shelf)
    }
}

fn entries(
    sieve: &Sieve<'_>,
    reading: &member::Options,
    sifted: &mut Sifted,
) -> Result<Vec<Entry>, Error> {
    let Sieve { top, depth, progress, .. } = *sieve;
    if Run::format_of(top).is_some() {
        return Ok(vec![Entry::new(top.to_owned(), EntryKind::Run)]);
    }
    let mut sift = |folder: &mut Folder| sieve.sift(folder, sifted);
    let inventory =
        Inventory::new(&reading.unpacking, progress).sifted(&mut sift, depth != Depth::Top);
    let entries = inventory.below(top);
    progress.go_on()?;
    entries.map_err(|error| match error {
        archive::Error::Io(error) if is_local(top) => IoError::at("list", top)(error).into(),
        error => of_archive(top)(error),
    })
}

struct Survey<'s> {
    sieve: Sieve<'s>,
    reading: &'s member::Options,
    chains: BTreeMap<PathBuf, Arc<Chain>>,
    shelf: Shelf,
    /// The files that are no backups, and whose names alone promise none.
    strangers: Vec<(Item, Companion)>,
}

impl Survey<'_> {
    fn add(&mut self, entry: Entry) -> Result<(), Error> {
        let (path, may_hold_data) = (entry.path.as_path(), entry.may_hold_data());
        let companion =
            |reason, may_hold_data| Companion { path: path.to_owned(), reason, may_hold_data };
        let skipped = match (&entry.kind, entry.bytes.zip(entry.modified)) {
            (kind, Some((bytes, modified)))
                if self.chains.contains_key(path) || !is_unfinished(path) =>
            {
                let (file, role) =
                    (Stored { path: path.to_owned(), bytes, modified }, role(path, kind));
                let item = self.item(file, role.unwrap_or(Role::Corrupt));
                match role.err().filter(|_| item.chain.is_none()) {
                    Some(reason) => self.strangers.push((item, companion(reason, may_hold_data))),
                    None => self.shelf.items.push(item),
                }
                return Ok(());
            }
            (_, Some(_)) => companion(UNFINISHED, may_hold_data),
            // Its bases look like backups, but its pieces need them.
            (EntryKind::Run, _) => {
                self.shelf.archives.extend(path.parent().map(Path::to_owned));
                companion("a part of a continuous archive, which is verified on its own", false)
            }
            (EntryKind::SetAside, _) => companion("data that was set aside", true),
            (EntryKind::Member, _) if self.is_empty_beside_backup(path) => {
                companion("a copy of the v2 store without keys", false)
            }
            (EntryKind::Member, _) => {
                let data_dir = path.parent().filter(|_| path.ends_with("member"));
                return self.directory(data_dir.unwrap_or(path), Role::DataDir);
            }
            (EntryKind::Unread(_), _) if self.sieve.depth == Depth::Hidden => {
                companion(UNREAD, may_hold_data)
            }
            // Its backups are unknown, so it must not pass in silence.
            (EntryKind::Unread(_), _) if is_local(path) => {
                return self.directory(path, Role::Corrupt);
            }
            (EntryKind::Unread(why), _) => {
                return Err(IoError::at("list", path)(io::Error::other(why.clone())).into());
            }
            (EntryKind::Special | EntryKind::File(_), _) => companion(SPECIAL, false),
        };
        self.shelf.companions.push(skipped);
        Ok(())
    }

    fn is_empty_beside_backup(&self, member: &Path) -> bool {
        !sibling_backups::instead_of(member, self.reading, self.sieve.progress).is_empty()
    }

    fn directory(&mut self, path: &Path, role: Role) -> Result<(), Error> {
        if !(self.sieve.is_wanted)(path) {
            self.shelf.has_more = true;
            return Ok(());
        }
        let db = locate(path).ok().map(|Located { db, .. }| db).filter(|db| db.exists());
        let modified = db.as_deref().unwrap_or(path).metadata().and_then(|it| it.modified());
        let modified = modified.map_err(IoError::at("open", path))?.into();
        let file = Stored { path: path.to_path_buf(), bytes: size_bytes(path), modified };
        self.shelf.items.push(self.item(file, role));
        Ok(())
    }

    fn item(&self, file: Stored, role: Role) -> Item {
        let below = file.path.strip_prefix(self.sieve.top).unwrap_or(&file.path);
        // The suffixes of gardener's snapshots follow its settings.
        let shape = shelf::shape(
            &Link::of(below).map_or(below.to_path_buf(), |_| below.with_file_name("Full-0")),
        );
        Item { chain: self.chains.get(&file.path).cloned(), file, role, shape }
    }
}

/// Returns the role of a file, or the reason to skip it if neither its content nor its name suggests a backup.
fn role(path: &Path, kind: &EntryKind) -> Result<Role, &'static str> {
    let hint = NameHint::of(path);
    let EntryKind::File(holds) = kind else {
        return if hint == NameHint::Other { Err(UNREAD) } else { Ok(Role::Corrupt) };
    };
    let is_corrupt = match holds {
        Holds::Secret if hint == NameHint::Other => false,
        Holds::Backup | Holds::Secret => return Ok(Role::Backup),
        Holds::Foreign if hint == NameHint::Possible => return Err(FOREIGN),
        Holds::Unknown if shelf::is_packed(path) => hint != NameHint::Other,
        Holds::Blank | Holds::Ruin => hint != NameHint::Other,
        Holds::Other | Holds::Unknown | Holds::Foreign | Holds::Delta | Holds::Segment => {
            hint == NameHint::Backup
        }
    };
    if is_corrupt { Ok(Role::Corrupt) } else { Err("holds no database") }
}
