//! Examines and compares several inputs, and starts again if their files change meanwhile.
//!
//! `attempts` decides what to take from their folders, and `earlier` builds the state that an
//! earlier recovery began with. `redacted` keeps redacted copies out.
//!
//! A *state* is the data that a recovery would write. Its *ledger* has a line for each db, WAL or
//! other file, which says whether the state has that file's writes.

mod attempts;
mod earlier;
mod redacted;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    rc::Rc,
};

use self::{
    attempts::Attempt,
    earlier::{EarlierSearch, EarlierState},
};
use super::backup_folder::{BackupFolder, Preference, WithSiblings, with_newest_backup};
use crate::{
    base::progress::Progress,
    error::{Cause, Error, ErrorKind},
    input::in_place::{IntegrityLevel, StreamingScanNeeds, ValueAnnotator},
    input::inventory::{EntryKind, Inventory},
    input::member::{Opened, Options, WalLikelihood, retry_while_files_change},
    input::{archive::real_path, clock, datadir},
    jobs::{
        Input, PlainWords, Words,
        reading::{input::explain_open_error, sibling_backups},
    },
    keyspace::schema::servers::Release,
    recovery::diagnose::cluster::{
        Answer, Examined, GivenPath, NodeLaunchSettings, RecoveryOutcome, RecoverySettings,
        diagnose_and_choose_state,
    },
    recovery::input_index::{InputIndex, PerInput},
    recovery::ledger::{LossCheckOutcome, UnchosenBackupFile},
};

/// The facts about the cluster that no file shows, and that only the user can state.
#[derive(Clone, Copy, Default)]
pub(crate) struct UserStatedFacts {
    /// The revision bump of the restore that began the members' WALs.
    pub restored_with_bump: Option<u64>,
    pub quota_bytes: Option<u64>,
    /// Whether the newest state is wanted even if some of its records are missing.
    pub salvage: bool,
    /// Whether an earlier revision is wanted, so that later writes do not matter.
    pub has_chosen_revision: bool,
}

/// One input: its path, and what is known about it so far.
struct Slot {
    path: PathBuf,
    reading: Options,
    /// Why it cannot be read.
    refused: Option<Error>,
    /// Its backups, if it has turned out to be a folder of them.
    folder: Option<BackupFolder>,
    /// The caller's path in which this one was found.
    found_in: Option<PathBuf>,
    /// The result of repeating an earlier recovery, which is examined instead of the files.
    rebuilt: Option<Rc<EarlierState>>,
    /// The other files of the folder from which the last examination took a backup.
    siblings: Vec<UnchosenBackupFile>,
}

impl Slot {
    /// An input at `path` that has not been examined yet, and will be opened with the options
    /// `reading`.
    fn new(path: PathBuf, reading: Options) -> Self {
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

    /// A further input at `path`, which was found inside this one. It inherits the options for
    /// reading, except those about the WAL.
    fn nested(&self, path: PathBuf) -> Self {
        Self {
            found_in: Some(self.path.clone()),
            ..Self::new(path, self.reading.file_access_only())
        }
    }
}

/// Examines inputs, and does so again if a running server changes them. An input that keeps
/// changing is refused, and the others are judged without it.
pub(crate) struct Examiner<'e> {
    slots: Vec<Slot>,
    progress: &'e dyn Progress,
    words: &'e dyn Words,
    /// Which backup of a folder to take. With `None`, a folder is refused.
    preference: Option<Preference>,
    /// Whether to date the revisions, and to find the etcd releases that would start on the files.
    is_diagnosis: bool,
    /// The release that is to start, if the caller knows it.
    release: Option<Release>,
    /// The settings of a node, if the caller gave them.
    launch: Option<NodeLaunchSettings>,
    /// Whether compressed snapshots stay packed as long as possible.
    keeps_compressed: bool,
    /// Whether the caller needs the pages of the state. A WAL then cannot be applied to a snapshot
    /// that is still compressed.
    needs_pages: bool,
    /// The progress of the search for the input of an earlier recovery.
    search: EarlierSearch,
    /// The given paths that were dropped from `slots`.
    redacted_copies: Vec<PathBuf>,
}

impl<'e> Examiner<'e> {
    /// Prepares to diagnose the `paths`, each with the options at the same position in `readings`.
    /// `words` renders errors and commands.
    pub fn new(
        paths: &[PathBuf],
        readings: &[Options],
        progress: &'e dyn Progress,
        words: &'e dyn Words,
    ) -> Self {
        Self {
            slots: paths
                .iter()
                .zip(readings)
                .map(|(path, reading)| Slot::new(path.clone(), reading.clone()))
                .collect(),
            progress,
            words,
            preference: None,
            is_diagnosis: true,
            release: None,
            launch: None,
            keeps_compressed: false,
            needs_pages: false,
            search: EarlierSearch::default(),
            redacted_copies: Vec::new(),
        }
    }

    /// Sets the etcd release that the user will run, so that the diagnosis checks whether it would
    /// start on each data dir.
    pub fn for_release(self, release: Option<Release>) -> Self {
        Self { release, ..self }
    }

    /// Sets how the user's node starts etcd and how a client connects to it, so that the
    /// recommended commands fit that node.
    pub fn for_node(self, launch: Option<NodeLaunchSettings>) -> Self {
        Self { launch, ..self }
    }

    /// Saves memory by reading only the keys and the checksums of the values of compressed
    /// snapshots. [`Examiner::find_best_state`] still unpacks them if the comparison needs the
    /// values.
    pub fn in_place(self) -> Self {
        Self { keeps_compressed: true, ..self }
    }

    /// Prepares for a caller that needs the recovered state as a full bbolt db. Among several
    /// inputs, compressed snapshots stay packed as long as possible, because most are only
    /// compared. A single input is unpacked at once, because it will be that state.
    pub fn for_pages(self) -> Self {
        Self { keeps_compressed: self.slots.len() > 1, needs_pages: true, ..self }
    }

    /// Skips the work that only a diagnosis needs: dating the revisions, and finding out which etcd
    /// releases would start on the files.
    pub fn only_for_state(self) -> Self {
        Self { is_diagnosis: false, ..self }
    }

    /// Examines all inputs and builds their best state, taking from each folder the backup that
    /// `preference` picks. If a file changes meanwhile, it starts again, and in the end goes on
    /// without that input.
    fn recover_with(
        &mut self,
        preference: Preference,
        user_facts: UserStatedFacts,
    ) -> Result<Attempt, Error> {
        self.preference = Some(preference);
        retry_while_files_change(|is_last| {
            let attempt = self.examine().map(|mut examined| {
                (self.compare_unpacking_lazily(&mut examined, user_facts), examined)
            });
            let inputs = attempt.iter().flat_map(|(_, examined)| examined);
            let is_unchanged =
                self.check_inputs_unchanged(is_last, inputs.map(|input| input.opened.as_ref()));
            if !is_unchanged {
                return None;
            }
            Some(attempt.and_then(|(recovered, examined)| Ok((examined, recovered?))))
        })
    }

    /// The path of each input and, in the same order, the options with which it is opened.
    pub fn inputs(&self) -> (Vec<PathBuf>, Vec<Options>) {
        self.slots.iter().map(|slot| (slot.path.clone(), slot.reading.clone())).unzip()
    }

    /// The error of the first input that was refused and may hold data.
    pub fn into_first_error(mut self) -> Option<Error> {
        let input = self.unreadable_inputs().into_iter().next()?;
        self.slots.for_input_mut(input)?.refused.take()
    }

    /// The indexes of the inputs that could not be read and may hold data, for example for lack of
    /// a permission or a key. An empty directory does not count, nor does a file that was read and
    /// is damaged.
    fn unreadable_inputs(&self) -> Vec<InputIndex> {
        let may_hold_data = |(_, slot): &(InputIndex, &Slot)| {
            slot.refused.as_ref().is_some_and(|error| {
                error.kind() == ErrorKind::Cannot && !datadir::is_empty_dir(&slot.path)
            })
        };
        self.slots.with_input_indexes().filter(may_hold_data).map(|(input, _)| input).collect()
    }

    /// Examines all inputs, and returns one result for each, in order. An input that cannot be
    /// opened gets a result that says so. One that turns out to be a folder stays pending, and is
    /// examined again as such.
    ///
    /// # Errors
    ///
    /// If no input can be read, or the work was interrupted.
    pub fn examine(&mut self) -> Result<Vec<Examined>, Error> {
        let mut examined = BTreeMap::new();
        while let Some((index, slot)) = self.next_to_examine(&examined) {
            match self.examine_slot(slot, &examined) {
                Ok(found) if self.reopen_as_folder(index, &found.examined) => {}
                Ok(found) => {
                    self.slots[index].siblings = found.siblings;
                    self.add_nested_inputs(index, found.salvaged);
                    if let Some(input) = self.record_inner_backups(index, found.examined) {
                        examined.insert(index, input);
                    }
                }
                Err(error) if self.progress.interrupted() => return Err(error),
                Err(error) => self.list_or_refuse(index, error),
            }
        }

        if self.slots.iter().any(|slot| slot.refused.is_none()) {
            return Ok(self.without_redacted_copies(examined.into_values().collect()));
        }
        let last = self.slots.pop().and_then(|slot| slot.refused);
        self.report_refused();
        Err(last.unwrap_or_else(no_path))
    }

    /// Adds the `paths` that lie in the input with the index `index` as further inputs, unless they
    /// are inputs already.
    fn add_nested_inputs(&mut self, index: usize, paths: Vec<PathBuf>) {
        for path in paths {
            if self.slots.iter().all(|known| real_path(&known.path) != real_path(&path)) {
                self.slots.push(self.slots[index].nested(path));
            }
        }
    }

    /// Opens and checks one input, `slot`. If opening it has failed before, the result only reports
    /// that. If it is a folder, the best backup for the cluster of the inputs that were already
    /// `examined` is taken, and the other files are returned as `siblings`. If it is `rebuilt`, it
    /// is no file, but the result of repeating an earlier recovery.
    fn examine_slot(
        &self,
        slot: &Slot,
        examined: &BTreeMap<usize, Examined>,
    ) -> Result<WithSiblings, Error> {
        let examine = |path: &Path| self.examine_with_retries(path, &slot.reading);
        let alone =
            |examined| WithSiblings { examined, siblings: Vec::new(), salvaged: Vec::new() };
        if let Some(error) = &slot.refused {
            Ok(alone(self.unreadable(&slot.path, error)))
        } else if let (Some(folder), Some(preference)) = (&slot.folder, self.preference) {
            let others = Vec::from_iter(examined.values().filter(|other| other.opened.is_some()));
            folder.take_backup(&others, preference, self.progress, examine)
        } else if let Some(rebuilt) = &slot.rebuilt {
            rebuilt.examine(&slot.path, &slot.reading, self.is_diagnosis, self.progress)
        } else {
            examine(&slot.path).map(alone)
        }
    }

    /// The next input that is not `examined` yet, with its index. Files come before directories and
    /// data dirs, because reading a compressed snapshot has a peak of memory that should be over
    /// before the WALs are loaded. A folder with backups of several histories comes last, because
    /// the other inputs show which backup to take.
    fn next_to_examine(&self, examined: &BTreeMap<usize, Examined>) -> Option<(usize, &Slot)> {
        let pending =
            self.slots.iter().enumerate().filter(|(index, _)| !examined.contains_key(index));
        pending.min_by_key(|(_, Slot { path, folder, .. })| {
            (
                folder.as_ref().is_some_and(BackupFolder::has_several_histories),
                path.join("member").is_dir(),
                path.is_dir(),
            )
        })
    }

    /// A tar with one readable backup opens as that backup, which is `examined`. If it also has
    /// entries that are ruined backups, this turns the input with the index `index` into a folder
    /// of backups, so that those are reported. Returns whether it did; the input must then be
    /// examined again. Nothing happens if this examiner takes no backups from folders.
    fn reopen_as_folder(&mut self, index: usize, examined: &Examined) -> bool {
        if self.preference.is_none() {
            return false;
        }
        let slot = self.slots.get_mut(index).filter(|slot| slot.folder.is_none());
        let Some((slot, opened)) = slot.zip(examined.opened.as_ref()) else { return false };
        slot.folder =
            BackupFolder::of_damaged_archive(&slot.path, opened, &slot.reading, self.progress);
        slot.folder.is_some()
    }

    /// Lists the backups inside the data dir of `member`, the input with the index `index`, except
    /// those in a directory that is another input. Returns `None` if there are none, or if this
    /// input is a folder of backups or was itself found inside another input.
    fn backups_in(&self, index: usize, member: &Examined) -> Option<BackupFolder> {
        let slot = self
            .slots
            .get(index)
            .filter(|slot| slot.folder.is_none() && slot.found_in.is_none())?;
        let is_given = |path: &Path| {
            self.slots.iter().any(|other| {
                other.path != slot.path && !other.path.is_file() && path.starts_with(&other.path)
            })
        };
        BackupFolder::in_data_dir(member.opened.as_ref()?, is_given, &slot.reading, self.progress)
    }

    /// Records the backups inside the data dir of `member`, the input with the index `index`, for
    /// the later check for lost writes, and returns `member`.
    ///
    /// If the member is empty and backups may be taken from folders, the input becomes a folder of
    /// those backups instead. The result is then `None`, and the input must be examined again.
    fn record_inner_backups(&mut self, index: usize, member: Examined) -> Option<Examined> {
        let Some(folder) = self.backups_in(index, &member) else { return Some(member) };
        if self.preference.is_some()
            && member.opened.as_ref().is_some_and(sibling_backups::holds_only_backups)
        {
            let slot = self.slots.get_mut(index)?;
            (slot.folder, slot.reading) = (Some(folder), slot.reading.file_access_only());
            return None;
        }
        self.slots[index].siblings = folder.passed_over_files(&member, self.progress);
        Some(member)
    }

    /// Handles the `error` of opening the input with the index `index`, so that the next
    /// examination can go on.
    ///
    /// If the path is a folder around a single member, the input becomes that member. If it is a
    /// folder of backups and this examiner may choose among them (`preference`), it is listed, and
    /// its continuous archives become further inputs. Otherwise the input is refused.
    fn list_or_refuse(&mut self, index: usize, error: Error) {
        let is_only_input = self.slots.len() == 1;
        let Some(slot) = self.slots.get_mut(index) else { return };
        // A diagnosis refuses a folder around a member, because etcd would not find the member
        // there. The exception is the volume of a Helm chart, which has the data dir in `data`.
        let is_volume = slot.path.join("data/member").is_dir();
        if (!self.is_diagnosis || is_volume)
            && let Some(member) = only_member(slot, &error, self.progress)
        {
            slot.path = member;
            return;
        }

        if self.preference.is_none() {
            slot.refused = Some(suggest_newest_backup(error, &slot.reading, self.progress));
            return;
        }
        if slot.folder.is_some() {
            slot.refused = Some(error);
            return;
        }

        let Some(mut folder) =
            BackupFolder::after_error(&slot.path, &error, &slot.reading, self.progress)
        else {
            slot.refused = Some(error);
            return;
        };
        let mut archives =
            Vec::from_iter(folder.archives().into_iter().map(|path| slot.nested(path)));
        if is_only_input && archives.is_empty() {
            folder.read_unknown_revisions(self.progress);
        }
        slot.folder = Some(folder);
        archives.retain(|new| self.slots.iter().all(|known| known.path != new.path));
        self.slots.extend(archives);
    }

    /// The paths that the user gave, each with the paths that were really read for it, such as the
    /// backup that was taken from a folder. `examined` has the result for each input, in order.
    fn given_paths(&self, examined: &[Examined]) -> Vec<GivenPath> {
        let given = |slot: &Slot| {
            let inputs_inside = self
                .slots
                .iter()
                .zip(examined)
                .filter(|(it, _)| *it.found_in.as_ref().unwrap_or(&it.path) == slot.path);
            GivenPath {
                path: slot.path.clone(),
                wal_dir: slot.reading.wal_dir.clone(),
                input_paths: inputs_inside.map(|(_, it)| it.facts.path.clone()).collect(),
            }
        };
        self.slots.iter().filter(|slot| slot.found_in.is_none()).map(given).collect()
    }

    /// The result for an input at `path` that could not be opened because of `error`. If the error
    /// has found a path nearby that the user probably meant, the result names it.
    fn unreadable(&self, path: &Path, error: &Error) -> Examined {
        let mut unread = Examined::unreadable(path, self.words.sentence(error));
        unread.facts.kept_changing = error.is_due_to_changed_files();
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

    /// Compares the `examined` data dirs and backups with each other, and returns the diagnosis:
    /// verdict, findings and next steps. It assumes that the user has stated neither a quota nor a
    /// revision bump.
    ///
    /// # Errors
    /// If a page turns out to be damaged after the check found it sound, or a file changed.
    pub fn answer(&self, examined: &[Examined]) -> Result<Answer, Error> {
        Ok(self.compare(examined, UserStatedFacts::default())?.answer)
    }

    /// Compares the `examined` inputs and builds their best state, unpacking compressed snapshots
    /// only if necessary.
    ///
    /// Their keys and the checksums of their values (an outline) can prove that a state has every
    /// write. If the first comparison finds a loss or a difference, or the caller needs the full db
    /// of a state that was built on an outline, all are unpacked and compared again.
    fn compare_unpacking_lazily(
        &self,
        examined: &mut [Examined],
        user_facts: UserStatedFacts,
    ) -> Result<RecoveryOutcome, Error> {
        let lacks_pages = |result: &RecoveryOutcome| {
            self.needs_pages
                && result
                    .built_state
                    .as_ref()
                    .is_some_and(|built| built.still_compressed_db().is_some())
        };
        if examined.iter().any(is_compressed) {
            match self.compare(examined, user_facts) {
                Ok(result) if is_undisputed(&result, examined) && !lacks_pages(&result) => {
                    return Ok(result);
                }
                // An error that is not due to an outline recurs in the second comparison.
                _ => self.progress.go_on()?,
            }
        }

        let mut opened = examined.iter_mut().filter_map(|input| input.opened.as_mut());
        opened.try_for_each(|opened| require_pages(opened, self.progress))?;
        self.compare(examined, user_facts)
    }

    /// What to read of a compressed snapshot besides its keys. Checksums are enough to compare
    /// values. The values themselves are only kept for the single input of a recovery, which will
    /// be written out. A diagnosis also notes the timestamps in them, to date the revisions.
    fn scan_needs(&self) -> StreamingScanNeeds {
        StreamingScanNeeds {
            reads_values: !self.is_diagnosis && self.slots.len() == 1,
            needs_value_checksums: true,
            value_annotator: self.is_diagnosis.then_some(clock::note as ValueAnnotator),
            // Also verify the SHA-256 digest of the snapshot, if it has one.
            integrity_level: IntegrityLevel::TreeAndDigest,
        }
    }

    /// Compares the `examined` inputs, and returns their best state with the diagnosis. This only
    /// gathers the user's settings and what is known about the paths, and passes them on. If one
    /// input was rebuilt by repeating an earlier recovery, the advice names the user's original
    /// paths.
    fn compare(
        &self,
        examined: &[Examined],
        UserStatedFacts { restored_with_bump, quota_bytes, salvage, has_chosen_revision }: UserStatedFacts,
    ) -> Result<RecoveryOutcome, Error> {
        let reading = self.reading();
        let with_neighbours = self.is_diagnosis && self.release.is_none();
        let rebuilt = self.slots.iter().find_map(|slot| slot.rebuilt.as_ref());
        let given = RecoverySettings {
            paths: rebuilt.map_or_else(|| self.given_paths(examined), |it| it.paths.clone()),
            earlier_recovery: rebuilt.map(|it| it.source.clone()),
            read_options: reading,
            checks_adjacent_releases: with_neighbours,
            release: self.release,
            restored_with_bump,
            quota_bytes,
            prefers_salvage: salvage,
            has_chosen_revision,
            is_recovery: !self.is_diagnosis,
            unreadable_inputs: self.unreadable_inputs(),
            node_launch: self.launch.clone(),
            unselected_backups: self.slots.iter().map(|slot| slot.siblings.clone()).collect(),
        };
        Ok(diagnose_and_choose_state(
            examined,
            &given,
            &|task| self.words.command(task),
            self.progress,
        )?)
    }

    /// Whether no file of the inputs has changed since it was opened, so that what was read can be
    /// trusted. `opened` has one item for each input, in order. If this `is_last` attempt, the
    /// inputs that changed are refused from now on.
    pub fn check_inputs_unchanged<'o>(
        &mut self,
        is_last: bool,
        opened: impl Iterator<Item = Option<&'o Opened>>,
    ) -> bool {
        let mut is_unchanged = true;
        for (index, opened) in opened.enumerate().filter_map(|(index, input)| Some((index, input?)))
        {
            let Err(error) = opened.check() else { continue };
            is_unchanged = false;
            if is_last && let Some(slot) = self.slots.get_mut(index) {
                slot.refused = Some(explain_open_error(&opened.located().db, error));
            }
        }
        is_unchanged
    }

    /// Examines `path`, and tries again a few times if that fails because a running server has
    /// changed its files.
    fn examine_with_retries(&self, path: &Path, reading: &Options) -> Result<Examined, Error> {
        retry_while_files_change(|is_last| {
            let examined = self.examine_one(path, reading);
            (is_last || !examined.as_ref().is_err_and(Error::is_due_to_changed_files))
                .then_some(examined)
        })
    }

    /// Opens the member or the backup at `path`, and checks it on its own. A damaged db gives a
    /// result with findings, while a file that is no database is an error. A diagnosis also checks
    /// whether the wanted etcd release starts on it.
    fn examine_one(&self, path: &Path, reading: &Options) -> Result<Examined, Error> {
        // With several inputs, the options about the WAL are meant for the members.
        let file_options = reading.file_access_only();
        let ignores_wal_options = self.slots.len() > 1
            && WalLikelihood::of(path, reading) != WalLikelihood::PossibleDataDir;
        let reading = if ignores_wal_options { &file_options } else { reading };
        let outlined =
            self.keeps_compressed.then(|| reading.leaving_db_compressed(self.scan_needs()));
        let input = Input::open(path, outlined.as_ref().unwrap_or(reading), self.progress)?;
        if input.member_files().is_none()
            && let Err(error) = input.file_db()
            && error.kind() != ErrorKind::Damage
        {
            // This is not a database, unless its pages could not be read: return before reading all
            // of its bytes.
            input.check()?;
            return Err(error);
        }

        let mut examined = Examined::verify_and_diagnose(
            path,
            input.into_opened(),
            reading,
            self.is_diagnosis,
            self.progress,
        )?;
        if self.is_diagnosis {
            examined.check_release_compatibility(self.release);
        }
        Ok(examined)
    }
}

/// If `error` says that a folder was given where one backup is needed, adds the newest intact
/// backup in it to that error. If the order of the backups is unclear, a trial recovery from the
/// folder finds the files that may have other writes.
pub(super) fn suggest_newest_backup(
    error: Error,
    reading: &Options,
    progress: &dyn Progress,
) -> Error {
    with_newest_backup(error, reading, progress, |folder| {
        let examiner = Examiner::new(
            &[folder.to_owned()],
            &[reading.file_access_only()],
            progress,
            &PlainWords,
        );
        let (_, recovered) =
            examiner.only_for_state().find_best_state(UserStatedFacts::default()).ok()?;
        let ledger = recovered.answer.recovery?.ledger.into_iter();
        Some(ledger.filter(|line| line.is_possible_loss()).map(|line| line.path.into()).collect())
    })
}

/// If `error` says that the folder of `slot` has no db, looks below it for a data dir or a member
/// dir that contains all etcd data in that folder. The user can only have meant that one.
fn only_member(slot: &Slot, error: &Error, progress: &dyn Progress) -> Option<PathBuf> {
    let Cause::Locate(datadir::Error::NoDatabase { .. }) = error.cause() else { return None };
    let entries = Inventory::new(&slot.reading.unpacking, progress).below(&slot.path).ok()?;
    let members = entries.iter().filter(|entry| entry.kind == EntryKind::Member);
    let mut dirs = members.map(|entry| match entry.path.parent() {
        Some(data_dir) if entry.path.ends_with("member") => data_dir,
        _ => entry.path.as_path(),
    });
    let has_all_data = |dir: &Path| {
        entries.iter().all(|entry| !entry.may_hold_data() || entry.path.starts_with(dir))
    };
    dirs.find(|dir| *dir != slot.path && has_all_data(dir)).map(Path::to_owned)
}

/// Whether `input` is a compressed snapshot that was read without unpacking its db.
fn is_compressed(input: &Examined) -> bool {
    input.opened.as_ref().is_some_and(|opened| opened.still_compressed_db().is_some())
}

/// Whether the `recovered` result can be trusted without unpacking the compressed snapshots among
/// the `examined` inputs. The state must lack nothing. And no difference may have been put down to
/// damage while either side was still packed, because that needs the values.
fn is_undisputed(recovered: &RecoveryOutcome, examined: &[Examined]) -> bool {
    let Some(recovery) = &recovered.answer.recovery else { return false };
    let is_compressed_at = |input: InputIndex| examined.for_input(input).is_some_and(is_compressed);
    let mut damaged =
        recovery.ledger.iter().filter(|line| line.cause == LossCheckOutcome::DiffersOnlyByDamage);
    recovery.is_complete_and_intact()
        && !damaged
            .any(|line| is_compressed_at(line.input_index) || is_compressed_at(recovered.db_input))
}

/// If `opened` is a compressed snapshot that was read without unpacking its db, unpacks that db
/// now.
pub(super) fn require_pages(opened: &mut Opened, progress: &dyn Progress) -> Result<(), Error> {
    opened
        .replace_with_decompressed_db(progress)
        .map_err(|error| explain_open_error(&opened.located().db, error))
}

fn no_path() -> Error {
    Cause::Option("no path was passed".into()).into()
}
