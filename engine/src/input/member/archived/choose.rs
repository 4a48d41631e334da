//! Chooses the base for a moment, and says how close the state came to it.

use std::{path::Path, sync::Arc, time::Duration};

use super::{Archived, Changes, Goal, Start, continued, earlier, history};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::{progress::Progress, time::Time},
    input::archive,
    input::continuous::{Clocks, Made, Run, disorder, runs},
    input::member::{Error, Opened, Options, origin::StateOrigin},
};

/// A state that may be further from the wanted time gets a warning.
const EXACT: Duration = Duration::from_secs(2);

/// A moment of a store. The state of a continuous archive also has the leases and users of that moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Moment {
    /// Just after this revision of the newest history was written.
    Revision(i64),
    /// With every entry that may have been written by this time.
    At(Time),
    /// With the entries that were certainly written before this time.
    Before(Time),
}

/// Opens the moment that `options` name, or else the newest.
pub(in crate::input::member) fn open(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let runs = runs(path, &options.unpacking).map_err(|error| Error::of_archive(path, error))?;
    let (clocks, doubts) =
        clocks(&runs, options).map_err(|error| Error::of_archive(path, error))?;
    let chooser = Chooser {
        clocks: clocks.into(),
        path,
        runs: &runs,
        goal: Goal { index: options.to, moment: options.moment },
        options,
        progress,
    };
    if options.from_wal {
        return Err(chooser.refused(
            "WAL chunks in a continuous archive cannot be read without a base snapshot".to_owned(),
        ));
    }
    let mut remarks = Vec::from_iter(doubts.into_iter().map(|it| warning(Code::ArchiveClock, it)));
    let (start, mut opened, mut reached) = chooser.state(&mut remarks)?;
    remarks.extend(chooser.remarks(&start, &reached));
    let wal = continued::wal(&chooser.goal, (&start, &runs), &mut reached, options)?;
    if let Some(changes) = &options.changes {
        // The conditions in the WAL's transactions may read any key.
        let keys = changes.keys.clone().filter(|_| !matches!(wal, continued::Wal::Applied(_)));
        let wanted = &Changes { keys, ..changes.clone() };
        opened = history::joined(
            &runs,
            (&start, opened, &mut reached),
            wanted,
            &mut remarks,
            options,
            progress,
        )?;
    } else {
        remarks.extend(earlier::histories(&runs, (&start.run, &opened), options, progress)?);
    }
    let is_newest = options.moment.is_none() && options.to.is_none() && reached.lost.is_none();
    let last_runs =
        runs.chunk_by(|one, next| one.history == next.history).filter_map(<[Run]>::last);
    for run in last_runs.filter(|run| !is_newest || **run != start.run) {
        let highest = run
            .highest_revision(&options.unpacking)
            .map_err(|error| Error::of_archive(path, error))?;
        reached.highest = reached.highest.max(highest);
    }
    opened.deltas_lost_to =
        reached.lost.as_ref().map(|_| reached.highest.max(reached.revision.saturating_add(1)));
    path.clone_into(&mut opened.located.path);
    reached.runs = runs.into();
    wal.after(
        Opened { remarks, origin: StateOrigin::from_archive(reached), ..opened },
        options,
        progress,
    )
}

/// The steps of the clock if a time is asked for, and why the answer is doubtful.
fn clocks(runs: &[Run], options: &Options) -> Result<(Clocks, Vec<String>), archive::Error> {
    let mut doubts = Vec::from_iter(disorder(runs));
    let since = options.changes.as_ref().and_then(|changes| changes.since);
    let ((Some(time), _) | (None, Some(Moment::At(time) | Moment::Before(time)))) =
        (since, options.moment)
    else {
        return Ok((Clocks::default(), doubts));
    };
    let clocks = Clocks::read(runs, false, &options.unpacking)?;
    match since {
        Some(_) => doubts.extend(clocks.doubts_since(time)),
        None => doubts.extend(clocks.doubts(Some(time))),
    }
    Ok((clocks, doubts))
}

struct Chooser<'c> {
    clocks: Arc<Clocks>,
    path: &'c Path,
    runs: &'c [Run],
    goal: Goal,
    options: &'c Options,
    progress: &'c dyn Progress,
}

impl Chooser<'_> {
    /// Whether the caller named a revision or an entry. Each history has its own.
    fn is_numbered(&self) -> bool {
        self.goal
            .moment
            .map_or(self.goal.index.is_some(), |moment| matches!(moment, Moment::Revision(_)))
    }

    fn state(&self, remarks: &mut Vec<Finding>) -> Result<(Start, Opened, Archived), Error> {
        let newest = self.runs.last().map(|run| run.history);
        let mut later: Option<Start> = None;
        for run in
            self.runs.iter().rev().filter(|run| !self.is_numbered() || Some(run.history) == newest)
        {
            let mut damage = None;
            for start in Start::all(run, self.options)?.into_iter().rev() {
                let start = Start { clocks: Arc::clone(&self.clocks), ..start };
                if !self.goal.allows(&start.dated()) {
                    later = Some(start);
                    continue;
                }
                let (opened, reached) = match start.replay(self.goal, self.options, self.progress) {
                    // The entries from an earlier base lead here too, unless they gave other keys than the member has.
                    Err(error @ Error::Unusable { .. }) if start.base.made != Made::Mismatch => {
                        remarks.push(warning(
                            Code::ArchiveLost,
                            format!("{error}; using another base snapshot instead"),
                        ));
                        damage = Some(error);
                        continue;
                    }
                    replayed => replayed?,
                };
                if self.is_numbered()
                    && !self.goal.is_reached(&reached)
                    && self.options.wal_dir.is_none()
                {
                    return self
                        .within(later.as_ref())?
                        .ok_or_else(|| self.beyond(&reached, later.as_ref()));
                }
                if let Some(next) =
                    later.filter(|next| next.base.made == Made::Mismatch && reached.applied > 0)
                {
                    let message = format!(
                        "the keys in the continuous archive did not match the member's keys at {}, so the data read from the archive may be wrong",
                        next.base.time
                    );
                    remarks.push(warning(Code::ArchiveMismatch, message));
                }
                return Ok((start, opened, reached));
            }
            if let Some(damage) = damage {
                return self.within(later.as_ref())?.ok_or(damage);
            }
        }
        self.within(later.as_ref())?.ok_or_else(|| self.too_early(later.as_ref()))
    }

    /// A later base, if its own history still has the wanted revision.
    fn within(&self, later: Option<&Start>) -> Result<Option<(Start, Opened, Archived)>, Error> {
        let (Some(start), Some(Moment::Revision(wanted)), None) =
            (later, self.goal.moment, self.goal.index)
        else {
            return Ok(None);
        };
        let (opened, reached) = start.replay(self.goal, self.options, self.progress)?;
        let has_it = opened.known_revisions().is_some_and(|(_, compacted)| compacted <= wanted);
        Ok(has_it.then(|| (start.clone(), opened, reached)))
    }

    fn too_early(&self, oldest: Option<&Start>) -> Error {
        self.refused(match oldest {
            Some(Start { base, .. }) => format!(
                "the earliest available point in time is {} (revision {}, entry {}){}",
                base.time,
                base.revision,
                base.index,
                self.other_histories()
            ),
            None => {
                "the continuous archive has no base snapshot; the archiver saves the first base snapshot shortly after startup"
                    .to_owned()
            }
        })
    }

    fn beyond(&self, reached: &Archived, later: Option<&Start>) -> Error {
        let end = format!("revision {} and entry {}", reached.revision, reached.index);
        match (&reached.lost, later) {
            (Some(lost), _) => Error::Unusable {
                path: self.path.to_owned(),
                why: format!("{lost}; everything up to {end} can be read"),
            },
            (None, Some(Start { base, .. })) => self.refused(format!(
                "the continuous archive has a gap from {end} to revision {} and entry {}",
                base.revision, base.index
            )),
            (None, None) => self
                .refused(format!("the continuous archive ends at {end}{}", self.other_histories())),
        }
    }

    fn other_histories(&self) -> &'static str {
        match self.is_numbered() && !self.runs.is_sorted_by(|one, next| one.history == next.history)
        {
            true => {
                " in its newest timeline; to read an earlier timeline, specify a time or an archiver run directory"
            }
            false => "",
        }
    }

    fn refused(&self, why: String) -> Error {
        Error::NoMoment { path: self.path.to_owned(), why }
    }

    fn remarks(&self, start: &Start, reached: &Archived) -> Vec<Finding> {
        let Archived { index, revision, current, .. } = *reached;
        let message = format!(
            "read the continuous archive at revision {revision} (entry {index}, timeline {}) using the base snapshot from {} and {}{}",
            start.run.history,
            start.base.time,
            counted(reached.applied, "entry", "entries"),
            reached
                .last
                .map(|written| format!(", the last written {}", between(written)))
                .unwrap_or_default()
        );
        let mut remarks = vec![Finding::note(Code::ArchiveMoment, Place::File, message)];
        if let Some(lost) = &reached.lost {
            let message = format!(
                "{lost}; the data ends at entry {index} and includes every write before {current}"
            );
            remarks.push(Finding::damage(Code::ArchiveLost, Place::File, message));
            return remarks;
        }
        if let (Some(Moment::At(_) | Moment::Before(_)), Some(why)) =
            (self.goal.moment, &reached.backwards)
        {
            remarks.push(warning(Code::ArchiveClock, why.clone()));
            return remarks;
        }
        let doubt = match (self.goal.moment, reached.last, reached.next) {
            _ if self.goal.index.is_some() => None,
            (Some(Moment::At(time)), Some(last), _) if last.1.since(time) > EXACT => Some(format!(
                "the result may include writes made after {time}: the last applied WAL entries were written {}",
                between(last)
            )),
            (Some(Moment::At(time) | Moment::Before(time)), _, next)
                if time.since(current) > EXACT =>
            {
                Some(match next {
                    None if self.runs.last() == Some(&start.run) => {
                        format!("the continuous archive ends at {current}, before {time}")
                    }
                    Some(next) => format!(
                        "the result may be missing writes made before {time}: the first WAL entries that were not applied were written {}",
                        between(next)
                    ),
                    None => format!(
                        "the continuous archive is missing any changes that were written {}",
                        between((current, time))
                    ),
                })
            }
            (None, ..) if self.runs.last() != Some(&start.run) => Some(format!(
                "the newest archiver run has no base snapshot, so changes made after {current} may be missing"
            )),
            _ => None,
        };
        remarks.extend(doubt.map(|doubt| warning(Code::ArchiveGap, doubt)));
        remarks
    }
}

fn between((earliest, latest): (Time, Time)) -> String {
    format!(
        "between {earliest} and {latest}, an interval of {:.1} s",
        latest.since(earliest).as_secs_f64()
    )
}

pub(super) fn warning(code: Code, message: String) -> Finding {
    Finding::warning(code, Place::File, message)
}
