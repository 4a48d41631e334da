//! Examines several inputs, and compares them only while their files hold still.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use crate::{
    base::progress::Progress,
    error::{Cause, Error, ErrorKind},
    input::in_place::{Confirm, Note, Wanted},
    input::member::{LogClaim, Opened, Options, until_still},
    input::{clock, datadir},
    jobs::{Input, Words, backup::catalog::name_newest, reading::input::refused},
    keyspace::schema::servers::Server,
    recovery::diagnose::cluster::{Answer, Examined, Given, Launch, Recovered, recovered},
};

/// What no file shows: the bump of an earlier restore, the quota of the servers, and whether holes are acceptable.
pub(crate) type Known = (Option<u64>, Option<u64>, bool);

/// Examines inputs, as often as a running server changes them. An input that never holds still is refused, and the
/// others are judged without it.
pub(crate) struct Examiner<'e> {
    paths: &'e [PathBuf],
    /// How to read each path.
    readings: &'e [Options],
    progress: &'e dyn Progress,
    words: &'e dyn Words,
    /// Why an input cannot be read, for each path.
    refused: Vec<Option<Error>>,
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
}

impl<'e> Examiner<'e> {
    pub fn new(
        paths: &'e [PathBuf],
        readings: &'e [Options],
        progress: &'e dyn Progress,
        words: &'e dyn Words,
    ) -> Self {
        let refused = paths.iter().map(|_| None).collect();
        Self {
            paths,
            readings,
            progress,
            words,
            refused,
            diagnoses: true,
            release: None,
            launch: None,
            is_in_place: false,
            needs_pages: false,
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
        Self { is_in_place: self.paths.len() > 1, needs_pages: true, ..self }
    }

    /// Spares the passes that find the times of the revisions, and the releases that start.
    pub fn only_for_state(self) -> Self {
        Self { diagnoses: false, ..self }
    }

    /// Examines the inputs and builds their best state, until their files hold still.
    pub fn recovered(&mut self, known: Known) -> Result<(Vec<Examined>, Recovered), Error> {
        until_still(|is_last| {
            let attempt = self.examine().map(|mut all| (self.compare_packed(&mut all, known), all));
            let inputs = attempt.iter().flat_map(|(_, examined)| examined);
            let is_still = self.held_still(is_last, inputs.map(|one| one.opened.as_ref()));
            is_still.then(|| attempt.and_then(|(recovered, examined)| Ok((examined, recovered?))))
        })
    }

    /// The error of the first input that was refused and may hold data.
    pub fn into_unread(mut self) -> Option<Error> {
        let place = self.unread().into_iter().next()?;
        self.refused.get_mut(place)?.take()
    }

    /// The inputs that were refused and may hold data. An empty directory and a ruined file hold none.
    fn unread(&self) -> Vec<usize> {
        let may_hold = |(place, path): &(usize, &PathBuf)| {
            self.refused(*place).is_some_and(|error| {
                error.kind() == ErrorKind::Cannot && !datadir::is_empty_dir(path)
            })
        };
        self.paths.iter().enumerate().filter(may_hold).map(|(place, _)| place).collect()
    }

    /// Examines all inputs that were not refused before.
    ///
    /// # Errors
    /// If no input can be read, or the work was interrupted.
    pub fn examine(&mut self) -> Result<Vec<Examined>, Error> {
        let mut examined = BTreeMap::new();
        // Making an outline takes twice its memory for a moment. That is best over before the logs take theirs.
        let mut inputs = Vec::from_iter(self.paths.iter().zip(self.readings).enumerate());
        inputs.sort_by_cached_key(|(_, (path, _))| path.is_dir());
        for (place, (path, reading)) in inputs {
            if self.refused(place).is_none() {
                match self.examine_still(path, reading) {
                    Ok(one) => {
                        examined.insert(place, one);
                        continue;
                    }
                    Err(error) if self.progress.interrupted() => return Err(error),
                    Err(error) => self.refuse(place, error),
                }
            }
            let problem = self.refused(place).map(|error| self.words.sentence(error));
            let mut unread = Examined::unreadable(path, problem.unwrap_or_default());
            if let Some(Cause::Locate(datadir::Error::NoDatabase { nearby, .. })) =
                self.refused(place).map(Error::cause)
            {
                unread.facts.inside = nearby.meant().map(Path::to_path_buf);
            }
            examined.insert(place, unread);
        }
        if self.refused.iter().any(Option::is_none) {
            return Ok(examined.into_values().collect());
        }
        let last = self.refused.pop().flatten();
        self.report_refused();
        Err(last.unwrap_or_else(no_path))
    }

    /// Reports each input that was refused.
    pub fn report_refused(&self) {
        for (path, refused) in self.paths.iter().zip(&self.refused) {
            refused.iter().for_each(|error| self.words.refused(path, error));
        }
    }

    fn refused(&self, place: usize) -> Option<&Error> {
        self.refused.get(place)?.as_ref()
    }

    fn refuse(&mut self, place: usize, error: Error) {
        if let Some(refused) = self.refused.get_mut(place) {
            *refused = Some(error);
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
            values: !self.diagnoses && self.paths.len() == 1,
            sums: true,
            note: self.diagnoses.then_some(clock::note as Note),
            confirm: Confirm::Digest,
        }
    }

    fn compare(
        &self,
        examined: &[Examined],
        (restored_with_bump, quota_bytes, salvage): Known,
    ) -> Result<Recovered, Error> {
        let reading = self.readings.first().map(Options::for_file).unwrap_or_default();
        let with_neighbours = self.diagnoses && self.release.is_none();
        let given = Given {
            reading,
            with_neighbours,
            restored_with_bump,
            quota_bytes,
            salvage,
            unread: self.unread(),
            launch: self.launch.clone(),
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
            if is_last {
                self.refuse(place, refused(&opened.located().db, error));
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
        let is_alone = self.paths.len() > 1 && LogClaim::of(path, reading) != LogClaim::Member;
        let reading = if is_alone { &alone } else { reading };
        let outlined = self.is_in_place.then(|| reading.outlined(self.wanted()));
        let input = Input::open(path, outlined.as_ref().unwrap_or(reading), self.progress)
            .map_err(|error| name_newest(error, reading, self.progress))?;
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

fn is_packed(input: &Examined) -> bool {
    input.opened.as_ref().is_some_and(|opened| opened.outline().is_some())
}

/// Whether the state is whole, and no outline differs from another input.
fn is_undisputed(recovered: &Recovered, examined: &[Examined]) -> bool {
    let Some(recovery) = &recovered.answer.recovery else { return false };
    let is_packed_at = |place: usize| examined.get(place).is_some_and(is_packed);
    let mut outvoted = recovery.ledger.iter().filter(|line| line.is_outvoted);
    recovery.is_whole()
        && !outvoted.any(|line| is_packed_at(line.place) || is_packed_at(recovered.base))
}

/// Unpacks `opened` if it is an outline.
pub(super) fn require_pages(opened: &mut Opened, progress: &dyn Progress) -> Result<(), Error> {
    opened.require_pages(progress).map_err(|error| refused(&opened.located().db, error))
}

fn no_path() -> Error {
    Cause::Option("no path was given".into()).into()
}
