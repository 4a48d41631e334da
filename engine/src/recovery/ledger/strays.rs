//! The lines of what the inventory finds beside an input's own files: stray data in a data dir, and the other backups of a folder.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::{
    account::{Known, Ledger},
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
    input::archive::Holds,
    input::datadir,
    input::inventory::{Entry, EntryKind, is_server_copy},
    input::member::{self, Opened, Options, Sibling, SiblingRole, Stated},
    input::shelf::shape,
    keyspace::{mvcc, snapshot::verify},
};

/// How many archives may lie in each other. One can contain itself.
const DEEPEST: usize = 2;

/// So many backups with like names come from a job, and not from a person.
const SERIES: usize = 3;

/// Judges the entries around one input.
#[derive(Clone, Copy)]
pub(super) struct Strays<'s> {
    pub proof: &'s Proof<'s, 's>,
    pub owner: &'s Opened,
    /// Whether the state has all that the member of `owner` ever applied.
    pub is_whole: bool,
    pub given: &'s [Input<'s>],
    pub options: &'s Options,
    pub depth: usize,
}

impl Strays<'_> {
    pub fn account(&self, ledger: &mut Ledger) -> Result<(), Error> {
        let entries = self.owner.inventory(self.proof.progress).map_err(mvcc::Error::from)?;
        let earlier = self.earlier_backups(&entries);
        for entry in entries.iter().filter(|entry| !self.has_other_line(&entry.path)) {
            let from = ledger.lines.len();
            match earlier.contains(&entry.path) {
                true => ledger.add(&entry.path, Part::File, LedgerLine::skipped(Sibling::EARLIER)),
                false => self.entry(ledger, entry)?,
            }
            let is_unread =
                matches!(entry.kind, EntryKind::Unread(_) | EntryKind::File(Holds::Secret));
            for line in ledger.lines.iter_mut().skip(from) {
                line.origin = if is_unread { Origin::Unread } else { Origin::Stray };
            }
        }
        let mut siblings =
            self.owner.siblings.iter().filter(|it| !self.has_other_line(&it.entry.path));
        siblings.try_for_each(|sibling| self.sibling(ledger, sibling))
    }

    /// A job in etcd's pod can only write to the data dir, so a month of backups may lie there. Returns those of such a series
    /// that the next one has passed.
    fn earlier_backups(&self, entries: &[Entry]) -> BTreeSet<PathBuf> {
        let mut jobs: BTreeMap<String, Vec<&Entry>> = BTreeMap::new();
        for entry in entries.iter().filter(|it| it.may_be_backup() && !self.is_in_member(&it.path))
        {
            jobs.entry(shape(&entry.path)).or_default().push(entry);
        }
        let mut earlier = BTreeSet::new();
        for files in jobs.values().filter(|files| files.len() >= SERIES) {
            let mut all = Vec::from_iter(files.iter().map(|entry| Stated::of(entry, self.options)));
            all.sort_by_cached_key(Stated::order);
            let is_passed = |(one, next): &(&Stated, &Stated)| {
                one.has_cluster_of(next) == Some(true)
                    && one.revision <= next.revision
                    && one.index <= next.index
            };
            earlier.extend(
                all.iter()
                    .zip(all.iter().skip(1))
                    .filter(is_passed)
                    .map(|(one, _)| one.path.clone()),
            );
        }
        earlier
    }

    /// Whether another input accounts for `path`.
    fn has_other_line(&self, path: &Path) -> bool {
        let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let (path, own) = (real(path), real(&self.owner.located().path));
        self.given.iter().any(|input| {
            let other = real(input.path);
            let opened = input.opened.ok().filter(|_| self.owner.siblings.is_empty());
            let mut siblings = opened.iter().flat_map(|it| &it.siblings);
            !own.starts_with(&other)
                && (path.starts_with(&other)
                    || siblings.any(|it| {
                        it.entry.path.file_name() == path.file_name()
                            && real(&it.entry.path) == path
                    }))
        })
    }

    fn sibling(&self, ledger: &mut Ledger, Sibling { entry, role }: &Sibling) -> Result<(), Error> {
        let from = ledger.lines.len();
        match role {
            SiblingRole::Skipped(why) => {
                ledger.add(&entry.path, Part::File, LedgerLine::skipped(*why))
            }
            SiblingRole::Unusable(stated) if self.has_passed(stated) => {
                let why =
                    "it cannot be used, but the state has gone past the revision that it states";
                ledger.add(&entry.path, Part::File, LedgerLine::skipped(why));
            }
            // A blank file still shows that the cluster ran on. Only a log can have the writes of that time.
            SiblingRole::Unusable(Stated { revision, .. })
                if !entry.may_hold_data()
                    && (revision.is_some() || self.proof.own_log().next().is_none()) =>
            {
                ledger.saw(revision.unwrap_or_default());
                let why = "it should be a later backup, but nothing in it can be read";
                ledger.add(&entry.path, Part::File, LedgerLine::unknown(why));
            }
            _ => self.entry(ledger, entry)?,
        }
        for line in ledger.lines.iter_mut().skip(from) {
            line.origin = Origin::Sibling;
            let SiblingRole::Fall { from, to, is_last } = *role else { continue };
            // Only a member that has gone on shows that the cluster did not step back to this backup.
            if line.is_open() || (is_last && self.proof.state.revision <= from) {
                line.status = LedgerStatus::Unknown;
                line.reason = format!(
                    "the revision in this folder falls from {from} to {to}, as after a restore or an empty start, and nothing shows which history you want"
                );
            }
        }
        Ok(())
    }

    /// Whether a backup lies between the one that was taken in its place and the state.
    fn has_passed(&self, stated: &Stated) -> bool {
        let (state, taken) = (self.proof.state, self.owner.known_revisions().map(|it| it.0));
        stated.revision.is_some_and(|revision| {
            let is_behind = stated.index.map_or(revision < state.revision, |it| it <= state.index);
            taken <= Some(revision) && revision <= state.revision && is_behind
        })
    }

    fn entry(&self, ledger: &mut Ledger, entry: &Entry) -> Result<(), Error> {
        let line = match &entry.kind {
            EntryKind::SetAside => {
                LedgerLine::skipped("etcdsnap set it aside on request; to use it, give its path")
            }
            EntryKind::Special => LedgerLine::skipped("it is a device, or a link to nothing new"),
            EntryKind::Unread(why) if entry.may_hold_data() => {
                ledger.unread(&entry.path, why);
                return Ok(());
            }
            EntryKind::Unread(why) => LedgerLine::skipped(format!(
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
            EntryKind::File(holds) => return self.file(ledger, entry, *holds),
        };
        ledger.add(&entry.path, Part::File, line);
        Ok(())
    }

    fn file(&self, ledger: &mut Ledger, entry: &Entry, holds: Holds) -> Result<(), Error> {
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
        let source = match self.owner.open_beside(path, self.options.access) {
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
            let is_unfinished =
                self.owner.files().is_some() && path.extension().is_some_and(|it| it == "part");
            let is_covered =
                self.is_whole && (is_unfinished || (is_own && self.is_in_member(path)));
            let line = match (remains.highest, holds) {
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
                (None, Holds::Segment | Holds::Foreign) => {
                    LedgerLine::unknown("it is packed, and must be unpacked first")
                }
                (None, Holds::Delta) => {
                    LedgerLine::unknown("it is a delta without its full snapshot")
                }
                (None, _) => LedgerLine::unknown(
                    "it looks like a db or a log, but nothing in it can be read",
                ),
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
        if is_whole && reach.is_none() && member::lacks_writes(db, index, &log)? {
            ledger.lines.truncate(from);
            let why = "the db contradicts this segment, and may have lost writes. Do not move the segment away: copy the data dir, and give the segment its original name and place there";
            ledger.add(path, Part::Log, LedgerLine::unknown(why));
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
        let input = Input { path, opened: Ok(opened), is_sound };
        let is_whole = ledger.other(self.proof, &input, run.as_ref(), self.options)?;
        let inner = Strays { owner: opened, is_whole, depth: self.depth + 1, ..*self };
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
