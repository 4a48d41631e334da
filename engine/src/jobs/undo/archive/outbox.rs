//! Stores pieces and notes in their order. After a failure, it sends the same file again.

use std::{collections::VecDeque, time::Duration};

use super::{
    Incident,
    clock::Now,
    shared::{Archiver, REMINDER, Shared},
};
use crate::{
    error::Error,
    input::continuous::{ArchivedLogFile, ClockChangeNote, WalArchiverRun},
};

/// A piece that takes this much longer than the interval is worth a warning.
const SLOW_WRITE: Duration = Duration::from_secs(5);

/// About this many bytes of pieces stay in memory for the next merge.
const RECENT_BYTES: usize = 8 << 20;

/// The content of a clock note. Its name has all the information, but cleanup tools remove empty
/// files.
const NOTE_CONTENT: &[u8] = b"An archiver started here, or its clock stepped.\n";

/// An item in the [`Outbox`].
pub(super) enum Parcel {
    /// Confirms the lock before anything else is stored. A folder or a run that a deposed writer
    /// began would hide the pieces of its successor.
    Fence,
    /// A clock note, with the reading of the clock after the step.
    Note(WalArchiverRun, ClockChangeNote, Now),
    /// A piece, whose content is `frame`.
    Piece {
        run: WalArchiverRun,
        piece: ArchivedLogFile,
        frame: Vec<u8>,
        entry_bytes: u64,
        complete_until: Option<Duration>,
    },
}

/// The queue of what is still to be stored.
#[derive(Default)]
pub(super) struct Outbox {
    pub parcels: VecDeque<Parcel>,
    warned_at: Option<Duration>,
}

impl Outbox {
    /// Stores the parcels in order. One that fails stays at the front of the queue.
    pub fn send(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        while let Some(parcel) = self.parcels.front() {
            let (dest, began) = (&archiver.dest, archiver.now().running);
            let sent = match parcel {
                Parcel::Fence => dest.confirm_lock(),
                Parcel::Note(run, step, _) => dest.put(&step.path(run), &mut &*NOTE_CONTENT),
                Parcel::Piece { piece, frame, .. } => dest.put(&piece.path, &mut frame.as_slice()),
            };
            archiver.shared().turn.is_store_failing = sent.is_err();
            sent?;
            self.parcels.pop_front().into_iter().for_each(|parcel| publish(archiver, parcel));
            self.warn_if_slow(archiver, began);
        }
        Ok(())
    }

    /// Reports a write that took too long since it `began`, at most once per [`REMINDER`].
    fn warn_if_slow(&mut self, archiver: &Archiver<'_>, began: Duration) {
        let now = archiver.now();
        if now.since(began).saturating_sub(archiver.options.interval) > SLOW_WRITE
            && self.warned_at.is_none_or(|warned_at| now.since(warned_at) > REMINDER)
        {
            self.warned_at = Some(now.running);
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
    let Shared { turn, has_stored, .. } = &mut *archiver.shared();
    match parcel {
        Parcel::Fence => {}
        Parcel::Note(_, step, now) => {
            turn.steps.push(step);
            turn.noted_clock = Some(now);
        }
        Parcel::Piece { run, piece, frame, entry_bytes, complete_until } => {
            if turn.stored.as_ref().is_none_or(|(before, _)| *before != run) {
                turn.steps.clear();
            }
            (turn.stored, turn.complete_until) = (Some((run, piece.end)), complete_until);
            (turn.has_stored, *has_stored) = (true, true);
            turn.entry_bytes += entry_bytes;
            turn.new_pieces = turn.new_pieces.saturating_add(1);
            if entry_bytes > 0
                && turn.recent_pieces.values().map(Vec::len).sum::<usize>() < RECENT_BYTES
            {
                turn.recent_pieces.insert(piece.path, frame);
            }
        }
    }
}
