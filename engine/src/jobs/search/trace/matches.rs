//! Follows the matches of a search through a shelf.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    mem,
};

use serde::Serialize;

use super::{
    Shelf, Traced,
    follow::{Content, Seen, State, follow},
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
    /// The matches, as the first backup with them has them.
    pub matches: Vec<Match>,
}

/// Searches each backup. A key is gone when it no longer matches. The shelf decides how backups are read, and whether with their past.
///
/// # Errors
/// If the pattern or the encryption configuration is invalid, or the work was interrupted. A backup that cannot be read is a gap
/// in the answer.
pub fn matches(
    shelf: &Shelf,
    options: &find::Options,
    progress: &dyn Progress,
) -> Result<Traced<Matches>, Error> {
    let (reading, past) = (shelf.options.reading.clone(), shelf.options.past);
    let options = find::Options { reading, past, revision: 0, ..options.clone() };
    let finder = Finder::new(&options, progress)?;
    let matched = RefCell::new(BTreeSet::new());
    let search = |input: &Input| {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        let mut push = |one: Match| {
            found.entry(one.key.clone().unwrap_or(KeyName(Vec::new()))).or_default().push(one);
            Ok(())
        };
        let mut report = Report::new(&options, &mut push);
        report.existing.clone_from(&matched.borrow());
        let mut state = State::of(input, finder.run(input, &[], &mut report)?)?;
        state.existing = mem::take(&mut report.existing);
        state.lacks_namespace = report.lacks_namespace;
        (state.unknown, state.unopened) = (mem::take(&mut report.unknown), report.unopened());
        matched.borrow_mut().extend(found.keys().cloned());
        for (key, matches) in found {
            let object = matches.iter().find_map(|one| one.object.clone());
            state.keys.insert(key, Seen { object, writes: vec![(state.revision, Some(matches))] });
        }
        Ok(state)
    };
    follow(
        shelf,
        progress,
        |path, reading| ask(path, &finder.reading(reading), progress, search),
        &|_, before, now: &Vec<Match>| {
            let is_same = before.is_some_and(|it| it.iter().map(gist).eq(now.iter().map(gist)));
            (!is_same).then(|| Matches { matches: now.clone() })
        },
    )
}

impl Content for Vec<Match> {
    fn is_current(&self) -> bool {
        self.iter().any(|one| one.location.place == find::Place::Current)
    }
}

/// A match stays the same if its key is written again.
fn gist(one: &Match) -> (&str, Option<&str>, find::Place) {
    (&one.field, one.text.as_deref(), one.location.place)
}
