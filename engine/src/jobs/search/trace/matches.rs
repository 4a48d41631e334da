//! Follows the matches of a search through a shelf.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    mem,
};

use serde::Serialize;

use super::{
    Shelf, Traced,
    follow::{BackupState, Content, KeyWrites, follow},
};
use crate::{
    base::progress::Progress,
    error::Error,
    jobs::{
        Input, KeyName, ask,
        find::{self, Finder, Match, Report},
    },
};

/// The matches of one key.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Matches {
    /// The matches, as they appear in the first backup that has them.
    pub matches: Vec<Match>,
}

/// Searches each backup. A key is gone when it no longer matches. The shelf decides how backups are
/// read, and whether their earlier revisions are searched.
///
/// # Errors
/// If the pattern or the encryption configuration is invalid, or the work was interrupted. A backup
/// that cannot be read is a gap in the answer.
pub fn matches(
    shelf: &Shelf,
    options: &find::Options,
    progress: &dyn Progress,
) -> Result<Traced<Matches>, Error> {
    let (reading, past) = (shelf.options.reading.clone(), shelf.options.past);
    let options = find::Options { reading, past, revision: 0, ..options.clone() };
    let finder = Finder::new(&options, progress)?;

    // Each backup is asked whether the keys of earlier matches still exist, to tell a deleted key
    // from one that only stops matching.
    let matched_keys = RefCell::new(BTreeSet::new());
    let search = |input: &Input| {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        let mut push = |hit: Match| {
            found.entry(hit.key.clone().unwrap_or(KeyName(Vec::new()))).or_default().push(hit);
            Ok(())
        };
        let mut report = Report::new(&options, &mut push);
        report.existing.clone_from(&matched_keys.borrow());
        let mut state = BackupState::of(input, finder.run(input, &[], &mut report)?)?;
        state.existing = mem::take(&mut report.existing);
        state.lacks_namespace = report.lacks_namespace;
        (state.unknown, state.unopened) = (mem::take(&mut report.unknown), report.into_unopened());

        matched_keys.borrow_mut().extend(found.keys().cloned());
        for (key, matches) in found {
            let object = matches.iter().find_map(|hit| hit.object.clone());
            state
                .keys
                .insert(key, KeyWrites { object, writes: vec![(state.revision, Some(matches))] });
        }
        Ok(state)
    };

    follow(
        shelf,
        progress,
        |path, reading| ask(path, &finder.reading(reading).accepting_loss(), progress, search),
        &|_, before, current: &Vec<Match>| {
            let is_same = before.is_some_and(|it| {
                it.iter().map(match_identity).eq(current.iter().map(match_identity))
            });
            (!is_same).then(|| Matches { matches: current.clone() })
        },
    )
}

impl Content for Vec<Match> {
    fn is_current(&self) -> bool {
        self.iter().any(|hit| hit.location.place == find::Place::Current)
    }
}

/// Returns the parts by which two matches are compared. The revision is not among them, so a match
/// stays the same if its key is written again.
fn match_identity(hit: &Match) -> (&str, Option<&str>, find::Place) {
    (&hit.field, hit.text.as_deref(), hit.location.place)
}
