//! Checks everything that can be checked without restoring a file.

use std::collections::{BTreeSet, HashSet};

use super::{
    causes,
    checks::{CheckStatus, Verification},
    marks, repairs,
    trailer::{self, Image, TRAILER, Trailer},
};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::limits::Limits,
    base::page_cache::{Others, Passes, Sequential},
    base::parallel,
    base::progress::{CancellationOnly, Interrupted, Progress},
    base::sha256::{Digest, Sha256Hasher},
    formats::bolt::{
        self, Db, ReadError,
        check::{self, Regular},
        meta::Meta,
    },
    keyspace::mvcc::{
        self, KeySpace, Scan,
        rules::{self, ScanStorage},
    },
    keyspace::schema::{MetaRecords, Store, auth, bucket, compacted, members, small},
};

/// How many bytes one thread hashes between two reports of progress.
const HASH_STEP_BYTES: usize = 4 << 20;
/// If all threads can hash, a step has this many bytes for each of them, up to
/// [`MAX_STEP_THREADS`].
const STEP_BYTES_PER_THREAD: usize = 16 << 20;
const MAX_STEP_THREADS: usize = 64;

/// Verifies a db file or snapshot. Checks the digest and the structure in parallel.
///
/// # Errors
/// If it is not a bbolt file, both metas are damaged, or the work was interrupted.
pub fn verify(
    image: &Image<'_>,
    limits: Limits,
    progress: &dyn Progress,
) -> Result<Verification, ReadError> {
    verify_with_read_passes(
        Passes::Several,
        image,
        limits,
        ScanStorage { scratch: None, obsolete_record_collector: None },
        progress,
    )
}

/// Like [`verify`]. With [`Passes::One`], the caller does not read the pages again. With a scratch
/// file, which is overwritten with 28 bytes per record, memory use does not grow with the keys.
pub(crate) fn verify_with_read_passes(
    passes: Passes,
    image: &Image<'_>,
    limits: Limits,
    storage: ScanStorage<'_>,
    progress: &dyn Progress,
) -> Result<Verification, ReadError> {
    let db = image.db(limits)?;
    let meta = image.original.map_or(*db.meta(), |original| original.meta);
    let (others, sequential) = Others::with_sequential(passes);

    let digests = move || match image.trailer() {
        Trailer::Present(stored) => compute_digests(image, stored, &sequential, progress).map(Some),
        Trailer::Absent | Trailer::Odd { .. } => Ok(None),
    };
    // Only one stage is shown at a time, and the digest usually takes longer.
    let is_beside_digest = image.hints.is_empty() && matches!(image.trailer(), Trailer::Present(_));
    let shown: &dyn Progress =
        if is_beside_digest { &CancellationOnly(progress) } else { progress };
    let structure = || check_structure(image, &db, &meta, &others, storage, shown);
    // The scan may wait for the digest. That is safe because `join` begins its first task at once.
    // A digest on all threads comes first instead, because its thread could pick up the scan, and
    // then wait for itself.
    let (digests, structure) = match image.hints.is_empty() {
        true => parallel::join(digests, structure),
        false => (digests(), structure()),
    };
    let ((mut digest, hasher), mut structure) = (digests?.unzip(), structure?);

    let mut file_digest = hasher.as_ref().map(Sha256Hasher::digest);
    // For an abridged database, the result must describe the snapshot that it stands for.
    if let Some(original) = image.original {
        original.relocate(&db, &mut structure.findings)?;
        (digest, file_digest) = original.digest.zip(original.file_digest).unzip();
        structure.used_pages = None;
    }

    let mut verification = Verification::default();
    let (detail, findings) = check_trailer(image, &db, digest, structure.is_sound());
    let is_skipped = findings.iter().any(|finding| finding.code == Code::NoTrailer);
    verification.add("trailer", detail, findings);
    if is_skipped {
        verification.set_status("trailer", CheckStatus::Skipped);
    }

    verification.live_keys = structure.live_keys;
    verification.used_pages = structure.used_pages.take();
    verification.append(structure);
    verification.file_hasher = hasher.filter(|_| image.behind() == 0);
    verification.file_digest = file_digest.filter(|_| image.behind() == 0);
    Ok(verification)
}

/// Whether the image has no digest, or the right one.
pub(crate) fn has_right_digest(
    image: &Image<'_>,
    progress: &dyn Progress,
) -> Result<bool, Interrupted> {
    let Trailer::Present(stored) = image.trailer() else { return Ok(true) };
    let (_, sequential) = Others::with_sequential(Passes::Several);
    Ok(compute_digests(image, stored, &sequential, progress)?.0 == stored)
}

/// Returns the SHA-256 of the database, and a hasher that also contains the `trailer` after it. A
/// prefix that is already hashed is not read again.
fn compute_digests(
    image: &Image<'_>,
    trailer: Digest,
    sequential: &Sequential,
    progress: &dyn Progress,
) -> Result<(Digest, Sha256Hasher), Interrupted> {
    let step_bytes = if image.hints.is_empty() {
        HASH_STEP_BYTES
    } else {
        STEP_BYTES_PER_THREAD * rayon::current_num_threads().min(MAX_STEP_THREADS)
    };

    progress.begin("verify", image.database().len() as u64);
    let mut hasher = image.hashed.cloned().unwrap_or_default();
    progress.advance(hasher.len_bytes());
    let rest = image.database().get(hasher.len_bytes() as usize..).unwrap_or_default();
    for step in rest.chunks(step_bytes) {
        progress.go_on()?;
        hasher.add_using_checkpoints(step, image.hints);
        sequential.reached(hasher.len_bytes());
        progress.advance(step.len() as u64);
    }

    let database_digest = hasher.digest();
    hasher.add(&trailer.0);
    Ok((database_digest, hasher))
}

/// Compares the trailer with the computed `digest`, and checks the length of the file. Returns the
/// detail text and the findings of the check `trailer`.
fn check_trailer(
    image: &Image<'_>,
    db: &Db<'_>,
    digest: Option<Digest>,
    structure_sound: bool,
) -> (String, Vec<Finding>) {
    let place = Place::Offset(db.original_bytes().unwrap_or(image.database().len() as u64));
    let stored = image.original.and_then(|it| it.digest).map_or(image.trailer(), Trailer::Present);
    let trailing_bytes = (image.behind() > 0).then(|| {
        let message = format!(
            "{} the SHA-256 checksum. Trailing bytes can be added when a file is copied from a block device or tape, or with `dd conv=sync`. `etcdutl snapshot restore` expects the checksum at the end of the file and refuses this file",
            counted(image.behind(), "byte follows", "bytes follow")
        );
        Finding::note(Code::BehindDigest, Place::Offset(db.size_bytes().saturating_add(TRAILER as u64)), message)
    });

    match (stored, digest) {
        (Trailer::Present(stored), Some(computed)) if stored == computed => {
            let mut findings: Vec<Finding> = trailing_bytes.into_iter().collect();
            let surplus = (image.database().len() as u64).saturating_sub(db.size_bytes());
            if surplus > 0 {
                let bytes = counted(surplus, "extra byte is", "extra bytes are");
                let message = format!("{bytes} between the database and its SHA-256 checksum");
                findings.push(Finding::note(
                    Code::Surplus,
                    Place::Offset(db.size_bytes()),
                    message,
                ));
            }
            (format!("sha256 {computed} matches"), findings)
        }
        (Trailer::Present(stored), computed) => {
            let mut message = format!(
                "the SHA-256 checksum does not match: the file stores {stored}, but its data hashes to {}",
                computed.map(|digest| digest.to_string()).unwrap_or_default()
            );
            message.push_str(if structure_sound {
                ". The structure is intact, so a value, a free page or the checksum itself was changed"
            } else {
                ". The structure is damaged too (see the other findings)"
            });
            if !trailer::is_untouched(db.metas()) {
                message.push_str(". The meta pages show that the snapshot was opened for writing after it was saved");
            }
            let differs = Finding::damage(Code::Digest, place, message);
            (
                "sha256 differs".to_owned(),
                [Some(differs), trailing_bytes].into_iter().flatten().collect(),
            )
        }
        (Trailer::Absent, _) => {
            let message = "no SHA-256 checksum: this is a db file, or a snapshot whose checksum was cut off. The structure is checked, but a changed value can only be detected by comparing the db with a WAL";
            let mut findings = vec![Finding::note(Code::NoTrailer, place, message)];
            if image.behind() > 0 {
                let message = format!(
                    "the file is {} longer than a multiple of 512 bytes, so it was modified or truncated. etcd ignores an incomplete page",
                    counted(image.behind(), "byte", "bytes")
                );
                findings.push(Finding::warning(Code::OddLength, Place::File, message));
            }
            (
                "no SHA-256 checksum, so a changed value can only be detected by comparing the db with a WAL"
                    .to_owned(),
                findings,
            )
        }
        (Trailer::Odd { .. }, _) if image.digest_part().is_some() => {
            let message = format!(
                "the file ends after {} of the 32 bytes of its SHA-256 checksum: the snapshot was truncated, and a changed value would go unnoticed",
                image.digest_part().unwrap_or_default()
            );
            let place = Place::Offset(db.size_bytes());
            (
                "the checksum is cut off".to_owned(),
                vec![Finding::damage(Code::DigestCut, place, message)],
            )
        }
        (Trailer::Odd { extra }, _) => {
            let message = format!(
                "the file is {} longer than a multiple of 512 bytes. A db file's size is an exact multiple and a snapshot is 32 bytes longer, so this file was truncated or changed in transit",
                counted(extra as u64, "byte", "bytes")
            );
            (
                "the file has an invalid length".to_owned(),
                vec![Finding::damage(Code::OddLength, place, message)],
            )
        }
    }
}

/// Findings of the page check which show that records overlap, or can hide it. In that case, the
/// records are not checked, because no server wrote them in this form.
const OVERLAP_CODES: [Code; 3] = [Code::MultipleReferences, Code::Unpacked, Code::MoreFindings];

/// Which records are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// The records of all buckets except the key space are checked.
    Small,
    /// All records are checked, including the history of the key space.
    All,
}

/// Checks the records of a database. Its pages must be sound.
///
/// # Errors
/// If the work was interrupted.
pub fn verify_records(
    db: &Db<'_>,
    depth: Depth,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, Interrupted> {
    let mut verification = Verification::default();
    check_records(&mut verification, db, depth, ScanStorage::default(), progress)?;
    Ok(verification.findings)
}

/// Describes the pages of the file that has this meta page.
pub(crate) fn pages_detail(meta: &Meta) -> String {
    let freelist = if meta.freelist.is_some() { "stored freelist" } else { "no stored freelist" };
    let pages = counted(meta.high_water_mark.0, "page", "pages");
    format!("{pages} of {} bytes, {freelist}", meta.page_size)
}

/// Runs all checks except that of the digest. `meta` describes the pages.
///
/// It first tries to check pages and records in one pass. If a page is not as bbolt writes it, the
/// full page check runs, and the records are checked afterwards.
fn check_structure(
    image: &Image<'_>,
    db: &Db<'_>,
    meta: &Meta,
    others: &Others,
    storage: ScanStorage<'_>,
    progress: &dyn Progress,
) -> Result<Verification, ReadError> {
    let detail = pages_detail(meta);
    let mut verification = Verification::default();

    let regular = check::check_during(db, bucket::KEY.as_bytes(), others, progress, |db| {
        let mut records = Verification::default();
        check_records(&mut records, db, Depth::All, storage, progress).map(|()| records)
    });
    if let Some(Regular { result, mut findings, used, has_emptied_leaf, .. }) = regular {
        let records = result?;
        if has_emptied_leaf && records.is_sound() {
            findings.extend(repairs::records_lost_before_compaction(image, db, progress)?);
        }
        verification.add("pages", detail, findings);
        (verification.live_keys, verification.used_pages) = (records.live_keys, Some(used));
        verification.append(records);
        return Ok(verification);
    }

    let mut findings = check::check(db, progress)?;
    repairs::accept_repairs(image, db, &mut findings);
    verification.add("pages", detail, findings);
    if verification.findings.iter().any(|finding| OVERLAP_CODES.contains(&finding.code)) {
        verification.skip_record_checks("pages or elements overlap");
        return Ok(verification);
    }
    check_records(&mut verification, db, Depth::All, storage, progress)?;
    Ok(verification)
}

/// Adds the checks of the records to `verification`, which has the result of the page check. If
/// that found damage, the key space is scanned in order and not in parallel.
fn check_records(
    verification: &mut Verification,
    db: &Db<'_>,
    depth: Depth,
    storage: ScanStorage<'_>,
    progress: &dyn Progress,
) -> Result<(), Interrupted> {
    let scan = if verification.is_sound() { Scan::Parallel } else { Scan::InOrder };
    let tree_damage = causes::tree_damage(&verification.findings).cloned();
    let store = Store::new(*db);

    run_check(verification, "records", &tree_damage, || check_small_buckets(&store))?;
    if depth == Depth::All {
        let lease_damage = causes::lease_damage(&verification.findings).cloned();
        let earlier = verification.findings.clone();
        let mut live_keys = None;
        run_check(verification, "keyspace", &tree_damage, || {
            let (detail, mut findings) =
                check_key_space(&store, scan, storage, progress, &mut live_keys)?;
            causes::link_history(&mut findings, lease_damage.as_ref());
            repairs::accept_removed_records(&earlier, &mut findings);
            Ok((detail, findings))
        })?;
        verification.live_keys = live_keys;
    }
    run_check(verification, "members", &tree_damage, || check_membership(&store))
}

/// Runs a check and adds its result. If damage stops the check, that becomes a finding, and the
/// other checks still run. If the page tree is damaged at `tree_damage`, all damage is a
/// consequence of that.
fn run_check(
    verification: &mut Verification,
    name: &'static str,
    tree_damage: &Option<Place>,
    check: impl FnOnce() -> Result<(String, Vec<Finding>), mvcc::Error>,
) -> Result<(), Interrupted> {
    let (detail, mut findings) = match check() {
        Ok(found) => found,
        Err(mvcc::Error::Interrupted(interrupted)) => return Err(interrupted),
        Err(error) => {
            let finding = match &error {
                mvcc::Error::Bolt(bolt) => {
                    Finding::damage(bolt.code(), bolt.place(), bolt.bbolt_message())
                }
                mvcc::Error::Record { place, error } => {
                    Finding::damage(Code::Undecodable, place.clone(), error.to_string())
                }
                other => Finding::unreadable(other.to_string()),
            };
            let reason = finding.plain_message().unwrap_or_else(|| error.to_string());
            (format!("not finished: {reason}"), vec![finding])
        }
    };

    if let Some(place) = tree_damage {
        causes::link_all(&mut findings, place);
    }
    verification.add(name, detail, findings);
    Ok(())
}

/// Checks which buckets exist, and that all records of the small buckets can be decoded.
fn check_small_buckets(store: &Store<'_>) -> Result<(String, Vec<Finding>), mvcc::Error> {
    let mut findings = check_bucket_names(store)?;
    let (meta, meta_findings) = MetaRecords::read(store)?;
    findings.extend(meta_findings);
    findings.extend(marks::check_plausible(&meta));

    let leases = small::leases(store)?;
    let alarms = small::alarms(store)?;
    let users = auth::users(store)?;
    let roles = auth::roles(store)?;
    let detail = format!(
        "{}, {}, {}, {} decoded",
        counted(leases.records.len() as u64, "lease", "leases"),
        counted(alarms.records.len() as u64, "alarm", "alarms"),
        counted(users.records.len() as u64, "user", "users"),
        counted(roles.records.len() as u64, "role", "roles")
    );

    let role_names: BTreeSet<&[u8]> =
        roles.records.iter().map(|role| role.name.as_slice()).collect();
    for user in &users.records {
        for role in user
            .roles
            .iter()
            .filter(|role| *role != b"root" && !role_names.contains(role.as_slice()))
        {
            let place = Place::Record { bucket: bucket::AUTH_USERS, key: user.name.clone() };
            let message = format!(
                "user {} has role {}, which does not exist",
                user.name.escape_ascii(),
                role.escape_ascii()
            );
            findings.push(Finding::warning(Code::RoleMissing, place, message));
        }
    }

    for alarm in &alarms.records {
        let message =
            format!("alarm {} of member {:x} is active", alarm.alarm().name(), alarm.member_id);
        findings.push(Finding::warning(
            Code::Alarm,
            Place::Record { bucket: bucket::ALARM, key: Vec::new() },
            message,
        ));
    }

    findings.extend(leases.findings);
    findings.extend(alarms.findings);
    findings.extend(users.findings);
    findings.extend(roles.findings);
    findings.extend(auth::settings(store)?.findings);
    Ok((detail, findings))
}

/// Reports unknown and missing buckets, and plain values among them. A missing bucket is only
/// damage if it is `key` or `meta`, and the db has records.
fn check_bucket_names(store: &Store<'_>) -> Result<Vec<Finding>, bolt::Error> {
    let mut findings = Vec::new();
    let mut present = BTreeSet::new();
    for item in store.db().root().items() {
        let item = item?;
        let name = String::from_utf8_lossy(item.key).into_owned();
        let place = Place::Element { page: item.page.0, index: item.index };
        if !item.is_bucket() {
            let message = format!("top-level key {name:?} is a plain value, not a bucket");
            findings.push(Finding::damage(Code::Bucket, place, message));
        } else if bucket::find(&name).is_none() {
            findings.push(Finding::note(
                Code::UnknownBucket,
                place,
                format!("bucket {name:?} is not an etcd bucket"),
            ));
        }
        present.insert(name);
    }

    let is_empty = has_no_records(store)?;
    for name in bucket::always_present().filter(|name| !present.contains(*name)) {
        let message = format!("bucket {name:?} is missing");
        findings.push(if !is_empty && [bucket::KEY, bucket::META].contains(&name) {
            Finding::damage(
                Code::BucketMissing,
                Place::File,
                message + ": this is not an etcd database, or parts of it are lost",
            )
        } else {
            Finding::note(
                Code::BucketMissing,
                Place::File,
                message + ": etcd creates the bucket at startup",
            )
        });
    }
    Ok(findings)
}

/// Whether no bucket contains a record. A server that never joined its cluster leaves such a db.
fn has_no_records(store: &Store<'_>) -> Result<bool, bolt::Error> {
    for name in bucket::known() {
        if let Some(bucket) = store.bucket(name)?
            && bucket.items().next().transpose()?.is_some()
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Checks the history of all keys against etcd's rules and the compaction marks. Stores the number
/// of live keys in `live_keys`.
fn check_key_space(
    store: &Store<'_>,
    scan: Scan,
    storage: ScanStorage<'_>,
    progress: &dyn Progress,
    live_keys: &mut Option<u64>,
) -> Result<(String, Vec<Finding>), mvcc::Error> {
    let space = KeySpace::open(store)?;
    let leases: HashSet<i64> = small::leases(store)?.records.iter().map(|lease| lease.id).collect();
    progress.begin("key space", store.db().bytes_in_file());
    let max_findings = store.db().limits().max_findings;
    let judgement = rules::judge_with(&space, &leases, max_findings, scan, storage, progress)?;

    // The empty record of a revision bump is not a key that a client can read.
    let is_bumped = judgement.findings.iter().any(|finding| finding.code == Code::BumpedRevision);
    let keys = *live_keys.insert(judgement.live_keys.saturating_sub(is_bumped.into()));
    let detail = format!(
        "{}, {}, revision {}, {}",
        counted(judgement.records, "record", "records"),
        counted(keys, "live key", "live keys"),
        space.last_record(),
        compacted(space.compact_revision())
    );

    let mark_finding = marks::check_record_at_mark(store, &space, &judgement, progress)?;
    let mut findings = judgement.findings;
    findings.extend(mark_finding);
    if space.last_record() > 0 && space.last_record() < space.compact_revision() {
        // This is normal: the compaction removed the deletions at the end of the history.
        let message = format!(
            "the last record has revision {}, but history is compacted to {}: the changes in between were deletions, and the compaction removed them",
            space.last_record(),
            space.compact_revision()
        );
        findings.push(Finding::note(
            Code::CompactedEnd,
            Place::Record { bucket: bucket::KEY, key: Vec::new() },
            message,
        ));
    }
    Ok((detail, findings))
}

/// Compares the bucket `members` with the removed members and with raft's conf state.
fn check_membership(store: &Store<'_>) -> Result<(String, Vec<Finding>), mvcc::Error> {
    let members = members::members(store)?;
    let removed = members::removed(store)?;
    let mut findings = members.findings;
    findings.extend(removed.findings);

    let place = |key: String| Place::Record { bucket: bucket::MEMBERS, key: key.into_bytes() };
    for member in members.records.iter().filter(|member| removed.records.contains(&member.id)) {
        let message = format!("member {} was removed but is still listed", member.id);
        findings.push(Finding::warning(Code::ZombieMember, place(member.id.to_string()), message));
    }

    let (meta, _) = MetaRecords::read(store)?;
    if let Some(conf) = meta.conf_state {
        let raft_ids: BTreeSet<u64> =
            [&conf.voters, &conf.learners, &conf.voters_outgoing, &conf.learners_next]
                .into_iter()
                .flatten()
                .copied()
                .collect();
        let db_ids: BTreeSet<u64> = members.records.iter().map(|member| member.id.0).collect();
        if raft_ids != db_ids {
            let message = format!(
                "the db lists members {}, but its conf state lists {}; this is normal after a restore",
                hex_list(&db_ids),
                hex_list(&raft_ids)
            );
            findings.push(Finding::note(Code::ConfState, place(String::new()), message));
        }
    }

    let listed = counted(members.records.len() as u64, "member", "members");
    Ok((format!("{listed}, {} removed", removed.records.len()), findings))
}

fn hex_list(ids: &BTreeSet<u64>) -> String {
    let ids: Vec<String> = ids.iter().map(|id| format!("{id:x}")).collect();
    format!("[{}]", ids.join(" "))
}
