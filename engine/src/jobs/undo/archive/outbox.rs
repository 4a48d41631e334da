//! Stores pieces and notes in their order. After a failure, it sends the same file again.

use std::{collections::VecDeque, time::Duration};

use super::{
    Incident,
    clock::Now,
    shared::{Archiver, REMINDER},
};
use crate::{
    error::Error,
    input::continuous::{ArchivedLogFile, ClockChangeNote, WalArchiverRun},
};

/// A piece that takes this much longer than the interval is worth a warning.
const SLOW: Duration = Duration::from_secs(5);

/// So many bytes of pieces stay in memory for the next merge.
const RECENT_BYTES: usize = 8 << 20;

/// A note's name says all, but cleaners remove empty files.
const NOTE: &[u8] = b"An archiver started here, or its clock stepped.\n";

pub(super) enum Parcel {
    /// Proves the lock. A folder or a run that a deposed writer began would hide the pieces of its successor.
    Fence,
    /// With the reading of the clock after the step.
    Note(WalArchiverRun, ClockChangeNote, Now),
    Piece {
        run: WalArchiverRun,
        piece: ArchivedLogFile,
        frame: Vec<u8>,
        entry_bytes: u64,
        proven: Option<Duration>,
    },
}

#[derive(Default)]
pub(super) struct Outbox {
    pub parcels: VecDeque<Parcel>,
    warned: Option<Duration>,
}

impl Outbox {
    pub fn send(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        while let Some(parcel) = self.parcels.front() {
            let (dest, began) = (&archiver.dest, archiver.now().running);
            let sent = match parcel {
                Parcel::Fence => dest.confirm(),
                Parcel::Note(run, step, _) => dest.put(&step.path(run), &mut &*NOTE),
                Parcel::Piece { piece, frame, .. } => dest.put(&piece.path, &mut frame.as_slice()),
            };
            archiver.shared().turn.is_failing = sent.is_err();
            sent?;
            self.parcels.pop_front().into_iter().for_each(|parcel| publish(archiver, parcel));
            self.warn_if_slow(archiver, began);
        }
        Ok(())
    }

    fn warn_if_slow(&mut self, archiver: &Archiver<'_>, began: Duration) {
        let now = archiver.now();
        if now.since(began).saturating_sub(archiver.options.interval) > SLOW
            && self.warned.is_none_or(|warned| now.since(warned) > REMINDER)
        {
            self.warned = Some(now.running);
            let text = format!(
                "a write to the destination took {:.1?}, so the continuous archive lags behind",
                now.since(began)
            );
            archiver.report(Incident::SlowStore, &text);
        }
    }
}

/// Tells the other threads what is stored.
fn publish(archiver: &Archiver<'_>, parcel: Parcel) {
    let turn = &mut archiver.shared().turn;
    match parcel {
        Parcel::Fence => {}
        Parcel::Note(_, step, now) => {
            turn.steps.push(step);
            turn.noted = Some(now);
        }
        Parcel::Piece { run, piece, frame, entry_bytes, proven } => {
            if turn.stored.as_ref().is_none_or(|(before, _)| *before != run) {
                turn.steps.clear();
            }
            (turn.stored, turn.proven) = (Some((run, piece.end)), proven);
            turn.entry_bytes += entry_bytes;
            turn.new_pieces = turn.new_pieces.saturating_add(1);
            if entry_bytes > 0 && turn.recent.values().map(Vec::len).sum::<usize>() < RECENT_BYTES {
                turn.recent.insert(piece.path, frame);
            }
        }
    }
}
