//! Turns the arguments of `restore` or `recover` into the next data of this node.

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
    commands::{doctor::Told, recover, restore},
    node::{
        Host,
        observation::name_of,
        plan::staged::{DataLoss, LossKind, NewDataFacts},
        retry,
    },
};

/// The command with `--apply`.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    Restore(&'a Restore),
    Recover(&'a Recover),
}

/// What the node gets.
pub(super) struct NextData {
    pub staged: Staged,
    /// Where it comes from, in words.
    pub origin: String,
    pub facts: NewDataFacts,
    pub warnings: Vec<String>,
    /// Whether it leaves out the node's own data, which etcd changes too fast.
    pub is_partial: bool,
}

impl<'a> Source<'a> {
    /// The flags that both commands have: those of `--apply`, `--manifest`, `--owner` and `--dry-run`.
    pub(super) fn flags(self) -> (&'a Apply, Option<&'a PathBuf>, Option<Owner>, bool) {
        match self {
            Self::Restore(it) => (&it.applying, it.manifest.as_ref(), it.owner, it.dry_run),
            Self::Recover(it) => (&it.applying, it.manifest.as_ref(), it.owner, it.dry_run),
        }
    }

    /// The arguments, if they have `--node-files`.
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

    /// Writes the next data, or measures it if `order` is a dry run. Returns `None` if the only input is changing too fast.
    /// `rescued` is the deleted db of the stopped etcd.
    pub(super) fn stage(
        self,
        host: &Host<'_>,
        order: &Order,
        with_own: bool,
        rescued: Option<PathBuf>,
    ) -> Result<Option<NextData>> {
        let paths = Vec::from_iter(self.inputs().iter().cloned().chain(rescued));
        let Some(mut next) = self.write(host, order, &paths, with_own)? else { return Ok(None) };
        let NextData { staged, facts, warnings, .. } = &mut next;
        let misfits = misfits(&staged.fit, self.with_node_files().is_some())?;
        facts.losses.extend(
            misfits
                .iter()
                .map(|it| DataLoss { kind: LossKind::KeyFileMismatch, text: it.message.clone() }),
        );
        // A restore without flags leaves a member with etcd's default peer URL, which no other machine can have.
        let mut voters = staged.voters.clone();
        voters.retain(|voter| voter.peer_urls != ["http://localhost:2380"]);
        facts.other_voters =
            host.node.others(voters, host.data()?.member).iter().map(name_of).collect();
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

    fn write(
        self,
        host: &Host<'_>,
        order: &Order,
        paths: &[PathBuf],
        with_own: bool,
    ) -> Result<Option<NextData>> {
        let args = match self {
            Self::Restore(args) => return restored(host, args, order.clone()).map(Some),
            Self::Recover(args) => args,
        };
        let read = || recovered(host, args, order.clone(), paths, with_own);
        let is_disturbed = |error: &anyhow::Error| {
            error.downcast_ref().is_some_and(Error::is_due_to_changed_files) && !host.is_held()
        };
        match retry(read, is_disturbed) {
            Err(error) if is_disturbed(&error) => {
                host.node
                    .require_space(Some(size_bytes(&host.node.member_dir().join("snap/db"))))?;
                let mut order = order.clone();
                order.restore.dry_run = true;
                Ok(recovered(host, args, order, paths, false).context("etcd is still modifying this node's data, so run `etcdsnap node stop` first. An attempt to recover without this node's data failed")?
                    .map(|next| NextData { is_partial: true, ..next }))
            }
            Ok(None) => Err(NoState::without_inputs(host).into()),
            next => next,
        }
    }
}

/// The findings of `fit` that the user must accept. Nobody wants the node files of another cluster.
pub(super) fn misfits(fit: &[Finding], with_node_files: bool) -> Result<Vec<&Finding>> {
    let all = Vec::from_iter(fit.iter().filter(|it| it.severity == Severity::Damage));
    if let Some(other) = all.iter().find(|it| with_node_files && it.code == Code::NodeAuthority) {
        bail!(
            "the saved certificates and configuration do not belong to the cluster in this backup, so nothing was changed: {}",
            other.message
        );
    }
    Ok(all)
}

fn restored(host: &Host<'_>, args: &Restore, mut order: Order) -> Result<NextData> {
    let (context, is_dry_run) = (host.context, order.restore.dry_run);
    let (path, mut reading) = (args.path.clone(), args.reading());
    // Nothing may be written inside an input, and the next data waits in the data dir.
    let is_own = host.node.is_own(&path) && path.is_dir();
    let path = if is_own { host.node.member_dir() } else { path };
    reading.wal_dir =
        reading.wal_dir.or(host.node.wal_dir.clone().filter(|_| is_own && !args.no_wal));
    order.restore = restore::options_from_args(context, args, &reading)?;
    order.restore.dry_run = is_dry_run;
    let staged = host
        .node
        .restore(&path, &order, &context.ui)
        .inspect_err(restore::print_keys_with_missing_lease)?;
    let state = &staged.restored.state;
    let damage = staged
        .restored
        .findings
        .iter()
        .chain(state.findings_about(Topic::Archive))
        .filter(|it| it.severity == Severity::Damage);
    let kinds = BTreeSet::from_iter(
        damage.map(|it| it.message.clone()).chain(state.lacking.iter().map(ToString::to_string)),
    );
    let origin = args.path.display().to_string();
    Ok(NextData {
        staged,
        origin,
        facts: NewDataFacts {
            losses: kinds
                .into_iter()
                .map(|text| DataLoss { kind: LossKind::IncompleteRecovery(text.clone()), text })
                .collect(),
            ..NewDataFacts::default()
        },
        warnings: Vec::new(),
        is_partial: false,
    })
}

fn recovered(
    host: &Host<'_>,
    args: &Recover,
    mut order: Order,
    paths: &[PathBuf],
    with_own: bool,
) -> Result<Option<NextData>> {
    let context = host.context;
    let mut options = recover::options(context, args)?;
    let best_state =
        |options: &_| host.node.best_state((paths, with_own), options, &context.ui, &Told(context));
    let Some(mut found) = best_state(&options)? else { return Ok(None) };
    if options.restored_with_bump.is_none()
        && let Some(source) = super::restore_source::find(host, &found)?
    {
        options.restored_with_bump = Some(source.bump);
        // The journal vouches for this backup alone.
        if let Some(vouched) = best_state(&options)?
            && vouched.answer.recovery.as_ref().is_some_and(|it| it.base == source.path)
        {
            found = vouched;
        }
    }
    let Some(recovery) = &found.answer.recovery else {
        return Err(NoState::of(host, args, &found, with_own).into());
    };
    let plan = &mut order.restore.plan;
    plan.contents = restore::restore_contents_from_args(&args.parts)?;
    plan.contents.revision = recover::chosen(context, args, &found)?
        .map(|(at, _)| at.revision)
        .or(plan.contents.revision);
    plan.bump_revision = args.bump_revision.unwrap_or_default();
    let staged = host
        .node
        .recover(&found, &order, &context.ui)
        .inspect_err(restore::print_keys_with_missing_lease)?;

    let open = recovery.ledger.iter().filter(|line| line.is_possible_loss()).map(|line| {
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
            Code::WalMissing | Code::WalBehind => LossKind::MissingWal,
            code => LossKind::IncompleteRecovery(code.to_string()),
        };
        Some(DataLoss { kind, text: omission.message.clone() })
    });
    let doubts =
        doubts.map(|(kind, text)| DataLoss { kind: LossKind::IncompleteRecovery(kind), text });
    let losses = open.chain(doubts).chain(omissions).collect();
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

/// Whether `file` lies in the data dir `input` without being its db, and is none of the `inputs`.
fn is_unused_file_in(file: &Path, input: &str, inputs: &[PathBuf]) -> bool {
    let is_data_dir =
        datadir::locate(input.as_ref()).is_ok_and(|it| it.member.is_some() && it.db != file);
    is_data_dir && file.is_file() && !inputs.iter().any(|given| given == file)
}
