//! Fills in the description of an input part by part, so that damage in one part hides no other.

use super::{Info, ReadableInfo, Server};
use crate::{
    base::finding::{self, Finding, Severity},
    base::progress::Progress,
    error::{Error, ErrorKind},
    input::clock::{Bounds, Clock, Processes},
    input::member::{DbOnDisk, DbState, Options},
    jobs::{Input, reading::wal_findings::unapplied_wal_finding},
    keyspace::mvcc::{KeyIndex, KeySpace, Scan},
    keyspace::schema::{MetaRecords, Store, auth, members, meta::Downgrade, servers, small},
    keyspace::snapshot::Trailer,
    recovery::diagnose::{self, ServerStart, StartOutcome},
};

/// The description of an input, and the first damage that left a part of it unknown.
pub(super) struct GatheredInfo {
    pub readable: ReadableInfo,
    /// Why the first of the unknown fields cannot be read.
    pub first_damage: Option<Error>,
}

/// Fields that are read from the db together. If `read` meets damage, all of them are unknown.
struct DbPart {
    json_names: &'static [&'static str],
    read: fn(&OpenDb<'_>, &mut Info) -> Result<(), Error>,
}

const DB_PARTS: [DbPart; 10] = [
    DbPart { json_names: &["pageSize", "txid", "totalSize"], read: read_header },
    DbPart { json_names: &["revision", "compactRevision"], read: read_revisions },
    DbPart {
        json_names: &["consistentIndex", "term", "storageVersion", "clusterVersion", "downgrade"],
        read: read_settings,
    },
    DbPart { json_names: &["totalKey"], read: count_keys },
    DbPart { json_names: &["lastWrite"], read: read_times },
    DbPart { json_names: &["buckets"], read: list_buckets },
    DbPart { json_names: &["members"], read: count_members },
    DbPart { json_names: &["leases"], read: count_leases },
    DbPart { json_names: &["alarms"], read: count_alarms },
    DbPart { json_names: &["authEnabled", "users"], read: read_authentication },
];

struct OpenDb<'a> {
    input: &'a Input,
    store: Store<'a>,
    has_intact_pages: bool,
    progress: &'a dyn Progress,
}

/// Describes `input`, and predicts whether each server version starts on it. Damage makes fields
/// unknown instead of failing.
pub(super) fn gather(
    input: &Input,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<GatheredInfo, Error> {
    let readable = ReadableInfo { info: info_without_db(input, reading), unknown: Vec::new() };
    let mut gathered = GatheredInfo { readable, first_damage: None };

    let db_checks = if let Some(why) = diagnose::unopenable_db_beside_wal(input) {
        gathered.readable.unknown.extend(DB_PARTS.iter().flat_map(|part| part.json_names));
        gathered.first_damage = input.file_db().err();
        diagnose::checks_of_unopenable_db(Some(why))
    } else {
        gathered.read_db(input, progress)?;
        input.verify_with_checksum(reading, progress)?
    };

    // A server that starts on damaged files can serve wrong data, so the prediction takes all
    // checks of `verify`.
    let mut findings = diagnose::check_files(input, db_checks, reading, progress)?.findings;
    if let Some(unpacked) = input.unpacked() {
        findings.extend_from_slice(&unpacked.checked.findings);
    }
    gathered.readable.info.servers = predict_starts(input, &findings);

    if gathered.first_damage.is_some() || unapplied_wal_finding(input).is_some() {
        add_damage_details(&mut gathered.readable.info, input, &findings);
    }
    Ok(gathered)
}

impl GatheredInfo {
    /// Reads each of the [`DB_PARTS`], and marks the fields of a damaged part as unknown.
    fn read_db(&mut self, input: &Input, progress: &dyn Progress) -> Result<(), Error> {
        // A member can be described even if its WAL cannot be used.
        let db = input.file_db()?;
        let pages = input.page_findings(&db, progress)?;
        let has_intact_pages = pages.iter().all(|finding| finding.severity != Severity::Damage);
        let open_db = OpenDb { input, store: Store::new(db), has_intact_pages, progress };

        for part in DB_PARTS {
            match (part.read)(&open_db, &mut self.readable.info) {
                Err(error) if error.kind() == ErrorKind::Damage => {
                    self.readable.unknown.extend(part.json_names);
                    self.first_damage.get_or_insert(error);
                }
                result => result?,
            }
        }
        Ok(())
    }
}

/// Describes the files and the WAL, and leaves the fields of [`DB_PARTS`] empty.
fn info_without_db(input: &Input, reading: &Options) -> Info {
    let identity = input.raft_identity(reading);
    let committed = input.committed();
    Info {
        kind: input.kind(),
        path: input.located().path.clone(),
        manifest: input.manifest().cloned(),
        cluster_id: identity.map(|it| it.cluster),
        member_id: identity.map(|it| it.member),
        wal_first_index: input.wal().and_then(|wal| wal.first_index),
        wal_last_index: input.wal().and_then(|wal| wal.last_index),
        wal_gaps: input.skipped_indexes(),
        wal_commit: input.wal().and_then(|wal| wal.commit),
        entries_replayed: input.wal_replay().map_or(0, |report| report.applied),
        entries_uncommitted: committed.entries_uncommitted,
        revision_committed: committed.revision_committed,
        written_by: input.wal_replay().map(|report| report.line.to_string()),
        file_size: if input.db_state() == Some(DbState::Missing) { 0 } else { input.file_size() },
        trailer: checksum_state(input),
        v2_keys: input.read_v2_summary().keys,

        page_size: 0,
        txid: 0,
        total_size: 0,
        revision: 0,
        compact_revision: 0,
        consistent_index: None,
        term: None,
        storage_version: None,
        cluster_version: None,
        downgrade: None,
        total_key: 0,
        last_write: Bounds::default(),
        starts: Vec::new(),
        restored: None,
        buckets: Vec::new(),
        members: 0,
        leases: 0,
        alarms: 0,
        auth_enabled: false,
        users: 0,
        servers: Vec::new(),
        findings: Vec::new(),
    }
}

/// Returns the value of [`Info::trailer`] for the file on disk, which may have a checksum even if
/// the db in memory has none.
fn checksum_state(input: &Input) -> &'static str {
    let has_checksum_on_disk =
        matches!(input.db_on_disk(), DbOnDisk::BaseOfReplay(file) if file.sha256.is_some());
    match input.image().trailer() {
        Trailer::Present(_) => "present",
        // The outline of a compressed snapshot, which omits the values, has no digest of its own.
        Trailer::Absent if input.is_snapshot() || has_checksum_on_disk => "present",
        Trailer::Absent => "absent",
        Trailer::Odd { .. } => "odd",
    }
}

fn read_header(db: &OpenDb<'_>, info: &mut Info) -> Result<(), Error> {
    let meta = db.input.still_compressed_db().map_or(*db.store.db().meta(), |outline| outline.meta);
    info.page_size = meta.page_size;
    info.txid = meta.txid.0;
    info.total_size = meta.size_bytes();
    Ok(())
}

fn read_revisions(db: &OpenDb<'_>, info: &mut Info) -> Result<(), Error> {
    let space = KeySpace::open(&db.store)?;
    info.revision = space.last_record();
    info.compact_revision = space.compact_revision();
    Ok(())
}

fn read_settings(db: &OpenDb<'_>, info: &mut Info) -> Result<(), Error> {
    info.findings.extend(diagnose::shown_findings(db.input, db.store.db())?);

    let (meta, _) = MetaRecords::read(&db.store)?;
    info.consistent_index = meta.consistent_index;
    info.term = meta.term;
    info.downgrade = meta.downgrade.as_ref().and_then(Downgrade::target).map(str::to_owned);
    info.storage_version = meta.storage_version;
    info.cluster_version = meta.cluster_version;
    Ok(())
}

/// Counts the live keys, unless the WAL replay has already counted them.
fn count_keys(db: &OpenDb<'_>, info: &mut Info) -> Result<(), Error> {
    if let Some(keys) = db.input.wal_replay().and_then(|report| report.keys) {
        info.total_key = keys;
        return Ok(());
    }

    // In a damaged tree, many branches may share a page, which a parallel scan would read each
    // time.
    let scan = if db.has_intact_pages { Scan::Parallel } else { Scan::InOrder };
    let space = KeySpace::open(&db.store)?;
    info.total_key = KeyIndex::build_scanned(space.bucket(), i64::MAX, scan, db.progress)?
        .client_visible_key_count()?;
    Ok(())
}

/// Reads the time of the last write, the server starts and the restore, but only if the pages are
/// intact.
fn read_times(db: &OpenDb<'_>, info: &mut Info) -> Result<(), Error> {
    if db.has_intact_pages {
        let clock = Clock::read(db.input, db.progress)?;
        info.findings.extend_from_slice(clock.findings());
        info.last_write = clock.written(info.revision);
        info.starts = clock.starts().to_vec();
        info.restored = db.input.restore()?;
    }
    Ok(())
}

fn list_buckets(db: &OpenDb<'_>, info: &mut Info) -> Result<(), Error> {
    for item in db.store.db().root().items() {
        info.buckets.push(String::from_utf8_lossy(item?.key).into_owned());
    }
    Ok(())
}

fn count_members(db: &OpenDb<'_>, info: &mut Info) -> Result<(), Error> {
    info.members = members::members(&db.store)?.records.len();
    Ok(())
}

fn count_leases(db: &OpenDb<'_>, info: &mut Info) -> Result<(), Error> {
    info.leases = small::leases(&db.store)?.records.len();
    Ok(())
}

fn count_alarms(db: &OpenDb<'_>, info: &mut Info) -> Result<(), Error> {
    info.alarms = small::alarms(&db.store)?.records.len();
    Ok(())
}

fn read_authentication(db: &OpenDb<'_>, info: &mut Info) -> Result<(), Error> {
    info.auth_enabled = auth::enabled(&db.store)?;
    info.users = auth::users(&db.store)?.records.len();
    Ok(())
}

/// Predicts for each server version whether it starts on the member's data dir, or on a data dir
/// that is restored from the file.
fn predict_starts(input: &Input, findings: &[Finding]) -> Vec<Server> {
    // If the settings cannot be read, the findings make every outcome unknown.
    let settings = input.database().ok().and_then(|db| MetaRecords::read(&Store::new(db)).ok());
    let (meta, _) = settings.unwrap_or_default();

    let predictions = servers::Line::ALL.map(|server| {
        let ServerStart { outcome, why, .. } = match input.located().member {
            Some(_) => ServerStart::on_data_dir(input, findings, server.into()),
            None => ServerStart::after_restore(&meta, findings, server),
        };
        Server { version: server.version(), starts: outcome == StartOutcome::Starts, outcome, why }
    });
    predictions.into()
}

/// Adds the causes of damage that `info` does not report yet. Also derives the server starts from
/// the WAL alone, although they usually come from both the WAL and the db.
fn add_damage_details(info: &mut Info, input: &Input, findings: &[Finding]) {
    let causes = finding::causes(findings).into_iter().map(|cause| cause.finding);
    let is_new = |cause: &&Finding| {
        cause.severity == Severity::Damage && info.findings.iter().all(|it| it.code != cause.code)
    };
    let damage = Vec::from_iter(causes.filter(is_new).cloned());
    info.findings.extend(damage);
    if info.wal_last_index > info.consistent_index {
        info.findings.extend(unapplied_wal_finding(input));
    }

    if let Some(files) = input.raft_files() {
        info.starts = Processes::of_log(files.as_log()).starts();
    }
}
