//! `recover`: writes the best state of all inputs, and says what it repaired and what it left out.

use std::path::{Path, PathBuf};

use anyhow::Result;
use etcdsnap_engine::{
    diagnose::Verdict,
    finding::{Code, Finding, counted},
    jobs::{
        at::At,
        doctor::{self as diagnosis, Recovery},
        recover::{Cluster, Found, find},
        restore::Restored,
        save::Options,
    },
    member::Moment,
    time::Time,
};
use serde::Serialize;

use super::{
    Context,
    doctor::{self, Told},
    restore::{self, nodes},
    save,
};
use crate::{
    args::{self, Format},
    exit::{Answer, Exit, say},
    input,
    output::{self, escape, finding_line, wrapped},
    suggest,
};

/// The JSON of `restore` or `save`, with the state that was written.
#[derive(Serialize)]
struct Json<'j, T> {
    #[serde(flatten)]
    written: T,
    recovery: &'j Recovery,
    /// What to know about the inputs.
    #[serde(serialize_with = "etcdsnap_engine::finding::alone")]
    warnings: &'j [Finding],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    settle: &'j [diagnosis::Step],
}

/// Writes the state. The exit code is 1 if it lacks something that an input holds, or if there is none.
pub fn run(context: &Context, args: &args::Recover) -> Result<Answer> {
    let mut options = options(context, args)?;
    let manifests: Vec<PathBuf> = args.manifest.iter().chain(&args.plan_from).cloned().collect();
    let mut cluster = cluster(args)?;
    if !manifests.is_empty() {
        let described = cluster.describe(&manifests)?;
        cluster.owner = cluster.owner.or_else(|| nodes::owner(context, &described));
        let quota = described.nodes.iter().filter_map(|node| node.quota_bytes).min();
        options.quota_bytes = options.quota_bytes.or(quota);
    }
    let paths = &args.evidence.paths;
    options.find_logs(paths, &manifests);
    let found = find(paths, &options, &context.ui, &Told(context))?;
    let Some(recovery) = &found.answer.recovery else {
        say(&format!("error: nothing was written: {}", escape(&found.answer.summary)));
        let text =
            doctor::render(context.global.format, &found.answer, crate::output::is_verbose())?;
        return Ok(Answer::new(text, Exit::Damage));
    };
    let mut warnings = found.warnings(crate::output::is_verbose());
    if let Some((chosen, time)) = chosen(context, args, &found)? {
        cluster.contents.revision = Some(chosen.revision);
        warnings.extend(
            chosen.findings(time).into_iter().filter(|_| context.global.format == Format::Json),
        );
    }
    let recovering = Recovering { context, args, found: &found, recovery, warnings };
    let mut answer = match &args.output {
        Some(out) => recovering.snapshot(out, cluster.contents.revision)?,
        None if manifests.is_empty() => recovering.data_dirs(&cluster)?,
        None => recovering.nodes(&cluster, &manifests)?,
    };
    let report = recovering.report(cluster.contents.revision);
    let is_stream = args.output.as_deref() == Some(Path::new("-"));
    if context.global.format == Format::Simple && !is_stream {
        answer.text.splice(0..0, report.into_bytes());
    } else {
        report.lines().skip(usize::from(recovery.is_whole())).for_each(|line| context.warn(line));
    }

    answer.exit = if recovery.is_whole() { Exit::Sound } else { Exit::Damage };
    Ok(answer)
}

/// Converts the arguments about the inputs.
pub(super) fn options(context: &Context, args: &args::Recover) -> Result<diagnosis::Options> {
    context.judge_logs_itself();
    let mut options = doctor::options(context, &args.evidence)?;
    options.only_data_dirs = args.output.is_none();
    options.salvage = args.salvage;
    options.reading.moment =
        args::When { rev: args.parts.rev.unwrap_or_default(), at: args.parts.at }.moment();
    input::say_understood(context, args.parts.at);
    Ok(options)
}

/// The revision of the time that the user gave, unless the state ends there already.
pub(super) fn chosen(
    context: &Context,
    args: &args::Recover,
    found: &Found,
) -> Result<Option<(At, Time)>> {
    let at = args.parts.at;
    let Some(time) = at.at.or(at.before).map(|it| it.time).filter(|_| !found.is_at_moment()) else {
        return Ok(None);
    };
    let chosen =
        if at.before.is_some() { Found::before } else { Found::at }(found, time, &context.ui)?;
    input::say_chosen(context, at, Some(chosen), input::LEFT_OUT);
    Ok(Some((chosen, time)))
}

/// Names the inputs that a state is made of.
pub(super) fn origin(recovery: &Recovery) -> String {
    let base = if recovery.is_joined() { "the intact parts of the inputs" } else { &recovery.base };
    match recovery.logs.as_slice() {
        [] => base.to_owned(),
        logs => format!("{base} with the log of {}", logs.join(" and ")),
    }
}

/// Says what a joined state took from where, and what no input had.
fn joined(recovery: &Recovery) -> String {
    let mut text = String::new();
    for taken in &recovery.taken {
        let counts = [(taken.records, "record", "records"), (taken.entries, "entry", "entries")];
        let counts = counts
            .into_iter()
            .filter(|(count, ..)| *count > 0)
            .map(|(count, one, several)| counted(count, one, several));
        let parts =
            Vec::from_iter(counts.chain(taken.others.iter().map(|name| format!("the {name}"))));
        text += &wrapped("taken: ", &escape(&format!("from {}: {}", taken.path, parts.join(", "))));
    }
    if recovery.records_from_logs > 0 {
        let records = counted(recovery.records_from_logs, "record", "records");
        text += &wrapped("taken: ", &format!("from the logs: {records} that no db has intact"));
    }
    text.extend(
        recovery
            .holes
            .iter()
            .map(|hole| wrapped("hole: ", &output::coded(&hole.message, hole.code))),
    );
    text
}

fn cluster(args: &args::Recover) -> Result<Cluster> {
    let mut cluster = Cluster::default();
    cluster.root.clone_from(&args.all_members);
    cluster.data_dir.clone_from(&args.data_dir);
    cluster.wal_dir.clone_from(&args.new_wal_dir);
    cluster.name.clone_from(&args.name);
    cluster.initial_advertise_peer_urls.clone_from(&args.initial_advertise_peer_urls);
    cluster.initial_cluster.clone_from(&args.initial_cluster);
    cluster.initial_cluster_token.clone_from(&args.initial_cluster_token);
    cluster.contents = restore::contents(&args.parts)?;
    (cluster.bump_revision, cluster.owner, cluster.dry_run) =
        (args.bump_revision, args.owner, args.dry_run);
    Ok(cluster)
}

/// A state that can be written.
struct Recovering<'r> {
    context: &'r Context,
    args: &'r args::Recover,
    found: &'r Found,
    recovery: &'r Recovery,
    warnings: Vec<Finding>,
}

impl Recovering<'_> {
    fn json<T>(&self, written: T) -> Json<'_, T> {
        let settle = &self.found.answer.settle;
        Json { written, recovery: self.recovery, warnings: &self.warnings, settle }
    }

    fn data_dirs(&self, cluster: &Cluster) -> Result<Answer> {
        let restored =
            self.found.data_dirs(cluster, &self.context.ui).inspect_err(restore::list_orphans)?;
        let end = format!(
            "{}{}{}{}",
            restore::unraised(restored.is_unraised_kubernetes),
            self.quota(&restored),
            self.others(&restored),
            restore::start(&restored.restored)
        );
        restore::answer(self.context, &restored, &self.json(&restored), &end)
    }

    fn nodes(&self, cluster: &Cluster, manifests: &[PathBuf]) -> Result<Answer> {
        let Self { context, args, found, .. } = *self;
        if args.manifest.is_none() && args.all_members.is_none() {
            let planned = found.plan_nodes(cluster, manifests, &context.ui)?;
            // Each node derives the token from the state that it finds, so different states cannot join.
            let flags = [
                ("--manifest", &nodes::manifest(&planned)),
                ("--initial-cluster", &planned.initial_cluster),
            ];
            let command = suggest::on_node(&flags);
            return Ok(Answer::sound(match context.global.format {
                Format::Json => {
                    output::json(&self.json(nodes::Planned { nodes: &planned, command: &command }))?
                }
                _ => nodes::planned(&planned, ("Recover from the same inputs", &command), ""),
            }));
        }
        let done =
            found.nodes(cluster, manifests, &context.ui).inspect_err(restore::list_orphans)?;
        let end = format!(
            "{}{}{}",
            self.quota(&done.restored),
            self.others(&done.restored),
            nodes::left_to_do(&done.nodes, "")
        );
        restore::answer(context, &done.restored, &self.json(&done), &end)
    }

    fn snapshot(&self, out: &Path, revision: Option<i64>) -> Result<Answer> {
        let Self { context, args, found, recovery, .. } = *self;
        let mut options = Options::default();
        options.reading = input::options(context, &args::Reading::default())?;
        options.reading.moment = revision.map(Moment::Revision);
        (options.packing, options.compact, options.dry_run) =
            (save::packing(&args.packing)?, args.parts.compact, args.dry_run);
        let saved =
            found.snapshot(out, &options, args.bump_revision.unwrap_or_default(), &context.ui)?;
        let steps = found.distribution_steps(out);
        let next = match (steps.is_empty(), args.bump_revision) {
            (false, _) => doctor::steps(&steps),
            (true, Some(1..)) => String::new(),
            (true, _) => wrapped(
                "",
                &format!(
                    "restore it with --bump-revision {} --mark-compacted",
                    recovery.bump_revision
                ),
            ),
        };
        save::answer(context, &saved, output::json(&self.json(&saved))?, &next)
    }

    fn quota(&self, restored: &Restored) -> String {
        let (size, quota) =
            (output::bytes(restored.db_bytes), output::bytes(self.recovery.quota_bytes));
        let assumed = if self.recovery.quota_assumed {
            ", assuming etcd's default of 2 GiB (--quota-backend-bytes)"
        } else {
            ""
        };
        wrapped("quota: ", &format!("{size} of {quota}{assumed}"))
    }

    /// Says how the other members get their data dirs, if they got none here.
    fn others(&self, restored: &Restored) -> String {
        if !self.found.distribution_steps(Path::new("")).is_empty() {
            return finding_line(
                "",
                "warning: k3s and RKE2 only restore a snapshot: use --output, which prints their steps",
            );
        }
        let is_here = |name: &str| restored.restored.iter().any(|one| one.name == name);
        let others: Vec<&str> = restored
            .members
            .iter()
            .map(|one| one.name.as_str())
            .filter(|name| !is_here(name))
            .collect();
        if others.is_empty() {
            return String::new();
        }
        let flag = if self.args.manifest.is_some() { "--manifest" } else { "--name" };
        let line = format!(
            "the cluster needs a majority: run this for {} too, with the same inputs and with {flag} for each",
            escape(&others.join(", "))
        );
        finding_line("", &format!("note: {line}"))
    }

    /// Describes the state: first in one line, and then each repair, loss and warning.
    fn report(&self, chosen: Option<i64>) -> String {
        let Recovery { revision, entries_applied, .. } = self.recovery;
        let revision = chosen.filter(|it| *it > 0).unwrap_or(*revision);
        let has = |code: Code| self.warnings.iter().any(|it| it.code == code);
        let origin = origin(self.recovery);
        let is_past = self.args.parts.at.moment().is_some() || self.args.parts.rev > Some(0);
        let parts = &self.args.parts;
        let is_part = !parts.keep_prefix.is_empty() || !parts.drop_prefix.is_empty();
        let (word, what) = match self.recovery.is_whole() {
            true if is_past => ("RECOVERED", "later writes are left out, as asked"),
            true if is_part => ("RECOVERED", "some keys are left out, as asked"),
            true if has(Code::Unaccounted) => {
                ("RECOVERED", "it has all that the inputs hold, apart from what the notes name")
            }
            true if self.found.answer.typed_verdict == Verdict::RecoverableWithLoss
                || has(Code::NoMajority) =>
            {
                ("RECOVERED", "it has all that the inputs hold, but later writes may be missing")
            }
            true if has(Code::RestoreUnknown)
                || has(Code::WriteNotInDb)
                || has(Code::StrayData) =>
            {
                ("RECOVERED", "no write is known to be left out, but see below")
            }
            true => ("RECOVERED", "nothing that an input holds is left out"),
            false if !self.recovery.holes.is_empty() => ("RECOVERED WITH HOLES", "see below"),
            false if self.recovery.left_out.is_empty() => ("RECOVERED WITH DOUBT", "see below"),
            false => ("RECOVERED WITH LOSS", "see below"),
        };
        let is_plan = !self.args.plan_from.is_empty() && self.args.all_members.is_none();
        let word =
            if self.args.dry_run || is_plan { format!("WOULD BE {word}") } else { word.to_owned() };
        let applied = counted(*entries_applied, "entry", "entries");
        let mut text = wrapped(
            &format!("{word}: "),
            &escape(&format!("revision {revision} from {origin}, {applied} applied; {what}")),
        );
        let coded = |finding: &Finding| output::coded(&finding.message, finding.code);
        if let Some(rebuilt) = self.found.rebuilt() {
            text += &wrapped("rebuilt: ", &escape(&rebuilt.to_string()));
        }
        text += &joined(self.recovery);
        for repair in &self.recovery.repairs {
            text += &wrapped("repaired: ", &escape(&output::cause(repair).message));
        }
        for finding in &self.recovery.unsettled {
            text += &wrapped("not settled: ", &coded(finding));
        }
        for loss in self.found.losses() {
            let (lead, words) =
                loss.message.split_at(loss.message.find(": ").map_or(0, |at| at + 2));
            text += &wrapped(lead, &escape(words));
        }
        if !self.recovery.is_whole() {
            text += &doctor::settle(&self.found.answer);
        }
        if let Some(Recovery { revision, keys: Some(keys), .. }) = &self.found.answer.salvage {
            let keys = counted(*keys, "key", "keys");
            text += &wrapped(
                "note: ",
                &format!(
                    "--salvage writes revision {revision} with {keys} instead, which has holes; doctor names them"
                ),
            );
        }
        for line in
            self.recovery.ledger.iter().filter(|it| crate::output::is_verbose() && !it.is_open())
        {
            text += &wrapped("accounted for: ", &escape(&line.in_words()));
        }
        for finding in &self.warnings {
            let cause = output::cause(finding);
            text += &finding_line("", &format!("{}: {}", finding.severity, coded(&cause)));
        }
        text
    }
}
