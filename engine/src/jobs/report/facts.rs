//! Collects the facts about one input. Damage in one part of a file does not hide the facts about the others.

use std::path::Path;

use super::{
    files::{FileFact, files},
    saved,
};
use crate::{
    base::finding::{self, Finding, Severity},
    base::ids::MemberId,
    base::progress::Progress,
    error::Error,
    forensics::salvage,
    formats::bolt::{self, PageId, map::PageMap},
    formats::pb::etcdserverpb::AlarmMember,
    input::{clock::Clock, member},
    jobs::{Input, Words, backup::verify::remaining_checks},
    keyspace::mvcc::{
        KeySpace,
        stats::{Grouping, Options, Readable, Usage, readable, usage},
    },
    keyspace::schema::{
        MetaRecords, Store, auth,
        members::{Member, members, removed},
        small,
    },
    keyspace::snapshot::Verification,
    recovery::diagnose::{Diagnosis, Verdict},
};

/// Number of parts of a key that form its prefix. For Kubernetes these are the root, the resource and the namespace.
const DEPTH: usize = 3;
/// Number of keys in each list, such as the list of the largest keys.
const MOST: usize = 12;
/// Maximum number of stretches in the timeline.
const STRETCHES: usize = 240;
/// Number of findings whose page is looked up by searching for the record.
const LOOKED_UP: usize = 2000;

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
    /// The facts about the database; `None` if it cannot be opened.
    pub db: Option<DbFacts<'a>>,
    /// The Kubernetes objects; `None` if there are none or the database is damaged.
    #[cfg(feature = "kube")]
    pub kube: Option<super::KubeFacts>,
    /// What salvage would recover. The outer `None` means that there is no damage that salvage could help with, the
    /// inner one that no part of a key space was recognised.
    pub saved: Option<Option<salvage::Report>>,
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
    Grouping { depth: DEPTH, ..Grouping::default() }
}

/// The keys that decrypt Kubernetes objects.
pub(super) struct Keys(
    #[cfg(feature = "kube")] Option<crate::kubernetes::kube::encryption::Configuration>,
);

impl Keys {
    #[cfg(feature = "kube")]
    pub(super) fn read(file: Option<&Path>) -> Result<Self, Error> {
        file.map(crate::jobs::kubernetes::kube_read::configuration).transpose().map(Self)
    }

    #[cfg(not(feature = "kube"))]
    pub(super) fn read(_: Option<&Path>) -> Result<Self, Error> {
        Ok(Self())
    }
}

/// Collects the facts about `input`. `verified` is the verification of its state, `clock` has the times of its
/// revisions, and `judged` is its diagnosis.
pub(super) fn gather<'a>(
    (input, reading): (&'a Input, &member::Options),
    (verified, clock): (Option<Verification>, Clock),
    judged: &Diagnosis,
    #[cfg_attr(not(feature = "kube"), expect(unused_variables, reason = "only objects need keys"))]
    keys: &Keys,
    progress: &dyn Progress,
    words: &dyn Words,
) -> Result<Facts<'a>, Error> {
    let files = files(input, progress)?;
    let (store, refused) = match input.file_db() {
        Ok(db) => (Some(Store::new(db)), None),
        Err(error) => (None, Some(error)),
    };
    let of_db = match refused {
        None => verified.unwrap_or_default(),
        // The page reports such damage; it is no reason to fail.
        Some(error) => unreadable(words.sentence(&error)),
    };
    let sound = of_db.is_sound();
    // Salvage helps neither with a damaged WAL or a wrong digest, nor if nothing was ever stored.
    let damaged = of_db.checks.iter().any(|check| !check.sound && check.name != "trailer");
    let verification = remaining_checks(input, of_db, reading, progress)?;
    let db = store.as_ref().map(|store| database(store, sound, progress)).transpose()?;
    // The diagnosis of a member includes the findings of its checks.
    let is_member = input.files().is_some();
    let all = if is_member { &judged.findings } else { &verification.findings };
    let mut found = all.clone();
    finding::sort(&mut found);
    let page_of = |number: usize, finding: &Finding| {
        let store = store.as_ref()?;
        let page = match number {
            0..LOOKED_UP => store.page_of(&finding.place),
            _ => finding.place.page(store.db().page_size()).map(PageId),
        };
        page.filter(|page| *page < store.db().meta().high_water_mark)
    };
    let placed = found.into_iter().enumerate().map(|(number, finding)| {
        let page = page_of(number, &finding).map(|page| page.0);
        (finding, page)
    });
    let findings = placed.collect();
    let saved = if damaged && judged.verdict != Verdict::Empty {
        Some(saved::try_out(input, progress)?)
    } else {
        None
    };
    let verdict = is_member.then_some(judged.verdict);
    #[cfg(feature = "kube")]
    let kube = match sound.then(|| super::KubeFacts::read(input, &clock, keys.0.as_ref(), progress))
    {
        Some(Err(error)) if progress.interrupted() => return Err(error),
        // The findings already describe the damage that causes other errors.
        found => found.and_then(Result::ok).flatten(),
    };
    Ok(Facts {
        files,
        verification,
        verdict,
        findings,
        clock,
        db,
        #[cfg(feature = "kube")]
        kube,
        saved,
    })
}

/// Returns the verification of a database that cannot be opened.
fn unreadable(why: String) -> Verification {
    let mut verification = Verification::default();
    let finding = Finding::unreadable(why);
    verification.add("pages", "the database cannot be opened".to_owned(), vec![finding]);
    verification
}

fn database<'a>(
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
            Options { grouping: grouping(), revision: None, compaction: None, most: MOST };
        usage(store, &options, progress).map_err(|error| error.to_string())
    } else {
        Err("The file is damaged: which records are live cannot be said for sure".to_owned())
    };
    let readable = readable(db, &map, &grouping(), revision, STRETCHES, progress)?;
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
        auth: who(store).ok(),
    })
}

fn who(store: &Store<'_>) -> Result<AuthFacts, bolt::Error> {
    Ok(AuthFacts {
        enabled: auth::enabled(store)?,
        users: auth::users(store)?.records.len(),
        roles: auth::roles(store)?.records.len(),
    })
}
