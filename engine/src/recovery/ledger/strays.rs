//! The lines of what the inventory finds beside an input's own files.

use std::path::Path;

use super::{
    account::Ledger,
    folder::{FallCause, Sibling},
    line::{Origin, Part},
    log_entries::LogEntries,
    member_lines::EarlierResults,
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
    input::inventory::{Entry, EntryKind, Needs, is_server_copy},
    input::member::{self, Opened, Options},
    keyspace::{mvcc, snapshot::verify},
};

/// How many archives may lie in each other. One can contain itself.
const DEEPEST: usize = 2;

/// Judges the files that lie in or beside one input, its main input.
#[derive(Clone, Copy)]
pub(super) struct NearbyFiles<'s> {
    pub proof: &'s Proof<'s, 's>,
    pub main_input: &'s Opened,
    /// If the main input was taken from a folder: the other files there.
    pub siblings: &'s [Sibling],
    /// Whether the state has all that the member of `main_input` ever applied.
    has_all_writes_of_main_input: bool,
    /// The inputs that the caller gave.
    pub given: &'s [Input<'s>],
    pub options: &'s Options,
    /// In how many archives the main input lies.
    depth: usize,
    /// Set while it judges a backup beside a fall of the revision.
    pub fall: Option<FallCause>,
}

impl<'s> NearbyFiles<'s> {
    /// Prepares to search the extra files in or beside `input`, a data dir or a backup, for writes that the recovered state
    /// lacks. `main_input` is `input` after opening, `given` lists all inputs that the user named, and `proof` has the state
    /// and the evidence of what it contains. `has_all_writes_of_main_input` says whether the state has all that this member
    /// ever applied.
    pub fn of(
        proof: &'s Proof<'s, 's>,
        input: &Input<'s>,
        main_input: &'s Opened,
        has_all_writes_of_main_input: bool,
        given: &'s [Input<'s>],
        options: &'s Options,
    ) -> Self {
        let siblings = input.siblings;
        Self {
            proof,
            main_input,
            siblings,
            has_all_writes_of_main_input,
            given,
            options,
            // The number of tar or zip files around the input.
            depth: 0,
            // Only set while checking two backups between which the revision goes backwards.
            fall: None,
        }
    }

    /// A copy of this context for checking one of two consecutive backups between which the revision goes backwards. `cause` is the likely
    /// reason, which decides whether the backup's writes count as given up by a deliberate restore.
    pub fn beside_fall(&self, cause: FallCause) -> Self {
        Self { fall: Some(cause), ..*self }
    }

    /// Checks whether the recovered state has the writes of each file near `main_input`, a data dir or a backup, and reports
    /// the results in `ledger`. These are the files in a data dir that etcd does not read (`Stray`), and, for a backup that was
    /// chosen from a folder, the other files there (`siblings`). Files that are checked with another input of the recovery are
    /// left out.
    pub fn add_lines(&self, ledger: &mut Ledger) -> Result<(), Error> {
        let extra_files =
            self.main_input.inventory(self.proof.progress).map_err(mvcc::Error::from)?;
        for entry in &extra_files {
            if self.is_in_other_input(&entry.path) || self.is_sibling_of_inner_input(&entry.path) {
                continue;
            }
            let first_line = ledger.lines.len();
            match self.siblings.iter().find(|sibling| sibling.entry == *entry) {
                Some(sibling) => self.add_sibling(ledger, sibling)?,
                None => self.add_entry(ledger, entry)?,
            }
            let is_unread =
                entry.read_error().is_some() || entry.needs_to_open() == Some(Needs::Key);
            for line in &mut ledger.lines[first_line..] {
                line.origin = if is_unread { Origin::Unread } else { Origin::Stray };
            }
        }
        for sibling in self.siblings {
            let path = &sibling.entry.path;
            if extra_files.iter().all(|extra| extra.path != *path) && !self.is_in_other_input(path)
            {
                self.add_sibling(ledger, sibling)?;
            }
        }
        Ok(())
    }

    /// The inputs that the user gave, except the one whose nearby files are being checked, and any directory that contains it.
    fn other_inputs(&self) -> impl Iterator<Item = &Input<'_>> {
        let own = real_path(&self.main_input.located().path);
        self.given.iter().filter(move |input| !own.starts_with(real_path(input.path)))
    }

    /// Whether `path` is, or lies below, another path that the user gave. The caller then skips it, so that it is not reported
    /// twice.
    fn is_in_other_input(&self, path: &Path) -> bool {
        let path = real_path(path);
        self.other_inputs().any(|input| path.starts_with(real_path(input.path)))
    }

    /// Whether the file at `path`, in the data dir `main_input`, is checked elsewhere and must not be reported twice. That is
    /// so if the data dir contains a folder of backups, one of them is an input of the recovery too, and `path` is among its
    /// `siblings`, the other files in that folder.
    fn is_sibling_of_inner_input(&self, path: &Path) -> bool {
        let own = real_path(&self.main_input.located().path);
        let inner = self.other_inputs().filter(|input| real_path(input.path).starts_with(&own));
        inner.flat_map(|input| input.siblings).any(|Sibling { entry, .. }| {
            entry.path.file_name() == path.file_name() && real_path(&entry.path) == real_path(path)
        })
    }

    /// Checks whether the recovered state has the writes in the file or folder `entry`, and reports the result in `ledger`.
    ///
    /// A member's data dir is opened and compared as a whole. So is a `Run`, a folder of snapshots and WAL entries from a
    /// continuous backup. What this tool moved away at the user's request (`SetAside`) and special files such as devices are
    /// only listed. Something unreadable counts as a possible loss if it may hold etcd data.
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

    /// Checks whether the recovered state has the writes in the file `entry`, and reports the result in `ledger`. If the file opens as
    /// an intact backup, or as a packed one, it is compared as a backup. Otherwise its raw bytes are searched.
    fn add_file(&self, ledger: &mut Ledger, entry: &Entry) -> Result<(), Error> {
        let path = &entry.path;
        // A defragmentation that was interrupted leaves a db that looks intact, but lacks records.
        let is_partial =
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"db.tmp"));
        // A file without records is suspicious if it looks like etcd data, unless it is one of etcd's temporary copies of a db.
        let is_foreign = entry.kind == EntryKind::Foreign;
        let mut should_have_data = entry.may_hold_data() && !is_server_copy(path) && !is_foreign;
        if entry.may_be_backup() && !is_partial && !is_foreign {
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

    /// Searches the file `entry`, which is no intact backup, for writes that the recovered state lacks, and reports the result in
    /// `ledger`. It is read as a WAL segment, or else scanned for bbolt pages with records. A file without any records raises a doubt
    /// only if it `should_have_data`.
    ///
    /// A new cluster must begin above every revision that clients have seen. So the highest revision in the file is noted too,
    /// and `is_top_revision_unknown` is set if the file may hide a higher one. `main_input` is the data dir or backup near
    /// which the file was found.
    fn add_bytes(
        &self,
        ledger: &mut Ledger,
        entry: &Entry,
        should_have_data: bool,
    ) -> Result<(), Error> {
        let (path, access) = (&entry.path, self.options.access);
        // A main input that was rebuilt in memory has no files beside it.
        let source = self.main_input.open_beside(path, access);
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
            let is_covered = self.has_all_writes_of_main_input && self.is_copy_of_main_db(entry);
            // A truncated backup may have lost all its later records, and still have the root page that names its last compaction.
            if let Some(compacted) = remains.compacted
                && entry.kind == EntryKind::Backup
                && compacted > self.proof.state.revision
                && !remains.has_later_records()
            {
                ledger.note_revision(compacted);
                ledger.is_top_revision_unknown = true;
                ledger.add_reason(path, Part::File, Reason::DamagedAndCompactedLater);
            } else if let Some(revision) = remains.highest_revision {
                let line = remains.line(self.proof, is_covered)?;
                ledger.note_revision(revision);
                ledger.is_top_revision_unknown |= line.may_lack_writes();
                ledger.add_line(path, Part::File, line);
            } else if should_have_data && !is_covered {
                ledger.is_top_revision_unknown = true;
                ledger.add_reason(path, Part::File, reason_without_records(entry));
            } else {
                // This may be a server's text log, which grows meanwhile. So a change of it is no error.
                ledger.add_reason(path, Part::File, Reason::HasNoRecordsOrEntries);
                return Ok(());
            }
        }
        Ok(source.check().map_err(|source| member::Error::Moved { path: path.clone(), source })?)
    }

    /// Whether the extra file `entry` in the data dir `main_input` can only be a copy of that member's db, and so has no writes
    /// of its own.
    ///
    /// etcd leaves temporary copies beside the db, the repair instructions that this tool prints leave `db.aside` there, and an
    /// interrupted `etcdctl snapshot save` leaves an `Unfinished` file.
    fn is_copy_of_main_db(&self, entry: &Entry) -> bool {
        let Some(files) = self.main_input.files() else { return false };
        let path = &entry.path;
        let has_name_of_copy = is_server_copy(path) || path.ends_with("snap/db.aside");
        entry.kind == EntryKind::Unfinished
            || (has_name_of_copy && path.parent() == files.db.parent())
    }

    /// Checks whether the recovered state has the writes in the WAL segment `bytes`, and reports the result in `ledger`. The segment
    /// lies at `path`, where etcd does not read it. If it shows writes that the state's db should have but lacks, that db may be
    /// damaged.
    fn add_segment(&self, ledger: &mut Ledger, path: &Path, bytes: &[u8]) -> Result<(), Error> {
        let log = Log::read(&[Segment { name: SegmentName { sequence: 0, index: 0 }, bytes }]);
        // If this is the copy that a server made before it repaired the segment, the entries that it kept count as contained.
        let kept = self.entries_kept_by_repair(path, &log);
        // Also use the entries after a damaged record.
        let log = log.rejoined();
        // One segment does not show the members, so assume that there were several.
        let is_only_voter = false;
        let entries = LogEntries::of(&log, is_only_voter);
        let mut contained_log = self.proof.shared_entries(&entries);
        let from_index = 0;
        if contained_log.is_none() && self.proof.first_conflict(&entries, from_index).is_none() {
            contained_log = kept;
        }
        let input = DbAndLog { path: path.to_owned(), log: Some(entries), ..DbAndLog::default() };
        let first_line = ledger.lines.len();
        let results = EarlierResults { contained_log, ..EarlierResults::default() };
        let seems_contained = ledger.add_db_and_log(self.proof, &input, results)?;
        // Without a common entry, only the segment's last writes were compared so far. So also check that the db has its earlier ones:
        // first as `verify` compares a db with its WAL, and then for a db that has gone on since the segment ended.
        if seems_contained
            && contained_log.is_none()
            && let Some(entries) = &input.log
            && (member::lacks_writes(self.proof.state.db, self.proof.state.index, &log)?
                || self.proof.lacks_earlier_write_of(entries)?)
        {
            ledger.replace_lines(first_line, path, Part::Log, Reason::SegmentContradictsDb);
        }
        Ok(())
    }

    /// Recognises a harmless `*.broken` WAL segment, and returns up to which entry the recovered state has it. `log` is the
    /// content of the file at `path`, which was found in the data dir `main_input`. `None` means that nothing is proven.
    ///
    /// A server that finds a torn WAL record copies the segment to `*.broken`, cuts the original there, and goes on. It purges
    /// the original later, but never the copy. So if this member made the copy, and the state has all writes of this member,
    /// then it has the readable entries of the copy too.
    fn entries_kept_by_repair(&self, path: &Path, log: &Log<'_>) -> Option<ContainedLog> {
        let (files, own_wal) = (self.main_input.files()?, self.main_input.wal()?);
        let name = SegmentName::parse(path.file_name()?.to_str()?.strip_suffix(".broken")?)?;
        let last = log.entries.last()?.entry;
        let is_repaired = path.parent() == Some(&files.wal_dir)
            && log.metadata.is_some_and(|ids| Some(ids) == own_wal.metadata)
            && !matches!(log.end, LogEnd::Clean(_));
        let (first_segment, _) = files.segments.first()?;
        let is_purged = name.sequence < first_segment.sequence
            && last.index < first_segment.index
            && Some(last.term) <= own_wal.term;
        (self.has_all_writes_of_main_input && is_repaired && is_purged)
            .then(|| ContainedLog::own(last.index, LogEvidence::SegmentRepaired))
    }

    /// Opens the member or the backup at `path`. The inner error says why that failed, and the outer one is an interruption.
    fn open_path(&self, path: &Path) -> Result<Result<Opened, member::Error>, Error> {
        let mut options = self.options.clone();
        // The user's choice of one backup within a tar or zip file was meant for another path.
        options.unpacking.choose_entry(None);
        let opened = member::open(path, &options, self.proof.progress);
        self.proof.progress.go_on().map_err(mvcc::Error::from)?;
        Ok(opened)
    }

    /// Checks whether the recovered state has the writes of `opened`, a data dir or a backup that was found in or beside a path
    /// that the user gave, and reports the result in `ledger`. If it is a tar or zip file, the other files in it are checked
    /// too.
    ///
    /// If it is from before a deliberate restore, its writes are no loss. One note then replaces the result, and it no longer
    /// casts doubt on the highest revision that clients may have seen (`is_top_revision_unknown`).
    fn add_opened(
        &self,
        ledger: &mut Ledger,
        opened: &Opened,
        is_intact: bool,
    ) -> Result<(), Error> {
        let path = &opened.located().path;
        // If it is a continuous archive, read all its WAL entries, also those that were applied.
        let with_applied = true;
        let archived_log = opened.run_log(with_applied, self.options)?;
        let input = Input { path, opened: Ok(opened), is_sound: is_intact, siblings: &[] };
        let (first_line, was_top_revision_unknown) =
            (ledger.lines.len(), ledger.is_top_revision_unknown);
        let has_all_writes =
            ledger.add_nearby_input(self.proof, &input, archived_log.as_ref(), self.options)?;
        if ledger.restore_may_explain(first_line)
            && self.is_abandoned(&input, ledger.shows_other_writes(first_line))?
        {
            ledger.replace_lines(first_line, path, Part::File, Reason::AbandonedByRestore);
            ledger.is_top_revision_unknown = was_top_revision_unknown;
        }
        // The inventory has listed the files of a member dir already, but not those in a tar or zip file.
        if opened.unpacked().is_none() {
            return Ok(());
        }
        if self.depth >= DEEPEST {
            ledger.is_top_revision_unknown = true;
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

/// The reason to report for a file `entry` that should have data, but in whose raw bytes no record and no WAL entry was found. If it is
/// known to be a WAL segment, it must be a compressed one, because a plain one would have been read.
fn reason_without_records(entry: &Entry) -> Reason {
    if entry.kind == EntryKind::Segment
        || matches!(entry.needs_to_open(), Some(Needs::Program { .. }))
    {
        Reason::NeedsUnpacking
    } else if entry.kind == EntryKind::Delta {
        Reason::DeltaWithoutSnapshot
    } else {
        Reason::NothingReadable
    }
}
