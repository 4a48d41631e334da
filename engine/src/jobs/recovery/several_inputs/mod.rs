//! Examines several inputs, and compares them only while their files hold still.
//!
//! `attempts` decides what to take from their folders, and `earlier` builds the state that an earlier recovery began with.

mod attempts;
mod earlier;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    rc::Rc,
};

use self::earlier::{Rebuilt, Search};
use super::backup_folder::{BackupFolder, Preference, WithSiblings, with_newest_backup};
use crate::{
    base::progress::Progress,
    error::{Cause, Error, ErrorKind},
    input::in_place::{Confirm, Note, Wanted},
    input::inventory::{EntryKind, Inventory},
    input::member::{LogClaim, Opened, Options, until_still},
    input::{clock, datadir},
    jobs::{
        Input, PlainWords, Words,
        reading::{input::refused, sibling_backups},
    },
    keyspace::schema::servers::Server,
    recovery::diagnose::cluster::{
        Answer, Examined, Given, GivenPath, Launch, Recovered, recovered,
    },
    recovery::ledger::{Reason, Sibling},
};

/// What no file shows.
#[derive(Clone, Copy, Default)]
pub(crate) struct Known {
    pub restored_with_bump: Option<u64>,
    pub quota_bytes: Option<u64>,
    /// Whether holes are acceptable.
    pub salvage: bool,
}

/// One path, and what is known about it so far.
struct Slot {
    path: PathBuf,
    reading: Options,
    /// Why it cannot be read.
    refused: Option<Error>,
    folder: Option<BackupFolder>,
    /// The caller's path in which this one was found.
    found_in: Option<PathBuf>,
    /// A state that takes the place of the files.
    rebuilt: Option<Rc<Rebuilt>>,
    /// The other files of the folder from which the last examination took a backup.
    siblings: Vec<Sibling>,
}

impl Slot {
    fn new((path, reading): (PathBuf, Options)) -> Self {
        Self {
            path,
            reading,
            refused: None,
            folder: None,
            found_in: None,
            rebuilt: None,
            siblings: Vec::new(),
        }
    }

    /// An input that lies in this one.
    fn inner(&self, path: PathBuf) -> Self {
        Self { found_in: Some(self.path.clone()), ..Self::new((path, self.reading.for_file())) }
    }
}

/// Examines inputs, as often as a running server changes them. An input that never holds still is refused, and the
/// others are judged without it.
pub(crate) struct Examiner<'e> {
    slots: Vec<Slot>,
    progress: &'e dyn Progress,
    words: &'e dyn Words,
    /// Which backup of a folder to take. `None` if each path must stand for itself.
    preference: Option<Preference>,
    /// Whether to find the times of the revisions, and the releases that start.
    diagnoses: bool,
    /// The release that is to start, if the caller knows it.
    release: Option<Server>,
    /// The settings of a node, if the caller gave them.
    launch: Option<Launch>,
    /// Whether compressed snapshots stay packed as long as possible.
    is_in_place: bool,
    /// Whether the caller needs the pages of the state. A log then cannot be applied to an outline.
    needs_pages: bool,
    search: Search,
}

impl<'e> Examiner<'e> {
    pub fn new(
        paths: &[PathBuf],
        readings: &[Options],
        progress: &'e dyn Progress,
        words: &'e dyn Words,
    ) -> Self {
        Self {
            slots: paths.iter().cloned().zip(readings.iter().cloned()).map(Slot::new).collect(),
            progress,
            words,
            preference: None,
            diagnoses: true,
            release: None,
            launch: None,
            is_in_place: false,
            needs_pages: false,
            search: Search::default(),
        }
    }

    /// Judges the data dirs for this release of etcd.
    pub fn for_release(self, release: Option<Server>) -> Self {
        Self { release, ..self }
    }

    /// Writes the steps for a node with these settings.
    pub fn for_node(self, launch: Option<Launch>) -> Self {
        Self { launch, ..self }
    }

    /// Reads only the outlines of compressed snapshots. [`Examiner::recovered`] unpacks them if it must.
    pub fn in_place(self) -> Self {
        Self { is_in_place: true, ..self }
    }

    /// Like [`Examiner::in_place`], for a caller that will unpack the state itself. A single input is that state.
    pub fn for_pages(self) -> Self {
        Self { is_in_place: self.slots.len() > 1, needs_pages: true, ..self }
    }

    /// Spares the passes that find the times of the revisions, and the releases that start.
    pub fn only_for_state(self) -> Self {
        Self { diagnoses: false, ..self }
    }

    fn recovered_with(
        &mut self,
        preference: Preference,
        known: Known,
    ) -> Result<(Vec<Examined>, Recovered), Error> {
        self.preference = Some(preference);
        until_still(|is_last| {
            let attempt = self.examine().map(|mut all| (self.compare_packed(&mut all, known), all));
            let inputs = attempt.iter().flat_map(|(_, examined)| examined);
            let is_still = self.held_still(is_last, inputs.map(|one| one.opened.as_ref()));
            is_still.then(|| attempt.and_then(|(recovered, examined)| Ok((examined, recovered?))))
        })
    }

    /// The paths that were read, and how.
    pub fn inputs(&self) -> (Vec<PathBuf>, Vec<Options>) {
        self.slots.iter().map(|slot| (slot.path.clone(), slot.reading.clone())).unzip()
    }

    /// The error of the first input that was refused and may hold data.
    pub fn into_unread(mut self) -> Option<Error> {
        let place = self.unread().into_iter().next()?;
        self.slots.get_mut(place)?.refused.take()
    }

    /// The inputs that were refused and may hold data. An empty directory and a ruined file hold none.
    fn unread(&self) -> Vec<usize> {
        let may_hold = |(_, slot): &(usize, &Slot)| {
            slot.refused.as_ref().is_some_and(|error| {
                error.kind() == ErrorKind::Cannot && !datadir::is_empty_dir(&slot.path)
            })
        };
        self.slots.iter().enumerate().filter(may_hold).map(|(place, _)| place).collect()
    }

    /// Examines all inputs that were not refused before.
    ///
    /// # Errors
    /// If no input can be read, or the work was interrupted.
    pub fn examine(&mut self) -> Result<Vec<Examined>, Error> {
        let mut examined = BTreeMap::new();
        while let Some((place, slot)) = self.next(&examined) {
            match self.examine_slot(slot, &examined) {
                Ok(found) if self.becomes_folder(place, &found.examined) => {}
                Ok(found) => {
                    self.slots[place].siblings = found.siblings;
                    if let Some(input) = self.with_backups(place, found.examined) {
                        examined.insert(place, input);
                    }
                }
                Err(error) if self.progress.interrupted() => return Err(error),
                Err(error) => self.list_or_refuse(place, error),
            }
        }
        if self.slots.iter().any(|slot| slot.refused.is_none()) {
            return Ok(examined.into_values().collect());
        }
        let last = self.slots.pop().and_then(|slot| slot.refused);
        self.report_refused();
        Err(last.unwrap_or_else(no_path))
    }

    /// Examines the path of `slot`, or the best backup if it is a folder. The inputs that were `examined` before show which that is.
    fn examine_slot(
        &self,
        slot: &Slot,
        examined: &BTreeMap<usize, Examined>,
    ) -> Result<WithSiblings, Error> {
        let examine = |path: &Path| self.examine_still(path, &slot.reading);
        let alone = |examined| WithSiblings { examined, siblings: Vec::new() };
        if let Some(error) = &slot.refused {
            Ok(alone(self.unreadable(&slot.path, error)))
        } else if let (Some(folder), Some(preference)) = (&slot.folder, self.preference) {
            let others = Vec::from_iter(examined.values().filter(|other| other.opened.is_some()));
            folder.take_backup(&others, preference, self.progress, examine)
        } else if let Some(rebuilt) = &slot.rebuilt {
            rebuilt.examined(&slot.path, (&slot.reading, self.diagnoses), self.progress)
        } else {
            examine(&slot.path).map(alone)
        }
    }

    /// The next input to examine. Making an outline takes twice its memory for a moment, which is best over before the logs take
    /// theirs. But a mixed folder needs the other inputs.
    fn next(&self, examined: &BTreeMap<usize, Examined>) -> Option<(usize, &Slot)> {
        let open = self.slots.iter().enumerate().filter(|(place, _)| !examined.contains_key(place));
        open.min_by_key(|(_, Slot { path, folder, .. })| {
            (
                folder.as_ref().is_some_and(BackupFolder::has_several_histories),
                path.join("member").is_dir(),
                path.is_dir(),
            )
        })
    }

    /// A tar with one readable backup opens as that backup. If it has ruined ones too, the rules of a folder must judge them.
    fn becomes_folder(&mut self, place: usize, one: &Examined) -> bool {
        let slot =
            self.slots.get_mut(place).filter(|it| it.folder.is_none() && self.preference.is_some());
        let Some((slot, opened)) = slot.zip(one.opened.as_ref()) else { return false };
        slot.folder =
            BackupFolder::of_archive_with_ruin(&slot.path, opened, &slot.reading, self.progress);
        slot.folder.is_some()
    }

    /// The backups in the data dir at `place` that no other input names.
    fn backups_in(&self, place: usize, member: &Examined) -> Option<BackupFolder> {
        let slot = self
            .slots
            .get(place)
            .filter(|slot| slot.folder.is_none() && slot.found_in.is_none())?;
        let is_given = |path: &Path| {
            self.slots
                .iter()
                .any(|it| it.path != slot.path && !it.path.is_file() && path.starts_with(&it.path))
        };
        BackupFolder::in_data_dir(member.opened.as_ref()?, is_given, &slot.reading, self.progress)
    }

    /// Tells the ledger about the backups in a data dir. Returns `None` if they have taken the place of its empty member.
    fn with_backups(&mut self, place: usize, member: Examined) -> Option<Examined> {
        let Some(folder) = self.backups_in(place, &member) else { return Some(member) };
        if self.preference.is_some()
            && member.opened.as_ref().is_some_and(sibling_backups::can_replace)
        {
            let slot = self.slots.get_mut(place)?;
            (slot.folder, slot.reading) = (Some(folder), slot.reading.for_file());
            return None;
        }
        self.slots[place].siblings = folder.files_passed_over(&member, self.progress);
        Some(member)
    }

    /// An input that cannot be opened may be a folder of backups, or a folder around a member.
    fn list_or_refuse(&mut self, place: usize, error: Error) {
        let is_only = self.slots.len() == 1;
        let Some(slot) = self.slots.get_mut(place) else { return };
        // A diagnosis refuses that path, because no server would find the member there. But charts keep the data dir in `data`.
        let is_volume = slot.path.join("data/member").is_dir();
        if let Some(inner) = (!self.diagnoses || is_volume)
            .then(|| only_member(slot, &error, self.progress))
            .flatten()
        {
            slot.path = inner;
            return;
        }
        if self.preference.is_none() {
            slot.refused = Some(name_newest(error, &slot.reading, self.progress));
            return;
        }
        let list = || BackupFolder::after_error(&slot.path, &error, &slot.reading, self.progress);
        let Some(mut folder) = slot.folder.is_none().then(list).flatten() else {
            slot.refused = Some(error);
            return;
        };
        let mut archives =
            Vec::from_iter(folder.archives().into_iter().map(|path| slot.inner(path)));
        if is_only && archives.is_empty() {
            folder.read_unknown_revisions(self.progress);
        }
        slot.folder = Some(folder);
        archives.retain(|new| self.slots.iter().all(|it| it.path != new.path));
        self.slots.extend(archives);
    }

    /// The caller's paths, each with what was taken from it.
    fn given_paths(&self, examined: &[Examined]) -> Vec<GivenPath> {
        let given = |slot: &Slot| {
            let all = self
                .slots
                .iter()
                .zip(examined)
                .filter(|(it, _)| *it.found_in.as_ref().unwrap_or(&it.path) == slot.path);
            GivenPath {
                path: slot.path.clone(),
                wal_dir: slot.reading.wal_dir.clone(),
                taken: all.map(|(_, it)| it.facts.path.clone()).collect(),
            }
        };
        self.slots.iter().filter(|slot| slot.found_in.is_none()).map(given).collect()
    }

    fn unreadable(&self, path: &Path, error: &Error) -> Examined {
        let mut unread = Examined::unreadable(path, self.words.sentence(error));
        unread.facts.inside = match error.cause() {
            Cause::Locate(datadir::Error::NoDatabase { nearby, .. }) => {
                nearby.meant().map(Path::to_path_buf)
            }
            _ => None,
        };
        unread
    }

    /// Reports each input that was refused.
    pub fn report_refused(&self) {
        for Slot { path, refused, .. } in &self.slots {
            refused.iter().for_each(|error| self.words.refused(path, error));
        }
    }

    /// Compares the examined inputs.
    ///
    /// # Errors
    /// If a page turns out to be damaged after the check found it sound, or a file changed.
    pub fn answer(&self, examined: &[Examined]) -> Result<Answer, Error> {
        Ok(self.compare(examined, Known::default())?.answer)
    }

    /// Outlines can show that a state has all that the inputs have. Filling a hole, settling a difference and describing a loss
    /// need the values themselves.
    fn compare_packed(&self, examined: &mut [Examined], known: Known) -> Result<Recovered, Error> {
        let lacks_pages = |it: &Recovered| {
            self.needs_pages && it.built.as_ref().is_some_and(|it| it.outline().is_some())
        };
        if examined.iter().any(is_packed) {
            match self.compare(examined, known) {
                Ok(it) if is_undisputed(&it, examined) && !lacks_pages(&it) => return Ok(it),
                // An error that is not due to an outline comes again.
                _ => self.progress.go_on()?,
            }
        }
        let mut opened = examined.iter_mut().filter_map(|one| one.opened.as_mut());
        opened.try_for_each(|opened| require_pages(opened, self.progress))?;
        self.compare(examined, known)
    }

    /// What to read of a compressed snapshot. The only input of a recovery is its state, whose values will be written.
    fn wanted(&self) -> Wanted {
        Wanted {
            values: !self.diagnoses && self.slots.len() == 1,
            sums: true,
            note: self.diagnoses.then_some(clock::note as Note),
            confirm: Confirm::Digest,
        }
    }

    fn compare(
        &self,
        examined: &[Examined],
        Known { restored_with_bump, quota_bytes, salvage }: Known,
    ) -> Result<Recovered, Error> {
        let reading = self.reading();
        let with_neighbours = self.diagnoses && self.release.is_none();
        let rebuilt = self.slots.iter().find_map(|slot| slot.rebuilt.as_ref());
        let given = Given {
            paths: rebuilt.map_or_else(|| self.given_paths(examined), |it| it.paths.clone()),
            source: rebuilt.map(|it| it.source.clone()),
            reading,
            with_neighbours,
            release: self.release,
            restored_with_bump,
            quota_bytes,
            salvage,
            is_recovery: !self.diagnoses,
            unread: self.unread(),
            launch: self.launch.clone(),
            siblings: self.slots.iter().map(|slot| slot.siblings.clone()).collect(),
        };
        Ok(recovered(examined, &given, &|task| self.words.command(task), self.progress)?)
    }

    /// Returns whether no file has changed, so that what was read can be trusted. After the last attempt, refuses the
    /// inputs that changed. `opened` has each input that was opened at its place.
    pub fn held_still<'o>(
        &mut self,
        is_last: bool,
        opened: impl Iterator<Item = Option<&'o Opened>>,
    ) -> bool {
        let mut still = true;
        for (place, opened) in opened.enumerate().filter_map(|(place, one)| Some((place, one?))) {
            let Err(error) = opened.check() else { continue };
            still = false;
            if let Some(slot) = self.slots.get_mut(place).filter(|_| is_last) {
                slot.refused = Some(refused(&opened.located().db, error));
            }
        }
        still
    }

    fn examine_still(&self, path: &Path, reading: &Options) -> Result<Examined, Error> {
        until_still(|is_last| {
            let examined = self.examine_one(path, reading);
            (is_last || !examined.as_ref().is_err_and(Error::has_moved)).then_some(examined)
        })
    }

    fn examine_one(&self, path: &Path, reading: &Options) -> Result<Examined, Error> {
        // With several inputs, the options about the WAL are meant for the members.
        let alone = reading.for_file();
        let is_alone = self.slots.len() > 1 && LogClaim::of(path, reading) != LogClaim::Member;
        let reading = if is_alone { &alone } else { reading };
        let outlined = self.is_in_place.then(|| reading.outlined(self.wanted()));
        let input = Input::open(path, outlined.as_ref().unwrap_or(reading), self.progress)?;
        if input.files().is_none()
            && let Err(error) = input.file_db()
            && error.kind() != ErrorKind::Damage
        {
            // This is not a database, unless its pages could not be read: return before reading all of its bytes.
            input.settle()?;
            return Err(error);
        }
        let mut examined =
            Examined::of(path, input.into_opened(), (reading, self.diagnoses), self.progress)?;
        if self.diagnoses {
            examined.hold_against(self.release);
        }
        Ok(examined)
    }
}

/// Adds to the error for a folder which of its backups to use.
pub(super) fn name_newest(error: Error, reading: &Options, progress: &dyn Progress) -> Error {
    with_newest_backup(error, reading, progress, |folder| {
        let examiner =
            Examiner::new(&[folder.to_owned()], &[reading.for_file()], progress, &PlainWords);
        let (_, recovered) = examiner.only_for_state().recovered(Known::default()).ok()?;
        let ledger = recovered.answer.recovery?.ledger.into_iter();
        Some(ledger.filter(|line| line.is_open()).map(|line| line.path.into()).collect())
    })
}

/// The data dir or member dir below a folder that gave this `error`, if it has all the data there. A tar of the folder gives it too.
fn only_member(slot: &Slot, error: &Error, progress: &dyn Progress) -> Option<PathBuf> {
    let Cause::Locate(datadir::Error::NoDatabase { .. }) = error.cause() else { return None };
    let entries = Inventory::new(&slot.reading.unpacking, progress).below(&slot.path).ok()?;
    let members = entries.iter().filter(|entry| entry.kind == EntryKind::Member);
    let mut dirs = members
        .map(|it| it.path.parent().filter(|_| it.path.ends_with("member")).unwrap_or(&it.path));
    let has_all =
        |dir: &Path| entries.iter().all(|it| !it.may_hold_data() || it.path.starts_with(dir));
    dirs.find(|dir| *dir != slot.path && has_all(dir)).map(Path::to_owned)
}

fn is_packed(input: &Examined) -> bool {
    input.opened.as_ref().is_some_and(|opened| opened.outline().is_some())
}

/// Whether the state is whole, and no outline differs from another input.
fn is_undisputed(recovered: &Recovered, examined: &[Examined]) -> bool {
    let Some(recovery) = &recovered.answer.recovery else { return false };
    let is_packed_at = |place: usize| examined.get(place).is_some_and(is_packed);
    let mut outvoted =
        recovery.ledger.iter().filter(|line| line.cause == Reason::DiffersOnlyByDamage);
    recovery.is_whole()
        && !outvoted.any(|line| is_packed_at(line.place) || is_packed_at(recovered.base))
}

/// Unpacks `opened` if it is an outline.
pub(super) fn require_pages(opened: &mut Opened, progress: &dyn Progress) -> Result<(), Error> {
    opened.require_pages(progress).map_err(|error| refused(&opened.located().db, error))
}

fn no_path() -> Error {
    Cause::Option("no path was passed".into()).into()
}
