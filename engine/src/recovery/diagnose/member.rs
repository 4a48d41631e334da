//! Diagnoses one member.

use super::{
    Against, Diagnosis, Evidence, Verdict, Way,
    builder::DiagnosisBuilder,
    contents, leftovers, machine, membership,
    unusable_db::{
        blank_db_finding, missing_db_finding, unreadable_db_finding, unusable_db_finding,
        uses_db_from_leader,
    },
    wal_findings::{check_raft_files, raft_file_findings},
};
use crate::{
    base::finding::{self, Code, Finding, Purpose, Severity},
    base::progress::Silent,
    formats::bolt,
    formats::wal::LogEnd,
    input::member::{DbOnDisk, DbState, Opened},
    input::replay::Base,
    keyspace::schema::{Store, bucket},
    keyspace::snapshot::Verification,
};

/// Gives a verdict on a member's files, with the findings that it is based on.
///
/// # Errors
/// If a page of a db that the verification found sound is damaged.
pub fn diagnose(evidence: &Evidence<'_>) -> Result<Diagnosis, bolt::Error> {
    let mut diagnosis = diagnose_without_leftovers(evidence)?;

    // Nothing interrupts silent work.
    let leftover_findings =
        leftovers::describe_leftover_files(evidence.opened, evidence.unused_files, &Silent)
            .unwrap_or_default();
    diagnosis.findings.extend(leftover_findings);

    finding::sort(&mut diagnosis.findings);
    Ok(diagnosis)
}

/// Like [`diagnose`], but does not list the leftover files. The comparison of several inputs
/// describes them later, when it is known whether the recovered data has their writes.
pub(super) fn diagnose_without_leftovers(
    evidence: &Evidence<'_>,
) -> Result<Diagnosis, bolt::Error> {
    if has_never_stored_data(evidence) {
        return Ok(diagnose_empty_member(evidence));
    }

    let mut diagnosis = DiagnosisBuilder::healthy();
    check_db(evidence, &mut diagnosis);
    check_raft_files(evidence.opened, &mut diagnosis);
    if let Some(wal_comparison) = evidence.wal_comparison {
        add_wal_comparison(wal_comparison, &mut diagnosis);
    }
    leftovers::check_locks_and_unused_data(evidence, &mut diagnosis);
    machine::check_machine(evidence.opened, &mut diagnosis);

    if let Some(store) = evidence.store
        && !diagnosis.is_salvage_only_or_empty()
    {
        contents::check_cluster_records(evidence.opened, store, &mut diagnosis)?;
        membership::check_member_roles_and_urls(evidence.opened, store, &mut diagnosis)?;
    }

    fall_back_to_received_db(evidence, &mut diagnosis);
    Ok(diagnosis.finish())
}

/// Returns the findings about a member's WAL, and those about its db file that the replayed data
/// hides.
pub fn log_findings(opened: &Opened) -> Vec<Finding> {
    let mut findings = raft_file_findings(opened);
    match opened.db_on_disk() {
        DbOnDisk::Bypassed(_) => findings.extend(unusable_db_finding(opened)),
        DbOnDisk::Unchanged | DbOnDisk::BaseOfReplay(_) => {
            findings.extend_from_slice(opened.file_findings());
        }
    }

    finding::sort(&mut findings);
    findings
}

/// Adds the differences between the db and its WAL, and takes over the comparison's ways to read
/// the member, if it has any.
fn add_wal_comparison(comparison: &Against, diagnosis: &mut DiagnosisBuilder) {
    for finding in &comparison.findings {
        let verdict = match finding.severity {
            Severity::Note => Verdict::Healthy,
            Severity::Warning | Severity::Damage => Verdict::Recoverable,
        };
        diagnosis.add(verdict, finding.clone());
    }

    if let Some(recovery_methods) = comparison.ways.as_deref() {
        diagnosis.recovery_methods = recovery_methods.to_vec();
    }
}

/// Whether the db and the WAL are empty, and nothing shows that the member ever had data. A server
/// leaves such files if it cannot join its cluster, or if it is killed while the leader sends it
/// the first snapshot.
fn has_never_stored_data(evidence: &Evidence<'_>) -> bool {
    let opened = evidence.opened;
    let has_intact_empty_wal = opened.wal().is_some_and(|wal| {
        wal.last_index.is_none() && !matches!(wal.end, Some(LogEnd::Damaged(..)))
    });
    let is_db_empty = match opened.db_state() {
        Some(DbState::Missing | DbState::Blank) => !uses_db_from_leader(opened),
        Some(DbState::Unreadable) | None => false,
        Some(DbState::Sound | DbState::Damaged) => {
            opened.database().is_ok_and(|db| has_no_client_data(&Store::new(db)).unwrap_or(false))
        }
    };

    // A server writes the raft snapshot first, then the WAL.
    let readable_leader_dbs = evidence.received_dbs.iter().filter(|db| db.contents.is_some());
    let last_received_index = readable_leader_dbs.map(|db| db.index).max().unwrap_or_default();
    let are_snapshots_from_transfer = newest_raft_snapshot_index(opened) <= last_received_index;
    let has_signs_of_earlier_data = !are_snapshots_from_transfer
        || evidence.unused_files.iter().any(leftovers::has_needed_data);

    has_intact_empty_wal && is_db_empty && !has_signs_of_earlier_data
}

/// Returns the highest index in the names of the `.snap` files, or 0 if there is none.
fn newest_raft_snapshot_index(opened: &Opened) -> u64 {
    let snapfiles = opened.member_files().map_or(&[][..], |files| &files.snapfiles);
    snapfiles.iter().map(|(name, _)| name.index).max().unwrap_or_default()
}

/// Whether `store` has no keys, leases or users.
fn has_no_client_data(store: &Store<'_>) -> Result<bool, bolt::Error> {
    // The members do not count, because a server writes them when it starts.
    for name in [bucket::KEY, bucket::LEASE, bucket::AUTH_USERS] {
        if let Some(bucket) = store.bucket(name)?
            && bucket.items().next().transpose()?.is_some()
        {
            return Ok(false);
        }
    }
    Ok(true)
}

fn diagnose_empty_member(evidence: &Evidence<'_>) -> Diagnosis {
    let mut diagnosis = DiagnosisBuilder {
        findings: Vec::new(),
        verdict: Verdict::Empty,
        recovery_methods: Vec::new(),
    };
    let lacks_wal = evidence.opened.member_files().is_some_and(|files| files.segments.is_empty());
    let message = if lacks_wal {
        "the db has no records"
    } else {
        "nothing was ever stored here: the db has no records, and the WAL has no entries"
    };
    diagnosis.add_note(Code::Empty, message);

    if lacks_wal {
        let message = "no WAL was found. This is normal if etcd never joined a cluster, but a WAL \
            with entries may exist in a separate directory";
        diagnosis.add_note(Code::WalMissing, message);
    }

    leftovers::check_locks_and_unused_data(evidence, &mut diagnosis);
    fall_back_to_received_db(evidence, &mut diagnosis);
    diagnosis.finish()
}

/// Offers the newest readable db from a leader as a way to read the member, if there is no other.
fn fall_back_to_received_db(evidence: &Evidence<'_>, diagnosis: &mut DiagnosisBuilder) {
    let is_nothing_else_readable =
        diagnosis.recovery_methods.is_empty() && diagnosis.is_salvage_only_or_empty();
    let newest_readable = evidence.received_dbs.iter().rev().find(|db| db.contents.is_some());

    if is_nothing_else_readable && let Some(db) = newest_readable {
        diagnosis.recovery_methods.push(Way::Received(db.path.clone()));
    }
}

/// Adds the findings about the db. If the data came from the WAL or from a leader's db instead, the
/// member's own file only gets one finding, which says why it is unusable.
fn check_db(evidence: &Evidence<'_>, diagnosis: &mut DiagnosisBuilder) {
    let opened = evidence.opened;
    let is_db_replaced = opened.wal_replay().is_some_and(|replay| replay.base != Base::Db);
    if is_db_replaced && let Some(finding) = unusable_db_finding(opened) {
        diagnosis.add(Verdict::Recoverable, finding);
    }

    let Some(verification) = evidence.verification else {
        report_unopenable_db(opened, diagnosis);
        return;
    };

    add_verification_findings(verification, diagnosis);
    if !is_db_replaced {
        add_db_file_findings(opened, diagnosis);
    }
}

/// Reports why there is no db to verify. Only a salvage is left, unless the db is missing or blank
/// and the WAL has the writes since a restore.
fn report_unopenable_db(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    diagnosis.recovery_methods.clear();

    let can_read_writes_since_restore = opened.wal().is_some_and(|wal| wal.restored.is_some());
    let verdict = if can_read_writes_since_restore {
        Verdict::RecoverableWithLoss
    } else {
        Verdict::SalvageOnly
    };

    let snapshot_index = newest_raft_snapshot_index(opened);
    let is_wal_empty = opened.wal().is_some_and(|wal| wal.last_index.is_none());
    if snapshot_index > 0 && is_wal_empty {
        let message = format!(
            "a raft snapshot shows that this member reached entry {snapshot_index}, but its \
             entries were not found in any db or WAL"
        );
        diagnosis.add_damage(verdict, Code::WalBehind, message);
    }

    match opened.db_state() {
        Some(DbState::Missing) => diagnosis.add(verdict, missing_db_finding(opened)),
        Some(DbState::Blank) => diagnosis.add(verdict, blank_db_finding(opened)),
        Some(DbState::Unreadable | DbState::Damaged | DbState::Sound) | None => {
            diagnosis.add(Verdict::SalvageOnly, unreadable_db_finding(opened))
        }
    }
}

/// Adds the findings of the verification. Damage that keeps etcd from serving the data leaves only
/// a salvage.
fn add_verification_findings(verification: &Verification, diagnosis: &mut DiagnosisBuilder) {
    for finding in &verification.findings {
        let verdict = match finding.severity {
            Severity::Damage if !finding.hinders(Purpose::Serving) => Verdict::Recoverable,
            Severity::Damage => Verdict::SalvageOnly,
            Severity::Warning | Severity::Note => Verdict::Healthy,
        };
        let is_normal_lack_of_checksum = finding.code == Code::NoTrailer;
        if !is_normal_lack_of_checksum {
            diagnosis.add(verdict, with_meta_header_advice(finding));
        }
    }

    if diagnosis.verdict == Verdict::SalvageOnly {
        diagnosis.recovery_methods.clear();
    }
    if diagnosis.verdict == Verdict::SalvageOnly && looks_like_hot_copy(verification) {
        let message = "the files may have been copied while etcd was running. If so, take a \
            snapshot instead, or recopy them after etcd has stopped";
        diagnosis.add_warning(Verdict::SalvageOnly, Code::HotCopy, message);
    }
}

/// Whether the damage looks like that of a db that was copied while in use. Such a copy has
/// well-formed pages that do not fit together. A page of zeros or of random bytes points to the
/// disk instead.
fn looks_like_hot_copy(verification: &Verification) -> bool {
    let has = |code: Code| verification.findings.iter().any(|finding| finding.code == code);
    let misplaced_page_codes = [
        Code::KeyOrder,
        Code::MultipleReferences,
        Code::ReachableFreed,
        Code::LeafDepth,
        Code::Cycle,
    ];
    misplaced_page_codes.into_iter().any(has) || (has(Code::PageType) && !has(Code::PageId))
}

/// Adds the findings about the db file on disk that the verification has not reported already.
fn add_db_file_findings(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    for finding in opened.file_findings().iter().map(with_meta_header_advice) {
        if diagnosis.findings.contains(&finding) {
            continue;
        }
        if is_damaged_meta_header(&finding) {
            diagnosis.add(Verdict::Recoverable, finding);
        } else {
            diagnosis.add_keeping_verdict(finding);
        }
    }
}

fn is_damaged_meta_header(finding: &Finding) -> bool {
    finding.code == Code::MetaHeader && finding.severity == Severity::Damage
}

/// Copies `finding`. If it is about a damaged header of a meta page, adds which programs accept the
/// file.
pub(super) fn with_meta_header_advice(finding: &Finding) -> Finding {
    let mut finding = finding.clone();
    if is_damaged_meta_header(&finding) {
        finding.message += ". etcd can start with this file and rewrites the header during \
            subsequent commits. `save` and `restore` also write correct headers. Until the header \
            is rewritten, `bbolt check` and `etcdutl snapshot status` reject the file";
    }
    finding
}
