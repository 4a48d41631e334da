//! Collects the facts about one input. Damage in one part of a file does not hide the facts about
//! the others.

use std::path::Path;

use super::saved;
use crate::{
    base::finding::{self, Finding, Place, Severity},
    base::ids::MemberId,
    base::{
        limits::Limits,
        parallel,
        progress::{CancellationOnly, Progress},
    },
    error::Error,
    forensics::salvage,
    formats::bolt::{self, PageId, map::PageMap, meta::Meta},
    formats::pb::etcdserverpb::AlarmMember,
    input::{
        clock::Clock,
        member::{self, Base, DbOnDisk},
    },
    jobs::reading::files::{FileFact, files},
    jobs::{Input, Words, backup::verify::run_checks_after_db, reading::input::explain_open_error},
    keyspace::mvcc::{
        KeySpace,
        stats::{Grouping, Options, Readable, Usage, readable, usage},
    },
    keyspace::schema::{
        MetaRecords, Store, auth,
        members::{Member, members, removed},
        small,
    },
    keyspace::snapshot::{Image, Verification},
    recovery::diagnose::{Diagnosis, ServerStart, Verdict, checks_of_unopenable_db},
};

/// Number of parts of a key that form its prefix. For Kubernetes these are the root, the resource
/// and the namespace.
const PREFIX_DEPTH: usize = 3;
/// Number of keys in each list, such as the list of the largest keys.
const KEYS_PER_LIST: usize = 12;
/// Maximum number of stretches, which are equal ranges of revisions, in the timeline.
const MAX_STRETCHES: usize = 240;
/// Number of findings whose page is looked up by searching for the record.
const MAX_PAGE_LOOKUPS: usize = 2000;

/// Everything that the report shows about one input.
#[derive(Debug)]
#[non_exhaustive]
pub struct Facts<'a> {
    /// The files that were read, with their hashes.
    pub files: Vec<FileFact>,
    /// The checks and their findings.
    pub verification: Verification,
    /// The verdict on a member's files; `None` for a single file, or if the WAL was not read.
    pub verdict: Option<Verdict>,
    /// The findings without duplicates, causes first, each with its page if that is known.
    pub findings: Vec<(Finding, Option<u64>)>,
    /// The times of its revisions; empty if the database is damaged.
    pub clock: Clock,
    /// What etcd does on a stopped member's files as they are.
    pub start: Option<ServerStart>,
    /// The pages of the db or snapshot file on disk; `None` if it cannot be opened.
    pub file_pages: Option<FilePages>,
    /// The facts about the data, with the WAL applied; `None` if there is no database.
    pub db: Option<DbFacts<'a>>,
    /// The Kubernetes objects; `None` if there are none or the database is damaged.
    #[cfg(feature = "kube")]
    pub kube: Option<super::KubeFacts>,
    /// What salvage would recover. The outer `None` means that there is no damage that salvage
    /// could help with, the inner one that no part of a key space was recognised.
    pub saved: Option<Option<salvage::Report>>,
}

/// The pages of a file as it is on disk.
#[derive(Debug)]
#[non_exhaustive]
pub struct FilePages {
    /// Its active meta page.
    pub meta: Meta,
    /// The use of each page.
    pub map: PageMap,
}

/// The facts about a database.
#[derive(Debug)]
#[non_exhaustive]
pub struct DbFacts<'a> {
    /// Its buckets.
    pub store: Store<'a>,
    /// The use of each page.
    pub map: PageMap,
    /// Which bytes are live, or the reason why that is unknown.
    pub usage: Result<Usage<'a>, String>,
    /// The readable records of the key space, which may be damaged.
    pub readable: Readable<'a>,
    /// The records of bucket `meta`; empty if they could not be read.
    pub meta: MetaRecords,
    /// Whether `meta` could be read.
    pub meta_known: bool,
    /// The newest revision.
    pub revision: Option<i64>,
    /// Members of the cluster.
    pub members: Vec<Member>,
    /// Members that were removed from the cluster.
    pub removed: Vec<MemberId>,
    /// Number of leases; `None` if they cannot be read.
    pub leases: Option<usize>,
    /// The active alarms; `None` if they cannot be read.
    pub alarms: Option<Vec<AlarmMember>>,
    /// Users and roles; `None` if they cannot be read.
    pub auth: Option<AuthFacts>,
}

/// The state of authentication.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct AuthFacts {
    /// Whether authentication is enabled.
    pub enabled: bool,
    /// Number of users.
    pub users: usize,
    /// Number of roles.
    pub roles: usize,
}

impl Facts<'_> {
    /// Returns the number of findings with this severity.
    pub fn count(&self, severity: Severity) -> u64 {
        self.findings.iter().filter(|(finding, _)| finding.severity == severity).count() as u64
    }

    /// Returns whether the input is usable as it is and nothing is damaged.
    pub fn is_sound(&self) -> bool {
        let usable = self.verdict.is_none_or(|verdict| {
            matches!(verdict, Verdict::Healthy | Verdict::Recoverable | Verdict::Empty)
        });
        usable && self.count(Severity::Damage) == 0
    }
}

/// Returns how to group keys by prefix.
pub fn grouping() -> Grouping {
    Grouping { depth: PREFIX_DEPTH, ..Grouping::default() }
}

/// The keys that decrypt Kubernetes objects.
pub(super) struct EncryptionKeys(
    #[cfg(feature = "kube")] Option<crate::kubernetes::kube::encryption::Configuration>,
);

impl EncryptionKeys {
    #[cfg(feature = "kube")]
    pub(super) fn read(file: Option<&Path>) -> Result<Self, Error> {
        file.map(crate::jobs::kubernetes::kube_read::configuration).transpose().map(Self)
    }

    #[cfg(not(feature = "kube"))]
    pub(super) fn read(_: Option<&Path>) -> Result<Self, Error> {
        Ok(Self())
    }
}

/// Collects the facts about `input`. `verified` is the verification of its state, `clock` has the
/// times of its revisions, and `start` predicts what etcd does on its files.
pub(super) fn gather<'a>(
    (input, reading): (&'a Input, &member::Options),
    (verified, clock): (Option<Verification>, Clock),
    (diagnosis, start): (&Diagnosis, Option<ServerStart>),
    #[cfg_attr(not(feature = "kube"), expect(unused_variables, reason = "only objects need keys"))]
    keys: &EncryptionKeys,
    progress: &dyn Progress,
    words: &dyn Words,
) -> Result<Facts<'a>, Error> {
    let (store, open_error) = match input.file_db() {
        Ok(db) => (Some(Store::new(db)), None),
        Err(error) => (None, Some(error)),
    };
    let db_checks = match open_error {
        None => verified.unwrap_or_default(),
        // The report describes such damage; it is no reason to fail.
        Some(error) => checks_of_unopenable_db(Some(Finding::unreadable(words.sentence(&error)))),
    };
    let sound = db_checks.is_sound();
    // Salvage helps neither with a damaged WAL or a wrong digest, nor if nothing was ever stored.
    let needs_salvage =
        db_checks.checks.iter().any(|check| !check.sound && check.name != "trailer");
    let verification = run_checks_after_db(input, db_checks, reading, progress)?;

    // Each of these passes has serial parts, during which the others use the remaining cores.
    let cancellation_only = &CancellationOnly(progress);
    let read_db = || store.as_ref().map(|store| read_db_facts(store, sound, progress)).transpose();
    #[cfg(feature = "kube")]
    let read_kube =
        || sound.then(|| super::KubeFacts::read(input, &clock, keys.0.as_ref(), cancellation_only));
    #[cfg(not(feature = "kube"))]
    let read_kube = || ();
    let (files, db_and_kube) = parallel::join(
        || files(input, Some(&verification), cancellation_only),
        || parallel::join(read_db, read_kube),
    );
    let (files, db) = (files?, db_and_kube.0?);

    // The diagnosis of a member includes the findings of its checks.
    let is_member = input.member_files().is_some();
    let input_findings = if is_member { &diagnosis.findings } else { &verification.findings };
    let mut all_findings = input_findings.clone();
    if input.rebuilt().is_some() {
        // The diagnosis has one finding for the whole db, but the page map needs the places.
        all_findings.extend(
            verification.findings.iter().filter(|it| it.follows == Some(Place::File)).cloned(),
        );
    }
    finding::sort(&mut all_findings);
    let (file_pages, findings) =
        locate_findings(input, reading, db.as_ref(), all_findings, progress)?;

    let saved = if needs_salvage && diagnosis.verdict != Verdict::Empty {
        Some(saved::dry_run(input, progress)?)
    } else {
        None
    };
    let verdict = is_member.then_some(diagnosis.verdict);
    #[cfg(feature = "kube")]
    let kube = match db_and_kube.1 {
        Some(Err(error)) if progress.interrupted() => return Err(error),
        // The findings already describe the damage that causes other errors.
        result => result.and_then(Result::ok).flatten(),
    };
    Ok(Facts {
        files,
        verification,
        verdict,
        findings,
        clock,
        start,
        file_pages,
        db,
        #[cfg(feature = "kube")]
        kube,
        saved,
    })
}

/// A finding, with its page if that is known.
type PlacedFinding = (Finding, Option<u64>);

/// Maps the pages of the db file on disk, and finds the page of each finding. `data` describes the
/// db in memory. If the WAL has changed or replaced that db, the file is opened again.
fn locate_findings(
    input: &Input,
    reading: &member::Options,
    data: Option<&DbFacts<'_>>,
    findings: Vec<Finding>,
    progress: &dyn Progress,
) -> Result<(Option<FilePages>, Vec<PlacedFinding>), Error> {
    let data_matches_file = input.located().member.is_none()
        || matches!(input.db_on_disk(), DbOnDisk::Unchanged)
        || input.wal_replay().is_none_or(|report| report.base == Base::Db && report.applied == 0);
    let explain = |error| explain_open_error(&input.located().db, error);
    let file = if data_matches_file {
        None
    } else {
        Some(input.reopen_db_file(reading.access).map_err(explain)?)
    };
    let check_file = || {
        file.iter()
            .try_for_each(|file| file.check().map_err(|it| explain(input.file_changed_error(it))))
    };

    let store = match &file {
        Some(file) => Image::of_member(file.bytes()).db(Limits::default()).ok().map(Store::new),
        None => data.map(|data| data.store),
    };
    let Some(store) = store else {
        check_file()?;
        return Ok((None, findings.into_iter().map(|finding| (finding, None)).collect()));
    };
    let map = match data {
        Some(data) if data_matches_file => data.map.clone(),
        _ => PageMap::read(store.db(), progress)?,
    };

    let meta = *store.db().meta();
    let placed = findings.into_iter().enumerate().map(|(index, finding)| {
        let page = match index {
            0..MAX_PAGE_LOOKUPS => store.page_of(&finding.place),
            _ => finding.place.page(store.db().page_size()).map(PageId),
        };
        (finding, page.filter(|page| *page < meta.high_water_mark).map(|page| page.0))
    });
    let placed = placed.collect();
    check_file()?;
    Ok((Some(FilePages { meta, map }), placed))
}

/// Collects the facts about a db, and leaves out those that damage makes unreadable. The live
/// records are only identified if the db is `sound`.
fn read_db_facts<'a>(
    store: &Store<'a>,
    sound: bool,
    progress: &dyn Progress,
) -> Result<DbFacts<'a>, Error> {
    let db = store.db();
    let map = PageMap::read(db, progress)?;
    let space = KeySpace::open(store).ok();
    let revision = space.as_ref().map(KeySpace::current_revision);
    let usage = if sound {
        let options =
            Options { grouping: grouping(), revision: None, compaction: None, most: KEYS_PER_LIST };
        usage(store, &options, progress).map_err(|error| error.to_string())
    } else {
        Err("The file is damaged, so the live records cannot be identified reliably".to_owned())
    };
    let readable = readable(db, &map, &grouping(), revision, MAX_STRETCHES, progress)?;
    progress.go_on()?;

    let listed = members(store).ok();
    let meta = MetaRecords::read(store).map(|(meta, _)| meta).ok();
    Ok(DbFacts {
        store: *store,
        map,
        usage,
        readable,
        meta_known: meta.is_some(),
        meta: meta.unwrap_or_default(),
        revision,
        members: listed.map(|listed| listed.records).unwrap_or_default(),
        removed: removed(store).map(|listed| listed.records).unwrap_or_default(),
        leases: small::leases(store).ok().map(|listed| listed.records.len()),
        alarms: small::alarms(store).ok().map(|listed| listed.records),
        auth: read_auth_facts(store).ok(),
    })
}

fn read_auth_facts(store: &Store<'_>) -> Result<AuthFacts, bolt::Error> {
    Ok(AuthFacts {
        enabled: auth::enabled(store)?,
        users: auth::users(store)?.records.len(),
        roles: auth::roles(store)?.records.len(),
    })
}
