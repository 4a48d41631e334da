//! Writes the best state that data dirs, logs and backups give together.
//!
//! A *state* is the data of one etcd store at one revision. [`find`] builds the best one and checks
//! it against every input, exactly as [`doctor`](super::doctor) does. [`Found`] then writes it as
//! data dirs or as a snapshot. It refuses a state that may lack writes, unless
//! [`accept_loss`](member::Options::accept_loss) is set.
//!
//! ```no_run
//! # use etcdsnap_engine::{Error, jobs::{PlainWords, doctor, recover}, progress::Silent};
//! # fn main() -> Result<(), Error> {
//! let paths = ["cp1".into(), "backup.db".into()];
//! let found = recover::find(&paths, &doctor::Options::default(), &Silent, &PlainWords)?;
//! let mut cluster = recover::Cluster::default();
//! cluster.root = Some("recovered".into());
//! let restored = found.data_dirs(&cluster, &Silent)?;
//! println!("recovered revision {}", restored.revision);
//! # Ok(())
//! # }
//! ```

mod cluster;
pub(super) mod founding;
mod sources;

use std::path::{Path, PathBuf};

pub use cluster::Cluster;

#[cfg(feature = "kube")]
use super::restore_nodes::{self, RestoredNodes};
use super::{
    doctor::{Answer, Options, Recovery, Step, readings},
    restore::{self, InputChecks, Restored, Surroundings},
    several_inputs::{Examiner, require_pages},
};
use crate::{
    base::finding::{Code, Finding, Place, Severity},
    base::ids::ClusterId,
    base::progress::Progress,
    base::time::Time,
    error::{Cause, Error, Hint},
    input::member::Moment,
    input::{
        member::{self, Rebuilt},
        replay::restored,
    },
    jobs::StateRead,
    jobs::require_enough_memory,
    jobs::writing::LowerRevision,
    jobs::{
        Input, Words,
        backup::save::{self, SaveJob, Saved},
        inspect::at::{self, At},
        writing::{manifest_facts::SnapshotProvenance, restore_plan},
    },
    keyspace::{schema::members::Member, snapshot::Verification},
    recovery::distribution::KubernetesDistribution,
    recovery::input_index::PerInput,
    recovery::restore::Plan,
    recovery::voters::OldMembership,
};

/// The best state of some inputs.
#[derive(Debug)]
#[non_exhaustive]
pub struct Found {
    /// The diagnosis. Without its `recovery`, nothing can be written, and its findings say why.
    pub answer: Answer,
    state: Option<Input>,
    /// The verification of the state, if it is an input as it was examined.
    verification: Option<Verification>,
    /// The checks that the inputs of the state have passed.
    checks: InputChecks,
    accepts_loss: bool,
    /// The member's unusable db that the state replaces, if there is one.
    rebuilt: Option<Rebuilt>,
    pub(super) reading: member::Options,
    /// The voters that any input lists.
    #[cfg(feature = "kube")]
    pub(super) voters: Vec<Member>,
    /// The paths that were read.
    sources: Vec<PathBuf>,
    /// The id of the old cluster.
    pub(super) cluster: Option<ClusterId>,
    /// The old members, with the names and URLs that other inputs add.
    members: Vec<Member>,
    /// What all inputs say about the old members.
    old_membership: OldMembership,
    /// A WAL dir that the caller gave.
    wal_dir: Option<PathBuf>,
    /// The name of the member whose log is the newest.
    name: Option<String>,
    distribution: Option<KubernetesDistribution>,
}

/// Builds the best state of `paths`, and checks it against each of them.
///
/// # Errors
/// As [`doctor`](super::doctor::doctor). Also if a path that may hold data cannot be read, or a
/// server is using one.
pub fn find(
    paths: &[PathBuf],
    options: &Options,
    progress: &dyn Progress,
    words: &dyn Words,
) -> Result<Found, Error> {
    find_while_serving(paths, None, options, progress, words)
}

/// Like [`find`], but a server may be using the data dir `served`.
pub(super) fn find_while_serving(
    paths: &[PathBuf],
    served: Option<&Path>,
    options: &Options,
    progress: &dyn Progress,
    words: &dyn Words,
) -> Result<Found, Error> {
    require_enough_memory(|| build_state(paths, served, options, progress, words))
}

/// Does the work of [`find_while_serving`], which watches it for allocation failures.
fn build_state(
    paths: &[PathBuf],
    served: Option<&Path>,
    options: &Options,
    progress: &dyn Progress,
    words: &dyn Words,
) -> Result<Found, Error> {
    let readings = readings(paths, options)?;
    let examiner = Examiner::new(paths, &readings, progress, words).only_for_state();
    let mut examiner =
        if options.only_data_dirs { examiner.in_place() } else { examiner.for_pages() };
    let (mut examined, recovered) = examiner.find_best_state(options.user_facts())?;
    let (paths, readings) = examiner.inputs();
    if let Some(error) = examiner.into_first_error() {
        return Err(error);
    }

    if let Some(moment) = options.reading.moment.filter(|_| paths.len() > 1) {
        examined
            .iter()
            .filter_map(|input| input.opened.as_ref())
            .try_for_each(|input| at::require_within_newest(input, moment))?;
    }
    let mut running = recovered.answer.members.iter().filter(|member| member.running);
    if let Some(running) = running.find(|member| served != Some(member.path.as_ref())) {
        let cause = Cause::Option(
            "nothing was written, because the server that uses these files may still accept writes"
                .into(),
        );
        return Err(Error::new(cause).at(running.path.as_ref()).hint(Hint::StopServer));
    }

    #[cfg(feature = "kube")]
    let voters = {
        let opened_inputs =
            examined.iter().map(|input| &input.opened).chain([&recovered.built_state]);
        opened_inputs.flatten().flat_map(super::known_voters::in_input).collect()
    };
    let checks = sources::input_checks(&examined, &recovered);
    let rebuilt = sources::describe_rebuild(&examined, &recovered);
    let base =
        examined.for_input_mut(recovered.db_input).filter(|_| recovered.built_state.is_none());
    let (mut opened, verification) = match base {
        Some(base) => (base.opened.take(), base.verification.take()),
        None => (recovered.built_state, None),
    };
    if let Some(opened) = opened.as_mut().filter(|_| !options.only_data_dirs) {
        require_pages(opened, progress)?;
    }

    // No output may be written inside a source. A node's new data is staged in its data dir, so
    // only `member` counts there.
    let protected = |path: PathBuf| if served == Some(&path) { path.join("member") } else { path };
    let others = options.wal_dirs.iter().chain(&options.reading.unpacking.identities.files);
    Ok(Found {
        state: opened.filter(|_| recovered.answer.recovery.is_some()).map(Input::from),
        answer: recovered.answer,
        verification,
        checks,
        accepts_loss: options.reading.accept_loss || options.salvage,
        rebuilt,
        #[cfg(feature = "kube")]
        voters,
        reading: readings.for_input(recovered.db_input).unwrap_or(&options.reading).clone(),
        sources: paths.into_iter().map(protected).chain(others.cloned()).collect(),
        cluster: recovered.cluster,
        members: recovered.members,
        old_membership: recovered.voter_evidence,
        wal_dir: readings.iter().find_map(|reading| reading.wal_dir.clone()),
        name: recovered.newest_member_name,
        distribution: recovered.distribution,
    })
}

impl Found {
    /// Returns the findings about writes that the state lacks or may lack. Inputs that hold the
    /// same writes share one finding.
    pub fn losses(&self) -> impl Iterator<Item = &Finding> {
        self.answer.findings.iter().filter(|it| is_loss(it))
    }

    /// Describes the rebuild, if the state takes the place of a member's db that cannot be used.
    pub fn rebuilt(&self) -> Option<&Rebuilt> {
        self.rebuilt.as_ref()
    }

    /// Returns the findings about the inputs, except for the repairs and the losses of the
    /// recovery. Notes, which ask for no action, are mostly left out unless `with_notes` is set.
    pub fn warnings(&self, with_notes: bool) -> Vec<Finding> {
        // These only matter to a server on the old files.
        const OLD_FILE_CODES: [Code; 4] =
            [Code::DiskFull, Code::FileOwner, Code::Nospace, Code::SnapshotAhead];
        let Some(recovery) = &self.answer.recovery else { return self.answer.findings.clone() };

        // Whether the recovery reports the finding elsewhere, or it does not apply to the state.
        let is_covered = |finding: &Finding| {
            let is_repaired =
                finding.code == Code::WriteNotInDb && finding.severity == Severity::Damage;
            let is_about_unused_db = !recovery.logs.is_empty()
                && self.answer.members.iter().any(|member| member.findings.contains(finding))
                && (finding.is_about_whole_db()
                    || matches!(finding.code, Code::LogOnly | Code::RestoredLog | Code::WalPurged)
                    || matches!(finding.place, Place::Page { .. } | Place::Element { .. }));
            let is_left_out = is_loss(finding)
                || (finding.code == Code::StrayData && !recovery.is_complete_and_intact());
            let is_hole = recovery.holes.iter().any(|hole| hole.code == finding.code);
            // The gaps of a salvaged input are either filled or listed among the holes.
            let is_about_gaps =
                finding.code == Code::PartialSalvage || finding.code == Code::Redacted && is_hole;
            is_about_gaps
                || is_repaired
                || is_about_unused_db
                || is_left_out
                || recovery.repairs.contains(finding)
                || recovery.unsettled.contains(finding)
                || finding.code == Code::NoIntactCopy
                || OLD_FILE_CODES.contains(&finding.code)
        };
        // A difference that may be a refused write is only a note, but nothing settles it.
        let matters = |finding: &Finding| {
            with_notes
                || finding.severity != Severity::Note
                || matches!(
                    finding.code,
                    Code::WriteNotInDb | Code::ArchiveMoment | Code::Unaccounted
                )
        };

        let mut warnings: Vec<Finding> = self
            .answer
            .findings
            .iter()
            .filter(|finding| matters(finding) && !is_covered(finding))
            .cloned()
            .collect();
        let input_findings = self.answer.members.iter().flat_map(|member| &member.findings);
        warnings.retain(|finding| finding.code != Code::BackupChosen);
        warnings.splice(
            0..0,
            input_findings.filter(|finding| finding.code == Code::BackupChosen).cloned(),
        );

        let has_log = self
            .state
            .as_ref()
            .is_some_and(|state| state.located().member.is_some() || state.wal_replay().is_some());
        let has_joined_logs = recovery.is_joined()
            && self.answer.members.iter().any(|member| member.last_index.is_some());
        if !has_log
            && !has_joined_logs
            && !self.is_at_moment()
            && !warnings.iter().any(|finding| finding.code == Code::NoMajority)
        {
            let message = format!(
                "no WAL continues from {}, so any writes that the members accepted later are not recovered",
                recovery.base
            );
            warnings.push(Finding::warning(Code::NoMajority, Place::File, message));
        }
        warnings
    }

    /// Whether the state already ends at the moment of the options, as a continuous archive does if
    /// it is the only input. Otherwise [`Found::at`] or [`Found::before`] finds the revision to
    /// restore.
    pub fn is_at_moment(&self) -> bool {
        self.state.as_ref().is_some_and(Input::ends_at_moment)
    }

    /// The revision of the moment of the options, or `None` if the whole state is wanted.
    fn revision_of_moment(&self, progress: &dyn Progress) -> Result<Option<i64>, Error> {
        Ok(match self.reading.moment.filter(|_| !self.is_at_moment()) {
            Some(Moment::Revision(revision)) => Some(revision),
            Some(Moment::At(time)) => Some(self.at(time, progress)?.revision),
            Some(Moment::Before(time)) => Some(self.before(time, progress)?.revision),
            None => None,
        })
    }

    /// Returns `cluster` with the revision of the requested point in time, unless it has its own
    /// revision.
    fn cluster_at_moment(
        &self,
        cluster: &Cluster,
        progress: &dyn Progress,
    ) -> Result<Cluster, Error> {
        let mut cluster = cluster.clone();
        if cluster.contents.revision.is_none() {
            cluster.contents.revision = self.revision_of_moment(progress)?;
        }
        Ok(cluster)
    }

    /// Finds the newest revision of the state that existed at `time`.
    ///
    /// # Errors
    /// If there is no state to recover, and as [`at::at`].
    pub fn at(&self, time: Time, progress: &dyn Progress) -> Result<At, Error> {
        at::choose(self.state()?.0, time, at::RevisionChoice::Possible, progress)
    }

    /// Finds the newest revision of the state that was certainly written before `time`.
    ///
    /// # Errors
    /// If there is no state to recover, and as [`at::before`].
    pub fn before(&self, time: Time, progress: &dyn Progress) -> Result<At, Error> {
        at::choose(self.state()?.0, time, at::RevisionChoice::Certain, progress)
    }

    /// Creates the data dirs of a new cluster.
    ///
    /// # Errors
    /// If there is no state to recover, and as [`restore::restore`].
    pub fn data_dirs(&self, cluster: &Cluster, progress: &dyn Progress) -> Result<Restored, Error> {
        let cluster = &self.cluster_at_moment(cluster, progress)?;
        let (initial_cluster, target, changes) = self.plan_members(cluster)?;
        let mut options = self.restore_options(cluster)?;
        options.plan.initial_cluster_token = self.token(cluster, &initial_cluster, progress)?;
        (options.plan.initial_cluster, options.plan.target) = (initial_cluster, target);
        self.restore_cluster(cluster, &options, changes, progress)
    }

    /// Creates the data dirs of the nodes that `manifests` describe, and a changed copy of each
    /// manifest.
    ///
    /// # Errors
    /// If there is no state to recover, and as [`restore_nodes::restore`].
    #[cfg(feature = "kube")]
    pub fn nodes(
        &self,
        cluster: &Cluster,
        manifests: &[PathBuf],
        progress: &dyn Progress,
    ) -> Result<RestoredNodes, Error> {
        let (options, changes) = self.node_options(cluster, manifests, progress)?;
        restore_nodes::restore_with(&self.sources(), &options, progress, |options| {
            self.restore_cluster(cluster, options, changes, progress)
        })
    }

    /// Describes the nodes of [`Found::nodes`], without writing anything.
    ///
    /// # Errors
    /// If there is no state to recover, and as [`restore_nodes::nodes`].
    #[cfg(feature = "kube")]
    pub fn plan_nodes(
        &self,
        cluster: &Cluster,
        manifests: &[PathBuf],
        progress: &dyn Progress,
    ) -> Result<restore_nodes::Nodes, Error> {
        restore_nodes::nodes(&self.node_options(cluster, manifests, progress)?.0)
    }

    /// Raises [`Recovery::bump_revision`] above the earlier restores that the backups beside the
    /// input and the data dirs beside `out` show. Call this before you write a snapshot to `out`.
    /// The methods that write data dirs make that check themselves.
    pub fn exceed_earlier_restores(&mut self, out: &Path, progress: &dyn Progress) {
        if let (Some(state), Some(recovery)) = (&self.state, &mut self.answer.recovery) {
            let snapshot = (out, recovery.bump_revision);
            recovery.bump_revision =
                Surroundings::bump_for_snapshot(state, snapshot, &self.reading, progress);
        }
    }

    /// Writes the state as a snapshot, with its history. `bump` raises its revision and marks it as
    /// compacted, for programs that restore without a bump of their own. A moment in `options`
    /// replaces that of [`find`].
    ///
    /// # Errors
    /// If there is no state to recover, if [`Options::only_data_dirs`] has left it compressed, and
    /// as [`save::save`].
    pub fn snapshot(
        &self,
        out: &Path,
        options: &save::Options,
        bump: u64,
        progress: &dyn Progress,
    ) -> Result<Saved, Error> {
        let (state, recovery) = self.acceptable_state()?;
        if state.is_redacted() {
            let message = "nothing was written: the input is a redacted copy without the real values, so a snapshot of it would not be a backup";
            return Err(Error::refusal(message));
        }
        if state.still_compressed_db().is_some() {
            return Err(Cause::Option(
                "the recovered data can only be written to data dirs: to write a snapshot, run the recovery again with a snapshot as the output".into(),
            )
            .into());
        }

        let job = SaveJob::new(&self.sources(), out, options, progress)?;
        let mut reading = options.reading.clone();
        if reading.moment.is_none() {
            reading.moment = self.revision_of_moment(progress)?.map(Moment::Revision);
        }
        let state = &state.at_moment(&reading, progress)?;
        let provenance =
            || SnapshotProvenance::of(state, &self.reading, options.packing.created, progress);
        let mut replacement =
            job.replacement(state, state.raft_identity(&self.reading).map(|it| it.member));
        if self.reading.moment.is_some() {
            replacement.lower_revision = LowerRevision::Chosen;
        }

        if bump == 0 {
            let mut saved = job
                .replace(replacement, || job.verify_and_write(state, &provenance))
                .map_err(|error| state.replace_with_root_cause(error))?;
            self.describe_origin(&mut saved.state, recovery);
            return Ok(saved);
        }

        // Clients have seen the newest revision, also if an earlier one is written.
        let revision = crate::recovery::restore::add_revision_bump(recovery.revision, bump)?;
        replacement.bumped_revision = Some(revision);
        let mut saved = with_bumped_revision(state, revision)
            .and_then(|bumped| {
                let created = options.packing.created;
                let provenance =
                    || SnapshotProvenance::of(&bumped, &options.reading, created, progress);
                job.replace(replacement, || job.verify_and_write(&bumped, &provenance))
            })
            .map_err(|error| state.replace_with_root_cause(error))?;
        self.describe_origin(&mut saved.state, recovery);
        let entries_replayed = recovery.entries_applied;
        Ok(Saved {
            wal_applied: state.wal_replay().is_some(),
            entries_replayed,
            v2: state.read_v2_summary(),
            ..saved
        })
    }

    /// Returns the steps that restore `snapshot` with k3s or RKE2, if one of them manages the
    /// cluster. They cannot use data dirs.
    pub fn distribution_steps(&self, snapshot: &Path) -> Vec<Step> {
        self.distribution.as_ref().map(|one| one.restore_steps(snapshot)).unwrap_or_default()
    }

    /// Returns the recovered data and its description. Fails if nothing can be recovered.
    pub(super) fn state(&self) -> Result<(&Input, &Recovery), Error> {
        let no_data = || {
            Cause::Option("nothing was written: no data can be recovered from the inputs".into())
                .into()
        };
        self.state.as_ref().zip(self.answer.recovery.as_ref()).ok_or_else(no_data)
    }

    /// Like [`Found::state`], for data that is about to be written. Also fails if it is not
    /// complete, unless the options of [`find`] accept a loss.
    fn acceptable_state(&self) -> Result<(&Input, &Recovery), Error> {
        let (state, recovery) = self.state()?;
        if recovery.integrity.is_complete() || self.accepts_loss {
            return Ok((state, recovery));
        }
        let mut reasons = self
            .losses()
            .chain(&recovery.holes)
            .chain(&recovery.unsettled)
            .chain(&recovery.omissions);
        let error = match reasons.next() {
            Some(loss) => Error::new(Cause::Loss(loss.clone())),
            None => Error::refusal(self.answer.summary.clone()),
        };
        Err(error.with_message_prefix("nothing was written").hint(Hint::AcceptLoss))
    }

    /// Adds what only the recovery knows to the description of the written data.
    fn describe_origin(&self, state: &mut StateRead, recovery: &Recovery) {
        state.rebuilt.clone_from(&self.rebuilt);
        state.integrity_of_recovery = Some(recovery.integrity);
    }

    fn sources(&self) -> Vec<&Path> {
        self.sources.iter().map(PathBuf::as_path).collect()
    }

    /// Writes the state as the data dirs of `options`, which were made for `cluster`. Each of the
    /// `changes` to the stored members becomes a warning.
    fn restore_cluster(
        &self,
        cluster: &Cluster,
        options: &restore::Options,
        changes: Vec<String>,
        progress: &dyn Progress,
    ) -> Result<Restored, Error> {
        let state = self.acceptable_state()?.0;
        let mut plan = restore_plan(&self.sources(), &options.plan, progress)?;
        plan.is_bump_automatic = cluster.bump_revision.is_none();
        // The inputs need not include the data of an earlier restore.
        let surroundings = Surroundings::read(state, &plan, options);
        let mut restored = self.write(&plan, options, Some(&surroundings), progress)?;
        let warning = |change| Finding::warning(Code::MembersChanged, Place::File, change);
        restored.findings.splice(0..0, changes.into_iter().map(warning));
        Ok(restored)
    }

    /// Writes the state as the data dir of a node that has chosen its bump and its cluster `id`.
    #[cfg(feature = "kube")]
    pub(super) fn restore_node(
        &self,
        options: &restore::Options,
        id: ClusterId,
        progress: &dyn Progress,
    ) -> Result<Restored, Error> {
        self.acceptable_state()?;
        let mut plan = restore_plan(&self.sources(), &options.plan, progress)?;
        plan.cluster.id = id;
        self.write(&plan, options, None, progress)
    }

    fn write(
        &self,
        plan: &Plan,
        options: &restore::Options,
        surroundings: Option<&Surroundings>,
        progress: &dyn Progress,
    ) -> Result<Restored, Error> {
        let (state, recovery) = self.state()?;
        let known = restore::KnownInputFacts {
            surroundings,
            verification: self.verification.as_ref(),
            passed_integrity_checks: Some(&self.checks),
            old_members_with_urls: Some(&self.members),
            old_membership: Some(&self.old_membership),
            quota_bytes: (!recovery.quota_assumed).then_some(recovery.quota_bytes),
            highest_revision: recovery.highest_revision,
        };
        let mut restored = restore::restore_opened_input(state, plan, options, &known, progress)
            .map_err(|error| state.replace_with_root_cause(error))?;

        restored.entries_replayed = recovery.entries_applied;
        if recovery.is_joined()
            && self.answer.members.iter().any(|member| member.last_index.is_some())
        {
            restored.state.applied_entry_count = Some(recovery.entries_applied);
        }
        self.describe_origin(&mut restored.state, recovery);
        restored.is_suspect = !recovery.is_whole();
        restored.warn_of_separate_wal_dir(self.wal_dir.as_deref());
        Ok(restored)
    }
}

/// Whether `finding` reports writes that the state lacks or may lack.
fn is_loss(finding: &Finding) -> bool {
    matches!(finding.code, Code::HeldAlone | Code::Unaccounted)
        && finding.severity == Severity::Warning
}

/// A copy of `state` at the higher `revision`, which is marked as compacted.
fn with_bumped_revision(state: &Input, revision: i64) -> Result<Input, Error> {
    let to_error = |error| Cause::Option(format!("the revision cannot be raised: {error}").into());
    let bumped = state.patched_copy(
        &restored::patch_with_bumped_revision(&state.db()?, revision).map_err(to_error)?,
    )?;
    Ok(Input::from_source(&state.located().path, bumped))
}
