//! Examines several inputs, and compares them only while their files hold still.

use std::path::{Path, PathBuf};

use super::{Input, Words};
use crate::{
    archive,
    diagnose::cluster::{Again, Answer, Examined, answer},
    error::{Cause, Error, ErrorKind},
    member::{ATTEMPTS, Opened, Options},
    progress::Progress,
};

/// Examines inputs, as often as a running server changes them. An input that never holds still is refused, and the
/// others are judged without it.
pub(super) struct Examiner<'e> {
    paths: &'e [PathBuf],
    /// How to read each path.
    readings: &'e [Options],
    progress: &'e dyn Progress,
    words: &'e dyn Words,
    /// Why an input cannot be read, for each path.
    refused: Vec<Option<Error>>,
    attempt: usize,
}

impl<'e> Examiner<'e> {
    pub fn new(
        paths: &'e [PathBuf],
        readings: &'e [Options],
        progress: &'e dyn Progress,
        words: &'e dyn Words,
    ) -> Self {
        let refused = paths.iter().map(|_| None).collect();
        Self { paths, readings, progress, words, refused, attempt: 0 }
    }

    /// Examines all inputs that were not refused before.
    ///
    /// # Errors
    /// If no input can be read, or the work was interrupted.
    pub fn examine(&mut self) -> Result<Vec<Examined>, Error> {
        self.attempt += 1;
        let mut examined = Vec::new();
        for (place, (path, reading)) in self.paths.iter().zip(self.readings).enumerate() {
            if self.refused(place).is_none() {
                match self.examine_still(path, reading) {
                    Ok(one) => {
                        examined.push(one);
                        continue;
                    }
                    Err(error) if self.progress.interrupted() => return Err(error),
                    Err(error) => self.refuse(place, error),
                }
            }
            let problem = self.refused(place).map(|error| self.words.sentence(error));
            examined.push(Examined::unreadable(path, problem.unwrap_or_default()));
        }
        if self.refused.iter().any(Option::is_none) {
            return Ok(examined);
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
        let reopen = |again: &Again| {
            let mut inputs = self.paths.iter().zip(self.readings);
            let (path, reading) = inputs.nth(again.place).ok_or_else(no_path)?;
            Input::open_again(path, again, reading, self.progress)
        };
        answer(examined, reopen, &|task| self.words.command(task), self.progress)
    }

    /// Returns whether no file has changed, so that what was read can be trusted. After the last attempt, refuses the
    /// inputs that changed. `opened` has each input and its number.
    pub fn held_still<'o>(&mut self, opened: impl Iterator<Item = (usize, &'o Opened)>) -> bool {
        let mut still = true;
        for (place, opened) in opened {
            let Err(error) = opened.check() else { continue };
            still = false;
            if self.attempt >= ATTEMPTS {
                self.refuse(place, super::input::refused(&opened.located().db, error));
            }
        }
        still
    }

    fn examine_still(&self, path: &Path, reading: &Options) -> Result<Examined, Error> {
        let mut attempt = 1;
        loop {
            match self.examine_one(path, reading) {
                Err(error) if error.has_moved() && attempt < ATTEMPTS => attempt += 1,
                examined => return examined,
            }
        }
    }

    fn examine_one(&self, path: &Path, reading: &Options) -> Result<Examined, Error> {
        // With several inputs, the options about the WAL are meant for the members.
        let alone = reading.for_file();
        let is_alone = self.paths.len() > 1 && archive::is_file(path);
        let reading = if is_alone { &alone } else { reading };
        let input = Input::open(path, reading, self.progress)?;
        if input.files().is_none()
            && let Err(error) = input.file_db()
            && error.kind() != ErrorKind::Damage
        {
            // This is not a database, unless its pages could not be read: return before reading all of its bytes.
            input.settle()?;
            return Err(error);
        }
        Ok(Examined::new(path, input.into_opened(), reading, self.progress)?)
    }
}

fn no_path() -> Error {
    Cause::Option("no path was given".into()).into()
}
