//! What an archive holds besides the opened moment: the entries after a lost piece, and its other runs.

use super::{Goal, Start};
use crate::{
    base::collections::SharedSort,
    base::{finding::Code, progress::Progress},
    formats::pb::{entry::Decoded, wire::EntryRef},
    input::continuous::{Run, block::Block, pieces},
    input::datadir::Located,
    input::member::BackupFacts,
    input::member::{Error, Opened, Options, origin::StateOrigin},
    input::replay::{self, Line, State},
    keyspace::schema::Store,
};

/// The readable entries of a run since one of its bases. There may be gaps between them.
#[derive(Default)]
pub(crate) struct RunLog {
    blocks: Vec<Block>,
    /// The last entry that the name of a file shows.
    pub promised: u64,
    pub has_base: bool,
}

impl RunLog {
    /// Reads the pieces that reach the entry `from`.
    fn read(run: &Run, from: u64, options: &Options) -> Result<Self, Error> {
        let (unpacking, failed) = (&options.unpacking, |error| Error::of_archive(&run.path, error));
        let contents = run.contents(unpacking).map_err(failed)?;
        let base = contents.bases.last().map(|base| base.index);
        let promised = base.max(contents.folders.last().copied()).unwrap_or_default();
        let mut log = Self { blocks: Vec::new(), promised, has_base: base.is_some() };
        let first = contents.folders.partition_point(|after| *after < from).saturating_sub(1);
        for after in contents.folders.iter().skip(first) {
            for piece in pieces(&run.folder(*after), unpacking).map_err(failed)? {
                log.promised = log.promised.max(piece.end.index);
                if piece.end.index >= from && piece.end.index > piece.after {
                    log.blocks.extend(piece.blocks(run, unpacking).map_err(failed)?);
                }
            }
        }
        Ok(log)
    }

    /// The last state of `run`, unless all its bases are damaged, and the entries since its base.
    pub fn with_end(
        run: &Run,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<(Option<Opened>, Self), Error> {
        for start in Start::all(run, options)?.iter().rev() {
            let (opened, reached) =
                match start.replay(Goal { index: None, moment: None }, options, progress) {
                    Err(Error::Unusable { .. }) => continue,
                    replayed => replayed?,
                };
            let opened = Opened { origin: StateOrigin::from_archive(reached), ..opened };
            return Ok((Some(opened), Self::read(run, start.base.index, options)?));
        }
        Ok((None, Self::read(run, 0, options)?))
    }

    /// The entries in ascending order, each index once, with the release line of their member.
    fn lined(&self) -> Vec<(Line, EntryRef<'_>)> {
        let all =
            self.blocks.iter().flat_map(|block| block.entries().map(|entry| (block.line, entry)));
        let all = all.filter(|(_, it)| it.index <= self.promised);
        let mut all = Vec::from_iter(all.map(|(line, it)| {
            (
                line,
                EntryRef { r#type: Some(it.kind), term: it.term, index: it.index, data: it.data },
            )
        }));
        all.shared_sort_by_key(|(_, entry)| entry.index);
        all.dedup_by_key(|(_, entry)| entry.index);
        all
    }

    pub fn entries(&self) -> Vec<EntryRef<'_>> {
        self.lined().into_iter().map(|(_, entry)| entry).collect()
    }

    /// A copy of `state`, which ends with the entry `after`, with the entries that follow it without a gap. Returns `None` if
    /// there are none, or they cannot be applied. The caller must check that both have one history.
    pub fn applied_to(
        &self,
        state: &Opened,
        after: u64,
        progress: &dyn Progress,
    ) -> Result<Option<Opened>, Error> {
        let later = self.lined().into_iter().filter(|(_, entry)| entry.index > after);
        let row = Vec::from_iter(
            later
                .zip(after..u64::MAX)
                .take_while(|((_, entry), before)| entry.index - 1 == *before),
        );
        let Some(((line, _), _)) = row.first() else { return Ok(None) };
        let db = state.database()?;
        let patched = State::load(&Store::new(db), *line, progress).and_then(|mut state| {
            for ((line, entry), _) in &row {
                progress.go_on()?;
                state.restart_as(*line);
                state.apply(
                    entry.index,
                    entry.term,
                    &Decoded::new(entry.r#type.unwrap_or_default(), entry.data),
                )?;
            }
            replay::patch(&db, state)
        });
        progress.go_on()?;
        let located = Located { member: None, ..state.located.clone() };
        let changed = patched.ok().map(|patched| state.changed(&patched)).transpose()?;
        Ok(changed
            .map(|db| Opened { outline: state.outline.clone(), ..Opened::alone(located, db) }))
    }
}

impl Opened {
    /// The runs of this archive that the state does not come from.
    pub(crate) fn other_runs(&self) -> impl Iterator<Item = &Run> {
        self.archived().into_iter().flat_map(|it| it.runs.iter()).filter(|run| !self.is_from(run))
    }

    /// The run that the state comes from.
    pub(crate) fn own_run(&self) -> Option<&Run> {
        self.archived()?.runs.iter().find(|run| self.is_from(run))
    }

    /// Whether a restore began the history that follows that of `run`, and the state has that history or a later one.
    pub(crate) fn is_restored_after(&self, run: &Run, options: &Options) -> bool {
        let runs = self.archived().into_iter().flat_map(|it| it.runs.iter());
        let runs = runs.filter(|it| self.own_run().is_some_and(|own| it.history <= own.history));
        let (earlier, later): (Vec<_>, Vec<_>) = runs.partition(|it| it.history <= run.history);
        let first_base = |run| first_base(run, options);
        let earlier = Vec::from_iter(earlier.into_iter().filter_map(first_base));
        later
            .into_iter()
            .find_map(first_base)
            .is_some_and(|next| next.follows_restore(&Vec::from_iter(&earlier)))
    }

    /// The revision of the first base in the history that follows that of `run`.
    pub(crate) fn revision_after(&self, run: &Run, options: &Options) -> Option<i64> {
        let runs = self.archived().into_iter().flat_map(|it| it.runs.iter());
        runs.filter(|it| it.history > run.history).find_map(|it| first_base(it, options)?.revision)
    }

    fn is_from(&self, run: &Run) -> bool {
        self.located.db.starts_with(&run.path)
    }

    /// For an archive, the entries since the opened base. Those that were applied are only read again `with_applied`.
    pub(crate) fn run_log(
        &self,
        with_applied: bool,
        options: &Options,
    ) -> Result<Option<RunLog>, Error> {
        let Some(archived) = self.archived() else { return Ok(None) };
        let Some(run) = self.own_run() else { return Ok(None) };
        let from = archived.index.saturating_sub(if with_applied { archived.applied } else { 0 });
        let is_lost = archived.lost.is_some()
            || self
                .remarks
                .iter()
                .any(|it| it.code == Code::ArchiveLost && archived.moment.is_none());
        if !is_lost && !with_applied {
            return Ok(Some(RunLog {
                promised: archived.index,
                has_base: true,
                blocks: Vec::new(),
            }));
        }
        let log = RunLog::read(run, from, options)?;
        // Later entries are not wanted, or an archiver has added them meanwhile.
        Ok(Some(RunLog { promised: if is_lost { log.promised } else { archived.index }, ..log }))
    }
}

fn first_base(run: &Run, options: &Options) -> Option<BackupFacts> {
    let contents = run.contents(&options.unpacking).ok()?;
    let base = contents.bases.first()?;
    Some(BackupFacts {
        revision: Some(base.revision),
        index: Some(base.index),
        cluster: Some(run.cluster),
        ..BackupFacts::default()
    })
}
