//! Collects the facts about one opened path.

use std::{
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use super::{
    facts::Facts,
    log_facts::infer_wal_release,
    read_facts::{RaftFacts, read_raft_facts, read_state_facts},
};
use crate::{
    base::finding::{self, Code, Exemption, Finding, Place, Severity},
    base::ids::{ClusterId, MemberId},
    base::limits::Limits,
    base::parallel,
    base::progress::{CancellationOnly, Progress},
    input::archive,
    input::clock::Clock,
    input::datadir::{self, MemberFiles, Nearby},
    input::member::{Opened, Options, ReceivedDb, Stray},
    input::replay::membership,
    keyspace::mvcc::Error,
    keyspace::schema::{
        MetaRecords, Store,
        members::{Member, members},
        meta::Version,
        redacted,
    },
    keyspace::snapshot::{Verification, verify},
    recovery::diagnose::{
        AgainstError, Diagnosis, Evidence, Verdict, Way, against_log, downgrade,
        founded::origin_finding,
        in_the_way::{files_blocking_start, has_renamed_dir},
        member::{diagnose_without_leftovers, with_meta_header_advice},
    },
};

/// An opened path with all facts about it.
#[derive(Debug)]
pub struct Examined {
    /// `None` if the path could not be opened.
    pub opened: Option<Opened>,
    /// The result of verifying its state, or `None` if the state cannot be opened.
    pub verification: Option<Verification>,
    /// The times of its revisions; empty if the db is damaged.
    pub clock: Clock,
    /// The facts.
    pub facts: Facts,
}

impl Examined {
    /// Verifies and diagnoses the data dir or snapshot file that was opened from `path` with
    /// `options`. Fails if its files changed meanwhile. `with_revision_times` also estimates when
    /// each revision was written, which takes another pass over all records.
    pub(crate) fn verify_and_diagnose(
        path: &Path,
        opened: Opened,
        options: &Options,
        with_revision_times: bool,
        progress: &dyn Progress,
    ) -> Result<Self, AgainstError> {
        let examiner =
            InputExaminer { path, opened: &opened, options, with_revision_times, progress };
        let result = examiner.examine();

        // If the files changed, an error may only be a consequence of that.
        opened.check()?;

        let ExaminationResult { facts, verification, revision_times } = result?;
        Ok(Self { opened: Some(opened), verification, clock: revision_times, facts })
    }

    /// Returns the etcd release that the cluster ran, such as `3.6`: the cluster version in the db,
    /// or else the release that the WAL entries suggest. Returns `None` if neither shows it.
    pub(crate) fn etcd_version(&self) -> Option<String> {
        let opened = self.opened.as_ref()?;

        // The first cluster version is 3.0, until the leader has asked all members.
        let is_bootstrap_placeholder = |version: &Version| version.minor == 0;
        if let Some(version) = stored_cluster_version(opened)
            && !is_bootstrap_placeholder(&version)
        {
            return Some(format!("{}.{}", version.major, version.minor));
        }

        let log = opened.raft_files()?.log();
        // All releases write the same bootstrap entries.
        if log.entries.is_empty() || self.facts.has_only_bootstrap_entries() {
            return None;
        }

        Some(infer_wal_release(&log).to_string())
    }

    /// Returns the members according to the WAL, both at its end and before its last membership
    /// change, so a member may appear twice. This supplies the name and URLs of a member that was
    /// removed or has a damaged db. The list is empty if there is no WAL, or if the name of this
    /// data dir's member is already known.
    pub(crate) fn members_in_wal(&self) -> Vec<Member> {
        let Some(raft_files) = self.opened.as_ref().and_then(Opened::raft_files) else {
            return Vec::new();
        };
        let Some(log_facts) = &self.facts.log else { return Vec::new() };

        let is_own_member_named_in_db = self.facts.name().is_some();
        if is_own_member_named_in_db {
            return Vec::new();
        }

        let log = raft_files.log();
        let snapfiles = raft_files.snapfiles();
        let members_at =
            |raft_index| membership::proven(&log, &snapfiles, raft_index).unwrap_or_default();

        let mut members = members_at(log_facts.last().index);
        if let Some(last_change) = &log_facts.last_membership_change {
            let index_before_conf_change = last_change.index.saturating_sub(1);
            members.extend(members_at(index_before_conf_change));
        }

        members
    }

    /// Creates the diagnosis of an input `path` that could not be opened because of `problem`, so
    /// that the report still lists it. All facts about its contents are empty. If `path` contains a
    /// data dir that the user may have meant, `inside` names it.
    pub fn unreadable(path: &Path, problem: String) -> Self {
        let path_suggestions = Nearby::of(path);
        let nested_data_dir = if path.is_dir() { path_suggestions.meant() } else { None };

        let facts = Facts {
            is_backup_file: archive::is_file(path),
            inside: nested_data_dir.map(Path::to_path_buf),
            running: datadir::is_in_use(path),
            ..Facts::with_only_diagnosis(path, Err(problem))
        };

        Self { opened: None, verification: None, clock: Clock::default(), facts }
    }
}

/// Diagnoses one data dir or snapshot file without regard to other inputs.
struct InputExaminer<'a> {
    path: &'a Path,
    opened: &'a Opened,
    options: &'a Options,
    with_revision_times: bool,
    progress: &'a dyn Progress,
}

struct ExaminationResult {
    facts: Facts,
    verification: Option<Verification>,
    revision_times: Clock,
}

/// A diagnosis, with what was learned on the way to it.
struct InitialDiagnosis {
    diagnosis: Diagnosis,
    unused_files: Vec<Stray>,
    is_running: bool,
    /// Dropped, even if it is an error, if the db proves unusable after all.
    prefetched_revision_times: Option<Result<Clock, Error>>,
}

impl InputExaminer<'_> {
    /// Verifies the db, diagnoses the input, and collects the facts about its raft log and its
    /// state.
    fn examine(&self) -> Result<ExaminationResult, AgainstError> {
        let Self { path, opened, options, progress, .. } = *self;
        let is_data_dir = opened.located().member.is_some();
        let member_files = if is_data_dir { opened.member_files() } else { None };
        let store = opened.database().ok().map(Store::new);
        let verification = if store.is_some() { Some(self.verify_db()?) } else { None };

        let InitialDiagnosis { mut diagnosis, unused_files, is_running, prefetched_revision_times } =
            match member_files {
                Some(files) => {
                    self.diagnose_data_dir(files, store.as_ref(), verification.as_ref())?
                }
                None => InitialDiagnosis {
                    diagnosis: self.diagnose_file(store.as_ref(), verification.as_ref())?,
                    unused_files: Vec::new(),
                    is_running: false,
                    prefetched_revision_times: None,
                },
            };
        add_findings_from_opening(opened, &mut diagnosis);

        let is_db_usable = diagnosis.verdict < Verdict::SalvageOnly;
        let usable_store = if is_db_usable { store.as_ref() } else { None };
        let revision_times = if usable_store.is_some() && self.with_revision_times {
            prefetched_revision_times.unwrap_or_else(|| Clock::read(opened, progress))?
        } else {
            Clock::default()
        };

        diagnosis.findings.extend_from_slice(revision_times.findings());
        if is_data_dir {
            diagnosis.findings.extend(origin_finding(opened, &revision_times, progress)?);
        }
        finding::sort(&mut diagnosis.findings);

        let RaftFacts { wal_metadata, log } =
            read_raft_facts(opened, usable_store, &diagnosis).map_err(Error::from)?;
        let live_keys = verification.as_ref().and_then(|verification| verification.live_keys);
        let state = usable_store
            .map(|store| read_state_facts(store, opened, live_keys, &revision_times))
            .transpose()?;

        let needed_files = unused_files.into_iter().filter(|file| file.is_needed);
        let mut facts = Facts {
            is_backup_file: member_files.is_none(),
            member: wal_metadata.map(|metadata| MemberId(metadata.node_id())),
            cluster: wal_metadata.map(|metadata| ClusterId(metadata.cluster_id())),
            log,
            wal_dir: member_files.map(|files| files.wal_dir.clone()),
            given_wal_dir: member_files.and(options.wal_dir.clone()),
            state,
            strays: needed_files.collect(),
            running: is_running,
            modified: member_files.and_then(last_modified_seconds),
            ..Facts::with_only_diagnosis(path, Ok(diagnosis))
        };
        // etcd only starts on such a backup with `--force-new-cluster`.
        if !make_owner_of_etcdutl_backup_only_voter(&mut facts, usable_store)
            && let Some(files) = files_to_move(opened, &facts)
        {
            facts.mark_startable(files);
        }

        Ok(ExaminationResult { facts, verification, revision_times })
    }

    fn verify_db(&self) -> Result<Verification, Error> {
        Ok(verify(&self.opened.image(), Limits::default(), self.progress)?)
    }

    /// Diagnoses a member from its db, its WAL and the other files in its data dir. If revision
    /// times are wanted, they are read while the db is compared with the WAL.
    fn diagnose_data_dir(
        &self,
        files: &MemberFiles,
        store: Option<&Store<'_>>,
        verification: Option<&Verification>,
    ) -> Result<InitialDiagnosis, AgainstError> {
        let Self { opened, options, progress, .. } = *self;
        let is_running_if_known = datadir::is_running(files)
            .map(|is_locked| is_locked && datadir::foreign_lock_holder(files).is_none());
        let received_dbs = opened.received(options.access, progress)?;
        let mut unused_files = opened.strays(options.access)?;

        // Each of the two has steps that use only one core.
        let needs_revision_times =
            self.with_revision_times && verification.is_some_and(Verification::is_usable);
        let (wal_comparison, prefetched_revision_times) = parallel::join(
            || against_log(opened, options, progress),
            || {
                let silent_progress = CancellationOnly(progress);
                needs_revision_times.then(|| Clock::read(opened, &silent_progress))
            },
        );
        let wal_comparison = wal_comparison?;

        let evidence = Evidence {
            opened,
            verification,
            store,
            running: is_running_if_known,
            wal_comparison: wal_comparison.as_ref(),
            received_dbs: &received_dbs,
            unused_files: &unused_files,
        };
        let diagnosis = diagnose_without_leftovers(&evidence).map_err(Error::from)?;

        // For an empty member, the diagnosis uses the received db.
        let covers_received_dbs = diagnosis.verdict == Verdict::Empty;
        if !covers_received_dbs {
            let newer_dbs = received_dbs.iter().filter(|db| db.is_newer);
            unused_files.extend(newer_dbs.filter_map(ReceivedDb::as_unused_file));
        }

        Ok(InitialDiagnosis {
            diagnosis,
            unused_files,
            is_running: is_running_if_known == Some(true),
            prefetched_revision_times,
        })
    }

    /// Diagnoses a snapshot file or a lone db. A member's db whose WAL was not read gets a warning,
    /// because that WAL may have later writes.
    fn diagnose_file(
        &self,
        store: Option<&Store<'_>>,
        verification: Option<&Verification>,
    ) -> Result<Diagnosis, Error> {
        let (Some(store), Some(verification)) = (store, verification) else {
            return Ok(diagnose_unopenable_db(self.opened));
        };
        let is_wal_replayed = self.opened.wal_replay().is_some();

        let mut diagnosis = salvage_only_diagnosis(
            verification.findings.iter().map(with_meta_header_advice).collect(),
        );
        if verification.is_usable() {
            let recovery_method = match self.opened.member_files() {
                Some(files) if is_wal_replayed => {
                    Way::LogOf { wal_dir: files.wal_dir.clone(), after_own: false, to: None }
                }
                _ => Way::Plain,
            };
            diagnosis.verdict = Verdict::Recoverable;
            diagnosis.ways.push(recovery_method);

            let (meta, _) = MetaRecords::read(store)?;
            let downgrade_finding = downgrade(&meta);
            diagnosis.findings.extend(downgrade_finding);
        }

        if let Some(data_dir) = data_dir_of_db(self.path)
            && !is_wal_replayed
        {
            let message = format!(
                "this db belongs to the member in {}. The member's WAL was not read and may \
                 contain later writes",
                data_dir.display()
            );
            worsen_verdict(&mut diagnosis, Verdict::RecoverableWithLoss);
            diagnosis.findings.push(Finding::warning(Code::WalMissing, Place::File, message));
        }

        Ok(diagnosis)
    }
}

/// Sets the verdict to `verdict`, unless it is already worse.
pub(super) fn worsen_verdict(diagnosis: &mut Diagnosis, verdict: Verdict) {
    diagnosis.verdict = diagnosis.verdict.max(verdict);
}

fn salvage_only_diagnosis(findings: Vec<Finding>) -> Diagnosis {
    Diagnosis { verdict: Verdict::SalvageOnly, findings, ways: Vec::new() }
}

fn diagnose_unopenable_db(opened: &Opened) -> Diagnosis {
    let mut findings = Vec::new();
    if let Err(error) = opened.database() {
        findings.push(Finding::damage(error.code(), error.place(), error.bbolt_message()));
    }

    salvage_only_diagnosis(findings)
}

/// Adds what was noticed while the input was opened: damage to a compressed file, an earlier
/// salvage, redaction, or lost delta snapshots.
fn add_findings_from_opening(opened: &Opened, diagnosis: &mut Diagnosis) {
    if let Some(decompressed) = opened.unpacked() {
        let has_lost_pages = decompressed.checked.has_loss;
        if has_lost_pages {
            // What the lost pages do to the database is only a consequence.
            let mut findings = std::mem::take(&mut diagnosis.findings);
            findings.retain(|it| it.counts(&[Exemption::DbReplaced, Exemption::DamageIsExpected]));
            *diagnosis = salvage_only_diagnosis(findings);
        }
        diagnosis.findings.extend_from_slice(&decompressed.checked.findings);
    }

    diagnosis.findings.extend_from_slice(opened.remarks());
    if let Some(record) = opened.salvage_record() {
        diagnosis.findings.push(record.finding(Severity::Warning, "this data"));
    }
    if opened.is_redacted() {
        diagnosis.findings.push(redacted::finding(Severity::Warning, "this"));
    }

    let has_lost_delta_snapshots = opened.max_lost_revision.is_some();
    if has_lost_delta_snapshots {
        worsen_verdict(diagnosis, Verdict::RecoverableWithLoss);
    }
}

/// If the data dir is the output of `etcdutl backup`, replaces its placeholder member by the owner
/// of the WAL, which would otherwise seem to be removed. Returns whether it is.
fn make_owner_of_etcdutl_backup_only_voter(facts: &mut Facts, store: Option<&Store<'_>>) -> bool {
    let (Some(owner), Some(log), Some(store)) = (facts.member, &mut facts.log, store) else {
        return false;
    };
    // Only the db lists the placeholder, because the backup blanks the WAL's membership changes.
    let is_only_voter = |it: &Member| it.is_backup_placeholder() && log.conf.voters == [it.id.0];
    let is_backup = members(store).is_ok_and(|listed| listed.records.iter().any(is_only_voter));
    if is_backup {
        (log.conf.voters, log.last_membership_change) = (vec![owner.0], None);
        log.is_etcdutl_backup = true;
    }
    is_backup
}

/// Returns the files to move away before etcd starts on this input, or `None` if no server can
/// start on it with all of its data.
fn files_to_move(opened: &Opened, facts: &Facts) -> Option<Vec<PathBuf>> {
    let has_all_data = facts.verdict()? <= Verdict::Recoverable;
    if !has_all_data || has_renamed_dir(opened) {
        return None;
    }

    let is_rebuilt_from_wal = facts.recovery_methods().first() == Some(&Way::FromWal);
    let is_wal_known_to_be_right =
        !facts.recovery_methods().is_empty() && !facts.has_db_wal_conflict();
    let is_db_proven_wrong = facts.db_contradicts_wal() && is_wal_known_to_be_right;
    let would_etcd_serve_wrong_db = is_db_proven_wrong && !is_rebuilt_from_wal;
    if would_etcd_serve_wrong_db {
        return None;
    }

    files_blocking_start(opened, is_rebuilt_from_wal)
}

fn stored_cluster_version(opened: &Opened) -> Option<Version> {
    let store = Store::new(opened.database().ok()?);
    let (meta, _) = MetaRecords::read(&store).ok()?;
    Version::parse(&meta.cluster_version?)
}

/// Returns the data dir that contains `path` if that is a member's `snap/db` file, or `None` for
/// any other path.
pub(crate) fn data_dir_of_db(path: &Path) -> Option<PathBuf> {
    let is_member_db =
        path.ends_with("db") && path.canonicalize().is_ok_and(|path| path.ends_with("snap/db"));
    if is_member_db { datadir::data_dir_of(path) } else { None }
}

/// Returns the latest modification time of a member's db and WAL segments in seconds since 1970, or
/// `None` if none can be read.
fn last_modified_seconds(files: &MemberFiles) -> Option<u64> {
    let segments = files.segments.iter().map(|(_, path)| path);
    let modification_time = |path: &PathBuf| path.metadata().ok()?.modified().ok();
    let newest = segments.chain([&files.db]).filter_map(modification_time).max()?;
    Some(newest.duration_since(UNIX_EPOCH).ok()?.as_secs())
}
