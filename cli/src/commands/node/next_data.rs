//! Turns the arguments of `restore` or `recover` into the data that this node runs on next.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use etcdsnap_engine::{
    Error, datadir,
    finding::{Code, Finding, Severity},
    internal::{
        datadir::size_bytes,
        node::{Order, Staged},
    },
    jobs::{Topic, doctor::LedgerPart},
    staging::Owner,
};

use super::no_state::NoState;
use crate::{
    args::{Apply, Recover, Restore},
    commands::{doctor::CliWords, recover, restore},
    node::{
        Host,
        observation::have_common_url,
        plan::staged::{DataLoss, LossKind, NewDataFacts},
        retry,
    },
};

/// The arguments of the command that was run with `--apply`.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    Restore(&'a Restore),
    Recover(&'a Recover),
}

/// The data that replaces that of the node, with what the user must know about it.
pub(super) struct NextData {
    pub staged: Staged,
    /// A description of the inputs that the data comes from.
    pub origin: String,
    pub facts: NewDataFacts,
    pub warnings: Vec<String>,
    /// Whether the node's own data was left out, because etcd is changing it too fast to be read.
    pub is_partial: bool,
}

impl<'a> Source<'a> {
    /// Returns the flags that both commands have: those of `--apply`, `--manifest`, `--owner` and
    /// `--dry-run`.
    pub(super) fn flags(self) -> (&'a Apply, Option<&'a PathBuf>, Option<Owner>, bool) {
        match self {
            Self::Restore(it) => (&it.applying, it.manifest.as_ref(), it.owner, it.dry_run),
            Self::Recover(it) => (&it.applying, it.manifest.as_ref(), it.owner, it.dry_run),
        }
    }

    /// Returns the arguments of `restore` if they include `--node-files`.
    pub(super) fn with_node_files(self) -> Option<&'a Restore> {
        match self {
            Self::Restore(args) if args.machine.node_files => Some(args),
            _ => None,
        }
    }

    pub(super) fn inputs(self) -> &'a [PathBuf] {
        match self {
            Self::Restore(args) => std::slice::from_ref(&args.path),
            Self::Recover(args) => &args.evidence.paths,
        }
    }

    /// Writes the new data, or measures it if `order` is a dry run. Returns `None` if the only
    /// input is changing too fast. `rescued_db` is the deleted db of the stopped etcd.
    pub(super) fn stage(
        self,
        host: &Host<'_>,
        order: &Order,
        reads_own_data: bool,
        rescued_db: Option<PathBuf>,
    ) -> Result<Option<NextData>> {
        let paths = Vec::from_iter(self.inputs().iter().cloned().chain(rescued_db));
        let Some(mut next) = self.write(host, order, &paths, reads_own_data)? else {
            return Ok(None);
        };

        let NextData { staged, facts, warnings, .. } = &mut next;
        let mismatches = file_mismatches(&staged.fit, self.with_node_files().is_some())?;
        facts.losses.extend(
            mismatches
                .iter()
                .map(|it| DataLoss { kind: LossKind::KeyFileMismatch, text: it.message.clone() }),
        );

        // A restore without flags leaves a member with etcd's default peer URL, which no other
        // machine can have.
        let mut voters = staged.voters.clone();
        voters.retain(|voter| voter.peer_urls != ["http://localhost:2380"]);
        facts.lists_this_node =
            voters.iter().any(|voter| have_common_url(&voter.peer_urls, &host.node.peer_urls));
        facts.other_voters = host.node.others(voters, host.data()?.member);
        facts.has_kubernetes = staged.landmarks.counts.contains_key("namespaces");
        facts.current_data_has_kubernetes =
            staged.going_back.iter().any(|it| it.vanishing.counts.contains_key("namespaces"));
        (facts.revision, facts.v2_content, facts.release) =
            (staged.restored.source_revision, staged.restored.v2.content(), staged.release);

        let findings = staged.fit.iter().chain(&staged.restored.findings);
        warnings.extend(
            findings
                .filter(|it| it.severity == Severity::Warning && it.code != Code::Running)
                .map(|it| it.message.clone()),
        );
        Ok(Some(next))
    }

    /// Runs the restore or the recovery. If etcd keeps changing the files during a recovery, this
    /// falls back to a dry run without the node's own data, and marks the result as partial.
    fn write(
        self,
        host: &Host<'_>,
        order: &Order,
        paths: &[PathBuf],
        reads_own_data: bool,
    ) -> Result<Option<NextData>> {
        let args = match self {
            Self::Restore(args) => return stage_restore(host, args, order.clone()).map(Some),
            Self::Recover(args) => args,
        };

        let attempt = || stage_recovery(host, args, order.clone(), paths, reads_own_data);
        let is_transient = |error: &anyhow::Error| {
            error.downcast_ref().is_some_and(Error::is_due_to_changed_files) && !host.is_held()
        };
        match retry(attempt, is_transient) {
            Err(error) if is_transient(&error) => {
                host.node
                    .require_space(Some(size_bytes(&host.node.member_dir().join("snap/db"))))?;
                let mut order = order.clone();
                order.restore.dry_run = true;
                Ok(stage_recovery(host, args, order, paths, false).context("etcd is still modifying this node's data, so run `etcdsnap node stop` first. An attempt to recover without this node's data failed")?
                    .map(|next| NextData { is_partial: true, ..next }))
            }
            Ok(None) => Err(NoState::without_inputs(host).into()),
            next => next,
        }
    }
}

/// Returns the mismatches between the node's CA or keys and the data, which the user must accept.
/// Fails if saved node files belong to another cluster, because nobody wants to install those.
pub(super) fn file_mismatches(
    findings: &[Finding],
    with_node_files: bool,
) -> Result<Vec<&Finding>> {
    let mismatches = Vec::from_iter(findings.iter().filter(|it| it.severity == Severity::Damage));
    if let Some(foreign_ca) =
        mismatches.iter().find(|it| with_node_files && it.code == Code::NodeAuthority)
    {
        bail!(
            "the saved certificates and configuration do not belong to the cluster in this backup, so nothing was changed: {}",
            foreign_ca.message
        );
    }
    Ok(mismatches)
}

/// Restores the input into the staging dir. Damage, missing writes and a CORRUPT alarm count as
/// losses.
fn stage_restore(host: &Host<'_>, args: &Restore, mut order: Order) -> Result<NextData> {
    let (context, is_dry_run) = (host.context, order.restore.dry_run);
    let (path, mut reading) = (args.path.clone(), args.reading());
    // Nothing may be written inside an input, and the new data is staged in the data dir.
    let is_own = host.node.is_own(&path) && path.is_dir();
    let path = if is_own { host.node.member_dir() } else { path };
    reading.wal_dir =
        reading.wal_dir.or(host.node.wal_dir.clone().filter(|_| is_own && !args.no_wal));
    order.restore = restore::options_from_args(context, args, &reading)?;
    order.restore.dry_run = is_dry_run;
    let staged =
        host.node.restore(&path, &order, &context.ui).inspect_err(restore::print_orphaned_keys)?;

    let state = &staged.restored.state;
    let damage = staged
        .restored
        .findings
        .iter()
        .chain(state.findings_about(Topic::Archive))
        .filter(|it| it.severity == Severity::Damage || it.code == Code::Corrupt);
    let loss_messages = BTreeSet::from_iter(
        damage.map(|it| it.message.clone()).chain(state.lacking.iter().map(ToString::to_string)),
    );
    let origin = args.path.display().to_string();
    Ok(NextData {
        staged,
        origin,
        facts: NewDataFacts {
            losses: loss_messages
                .into_iter()
                .map(|text| DataLoss { kind: LossKind::IncompleteRecovery(text.clone()), text })
                .collect(),
            ..NewDataFacts::default()
        },
        warnings: Vec::new(),
        is_partial: false,
    })
}

/// Recovers the best state of `paths` into the staging dir, and collects its possible losses.
/// Returns `None` if there is no input.
fn stage_recovery(
    host: &Host<'_>,
    args: &Recover,
    mut order: Order,
    paths: &[PathBuf],
    reads_own_data: bool,
) -> Result<Option<NextData>> {
    let context = host.context;
    let mut options = recover::options(context, args)?;
    let best_state = |options: &_| {
        host.node.best_state((paths, reads_own_data), options, &context.ui, &CliWords(context))
    };
    let Some(mut found) = best_state(&options)? else { return Ok(None) };
    if options.restored_with_bump.is_none()
        && let Some(source) = super::restore_source::find(host, &found)?
    {
        options.restored_with_bump = Some(source.bump);
        // The bump in the journal is only valid if the recovery starts from this backup.
        if let Some(with_bump) = best_state(&options)?
            && with_bump.answer.recovery.as_ref().is_some_and(|it| it.base == source.path)
        {
            found = with_bump;
        }
    }
    let Some(recovery) = &found.answer.recovery else {
        return Err(NoState::of(host, args, &found, reads_own_data).into());
    };

    let plan = &mut order.restore.plan;
    plan.contents = restore::contents_from_args(&args.parts)?;
    plan.contents.revision = recover::revision_at_time(context, args, &found)?
        .map(|(at, _)| at.revision)
        .or(plan.contents.revision);
    plan.bump_revision = args.bump_revision.unwrap_or_default();
    let staged =
        host.node.recover(&found, &order, &context.ui).inspect_err(restore::print_orphaned_keys)?;

    let possible_losses =
        recovery.ledger.iter().filter(|line| line.is_possible_loss()).map(|line| {
            let path = PathBuf::from(&line.path);
            let is_unused_db =
                line.part == LedgerPart::Db && is_unused_file_in(&path, &line.input, paths);
            let kind = match is_unused_db {
                true => LossKind::OldDir(path),
                false => LossKind::IncompleteRecovery(format!("{:?} {}", line.status, line.path)),
            };
            DataLoss { kind, text: line.in_words() }
        });
    let doubts = recovery
        .holes
        .iter()
        .chain(&recovery.unsettled)
        .map(|it| (it.code.to_string(), it.message.clone()));
    let omissions = recovery.omissions.iter().filter_map(|omission| {
        let kind = match omission.code {
            // The plan reports the v2 data of any input.
            Code::V2Data => return None,
            Code::WalMissing | Code::WalBehind | Code::NoMajority => LossKind::MissingWal,
            code => LossKind::IncompleteRecovery(code.to_string()),
        };
        Some(DataLoss { kind, text: omission.message.clone() })
    });
    let doubts =
        doubts.map(|(kind, text)| DataLoss { kind: LossKind::IncompleteRecovery(kind), text });
    let losses = possible_losses.chain(doubts).chain(omissions).collect();
    Ok(Some(NextData {
        staged,
        origin: recover::origin(recovery),
        facts: NewDataFacts { losses, ..NewDataFacts::default() },
        warnings: found
            .warnings(false)
            .iter()
            .filter(|it| it.code != Code::Running)
            .map(|it| it.without_loss().message)
            .collect(),
        is_partial: false,
    }))
}

/// Returns whether `file` lies in the data dir `input` without being its db, and is none of the
/// `inputs`.
fn is_unused_file_in(file: &Path, input: &str, inputs: &[PathBuf]) -> bool {
    let is_data_dir =
        datadir::locate(input.as_ref()).is_ok_and(|it| it.member.is_some() && it.db != file);
    is_data_dir && file.is_file() && !inputs.iter().any(|given| given == file)
}
