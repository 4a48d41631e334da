//! Turns the arguments of `restore` or `recover` into the next data of this node.

use std::{collections::BTreeSet, path::PathBuf};

use anyhow::{Context as _, Result, bail};
use etcdsnap_engine::{
    Error,
    datadir::size_bytes,
    finding::{Code, Finding, Severity},
    jobs::{
        node::{Order, Staged},
        recover::Found,
    },
    staging::Owner,
};

use crate::{
    again::{self, Next},
    args::{Apply, Recover, Restore},
    commands::{
        doctor::{Told, cause},
        recover, restore,
    },
    node::{Host, patiently},
};

/// The flags that say which part of the inputs a node gets: those with a value, and those without.
const SELECTING: [&str; 12] = [
    "--rev",
    "--at",
    "--before",
    "--to",
    "--commit",
    "--entry",
    "--keep-prefix",
    "--drop-prefix",
    "--orphan-leases",
    "--for-etcd",
    "--bump-revision",
    "--restored-with-bump",
];
const SELECTING_SWITCHES: [&str; 6] =
    ["--node-files", "--salvage", "--no-wal", "--from-wal", "--disable-auth", "--cancel-downgrade"];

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
    /// What it lacks or may lack.
    pub losses: Vec<String>,
    /// The inputs and kinds of these losses, without the numbers that grow while etcd runs.
    pub kinds: BTreeSet<String>,
    pub warnings: Vec<Finding>,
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

    /// The words that make two commands the same, in any directory and with the flags in any order.
    pub(super) fn request(self) -> Result<Vec<String>> {
        let mut words =
            vec![if matches!(self, Self::Restore(_)) { "restore" } else { "recover" }.to_owned()];
        for path in self.inputs() {
            let given = path.display().to_string();
            let is_file = given != "-" && !given.contains("://");
            words.push(if is_file {
                PathBuf::from_iter(std::path::absolute(path)?.components()).display().to_string()
            } else {
                given
            });
        }
        words.push("--apply".to_owned());
        Ok([words, again::given(&SELECTING, &SELECTING_SWITCHES)].concat())
    }

    /// Whether the node's own data is an input.
    pub(super) fn reads_own(self, host: &Host<'_>) -> bool {
        match self {
            Self::Restore(args) => host.node.is_own(&args.path),
            Self::Recover(_) => true,
        }
    }

    /// Writes the next data, or measures it if `order` is a dry run. Returns `None` if the only input is changing too fast.
    pub(super) fn stage(self, host: &Host<'_>, order: &Order) -> Result<Option<NextData>> {
        let Some(mut next) = self.write(host, order)? else { return Ok(None) };
        let fit = &next.staged.fit;
        let misfits = misfits(fit, self.with_node_files().is_some())?;
        next.losses.extend(misfits.iter().map(|it| it.message.clone()));
        next.kinds.extend(misfits.iter().map(|it| it.code.to_string()));
        next.warnings.extend(fit.iter().filter(|it| it.severity != Severity::Damage).cloned());
        Ok(Some(next))
    }

    fn write(self, host: &Host<'_>, order: &Order) -> Result<Option<NextData>> {
        let args = match self {
            Self::Restore(args) => return restored(host, args, order.clone()).map(Some),
            Self::Recover(args) => args,
        };
        let data = host.data()?;
        let read = || recovered(host, args, order.clone(), data.has_db || data.has_log);
        let is_disturbed = |error: &anyhow::Error| {
            error.downcast_ref().is_some_and(Error::has_moved) && !host.is_held()
        };
        match patiently(read, is_disturbed) {
            Err(error) if is_disturbed(&error) => {
                host.node
                    .require_space(Some(size_bytes(&host.node.member_dir().join("snap/db"))))?;
                let mut order = order.clone();
                order.restore.dry_run = true;
                Ok(recovered(host, args, order, false).context("etcd keeps changing this node's data, so run `etcdsnap node stop` first; the other inputs alone fail")?
                    .map(|next| NextData { is_partial: true, ..next }))
            }
            Ok(None) => bail!(
                "{} has no data: name a backup, an archive or the copies of other members",
                host.node.data_dir.display()
            ),
            next => next,
        }
    }
}

/// The findings of `fit` that the user must accept. Nobody wants the node files of another cluster.
pub(super) fn misfits(fit: &[Finding], with_node_files: bool) -> Result<Vec<&Finding>> {
    let all = Vec::from_iter(fit.iter().filter(|it| it.severity == Severity::Damage));
    if let Some(other) = all.iter().find(|it| with_node_files && it.code == Code::NodeAuthority) {
        bail!(
            "the node files do not belong to this backup, so nothing was changed: {}",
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
    order.restore = restore::options(context, args, &reading)?;
    order.restore.dry_run = is_dry_run;
    let staged =
        host.node.restore(&path, &order, &context.ui).inspect_err(restore::list_orphans)?;
    let state = &staged.restored.state;
    let damage = staged
        .restored
        .findings
        .iter()
        .chain(&state.archive_damage)
        .filter(|it| it.severity == Severity::Damage);
    let kinds = BTreeSet::from_iter(
        damage.map(|it| it.message.clone()).chain(state.lacking.iter().map(ToString::to_string)),
    );
    let origin = args.path.display().to_string();
    Ok(NextData {
        staged,
        origin,
        losses: kinds.iter().cloned().collect(),
        kinds,
        warnings: Vec::new(),
        is_partial: false,
    })
}

fn recovered(
    host: &Host<'_>,
    args: &Recover,
    mut order: Order,
    with_own: bool,
) -> Result<Option<NextData>> {
    let context = host.context;
    let inputs = (args.evidence.paths.as_slice(), with_own);
    let Some(found) = host.node.best_state(
        inputs,
        &recover::options(context, args)?,
        &context.ui,
        &Told(context),
    )?
    else {
        return Ok(None);
    };
    let Some(recovery) = &found.answer.recovery else { return Err(no_state(host, args, &found)) };
    let plan = &mut order.restore.plan;
    plan.contents = restore::contents(&args.parts)?;
    plan.contents.revision = recover::chosen(context, args, &found)?
        .map(|(at, _)| at.revision)
        .or(plan.contents.revision);
    plan.bump_revision = args.bump_revision.unwrap_or_default();
    let staged =
        host.node.recover(&found, &order, &context.ui).inspect_err(restore::list_orphans)?;

    let open = || recovery.ledger.iter().filter(|line| line.is_open());
    let doubts = || recovery.holes.iter().chain(&recovery.unsettled);
    let kinds = open().map(|line| format!("{:?} {}", line.status, line.path));
    Ok(Some(NextData {
        staged,
        origin: recover::origin(recovery),
        losses: open()
            .map(|line| line.in_words())
            .chain(doubts().map(|it| it.message.clone()))
            .collect(),
        kinds: kinds.chain(doubts().map(|it| it.code.to_string())).collect(),
        warnings: found.warnings(false).iter().map(cause).collect(),
        is_partial: false,
    }))
}

/// Says why the inputs give no state, and which command gets one.
fn no_state(host: &Host<'_>, args: &Recover, found: &Found) -> anyhow::Error {
    let answer = &found.answer;
    let given = Vec::from_iter(args.evidence.paths.iter().map(|path| path.display().to_string()));
    let opening = Vec::from_iter(
        host.context.global.opening().iter().map(|word| word.to_string_lossy().into_owned()),
    );
    let command = |verb: &str, paths: &[String], flags: &[&str]| {
        let words = paths.iter().chain(&opening).map(String::as_str);
        host.command([verb].into_iter().chain(words).chain(flags.iter().copied()))
    };
    let choices = answer
        .choices
        .iter()
        .map(|it| format!("{} at revision {}", it.paths.join(" with "), it.revision));
    let (what, command) = match (Vec::from_iter(choices).as_slice(), given.as_slice()) {
        ([], []) if answer.salvage.is_some() => (
            "Name a backup too. If you have none, --salvage --dry-run shows what you would lose"
                .to_owned(),
            command("recover", &["BACKUP".to_owned()], &["--apply"]),
        ),
        ([], _) if answer.salvage.is_some() => (
            "Without another backup, only a state with holes is left".to_owned(),
            command("recover", &given, &["--apply", "--salvage"]),
        ),
        ([], []) => (
            "Name a backup too".to_owned(),
            command("recover", &["BACKUP".to_owned()], &["--apply"]),
        ),
        (choices @ [_, ..], [_]) => (
            format!("Choose {}; restore sets this node's data aside", choices.join(" or ")),
            command("restore", &given, &["--apply"]),
        ),
        _ => {
            let own =
                host.node.member_dir().exists().then(|| host.node.data_dir.display().to_string());
            let words = own.into_iter().chain(given.clone()).chain(opening.clone());
            (
                "doctor says more".to_owned(),
                format!("etcdsnap doctor {}", etcdsnap_engine::shell::line(words)),
            )
        }
    };
    Next {
        message: format!("the inputs give no state to recover: {}. {what}", answer.summary),
        command,
    }
    .into()
}
