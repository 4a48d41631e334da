//! Restores an input into new data dirs, on which etcd starts.

mod checked;
mod earlier;
mod from_compressed;
mod handover;
mod lone_file;
#[cfg(test)]
mod tests;
mod writer;

use std::path::{Path, PathBuf};

use serde::{Serialize, Serializer};

pub use self::checked::InputCheck;
pub(crate) use self::checked::InputChecks;
pub(crate) use self::earlier::{ReplacedMember, Surroundings, plan_with_final_ids};
pub(crate) use self::handover::{ClusterStartupAdvisor, separate_wal_dir_warning};
use self::writer::{DataDirWriter, RestoreInProgress};
use crate::{
    base::finding::{Code, Consequence, Finding, Place},
    base::ids::{ClusterId, MemberId},
    base::progress::Progress,
    base::staging::Owner,
    error::Error,
    formats::pb::etcdserverpb::AlarmType,
    input::in_place::{IntegrityLevel, StreamingScanNeeds},
    input::member::{self, Committed, NeededContent},
    input::v2store::Summary,
    jobs::{
        Input, Planned, Removed, StateRead, at,
        reading::json,
        recovery::suggest_newest_backup,
        writing::{findings_on_disk, nearest_existing_ancestor, restore_plan, sources},
    },
    keyspace::mvcc::{LeaseOrphans, Orphan},
    keyspace::schema::{Store, members, small},
    keyspace::snapshot::Verification,
    recovery::diagnose::unused_data_warnings,
    recovery::restore::{self, Member, Outcome, Plan},
    recovery::voters::OldMembership,
};

/// What to restore, and which data dirs to create.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read: [`member::Options`].
    pub reading: member::Options,
    /// The new cluster, its data dirs, and which parts of the input they contain:
    /// [`restore::Options`].
    pub plan: restore::Options,
    /// Whether to accept a file whose SHA-256 checksum is wrong or missing. The structure is always
    /// verified.
    pub skip_hash_check: bool,
    /// Whether to verify the input without writing anything.
    pub dry_run: bool,
    /// Whether a dry run stands for a restore on another machine, so that the free space here does
    /// not matter.
    pub(crate) is_for_other_machine: bool,
    /// The member whose data dir the new one is going to replace, if that is known.
    pub(crate) replaced: Option<ReplacedMember>,
}

/// The data dirs that were created, or would be created.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Restored {
    /// Whether this was a dry run, which writes nothing.
    pub dry_run: bool,
    /// The members that got a data dir. If there is only one, JSON has its fields next to the list
    /// too.
    #[serde(flatten, serialize_with = "serialize_data_dirs")]
    pub restored: Vec<DataDir>,
    /// Id of the new cluster.
    pub cluster_id: ClusterId,
    /// All members of the new cluster.
    #[serde(serialize_with = "serialize_members")]
    pub members: Vec<Member>,
    /// Latest revision of the new store.
    pub revision: i64,
    /// Number of live keys.
    pub keys: u64,
    /// Latest revision of the input's store.
    pub source_revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
    /// Number of entries from the input's WAL that were applied.
    pub entries_replayed: u64,
    /// How much of the input's state is known to be committed.
    #[serde(flatten)]
    pub committed: Committed,
    /// The input's v2 store, which is not restored. In JSON, the number of its keys.
    #[serde(rename = "v2Keys", serialize_with = "json::v2_keys")]
    pub v2: Summary,
    /// Lists `checked` in words, and says which damage these checks would not notice.
    pub verified: String,
    /// The checks that ran on the input.
    pub checked: Vec<InputCheck>,
    /// What was removed.
    pub removed: Removed,
    /// Keys attached to leases that do not exist; `None` if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orphan_leases: Option<OrphanLeases>,
    /// The created files and the space that they need.
    #[serde(flatten)]
    pub planned: Planned,
    /// Warnings to read before the new cluster starts.
    pub findings: Vec<Finding>,
    /// The owner of the created files.
    pub owner: Owner,
    /// If the input has more voters than the new cluster has members: these voters, as
    /// `name=url,…`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub old_cluster: Option<String>,
    /// Length of each member's db in bytes.
    #[serde(skip)]
    pub db_bytes: u64,
    /// By how much the revision was raised.
    pub bump_revision: u64,
    /// The backup or data dir whose revision has made the automatic bump larger.
    #[serde(skip)]
    pub bump_raised_by: Option<PathBuf>,
    /// Whether etcd is running on a data dir beside the new one.
    #[serde(skip)]
    pub is_beside_running_member: bool,
    /// Whether the [integrity](StateRead::integrity) of `state` is anything but intact. `findings`
    /// says why.
    #[serde(skip)]
    pub is_suspect: bool,
    /// The token that the member ids were computed from.
    #[serde(skip)]
    #[cfg(feature = "kube")]
    pub(crate) token: String,
    /// Which state was read. JSON has its findings as `inputFindings`, if there are any.
    #[serde(flatten, serialize_with = "StateRead::serialize_findings")]
    pub state: StateRead,
}

impl Restored {
    /// Warns if the WAL of the input was outside a member dir.
    pub(crate) fn warn_of_separate_wal_dir(&mut self, input_wal_dir: Option<&Path>) {
        self.findings.extend(separate_wal_dir_warning(input_wal_dir, &self.restored));
    }
}

/// A member's data dir.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DataDir {
    /// The member's name.
    pub name: String,
    /// The member's new id.
    pub member_id: MemberId,
    /// The data dir.
    #[serde(serialize_with = "json::path")]
    pub data_dir: PathBuf,
    /// The directory of the member's WAL.
    #[serde(serialize_with = "json::path")]
    pub wal_dir: PathBuf,
    /// The command that starts the member, one element per argument. Its client URLs are those of
    /// the old member with this name or address, if the input lists one.
    pub start: Vec<String>,
}

/// Keys attached to leases that do not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct OrphanLeases {
    /// How the restore treated them.
    pub treatment: LeaseOrphans,
    /// The keys, in order.
    pub keys: Vec<Orphan>,
}

/// Verifies the input at `path` and creates the data dirs. Each directory appears only when it is
/// complete.
///
/// # Errors
/// If the input is damaged, cannot be read or changes meanwhile, if the options do not describe a
/// valid cluster or ask for something that the input does not contain, or if a data dir cannot be
/// created. [`verify`](crate::jobs::backup::verify::verify) lists what is damaged. Also if the data
/// dirs may lack writes or have wrong values, unless [`member::Options::accept_loss`] is set.
pub fn restore(path: &Path, options: &Options, progress: &dyn Progress) -> Result<Restored, Error> {
    let leave_plan_unchanged = |_: &Input, _: &mut Plan| ();
    restore_with_adjusted_plan(path, options, progress, leave_plan_unchanged)
}

/// Like [`restore()`], but `adjust_plan` may change the plan once the input is open, for example to
/// choose a bump that depends on it.
pub(super) fn restore_with_adjusted_plan(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    adjust_plan: impl FnOnce(&Input, &mut Plan),
) -> Result<Restored, Error> {
    let input_paths = sources(path, &options.reading);
    let mut plan = restore_plan(&input_paths, &options.plan, progress)?;
    let options = &options_at_moment(path, options, progress)?;
    plan.contents.revision = options.plan.contents.revision;
    let reading = reading_options(&plan, options);

    let result = Input::open_and_run_once(path, &reading, progress, |input| {
        if lone_file::accepts_damaged_wal(path, &plan, options) {
            input.require_consistent(&options.reading, progress)?;
        } else {
            input.require_complete_and_consistent(&options.reading, progress)?;
        }
        lone_file::refuse_unsafe_file(input, &plan, options, progress)?;
        let unused_file_warnings = unused_data_warnings(input, reading.access, progress)?;

        // An unpacked input may become the new db, so it is read first.
        let lost_commit = input.lost_commit();
        input.limit_answer_to(|key| plan.contents.keys.chooses(key));
        let mut state = StateRead::of(input, &options.reading);
        state.count(lost_commit.clone());
        state.count(input.read_v2_summary().finding());
        state.count(corrupt_alarm(input).filter(|_| !plan.contents.clear_alarms));
        state.count(writes_left_behind(input, &unused_file_warnings, &reading));
        state.require_acceptable_copy(&reading)?;

        adjust_plan(input, &mut plan);
        let surroundings = Surroundings::read(input, &plan, options);
        let known = KnownInputFacts { surroundings: Some(&surroundings), ..Default::default() };
        let mut restored = restore_opened_input(input, &plan, options, &known, progress)?;
        restored.is_beside_running_member = surroundings.has_running_member();
        restored.is_suspect = !state.integrity().is_intact();
        restored.state = state;

        add_input_findings(&mut restored, input, options, unused_file_warnings);
        let is_new = |lost: &Finding| restored.findings.iter().all(|it| it.code != lost.code);
        if let Some(lost) = lost_commit.filter(is_new) {
            restored.findings.push(Finding::warning(lost.code, lost.place, lost.message));
        }
        Ok(restored)
    });
    result.map_err(|error| suggest_newest_backup(error, &options.reading, progress))
}

/// Resolves the point in time in `options` to a revision for the plan, unless the plan has its own.
fn options_at_moment(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Options, Error> {
    let own_revision = options.plan.contents.revision.unwrap_or_default();
    let (reading, revision) =
        at::resolve(path, &options.reading, own_revision, at::Reach::Db, progress)?;

    let mut options = Options { reading, ..options.clone() };
    if revision > 0 {
        options.plan.contents.revision = Some(revision);
    }
    Ok(options)
}

/// Returns the options for opening the input, which say how much of a compressed input `plan`
/// needs, and where it is unpacked.
fn reading_options(plan: &Plan, options: &Options) -> member::Options {
    // An archive is unpacked next to the first db, and becomes that db if it can. Keys that are
    // left out stay off that disk.
    let omits_data = plan.filters_keys_or_revisions();
    let may_unpack_on_output_disk = !omits_data && !plan.contents.compact && !options.dry_run;
    let temp_dir_override = match plan.first_db_path() {
        Some(output_db_path) if may_unpack_on_output_disk => {
            Some(nearest_existing_ancestor(&output_db_path).to_path_buf())
        }
        _ => None,
    };

    let integrity_level = if options.skip_hash_check {
        IntegrityLevel::PageTree
    } else {
        IntegrityLevel::TreeAndDigest
    };
    let reads_values = !options.dry_run;
    let scan =
        StreamingScanNeeds { reads_values, integrity_level, ..StreamingScanNeeds::default() };
    let needed_content = if plan.will_rewrite_db() {
        NeededContent::ScanOrElseUnpack(scan, temp_dir_override)
    } else {
        NeededContent::UnpackedDbFile(temp_dir_override)
    };

    let revision = plan.contents.revision.unwrap_or_default();
    let reading = options.reading.at_revision(revision).with_needed_content(needed_content);
    if lone_file::may_apply_adjacent_wal(plan, options) {
        reading.with_adjacent_wal()
    } else {
        reading
    }
}

fn add_input_findings(
    restored: &mut Restored,
    input: &Input,
    options: &Options,
    unused_file_warnings: Vec<Finding>,
) {
    restored.warn_of_separate_wal_dir(options.reading.wal_dir.as_deref());
    restored.findings.extend(findings_on_disk(input));
    restored.findings.extend(restored.state.non_wal_findings());
    restored.findings.extend(unused_file_warnings);
}

/// Reports an active CORRUPT alarm. Unreadable alarms count as none, because the verification
/// refuses such a db.
pub(super) fn corrupt_alarm(input: &Input) -> Option<Finding> {
    let alarms = small::alarms(&Store::new(input.db().ok()?)).ok()?;
    let is_active = alarms.records.iter().any(|alarm| alarm.alarm() == AlarmType::Corrupt);
    let message = "the CORRUPT alarm is active, so the members of the cluster had different data";
    is_active.then(|| Finding::warning(Code::Corrupt, Place::File, message))
}

/// Reports the writes outside the restored data that nobody has chosen to give up. A restore has
/// given up an earlier timeline, and a caller who names a moment gives up everything else.
fn writes_left_behind(
    input: &Input,
    unused_file_warnings: &[Finding],
    reading: &member::Options,
) -> Vec<Finding> {
    if reading.moment.is_some() {
        return Vec::new();
    }
    let is_elsewhere = |finding: &&Finding| finding.has_consequence(Consequence::WritesElsewhere);
    let of_earlier_timelines = input.remarks().iter().filter(is_elsewhere);
    let of_earlier_timelines =
        of_earlier_timelines.filter(|_| input.follows_timeline_without_restore(reading));
    unused_file_warnings.iter().filter(is_elsewhere).chain(of_earlier_timelines).cloned().collect()
}

/// What the caller has found out about the input already.
#[derive(Default)]
pub(crate) struct KnownInputFacts<'k> {
    /// The result of an earlier verification, which need not be repeated.
    pub verification: Option<&'k Verification>,
    /// The checks of the inputs that the state was built from.
    pub passed_integrity_checks: Option<&'k InputChecks>,
    /// The old members, with the names and URLs that other inputs add.
    pub old_members_with_urls: Option<&'k [members::Member]>,
    /// What all inputs say about these members.
    pub old_membership: Option<&'k OldMembership>,
    pub quota_bytes: Option<u64>,
    /// The highest revision that other inputs may have.
    pub highest_revision: i64,
    /// The files that may show earlier restores.
    pub surroundings: Option<&'k Surroundings>,
}

/// Verifies `input` and writes the data dirs of `plan`. They get their final names only after the
/// input is known to be intact and unchanged.
pub(crate) fn restore_opened_input(
    input: &Input,
    plan: &Plan,
    options: &Options,
    known: &KnownInputFacts<'_>,
    progress: &dyn Progress,
) -> Result<Restored, Error> {
    input.refuse_redacted_copy(plan.contents.allow_redacted)?;
    let store = Store::new(input.db()?);
    let startup_advisor =
        ClusterStartupAdvisor::new(input, &options.reading, &store, plan, &options.plan, known)?;
    let input_summary = InputSummary::read(input, options, known);

    let mut writer = DataDirWriter {
        input,
        plan,
        options,
        earlier_verification: known.verification,
        surroundings: known.surroundings,
        progress,
    };
    let bumped_plan =
        writer.plan_with_automatic_bump(&store, startup_advisor.highest_old_revision)?;
    writer.plan = &bumped_plan;

    let RestoreInProgress { contents, files, verification } =
        writer.verify_input_and_start_writing()?;
    let plan = contents.plan();
    let staged = writer.finish_data_dirs(&contents, files)?;

    // This reads the input, so it runs before its last check and before anything gets its name.
    let mut warnings = startup_advisor.warnings(plan, staged.outcome())?;
    warnings.extend(verification.repair_findings().cloned());

    input.check()?;
    let outcome = staged.publish(progress)?;

    let finished = FinishedRestore { outcome, verification, warnings };
    Ok(describe_restore(finished, input_summary, startup_advisor, plan, options))
}

/// What the result reports about the input. It must be read before anything is written: an unpacked
/// input then gets new meta pages and loses its checksum. Its other pages stay as they are.
struct InputSummary {
    v2_store: Summary,
    committed: Committed,
    checks: InputChecks,
    state_read: StateRead,
}

impl InputSummary {
    fn read(input: &Input, options: &Options, known: &KnownInputFacts<'_>) -> Self {
        Self {
            v2_store: input.read_v2_summary(),
            committed: input.committed(),
            checks: match known.passed_integrity_checks {
                Some(checks) => checks.clone(),
                None => InputChecks::performed_on(input, options.skip_hash_check),
            },
            state_read: StateRead::of(input, &options.reading),
        }
    }
}

struct FinishedRestore {
    outcome: Outcome,
    verification: Verification,
    warnings: Vec<Finding>,
}

/// Assembles the result of a restore. The caller adds the findings about the input, and sets
/// `is_suspect`.
fn describe_restore(
    finished: FinishedRestore,
    input: InputSummary,
    startup_advisor: ClusterStartupAdvisor<'_>,
    plan: &Plan,
    options: &Options,
) -> Restored {
    let FinishedRestore { outcome, verification, warnings } = finished;
    let cut = &outcome.cut;
    let removed = Removed {
        records: outcome.records_removed,
        keys: cut.keys_dropped,
        leases: cut.leases_dropped,
        alarms: outcome.alarms_cleared,
    };

    Restored {
        dry_run: options.dry_run,
        restored: startup_advisor.data_dirs(plan, &outcome),
        cluster_id: plan.cluster.id,
        members: plan.cluster.members.clone(),
        revision: outcome.revision,
        keys: cut.keys_kept.or(verification.live_keys).unwrap_or_default(),
        source_revision: outcome.source_revision,
        compact_revision: outcome.compact_revision,
        entries_replayed: input.state_read.entries_applied().unwrap_or_default(),
        committed: input.committed,
        v2: input.v2_store,
        verified: input.checks.describe(),
        checked: input.checks.to_vec(),
        removed,
        orphan_leases: orphan_leases(plan, outcome.cut.orphans),
        planned: Planned::new(outcome.files, outcome.space),
        findings: warnings,
        owner: plan.effective_owner(),
        old_cluster: startup_advisor.old_initial_cluster,
        db_bytes: outcome.db_bytes,
        bump_revision: plan.bump_revision,
        bump_raised_by: plan.served.clone().filter(|_| plan.is_bump_automatic).map(|it| it.path),
        is_beside_running_member: false,
        is_suspect: false,
        #[cfg(feature = "kube")]
        token: plan.token.clone(),
        state: input.state_read,
    }
}

fn orphan_leases(plan: &Plan, keys: Vec<Orphan>) -> Option<OrphanLeases> {
    let treatment = plan.contents.orphans.unwrap_or(LeaseOrphans::Keep);
    (!keys.is_empty()).then_some(OrphanLeases { treatment, keys })
}

/// Writes `data_dirs` as the list `restored`. The fields of a single data dir are also written
/// beside that list.
fn serialize_data_dirs<S: Serializer>(
    data_dirs: &[DataDir],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct DataDirsJson<'r> {
        #[serde(flatten)]
        only_data_dir: Option<&'r DataDir>,
        restored: &'r [DataDir],
    }

    let only_data_dir = if let [data_dir] = data_dirs { Some(data_dir) } else { None };
    DataDirsJson { only_data_dir, restored: data_dirs }.serialize(serializer)
}

fn serialize_members<S: Serializer>(members: &[Member], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct MemberJson<'m> {
        id: MemberId,
        name: &'m str,
        #[serde(rename = "peerURLs")]
        peer_urls: &'m [String],
    }

    serializer.collect_seq(members.iter().map(|member| MemberJson {
        id: member.id,
        name: &member.name,
        peer_urls: &member.peer_urls,
    }))
}
