//! The lines of what the inventory finds beside an input's own files.

use std::path::Path;

use super::{
    account::Ledger,
    folder::{FallCause, Sibling},
    line::{Origin, Part},
    log_entries::LogEntries,
    member_lines::FirstResults,
    parts::{DbAndLog, Error, Input},
    proof::{ContainedLog, Proof},
    reason::{LogEvidence, Reason},
    remains::Remains,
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

/// Judges the files that lie in or beside one input, its owner.
#[derive(Clone, Copy)]
pub(super) struct NearbyFiles<'s> {
    pub proof: &'s Proof<'s, 's>,
    pub owner: &'s Opened,
    /// If the owner was taken from a folder: the other files there.
    siblings: &'s [Sibling],
    /// Whether the state has all that the member of `owner` ever applied.
    has_all_writes_of_owner: bool,
    /// The inputs that the caller gave.
    pub given: &'s [Input<'s>],
    pub options: &'s Options,
    /// In how many archives the owner lies.
    depth: usize,
    /// Set while it judges a backup beside a fall of the revision.
    pub fall: Option<FallCause>,
}

impl<'s> NearbyFiles<'s> {
    /// The files near `input`, which is one of the `given` ones and was opened as `owner`.
    pub fn of(
        proof: &'s Proof<'s, 's>,
        input: &Input<'s>,
        owner: &'s Opened,
        has_all_writes_of_owner: bool,
        given: &'s [Input<'s>],
        options: &'s Options,
    ) -> Self {
        let siblings = input.siblings;
        Self {
            proof,
            owner,
            siblings,
            has_all_writes_of_owner,
            given,
            options,
            depth: 0,
            fall: None,
        }
    }

    /// The same, for judging a backup beside a fall of the revision with this `cause`.
    pub fn beside_fall(&self, cause: FallCause) -> Self {
        Self { fall: Some(cause), ..*self }
    }

    /// Adds to `ledger` the lines of every stray file in the owner's data dir, and of every other file in its folder of backups.
    pub fn add_lines(&self, ledger: &mut Ledger) -> Result<(), Error> {
        let strays = self.owner.inventory(self.proof.progress).map_err(mvcc::Error::from)?;
        for entry in &strays {
            if self.is_in_other_input(&entry.path) || self.is_sibling_of_inner_input(&entry.path) {
                continue;
            }
            let first_line = ledger.lines.len();
            match self.siblings.iter().find(|sibling| sibling.entry == *entry) {
                Some(sibling) => self.add_sibling(ledger, sibling)?,
                None => self.add_entry(ledger, entry)?,
            }
            let is_unread = entry.read_error().is_some() || entry.lock() == Some(Lock::Key);
            for line in &mut ledger.lines[first_line..] {
                line.origin = if is_unread { Origin::Unread } else { Origin::Stray };
            }
        }
        for sibling in self.siblings {
            let path = &sibling.entry.path;
            if strays.iter().all(|stray| stray.path != *path) && !self.is_in_other_input(path) {
                self.add_sibling(ledger, sibling)?;
            }
        }
        Ok(())
    }

    /// The given inputs, except the owner and those that it lies in.
    fn other_inputs(&self) -> impl Iterator<Item = &Input<'_>> {
        let own = real_path(&self.owner.located().path);
        self.given.iter().filter(move |input| !own.starts_with(real_path(input.path)))
    }

    /// Whether `path` lies in another input, which accounts for it.
    fn is_in_other_input(&self, path: &Path) -> bool {
        let path = real_path(path);
        self.other_inputs().any(|input| path.starts_with(real_path(input.path)))
    }

    /// Whether a backup inside the owner was taken as an input, and has `path` among the other files of its folder. That input
    /// accounts for it then.
    fn is_sibling_of_inner_input(&self, path: &Path) -> bool {
        let own = real_path(&self.owner.located().path);
        let inner = self.other_inputs().filter(|input| real_path(input.path).starts_with(&own));
        inner.flat_map(|input| input.siblings).any(|Sibling { entry, .. }| {
            entry.path.file_name() == path.file_name() && real_path(&entry.path) == real_path(path)
        })
    }

    /// Compares the file or folder `entry` with the state, and adds its lines to `ledger`.
    pub fn add_entry(&self, ledger: &mut Ledger, entry: &Entry) -> Result<(), Error> {
        let path = &entry.path;
        match (&entry.kind, entry.read_error()) {
            (EntryKind::SetAside, _) => ledger.add_reason(path, Part::File, Reason::SetAside),
            (EntryKind::Special, _) => ledger.add_reason(path, Part::File, Reason::SpecialFile),
            (_, Some(error)) if entry.may_hold_data() => ledger.add_unreadable(path, error),
            (_, Some(error)) => {
                let reason = Reason::UnreadableCompanion { error: error.to_owned() };
                ledger.add_reason(path, Part::File, reason);
            }
            (EntryKind::Member | EntryKind::Run, None) => match self.open_path(path)? {
                Ok(opened) => self.add_opened(ledger, &opened, self.is_intact(&opened))?,
                Err(error) => ledger.add_unreadable(path, &error.to_string()),
            },
            (_, None) => self.add_file(ledger, entry)?,
        }
        Ok(())
    }

    /// Adds the lines of the file `entry`. It is compared as a backup if it opens as an intact or a packed one, and otherwise by its bytes.
    fn add_file(&self, ledger: &mut Ledger, entry: &Entry) -> Result<(), Error> {
        let path = &entry.path;
        // A defragmentation that was interrupted leaves a db that looks intact, but lacks records.
        let is_partial =
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"db.tmp"));
        let mut should_have_data = entry.may_hold_data() && !is_server_copy(path);
        if entry.may_be_backup() && !is_partial {
            match self.open_path(path)? {
                Ok(opened) => {
                    let is_intact = self.is_intact(&opened);
                    if is_intact || opened.unpacked().is_some() {
                        return self.add_opened(ledger, &opened, is_intact);
                    }
                }
                Err(member::Error::NotEtcd { .. }) => should_have_data = false,
                Err(member::Error::Archive { source, .. }) => {
                    ledger.add_unreadable(path, &source.to_string());
                    return Ok(());
                }
                Err(error) => {
                    ledger.add_unreadable(path, &error.to_string());
                    return Ok(());
                }
            }
        }
        self.add_bytes(ledger, entry, should_have_data)
    }

    /// Adds the lines of the file `entry`, which is no intact backup: as a WAL segment, or by the records that its pages still have.
    /// A file without any raises a doubt only if it `should_have_data`.
    fn add_bytes(
        &self,
        ledger: &mut Ledger,
        entry: &Entry,
        should_have_data: bool,
    ) -> Result<(), Error> {
        let (path, access) = (&entry.path, self.options.access);
        // An owner that was rebuilt in memory has no files beside it.
        let source = self.owner.open_beside(path, access);
        let source = match source.or_else(|_| self.options.unpacking.source(path, access)) {
            Ok(source) => source,
            Err(error) => {
                ledger.add_unreadable(path, &error.to_string());
                return Ok(());
            }
        };
        if datadir::foreign(source.bytes()).is_some_and(|file| file.is_segment()) {
            self.add_segment(ledger, path, source.bytes())?;
        } else {
            let remains = Remains::read(self.proof, source.bytes())?;
            let is_covered = self.has_all_writes_of_owner && self.is_copy_of_owners_db(entry);
            if let Some(revision) = remains.highest_revision {
                let line = remains.line(self.proof, is_covered)?;
                ledger.note_revision(revision);
                ledger.is_unbounded |= line.is_open();
                ledger.add_line(path, Part::File, line);
            } else if should_have_data && !is_covered {
                ledger.is_unbounded = true;
                ledger.add_reason(path, Part::File, reason_without_records(entry));
            } else {
                // This may be a server's text log, which grows meanwhile. So a change of it is no error.
                ledger.add_reason(path, Part::File, Reason::HasNoRecordsOrEntries);
                return Ok(());
            }
        }
        Ok(source.check().map_err(|source| member::Error::Moved { path: path.clone(), source })?)
    }

    /// Whether the file `entry` can only be a copy of the owner's own db: etcd or our printed steps left it beside that db, or an
    /// interrupted `etcdctl snapshot save` left it in the data dir.
    fn is_copy_of_owners_db(&self, entry: &Entry) -> bool {
        let Some(files) = self.owner.files() else { return false };
        let path = &entry.path;
        let has_name_of_copy = is_server_copy(path) || path.ends_with("snap/db.aside");
        entry.kind == EntryKind::Unfinished
            || (has_name_of_copy && path.parent() == files.db.parent())
    }

    /// Adds the lines of the WAL segment `bytes`, which lies at `path`, where no server reads it.
    fn add_segment(&self, ledger: &mut Ledger, path: &Path, bytes: &[u8]) -> Result<(), Error> {
        let log = Log::read(&[Segment { name: SegmentName { sequence: 0, index: 0 }, bytes }]);
        let kept = self.entries_kept_by_repair(path, &log);
        let log = log.rejoined();
        let entries = LogEntries::of(&log, false);
        let mut contained_log = self.proof.shared_entries(&entries);
        if contained_log.is_none() && self.proof.first_conflict(&entries, 0).is_none() {
            contained_log = kept;
        }
        let input = DbAndLog { path: path.to_owned(), log: Some(entries), ..DbAndLog::default() };
        let first_line = ledger.lines.len();
        let results = FirstResults { contained_log, ..FirstResults::default() };
        let has_all_writes = ledger.add_db_and_log(self.proof, &input, results)?;
        // Without a common entry, only the segment's last writes were compared so far. The diagnosis of a member skips stray segments.
        if has_all_writes
            && contained_log.is_none()
            && let Some(entries) = &input.log
            && (member::lacks_writes(self.proof.state.db, self.proof.state.index, &log)?
                || self.proof.lacks_writes_of(entries)?)
        {
            ledger.replace_lines(first_line, path, Part::Log, Reason::SegmentContradictsDb);
        }
        Ok(())
    }

    /// If `log`, at `path`, is a segment that the owner's server has repaired and purged since: how far it has kept the entries.
    ///
    /// A server that finds a torn record copies the segment to `*.broken`, cuts the original there, and goes on. It purges the
    /// original later, but never the copy.
    fn entries_kept_by_repair(&self, path: &Path, log: &Log<'_>) -> Option<ContainedLog> {
        let (files, own_wal) = (self.owner.files()?, self.owner.wal()?);
        let name = SegmentName::parse(path.file_name()?.to_str()?.strip_suffix(".broken")?)?;
        let last = log.entries.last()?.entry;
        let is_repaired = path.parent() == Some(&files.wal_dir)
            && log.metadata.is_some_and(|ids| Some(ids) == own_wal.metadata)
            && !matches!(log.end, LogEnd::Clean(_));
        let (first_segment, _) = files.segments.first()?;
        let is_purged = name.sequence < first_segment.sequence
            && last.index < first_segment.index
            && Some(last.term) <= own_wal.term;
        (self.has_all_writes_of_owner && is_repaired && is_purged)
            .then(|| ContainedLog::own(last.index, LogEvidence::SegmentRepaired))
    }

    /// Opens the member or the backup at `path`. The inner error says why that failed, and the outer one is an interruption.
    fn open_path(&self, path: &Path) -> Result<Result<Opened, member::Error>, Error> {
        let mut options = self.options.clone();
        options.unpacking.choose_entry(None);
        let opened = member::open(path, &options, self.proof.progress);
        self.proof.progress.go_on().map_err(mvcc::Error::from)?;
        Ok(opened)
    }

    /// Adds the lines of a stray member or backup that was `opened`, and of the other files in it if it is an archive. If a restore
    /// has left its history on purpose, one note replaces its own lines.
    fn add_opened(
        &self,
        ledger: &mut Ledger,
        opened: &Opened,
        is_intact: bool,
    ) -> Result<(), Error> {
        let path = &opened.located().path;
        let archived_log = opened.run_log(true, self.options)?;
        let input = Input { path, opened: Ok(opened), is_sound: is_intact, siblings: &[] };
        let (first_line, was_unbounded) = (ledger.lines.len(), ledger.is_unbounded);
        let has_all_writes =
            ledger.add_unnamed_input(self.proof, &input, archived_log.as_ref(), self.options)?;
        if ledger.may_be_abandoned(first_line)
            && self.is_abandoned(&input, ledger.shows_other_writes(first_line))?
        {
            ledger.replace_lines(first_line, path, Part::File, Reason::AbandonedByRestore);
            ledger.is_unbounded = was_unbounded;
        }
        // The inventory has listed the files of a member dir already, but not those in an archive.
        if opened.unpacked().is_none() {
            return Ok(());
        }
        if self.depth >= DEEPEST {
            ledger.is_unbounded = true;
            ledger.add_reason(path, Part::File, Reason::NestedTooDeeply);
            return Ok(());
        }
        let inner =
            NearbyFiles::of(self.proof, &input, opened, has_all_writes, self.given, self.options);
        ledger.add_other_parts(&NearbyFiles { depth: self.depth + 1, ..inner })
    }

    /// Whether `opened` was unpacked without a loss, and its db passes the checks of pages, records and digest.
    fn is_intact(&self, opened: &Opened) -> bool {
        opened.unpacked().is_none_or(|unpacked| !unpacked.checked.has_loss)
            && verify(&opened.image(), Limits::default(), self.proof.progress)
                .is_ok_and(|verification| verification.is_usable())
    }
}

/// The reason for a file `entry` that should have data, and in whose bytes no record was found.
fn reason_without_records(entry: &Entry) -> Reason {
    if entry.kind == EntryKind::Segment || matches!(entry.lock(), Some(Lock::Program { .. })) {
        Reason::NeedsUnpacking
    } else if entry.kind == EntryKind::Delta {
        Reason::DeltaWithoutSnapshot
    } else {
        Reason::NothingReadable
    }
}
