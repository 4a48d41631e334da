//! The lines of what the inventory finds beside an input's own files.

use std::path::Path;

use super::{
    abandoned::ABANDONED,
    account::{Known, Ledger},
    folder::{FallCause, Sibling},
    line::{LedgerLine, LedgerStatus, Origin, Part},
    log_entries::LogEntries,
    parts::{DbAndLog, Error, Input},
    proof::{Proof, Reach},
    remains::Remains,
    stored::Stored,
};
use crate::{
    base::limits::Limits,
    formats::wal::{Log, LogEnd, Segment, SegmentName},
    input::archive::real_path,
    input::datadir,
    input::inventory::{Entry, EntryKind, Lock, is_server_copy},
    input::member::{self, Opened, Options},
    keyspace::{mvcc, snapshot::verify},
};

/// How many archives may lie in each other. One can contain itself.
const DEEPEST: usize = 2;

/// Judges the entries around one input.
#[derive(Clone, Copy)]
pub(super) struct Strays<'s> {
    pub proof: &'s Proof<'s, 's>,
    pub owner: &'s Opened,
    pub siblings: &'s [Sibling],
    /// Whether the state has all that the member of `owner` ever applied.
    pub is_whole: bool,
    pub given: &'s [Input<'s>],
    pub options: &'s Options,
    pub depth: usize,
    /// Set while it judges a backup beside a fall of the revision.
    pub fall: Option<FallCause>,
}

impl Strays<'_> {
    pub fn account(&self, ledger: &mut Ledger) -> Result<(), Error> {
        let entries = self.owner.inventory(self.proof.progress).map_err(mvcc::Error::from)?;
        for entry in entries
            .iter()
            .filter(|entry| !self.is_given(&entry.path) && !self.is_in_folder(&entry.path))
        {
            let from = ledger.lines.len();
            match self.siblings.iter().find(|it| it.entry == *entry) {
                Some(sibling) => self.sibling(ledger, sibling)?,
                None => self.entry(ledger, entry)?,
            }
            let is_unread = entry.read_error().is_some() || entry.lock() == Some(Lock::Key);
            for line in ledger.lines.iter_mut().skip(from) {
                line.origin = if is_unread { Origin::Unread } else { Origin::Stray };
            }
        }
        let is_new = |path: &Path| entries.iter().all(|it| it.path != path) && !self.is_given(path);
        let mut siblings = self.siblings.iter().filter(|it| is_new(&it.entry.path));
        siblings.try_for_each(|sibling| self.sibling(ledger, sibling))
    }

    /// The inputs that the owner does not lie in.
    fn others(&self) -> impl Iterator<Item = &Input<'_>> {
        let own = real_path(&self.owner.located().path);
        self.given.iter().filter(move |input| !own.starts_with(real_path(input.path)))
    }

    /// Whether `path` lies in another input, which accounts for it.
    fn is_given(&self, path: &Path) -> bool {
        let path = real_path(path);
        self.others().any(|input| path.starts_with(real_path(input.path)))
    }

    /// Whether it lies in the folder of another input.
    fn is_in_folder(&self, path: &Path) -> bool {
        // The folder leaves the files in this input to it, unless its backup lies here too.
        let own = real_path(&self.owner.located().path);
        let inner = self.others().filter(|input| real_path(input.path).starts_with(&own));
        let mut siblings = inner.flat_map(|input| input.siblings);
        siblings.any(|it| {
            it.entry.path.file_name() == path.file_name()
                && real_path(&it.entry.path) == real_path(path)
        })
    }

    pub fn entry(&self, ledger: &mut Ledger, entry: &Entry) -> Result<(), Error> {
        let line = match &entry.kind {
            EntryKind::SetAside => {
                LedgerLine::skipped("etcdsnap set it aside on request; to use it, give its path")
            }
            EntryKind::Special => LedgerLine::skipped("it is a device, or a link to nothing new"),
            EntryKind::Unread(why)
            | EntryKind::UnreadCompanion { error: why, may_hold_data: true } => {
                ledger.unread(&entry.path, why);
                return Ok(());
            }
            EntryKind::UnreadCompanion { error: why, .. } => LedgerLine::skipped(format!(
                "it cannot be read ({why}), and is no data by its name"
            )),
            EntryKind::Member | EntryKind::Run => {
                return match self.open(&entry.path)? {
                    Ok(opened) => self.opened(ledger, &opened, self.is_sound(&opened)),
                    Err(error) => {
                        ledger.unread(&entry.path, &error.to_string());
                        Ok(())
                    }
                };
            }
            _ => return self.file(ledger, entry),
        };
        ledger.add(&entry.path, Part::File, line);
        Ok(())
    }

    fn file(&self, ledger: &mut Ledger, entry: &Entry) -> Result<(), Error> {
        let path = &entry.path;
        // A defragmentation that was interrupted leaves a db that looks sound, but lacks records.
        let is_partial =
            path.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"db.tmp"));
        let mut is_data = entry.may_hold_data() && !is_server_copy(path);
        if entry.may_be_backup() && !is_partial {
            match self.open(path)? {
                Ok(opened) => {
                    let is_sound = self.is_sound(&opened);
                    if is_sound || opened.unpacked().is_some() {
                        return self.opened(ledger, &opened, is_sound);
                    }
                }
                Err(member::Error::NotEtcd { .. }) => is_data = false,
                Err(member::Error::Archive { source, .. }) => {
                    ledger.unread(path, &source.to_string());
                    return Ok(());
                }
                Err(error) => {
                    ledger.unread(path, &error.to_string());
                    return Ok(());
                }
            }
        }
        // A rebuilt state lies in no folder.
        let in_folder = |_| self.options.unpacking.source(path, self.options.access);
        let source = match self.owner.open_beside(path, self.options.access).or_else(in_folder) {
            Ok(source) => source,
            Err(error) => {
                ledger.unread(path, &error.to_string());
                return Ok(());
            }
        };
        let bytes = source.bytes();
        if datadir::foreign(bytes).is_some_and(|file| file.is_segment()) {
            self.segment(ledger, path, bytes)?;
        } else {
            let remains = Remains::read(self.proof, bytes)?;
            // The printed steps give a damaged db this name.
            let is_own = is_server_copy(path) || path.ends_with("snap/db.aside");
            // An interrupted `etcdctl snapshot save` leaves the beginning of the member's db.
            let is_unfinished = self.owner.files().is_some() && entry.kind == EntryKind::Unfinished;
            let is_covered =
                self.is_whole && (is_unfinished || (is_own && self.is_in_member(path)));
            let line = match (remains.highest, &entry.kind) {
                (Some(_), _) => remains.line(self.proof, is_covered)?,
                (None, _) if !is_data || is_covered => {
                    // A server's text log may lie here too, and grow meanwhile.
                    let line = LedgerLine::new(
                        LedgerStatus::Companion,
                        "it has no records and no entries",
                    );
                    ledger.add(path, Part::File, line);
                    return Ok(());
                }
                (None, kind)
                    if *kind == EntryKind::Segment
                        || matches!(entry.lock(), Some(Lock::Program { .. })) =>
                {
                    LedgerLine::unread("it is packed, and must be unpacked first")
                }
                (None, EntryKind::Delta) => {
                    LedgerLine::unknown("it is a delta without its full snapshot")
                }
                (None, _) => {
                    LedgerLine::unread("it looks like a db or a log, but nothing in it can be read")
                }
            };
            ledger.saw(remains.highest.unwrap_or_default());
            ledger.is_unbounded |= line.is_open();
            ledger.add(path, Part::File, line);
        }
        Ok(source.check().map_err(|source| member::Error::Moved { path: path.clone(), source })?)
    }

    fn is_in_member(&self, path: &Path) -> bool {
        self.owner.files().is_some_and(|files| path.parent() == files.db.parent())
    }

    fn segment(&self, ledger: &mut Ledger, path: &Path, bytes: &[u8]) -> Result<(), Error> {
        let log = Log::read(&[Segment { name: SegmentName { sequence: 0, index: 0 }, bytes }]);
        let kept = self.kept_by_repair(path, &log);
        let log = log.rejoined();
        let entries = LogEntries::of(&log, false);
        let kept = kept.filter(|_| self.proof.rival(&entries, 0).is_none());
        let reach = self.proof.shared(&entries).or(kept);
        let holder = DbAndLog { path: path.to_owned(), log: Some(entries), ..DbAndLog::default() };
        let from = ledger.lines.len();
        let is_whole = ledger.holder(self.proof, &holder, Known { db: None, log: None, reach })?;
        // So far, only the segment's last writes were compared. The diagnosis of a member skips stray segments.
        let Stored { db, index, .. } = *self.proof.state;
        let lacks_earlier =
            || holder.log.as_ref().map_or(Ok(false), |log| self.proof.lacks_writes_of(log));
        if is_whole
            && reach.is_none()
            && (member::lacks_writes(db, index, &log)? || lacks_earlier()?)
        {
            ledger.lines.truncate(from);
            let why = "the db contradicts this segment, and may have lost writes. Do not move the segment away: copy the data dir, and give the segment its original name and place there";
            ledger.add(
                path,
                Part::Log,
                LedgerLine { is_disputed: true, ..LedgerLine::unknown(why) },
            );
        }
        Ok(())
    }

    /// A server that finds a torn record copies the segment to `*.broken`, cuts the original there, and goes on. It purges the
    /// original later, but never the copy. Returns how far that member has kept the entries of `log`.
    fn kept_by_repair(&self, path: &Path, log: &Log<'_>) -> Option<Reach> {
        let (files, own) = (self.owner.files()?, self.owner.wal()?);
        let name = SegmentName::parse(path.file_name()?.to_str()?.strip_suffix(".broken")?)?;
        let last = log.entries.last()?.entry;
        let is_repaired = path.parent() == Some(&files.wal_dir)
            && log.metadata.is_some_and(|owner| Some(owner) == own.metadata)
            && !matches!(log.end, LogEnd::Clean(_));
        let (first, _) = files.segments.first()?;
        let is_purged = name.sequence < first.sequence
            && last.index < first.index
            && Some(last.term) <= own.term;
        let evidence = "its member repaired this segment, kept the entries before the tear, and has gone on since";
        (self.is_whole && is_repaired && is_purged).then(|| Reach::tied(last.index, evidence))
    }

    /// Only an interruption is an error of the ledger.
    fn open(&self, path: &Path) -> Result<Result<Opened, member::Error>, Error> {
        let mut options = self.options.clone();
        options.unpacking.choose_entry(None);
        let opened = member::open(path, &options, self.proof.progress);
        self.proof.progress.go_on().map_err(mvcc::Error::from)?;
        Ok(opened)
    }

    fn opened(&self, ledger: &mut Ledger, opened: &Opened, is_sound: bool) -> Result<(), Error> {
        let path = &opened.located().path;
        let run = opened.run_log(true, self.options)?;
        let input = Input { path, opened: Ok(opened), is_sound, siblings: &[] };
        let (from, was_unbounded) = (ledger.lines.len(), ledger.is_unbounded);
        let is_whole = ledger.other(self.proof, &input, run.as_ref(), self.options)?;
        if ledger.may_be_abandoned(from)
            && self.is_abandoned(&input, ledger.has_other_writes(from))?
        {
            ledger.note(from, (path, Part::File), ABANDONED);
            ledger.is_unbounded = was_unbounded;
        }
        let inner = Strays {
            owner: opened,
            siblings: &[],
            is_whole,
            depth: self.depth + 1,
            fall: None,
            ..*self
        };
        // The inventory has listed the files of a member dir already, but not those in an archive.
        match opened.unpacked() {
            None => Ok(()),
            Some(_) if self.depth < DEEPEST => ledger.inside(&inner),
            Some(_) => {
                ledger.unread(path, "it lies in too many archives");
                Ok(())
            }
        }
    }

    fn is_sound(&self, opened: &Opened) -> bool {
        opened.unpacked().is_none_or(|one| !one.checked.has_loss)
            && verify(&opened.image(), Limits::default(), self.proof.progress)
                .is_ok_and(|it| it.is_usable())
    }
}
