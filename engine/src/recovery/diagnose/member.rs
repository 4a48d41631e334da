//! Diagnoses one member.

use std::error::Error as _;

use super::{
    Against, Diagnosis, Verdict, Way, contents, file_checks::lacking_raft_snapshot,
    in_the_way::in_the_way, leftovers, machine, membership,
};
use crate::{
    base::finding::{self, Code, Finding, Place, Purpose, Severity, counted},
    base::progress::Silent,
    formats::bolt,
    formats::wal::{At, LogEnd, SEGMENT_BYTES},
    input::member::{DbOnDisk, DbState, Lacking, NotReplayed, Opened, ReceivedDb, Stray, WalFacts},
    input::replay::{Base, BootError, Error, Line, RaftFiles, Report},
    input::v2store,
    keyspace::schema::{Store, bucket},
    keyspace::snapshot::Verification,
};

/// The collected facts about a member.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'e> {
    /// The opened member.
    pub opened: &'e Opened,
    /// The result of verifying its state, or `None` if it cannot be opened.
    pub verification: Option<&'e Verification>,
    /// The records of its state.
    pub store: Option<&'e Store<'e>>,
    /// Whether a server is using the files, or `None` if that is unknown.
    pub running: Option<bool>,
    /// The comparison of the db with its log, if that is possible.
    pub against: Option<&'e Against>,
    /// The databases that a leader sent.
    pub received: &'e [ReceivedDb],
    /// The data that no server reads.
    pub strays: &'e [Stray],
}

/// Diagnoses a member.
///
/// # Errors
/// If a page of a db that the verification found sound is damaged.
pub fn diagnose(evidence: &Evidence<'_>) -> Result<Diagnosis, bolt::Error> {
    let mut diagnosis = without_stray_notes(evidence)?;
    // Nothing interrupts silent work.
    diagnosis
        .findings
        .extend(leftovers::unjudged(evidence.opened, evidence.strays, &Silent).unwrap_or_default());
    finding::sort(&mut diagnosis.findings);
    Ok(diagnosis)
}

/// Like [`diagnose`], for a caller that leaves the stray files to the ledger.
pub(super) fn without_stray_notes(evidence: &Evidence<'_>) -> Result<Diagnosis, bolt::Error> {
    let mut found =
        Found { findings: Vec::new(), verdict: Verdict::Healthy, ways: vec![Way::Plain] };
    if is_empty(evidence) {
        found.nothing_stored(evidence);
        return Ok(found.finish());
    }
    database(evidence, &mut found);
    log(evidence.opened, &mut found);
    for finding in evidence.against.iter().flat_map(|against| &against.findings) {
        let verdict = match finding.severity {
            Severity::Note => Verdict::Healthy,
            Severity::Warning | Severity::Damage => Verdict::Recoverable,
        };
        found.add(verdict, finding.clone());
    }
    if let Some(ways) = evidence.against.and_then(|against| against.ways.as_ref()) {
        found.ways.clone_from(ways);
    }
    leftovers::files(evidence, &mut found);
    machine::machine(evidence.opened, &mut found);
    if let Some(store) = evidence.store
        && found.verdict < Verdict::SalvageOnly
    {
        contents::contents(evidence, store, &mut found)?;
        membership::membership(evidence, store, &mut found)?;
    }
    found.use_received(evidence);
    Ok(found.finish())
}

/// Findings about a member's log, and about a db that the log replaces.
pub fn log_findings(opened: &Opened) -> Vec<Finding> {
    let mut findings = wal_findings(opened);
    match opened.db_on_disk() {
        DbOnDisk::Replaced(_) => findings.extend(db_finding(opened)),
        DbOnDisk::Unchanged | DbOnDisk::Continued(_) => {
            findings.extend_from_slice(opened.file_findings());
        }
    }
    finding::sort(&mut findings);
    findings
}

/// Findings about a member's WAL and raft snapshots, and about how they fit its db.
pub(super) fn wal_findings(opened: &Opened) -> Vec<Finding> {
    let mut found =
        Found { findings: Vec::new(), verdict: Verdict::Healthy, ways: vec![Way::Plain] };
    log(opened, &mut found);
    found.finish().findings
}

/// The findings so far.
pub(super) struct Found {
    findings: Vec<Finding>,
    verdict: Verdict,
    ways: Vec<Way>,
}

impl Found {
    pub(super) fn add(&mut self, verdict: Verdict, finding: Finding) {
        self.verdict = self.verdict.max(verdict);
        self.findings.push(finding);
    }

    pub(super) fn note(&mut self, code: Code, message: impl Into<String>) {
        self.add(Verdict::Healthy, Finding::note(code, Place::File, message));
    }

    pub(super) fn warn(&mut self, verdict: Verdict, code: Code, message: impl Into<String>) {
        self.add(verdict, Finding::warning(code, Place::File, message));
    }

    fn damage(&mut self, verdict: Verdict, code: Code, message: impl Into<String>) {
        self.add(verdict, Finding::damage(code, Place::File, message));
    }

    /// Removes findings with this code, because they will be replaced.
    pub(super) fn drop(&mut self, code: Code) {
        self.findings.retain(|finding| finding.code != code);
    }

    fn finish(mut self) -> Diagnosis {
        finding::sort(&mut self.findings);
        Diagnosis { verdict: self.verdict, findings: self.findings, ways: self.ways }
    }
}

/// Whether nothing was ever stored: there are no entries, and either no db or one without records. Nothing shows that
/// there was more.
///
/// A server leaves such files if it cannot join its cluster, or if it is killed while the leader sends it the first
/// snapshot.
fn is_empty(evidence: &Evidence<'_>) -> bool {
    let opened = evidence.opened;
    let no_entries = opened.wal().is_some_and(|wal| wal.last_index.is_none());
    let clean = opened.wal().is_some_and(|wal| !matches!(wal.end, Some(LogEnd::Damaged(..))));
    let received = opened.report().is_some_and(|report| matches!(report.base, Base::Received(_)));
    let without_records = match opened.db_state() {
        // The db that the leader sent is the member's state.
        Some(DbState::Missing | DbState::Blank | DbState::Unreadable) if received => false,
        Some(DbState::Missing | DbState::Blank) => true,
        Some(DbState::Unreadable) | None => false,
        Some(DbState::Sound | DbState::Damaged) => {
            opened.database().is_ok_and(|db| is_bare(&Store::new(db)).unwrap_or(false))
        }
    };
    // A server writes the snapfile first, then the log.
    let sent = evidence.received.iter().filter(|one| one.contents.is_some());
    let sent = sent.map(|one| one.index).max().unwrap_or_default();
    let shows_more =
        evidence.strays.iter().any(|stray| stray.is_needed) || last_snapfile(opened) > sent;
    no_entries && clean && without_records && !shows_more
}

/// Raft index of the newest snapfile, or 0 if there is none.
fn last_snapfile(opened: &Opened) -> u64 {
    let snapfiles = opened.files().map_or(&[][..], |files| &files.snapfiles);
    snapfiles.iter().map(|(name, _)| name.index).max().unwrap_or_default()
}

/// Whether a db has no records that come from log entries.
fn is_bare(store: &Store<'_>) -> Result<bool, bolt::Error> {
    // A server writes the members when it starts.
    for name in [bucket::KEY, bucket::LEASE, bucket::AUTH_USERS] {
        if let Some(bucket) = store.bucket(name)?
            && bucket.items().next().transpose()?.is_some()
        {
            return Ok(false);
        }
    }
    Ok(true)
}

impl Found {
    fn nothing_stored(&mut self, evidence: &Evidence<'_>) {
        self.verdict = Verdict::Empty;
        self.ways.clear();
        self.note(
            Code::Empty,
            "nothing was ever stored here: the db has no records, and the WAL has no entries",
        );
        if evidence.opened.files().is_some_and(|files| files.segments.is_empty()) {
            let message = "no WAL was found. This is normal if etcd never joined a cluster, but a WAL with entries may exist in a separate \
                directory";
            self.note(Code::WalMissing, message);
        }
        leftovers::files(evidence, self);
        self.use_received(evidence);
    }

    /// If nothing else can be read, uses the newest db that a leader sent.
    fn use_received(&mut self, evidence: &Evidence<'_>) {
        let readable = evidence.received.iter().rev().find(|one| one.contents.is_some());
        if self.ways.is_empty() && self.verdict >= Verdict::SalvageOnly {
            self.ways.extend(readable.map(|one| Way::Received(one.path.clone())));
        }
    }
}

/// Adds findings about the db.
fn database(evidence: &Evidence<'_>, found: &mut Found) {
    let opened = evidence.opened;
    let rebuilt = opened.report().is_some_and(|report| report.base != Base::Db);
    if rebuilt && let Some(finding) = db_finding(opened) {
        found.add(Verdict::Recoverable, finding);
    }
    let Some(verification) = evidence.verification else {
        found.ways.clear();
        // If a restore created the log, the entries written since can still be read.
        let restored = opened.wal().is_some_and(|wal| wal.restored.is_some());
        let lost = if restored { Verdict::RecoverableWithLoss } else { Verdict::SalvageOnly };
        let last = last_snapfile(opened);
        if last > 0 && opened.wal().is_some_and(|wal| wal.last_index.is_none()) {
            let message = format!(
                "a raft snapshot shows that this member reached entry {last}, but its entries were not found in any db or WAL"
            );
            found.damage(lost, Code::WalBehind, message);
        }
        match opened.db_state() {
            Some(DbState::Missing) => found.damage(lost, Code::DbMissing, missing(opened)),
            Some(DbState::Blank) => {
                found.damage(lost, Code::DbBlank, blank(opened));
            }
            _ => {
                let (code, message) = unreadable(opened);
                found.damage(Verdict::SalvageOnly, code, message);
            }
        }
        return;
    };
    for finding in &verification.findings {
        let verdict = match finding.severity {
            Severity::Damage if !finding.hinders(Purpose::Serving) => Verdict::Recoverable,
            Severity::Damage => Verdict::SalvageOnly,
            Severity::Warning | Severity::Note => Verdict::Healthy,
        };
        // It is normal that a db has no digest.
        if finding.code != Code::NoTrailer {
            found.add(verdict, advised(finding));
        }
    }
    if found.verdict == Verdict::SalvageOnly {
        found.ways.clear();
        // A plain copy of a db in use has a valid meta but pages of several transactions.
        let message = "the files may have been copied while etcd was running. If so, take a snapshot instead, or recopy them \
            after etcd has stopped";
        found.warn(Verdict::SalvageOnly, Code::HotCopy, message);
    }
    if !rebuilt {
        for finding in opened.file_findings().iter().map(advised) {
            if !found.findings.contains(&finding) {
                let refused =
                    finding.code == Code::MetaHeader && finding.severity == Severity::Damage;
                let verdict = if refused { Verdict::Recoverable } else { Verdict::Healthy };
                found.add(verdict, finding);
            }
        }
    }
}

/// Adds advice to a finding if the file can be used as it is.
pub(super) fn advised(finding: &Finding) -> Finding {
    let mut finding = finding.clone();
    if finding.code == Code::MetaHeader && finding.severity == Severity::Damage {
        finding.message += ". etcd can start with this file and rewrites the header during subsequent commits. `save` and `restore` also write \
            correct headers. Until the header is rewritten, `bbolt check` and `etcdutl snapshot status` reject the file";
    }
    finding
}

/// One finding that says why a member's db file cannot be used, or `None` if it can.
pub(super) fn db_finding(opened: &Opened) -> Option<Finding> {
    let causes = finding::causes(opened.file_findings()).into_iter();
    let damage = causes.map(|cause| cause.finding).filter(|f| f.severity == Severity::Damage);
    let damage: Vec<&Finding> = damage.collect();
    let (code, what) = match opened.db_state() {
        Some(DbState::Missing) => (Code::DbMissing, missing(opened)),
        Some(DbState::Blank) => (Code::DbBlank, blank(opened).to_owned()),
        Some(DbState::Unreadable) => unreadable(opened),
        Some(DbState::Damaged) => (Code::DbDamaged, damaged(&damage)),
        Some(DbState::Sound) | None => return None,
    };
    Some(Finding::damage(code, Place::File, what))
}

/// Describes a db with this `damage`.
fn damaged(damage: &[&Finding]) -> String {
    // For these, bbolt's message only says that the page is not the expected one.
    let page = |it: &&Finding| match (it.code, &it.place) {
        (Code::PageId, Place::Page(page)) => Some(*page),
        _ => None,
    };
    let pages = damage.iter().map(page).collect::<Option<Vec<u64>>>();
    let count = damage.len() as u64;
    if let Some(pages) = pages.filter(|pages| !pages.is_empty()) {
        let all = counted(count, "damaged page", "damaged pages");
        return format!("the db has {all} ({})", finding::listed(pages.iter(), 5));
    }
    let first = damage.first().map(|it| match it.plain_message() {
        Some(_) => format!(", the first at {}", it.place),
        None => format!(", the first at {}: {}", it.place, it.message),
    });
    format!(
        "the db is damaged in {}{}",
        counted(count, "place", "places"),
        first.unwrap_or_default()
    )
}

/// Describes a db without content.
fn blank(opened: &Opened) -> &'static str {
    let is_empty = opened.files().is_some_and(|files| opened.size_of(&files.db) == Some(0));
    if is_empty { "the db is empty (0 bytes)" } else { "the db is all zeros" }
}

/// The finding for a db that cannot be opened. A big-endian db is intact, and salvage cannot read it.
fn unreadable(opened: &Opened) -> (Code, String) {
    match opened.db_error() {
        Some(error @ bolt::Error::BigEndian { .. }) => {
            (error.code(), format!("the db cannot be opened on this machine: {error}"))
        }
        Some(error) => (Code::DbUnreadable, format!("the db cannot be opened: {error}")),
        None => (Code::DbUnreadable, "the db cannot be opened: no valid meta page".to_owned()),
    }
}

/// Adds a finding about refused transactions that a server still applies when it starts.
fn refused_transactions(opened: &Opened, found: &mut Found) {
    let Some(report) = opened.report().filter(|report| report.line < Line::V3_7) else { return };
    let Some(first) = report.divergent.first() else { return };
    let count = report.divergent.len() as u64;
    let keys: Vec<String> = first.keys.iter().map(|key| key.escape_ascii().to_string()).collect();
    let which = match count {
        1 => format!("etcd refused the transaction in entry {}", first.index),
        _ => format!("etcd refused {count} transactions, starting at entry {}", first.index),
    };
    let message = format!(
        "{which}. etcd 3.6 and earlier still apply such transactions at startup, as does etcdsnap. Check these keys: {}",
        keys.join(" ")
    );
    // The other members applied it at once.
    let verdict = if report.target.alone { Verdict::Recoverable } else { Verdict::Healthy };
    found.warn(verdict, Code::RefusedTxn, message);
}

/// Adds findings about the log: whether it is complete, and whether it belongs to the db.
fn log(opened: &Opened, found: &mut Found) {
    let broken = opened.report().and_then(|report| report.broken.clone());
    match (broken, opened.wal().and_then(|wal| wal.end.as_ref())) {
        (Some(broken), _) => {
            found.ways = vec![Way::To(broken.good_to)];
            let bridged = broken.bridged;
            let lost = if bridged { Verdict::Recoverable } else { Verdict::RecoverableWithLoss };
            found.add(lost, Lacking(broken).finding());
        }
        (None, Some(LogEnd::Damaged(at, damage))) => {
            let servers = damage.servers();
            let message = format!("the WAL is damaged at {at}: {damage}; {servers}");
            found.damage(Verdict::RecoverableWithLoss, Code::WalDamaged, message);
        }
        (None, Some(LogEnd::Torn(_) | LogEnd::Clean(_))) => end_of_wal(opened, found),
        (None, None) => {}
    }
    snapfiles(opened, found);
    refused_transactions(opened, found);
    if let Some(oversized) = opened.wal().and_then(|wal| wal.oversized) {
        let message = format!(
            "the WAL record at {} is {} bytes long. Unlike later releases, etcd 3.4 will not start if a WAL record is 10 MiB or \
             larger. etcdsnap can read the whole WAL",
            oversized.at, oversized.bytes
        );
        let verdict = if opened.report().is_some_and(|report| report.line == Line::V3_4) {
            Verdict::Recoverable
        } else {
            Verdict::Healthy
        };
        found.warn(verdict, Code::OversizedRecord, message);
    }
    if let Some(summary) = opened.wal().and_then(|wal| wal.summary.as_ref()) {
        let message = if summary.is_v2() {
            format!(
                "only a WAL was found ({summary}). The files were written by etcd 2.x or through the v2 API of a later release. v2 \
                 keys are not part of the v3 key space"
            )
        } else {
            format!("there is only a WAL ({summary})")
        };
        found.note(Code::LogOnly, message);
    }
    let foreign_files = opened.foreign_files();
    if !foreign_files.is_empty() {
        let paths: Vec<String> =
            foreign_files.iter().map(|path| path.display().to_string()).collect();
        let message = format!(
            "this directory contains files that do not belong together. Either one data dir was copied over another, or the files \
             were copied while etcd was writing to them. Move away these files, which do not match the beginning of the WAL: {}",
            paths.join(" ")
        );
        found.damage(Verdict::Recoverable, Code::MixedHistories, message);
    }
    match (opened.report(), opened.not_replayed()) {
        (Some(report), _) => {
            if opened.wal().is_some_and(|wal| wal.began_beside_db) {
                let message = "etcd lost its WAL and created a new one next to the existing db. Writes that were only in the old WAL are lost";
                found.warn(Verdict::Healthy, Code::NewWal, message);
            }
            replayed(opened, report, found);
        }
        (None, Some(why)) => not_replayed(opened, why, found),
        (None, None) => {
            // The log is not applied to a damaged db, but it still has what was written since the restore.
            if let Some(index) = opened.wal().and_then(|wal| wal.restored) {
                found.ways = vec![Way::FromWal];
                let why = BootError::RestoredLog { index }.to_string();
                found.damage(Verdict::RecoverableWithLoss, Code::RestoredLog, why);
            }
        }
    }
    match opened.v2_summary() {
        Some(Ok(summary)) => found.findings.extend(summary.finding()),
        Some(Err(error @ v2store::Error::Json { .. })) => {
            let source = error.source().map(|source| format!(" {source}")).unwrap_or_default();
            let message = format!(
                "{error},{source}. etcd 3.6 and earlier cannot start from this raft snapshot"
            );
            found.warn(Verdict::Healthy, Code::V2Unreadable, message);
        }
        // Another finding already reports missing entries.
        Some(Err(_)) | None => {}
    }
}

/// Adds a finding about the end of a WAL without damage.
fn end_of_wal(opened: &Opened, found: &mut Found) {
    match opened.wal().and_then(|wal| wal.end.as_ref()) {
        Some(LogEnd::Torn(at)) => torn(opened, at, found),
        Some(LogEnd::Clean(at)) if at.offset >= SEGMENT_BYTES => full(opened, at, found),
        Some(LogEnd::Clean(at)) => ended(opened, at, found),
        Some(LogEnd::Damaged(..)) | None => {}
    }
}

/// The warning if the sizes of the WAL's files show that its end may be missing, as in an incomplete copy.
pub(crate) fn cut_wal_warning(opened: &Opened) -> Option<Finding> {
    if opened.has_damaged_wal() {
        return None;
    }
    let mut found = Found { findings: Vec::new(), verdict: Verdict::Healthy, ways: Vec::new() };
    end_of_wal(opened, &mut found);
    found.findings.into_iter().find(|finding| {
        finding.severity == Severity::Warning
            && matches!(finding.code, Code::TornWal | Code::NextSegmentMissing)
    })
}

/// Adds a finding about a log whose last segment is full.
fn full(opened: &Opened, at: &At, found: &mut Found) {
    if let Some(prepared) = machine::unallocated(opened) {
        let message = format!(
            "the last WAL segment is full, and {} shows that there was no disk space for the next one. etcd stopped at that \
             point, so no writes are missing. etcd requires {SEGMENT_BYTES} bytes of free space to start again",
            prepared.display()
        );
        return found.warn(Verdict::Recoverable, Code::DiskFull, message);
    }
    let message = format!(
        "the last WAL segment is full (it ends at {at}), so etcd would have continued in a new one. That segment is missing, along with all later writes"
    );
    found.warn(Verdict::RecoverableWithLoss, Code::NextSegmentMissing, message);
}

/// Adds a finding about snapfiles that cannot be read.
fn snapfiles(opened: &Opened, found: &mut Found) {
    let snapfiles = opened.raft_files().map(RaftFiles::snapfiles).unwrap_or_default();
    let mut damaged =
        snapfiles.iter().filter_map(|file| Some((file.name, file.content.as_ref().err()?)));
    let Some((name, error)) = damaged.next() else { return };
    let more = match damaged.count() as u64 {
        0 => String::new(),
        more => format!(" (and {more} more)"),
    };
    let message = format!(
        "the raft snapshot {name}{more} cannot be read: {error}. etcd 3.6 and earlier require a raft snapshot that matches \
         the WAL, unless the WAL begins with the first entry"
    );
    found.warn(Verdict::Healthy, Code::SnapfileDamaged, message);
}

/// The length of the segment that `at` names, if it has less than the space that a server allocates. A server that has
/// repaired its log leaves such a segment, and the original as `*.broken`.
fn cut_to(opened: &Opened, at: &At) -> Option<u64> {
    let files = opened.files()?;
    let (_, path) = files.segments.iter().find(|(name, _)| *name == at.segment)?;
    let mut repaired = path.clone().into_os_string();
    repaired.push(".broken");
    let bytes = opened.size_of(path)?;
    (bytes < SEGMENT_BYTES && !files.leftovers.iter().any(|path| *path == repaired))
        .then_some(bytes)
}

/// Adds a finding about a log whose last file ends with its last record.
fn ended(opened: &Opened, at: &At, found: &mut Found) {
    // Etcd 2.x allocates no space.
    let may_be_v2 = opened.wal().is_some_and(|wal| wal.summary.is_some());
    if !may_be_v2 && cut_to(opened, at) == Some(at.offset) {
        let message = format!(
            "the last WAL segment ends with a complete record at {at}, but etcd allocates {SEGMENT_BYTES} bytes for each segment. If this is an incomplete copy, later writes are missing. Compare the size with the original"
        );
        found.warn(Verdict::Healthy, Code::TornWal, message);
    }
}

/// Adds a finding about a last write that only partly reached the disk.
fn torn(opened: &Opened, at: &At, found: &mut Found) {
    if let Some(committed) = opened.committed_index_after_wal() {
        let message = format!(
            "the WAL ends with an incomplete record at {at}, although the files show that the entries up to {committed} were committed"
        );
        return found.warn(Verdict::Healthy, Code::TornWal, message);
    }

    let behind = opened.raft_files().and_then(|files| files.as_log().behind.as_ref());
    let entries_behind = behind.map_or(0, |behind| behind.entries.len() as u64);
    let unsynced = opened.report().map_or(entries_behind, |report| report.unsynced);
    if unsynced == 0 {
        let Some(bytes) = cut_to(opened, at) else {
            // Without a db, nothing shows whether the record was complete before.
            let message = match opened.meta_on_disk() {
                Some(_) => format!(
                    "the last WAL record (at {at}) was only partially written before the crash and was never acknowledged"
                ),
                None => format!("the last WAL record (at {at}) is incomplete, as after a crash"),
            };
            return found.note(Code::TornWal, message);
        };
        let message = format!(
            "the last WAL segment ends with a partial record at {at}. If etcd crashed there, this write was never acknowledged. \
             However, etcd allocates {SEGMENT_BYTES} bytes for each segment, and this file has only {bytes}. If this is an \
             incomplete copy, later writes are missing. Compare the size with the original"
        );
        return found.warn(Verdict::Healthy, Code::TornWal, message);
    }
    let (follow, them) = if unsynced == 1 { ("follows", "it") } else { ("follow", "them") };
    let message = format!(
        "{} {follow} a sector of zeros at {at}. etcd silently discards {them}, and the WAL does not show that this data was synced to disk. If there was a power cut, the data was never synced, so the member never acknowledged {them}. If there was no power cut, writes are lost",
        counted(unsynced, "entry", "entries")
    );
    found.warn(Verdict::Healthy, Code::UnsyncedWal, message);
}

/// Adds a finding about a log that was not applied.
fn not_replayed(opened: &Opened, why: &NotReplayed, found: &mut Found) {
    let usable = matches!(opened.db_state(), Some(DbState::Sound));
    found.ways = if usable { vec![Way::NoWal] } else { Vec::new() };
    let code = not_replayed_code(why);
    if let Error::Boot(BootError::LogBehind { committed, last }) = &*why.error
        && opened.wal().is_some_and(|wal| wal.began_beside_db)
    {
        let message = format!(
            "etcd lost its WAL and created a new one next to the existing db. etcd will not respond to writes until the new WAL passes entry {committed} (currently at entry {last})"
        );
        return found.damage(Verdict::RecoverableWithLoss, code, message);
    }
    match code {
        // A log without keys is no alternative to an intact db. etcd begins one if it starts without its WAL, and derives its ids
        // from its settings again.
        Code::ForeignWal | Code::RestoredDb if usable && has_never_had_keys(opened) => {}
        Code::ForeignWal if opened.wal().is_some_and(WalFacts::is_complete) => {
            found.ways.push(Way::FromWal);
        }
        Code::RestoredDb if opened.wal().is_some_and(|wal| wal.begins_at_first) => {
            found.ways.push(Way::FromWal);
        }
        // The log has what was written since its own restore.
        Code::ForeignWal if opened.wal().is_some_and(|wal| wal.restored.is_some()) => {
            found.ways.push(Way::FromWal);
        }
        Code::RestoredLog => found.ways = vec![Way::FromWal],
        _ => {}
    }
    found.damage(Verdict::RecoverableWithLoss, code, why.to_string());
}

/// Whether the log has the whole history of its cluster, and no entry writes a key.
fn has_never_had_keys(opened: &Opened) -> bool {
    let Some(raft) = opened.raft_files() else { return false };
    let mut requests = raft.as_log().entries.iter().filter_map(|logged| logged.request());
    opened.wal().is_some_and(|wal| wal.begins_at_first && wal.restored.is_none())
        && !opened.has_damaged_wal()
        && requests.all(|request| request.writes().next().is_none())
}

/// Describes a missing db.
fn missing(opened: &Opened) -> String {
    let link = opened.files().and_then(|files| std::fs::read_link(&files.db).ok());
    match link {
        Some(target) => format!(
            "the db is a symlink to {}, which does not exist. If the target is on another disk, mount that disk first",
            target.display()
        ),
        None => "the db is missing".to_owned(),
    }
}

/// The finding code for a log that was not applied.
pub(super) fn not_replayed_code(why: &NotReplayed) -> Code {
    match &*why.error {
        Error::Boot(BootError::NoLog { .. }) => Code::WalMissing,
        Error::Boot(BootError::Gap(_) | BootError::NoBase { .. } | BootError::NewLog) => {
            Code::WalPurged
        }
        Error::Boot(BootError::DbBehind { .. }) => Code::SnapDbMissing,
        Error::Boot(BootError::LogBehind { .. }) => Code::WalBehind,
        Error::Boot(BootError::Foreign { .. }) => Code::ForeignWal,
        Error::Boot(BootError::OtherHistory { .. } | BootError::OtherValues { .. }) => {
            Code::RestoredDb
        }
        Error::Boot(BootError::RestoredLog { .. }) => Code::RestoredLog,
        _ => Code::Replay,
    }
}

fn replayed(opened: &Opened, report: &Report, found: &mut Found) {
    if report.applied > 0 && report.base == Base::Db {
        let entries = counted(report.applied, "entry", "entries");
        let them = if report.applied == 1 { "it" } else { "them" };
        let message = format!(
            "the db is {entries} behind its WAL. etcd applies {them} at startup, as does etcdsnap"
        );
        found.note(Code::DbBehind, message);
    }
    let loses = report.broken.as_ref().is_some_and(|broken| !broken.bridged);
    if let Some(index) = report.refused_at.filter(|_| !loses) {
        let aside = in_the_way(opened, false).unwrap_or_default();
        let aside: Vec<String> = aside.iter().map(|path| path.display().to_string()).collect();
        let next = if aside.is_empty() {
            "you can recover a new cluster from the WAL".to_owned()
        } else {
            format!("etcd starts once these files are moved away: {}", aside.join(" "))
        };
        let cause = match (report.base, opened.db_state()) {
            (Base::Empty, Some(DbState::Missing | DbState::Blank)) => format!(
                "etcd will not start with these files: the raft snapshot at entry {index} requires a db that contains that entry"
            ),
            (Base::Empty, _) => format!(
                "etcd cannot rebuild the db from the WAL, because it only applies the entries after the raft snapshot at entry {index}"
            ),
            _ => format!(
                "etcd will not start with these files: the newest raft snapshot is at entry {index}, but the db ends before that entry"
            ),
        };
        let message = format!("{cause}. The WAL contains all required entries, so {next}");
        found.warn(Verdict::Recoverable, Code::SnapshotAhead, message);
    }
    if let Some(index) = report.without_snapfile {
        let cause = match lacking_raft_snapshot(opened) {
            Some(_) => {
                "etcd 3.6 and earlier will not start with these files: the raft snapshot required by the WAL is missing or damaged"
            }
            None => "etcd will not start with these files: the beginning of the WAL is missing",
        };
        let message = format!(
            "{cause}. The db contains the entries up to {index}, and the WAL contains the rest"
        );
        found.damage(Verdict::Recoverable, Code::WalPurged, message);
    }
    if let Some(sentence) = report.uncommitted() {
        found.note(Code::Uncommitted, sentence);
    }
    for notable in &report.notable {
        found.note(Code::UncommittedChange, notable.to_string());
    }
    if !report.resalted.is_empty() {
        found.note(
            Code::ClearPasswords,
            format!(
                "the WAL contains the passwords of {} in clear text, which is how etcd 3.4 stores them",
                counted(report.resalted.len() as u64, "user", "users")
            ),
        );
    }
}
