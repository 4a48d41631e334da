//! `recover`: writes the best state of all inputs, and says what it repaired and what it left out.
//!
//! A *joined* state is one that was assembled from the intact parts of several inputs. A *hole* is
//! data that none of the inputs has intact.

use std::path::{Path, PathBuf};

use anyhow::Result;
use etcdsnap_engine::{
    diagnose::Verdict,
    finding::{Code, Finding, Severity, counted},
    jobs::{
        at::At,
        doctor::{self as diagnosis, Recovery},
        recover::{Cluster, Found, find},
        restore::Restored,
        save::Options,
    },
    member::{Committed, Moment},
    time::Time,
};
use serde::Serialize;

use super::{
    Context,
    doctor::{self, CliWords},
    restore::{self, nodes},
    save,
    written::{Fact, Summary, describe_applied_wal_entries},
};
use crate::{
    args::{self, Format},
    exit::{Answer, Exit, say},
    input,
    output::{self, Judgement, Tone, escape, finding_line, wrapped},
    suggest,
};

/// The JSON of `restore` or `save`, with the state that was written.
#[derive(Serialize)]
struct Json<'j, T> {
    #[serde(flatten)]
    written: T,
    recovery: &'j Recovery,
    /// The findings about the inputs that the user should know.
    #[serde(serialize_with = "etcdsnap_engine::finding::alone")]
    warnings: &'j [Finding],
    /// The steps that resolve a possible data loss.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    settle: &'j [diagnosis::Step],
}

/// Recovers the best state, and writes it as a snapshot or as data dirs. The exit code is 1 if it
/// lacks something that an input holds, or if no state can be recovered.
pub fn run(context: &Context, args: &args::Recover) -> Result<Answer> {
    let mut options = options(context, args)?;
    let manifests: Vec<PathBuf> = args.manifest.iter().chain(&args.plan_from).cloned().collect();
    let mut cluster = cluster_from_args(args)?;
    if !manifests.is_empty() {
        let described = cluster.describe(&manifests)?;
        cluster.owner =
            cluster.owner.or_else(|| nodes::owner_from_systemd_units(context, &described));
        let quota = described.nodes.iter().filter_map(|node| node.quota_bytes).min();
        options.quota_bytes = options.quota_bytes.or(quota);
    }

    let paths = &args.evidence.paths;
    options.find_logs(paths, &manifests);
    let mut found = find(paths, &options, &context.ui, &CliWords(context))?;
    if let Some(out) = &args.output {
        found.exceed_earlier_restores(out, &context.ui);
    }
    let Some(recovery) = &found.answer.recovery else {
        say(&format!("error: nothing was written: {}", escape(&found.answer.summary)));
        let mut diagnosis = found.answer.clone();
        if manifests.is_empty() {
            doctor::use_steps_for_copies(&mut diagnosis, context);
        }
        return doctor::render(context.global.format, &diagnosis, Exit::Damage, None);
    };

    let mut warnings = found.warnings(output::is_verbose());
    if let Some((chosen, time)) = revision_at_time(context, args, &found)? {
        cluster.contents.revision = Some(chosen.revision);
        warnings.extend(
            chosen.findings(time).into_iter().filter(|_| context.global.format == Format::Json),
        );
    }
    let revision = cluster.contents.revision.filter(|it| *it > 0).unwrap_or(recovery.revision);

    let recover_command =
        RecoverCommand { context, args, found: &found, recovery, revision, warnings };
    let mut answer = match &args.output {
        Some(out) => recover_command.write_snapshot(out, cluster.contents.revision)?,
        None if manifests.is_empty() => recover_command.write_data_dirs(&cluster)?,
        None => recover_command.write_for_nodes(&cluster, &manifests)?,
    };
    if context.global.format != Format::Simple || args.output.as_deref() == Some(Path::new("-")) {
        recover_command.report_on_stderr();
    }
    answer.exit = recovery.integrity.into();
    Ok(answer)
}

/// Converts the arguments that describe the inputs to the options of the diagnosis.
pub(super) fn options(context: &Context, args: &args::Recover) -> Result<diagnosis::Options> {
    context.judge_logs_itself();
    let mut options = doctor::options(context, &args.evidence)?;
    options.only_data_dirs = args.output.is_none();
    options.salvage = args.salvage;
    options.reading.moment =
        args::When { rev: args.parts.rev.unwrap_or_default(), at: args.parts.at }.moment();
    input::say_assumed_zone(context, args.parts.at);
    Ok(options)
}

/// Finds and reports the revision that `--at` or `--before` selects, and returns it with that time.
/// Returns `None` if neither flag is given, or if the state already ends at that time.
pub(super) fn revision_at_time(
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
    input::say_chosen_revision(context, at, Some(chosen), input::LEFT_OUT);
    Ok(Some((chosen, time)))
}

/// Names the inputs that a state is made of.
pub(super) fn origin(recovery: &Recovery) -> String {
    let base = if recovery.is_joined() { "the intact parts of the inputs" } else { &recovery.base };
    match recovery.logs.as_slice() {
        [] => base.to_owned(),
        logs => format!("{base} with the WAL of {}", logs.join(" and ")),
    }
}

/// Describes what a joined state took from each input, and its holes.
fn join_details(recovery: &Recovery) -> Vec<Detail> {
    let mut lines = Vec::new();
    for taken in &recovery.taken {
        let counts =
            [(taken.records, "record", "records"), (taken.entries, "WAL entry", "WAL entries")];
        let counts = counts
            .into_iter()
            .filter(|(count, ..)| *count > 0)
            .map(|(count, singular, plural)| counted(count, singular, plural));
        let parts =
            Vec::from_iter(counts.chain(taken.others.iter().map(|name| format!("the {name}"))));
        let text = escape(&format!("from {}: {}", taken.path, parts.join(", ")));
        lines.push(Detail::Labelled("taken", text));
    }

    if recovery.records_from_logs > 0 {
        let records = counted(recovery.records_from_logs, "record", "records");
        let text = format!("from the WALs: {records} missing or damaged in every db");
        lines.push(Detail::Labelled("taken", text));
    }

    let holes = recovery.holes.iter();
    lines.extend(holes.map(|hole| {
        Detail::Labelled(
            "hole",
            output::with_hints_and_code(&output::plain_message(hole), hole.code),
        )
    }));
    lines
}

/// A line about a repair, a loss or a warning.
enum Detail {
    /// A label, such as `repaired`, and its text.
    Labelled(&'static str, String),
    /// The whole line of a finding.
    Finding(String),
}

impl Detail {
    fn for_stdout(&self) -> String {
        match self {
            Self::Labelled(label, text) => wrapped(&format!("{label}: "), text),
            Self::Finding(line) => finding_line(line),
        }
    }

    fn for_stderr(&self) -> String {
        match self {
            Self::Labelled(label, text) => format!("{label}: {text}"),
            Self::Finding(line) => line.clone(),
        }
    }
}

/// Converts the arguments that describe the new cluster and its data dirs.
fn cluster_from_args(args: &args::Recover) -> Result<Cluster> {
    let mut cluster = Cluster::default();
    cluster.root.clone_from(&args.all_members);
    cluster.data_dir.clone_from(&args.data_dir);
    cluster.wal_dir.clone_from(&args.new_wal_dir);
    cluster.name.clone_from(&args.name);
    cluster.initial_advertise_peer_urls.clone_from(&args.initial_advertise_peer_urls);
    cluster.initial_cluster.clone_from(&args.initial_cluster);
    cluster.initial_cluster_token.clone_from(&args.initial_cluster_token);
    cluster.contents = restore::contents_from_args(&args.parts)?;
    (cluster.bump_revision, cluster.owner, cluster.dry_run) =
        (args.bump_revision, args.owner, args.dry_run);
    Ok(cluster)
}

/// One run of `recover`, after the state to write has been found.
struct RecoverCommand<'r> {
    context: &'r Context,
    args: &'r args::Recover,
    found: &'r Found,
    recovery: &'r Recovery,
    /// The revision that is written, before any bump.
    revision: i64,
    warnings: Vec<Finding>,
}

impl RecoverCommand<'_> {
    fn json<T>(&self, written: T) -> Json<'_, T> {
        let settle = &self.found.answer.settle;
        Json { written, recovery: self.recovery, warnings: &self.warnings, settle }
    }

    /// Writes the state as data dirs, and returns the commands that start their members.
    fn write_data_dirs(&self, cluster: &Cluster) -> Result<Answer> {
        let restored = self
            .found
            .data_dirs(cluster, &self.context.ui)
            .inspect_err(restore::print_orphaned_keys)?;
        let start = restore::render_start_commands(&restored.restored, restored.dry_run);
        let next = self.other_members_note(&restored) + &start;
        let summary = self.summary_of_data_dirs(&restored, next);
        restore::render_answer(self.context, &restored, &self.json(&restored), summary)
    }

    /// Writes data dirs for the nodes that `manifests` describe. With `--plan-from` but without
    /// `--all-members`, it writes nothing, and returns the command to run on each node.
    fn write_for_nodes(&self, cluster: &Cluster, manifests: &[PathBuf]) -> Result<Answer> {
        let Self { context, args, found, .. } = *self;
        if args.manifest.is_none() && args.all_members.is_none() {
            let planned = found.plan_nodes(cluster, manifests, &context.ui)?;
            // Each node derives the token from the state that it finds, so different states cannot
            // join.
            let flags = [
                ("--manifest", &nodes::manifest_path_on_node(&planned)),
                ("--initial-cluster", &planned.initial_cluster),
            ];
            let command = suggest::with_node_flags(&flags);
            let plan = nodes::PerNodePlan { nodes: &planned, command: &command };
            let steps = plan.render("Recover from the same inputs");
            return Ok(match context.global.format {
                Format::Json => Answer::success(output::json(&self.json(plan))?),
                Format::Simple => {
                    let facts = self.facts(self.revision, Committed::default());
                    let judgement = Judgement {
                        verdict: self.verdict_about("the data"),
                        causes: String::new(),
                        details: output::fact_lines(&facts) + &self.details(),
                        next: steps,
                    };
                    Answer::judging(judgement, Exit::Success)
                }
                _ => Answer::success(steps),
            });
        }

        let written = found
            .nodes(cluster, manifests, &context.ui)
            .inspect_err(restore::print_orphaned_keys)?;
        let next =
            self.other_members_note(&written.restored) + &nodes::render_remaining_steps(&written);
        let summary = self.summary_of_data_dirs(&written.restored, next);
        restore::render_answer(context, &written.restored, &self.json(&written), summary)
    }

    /// Writes the state as a snapshot file, for `--output`. `revision` selects an earlier state.
    fn write_snapshot(&self, out: &Path, revision: Option<i64>) -> Result<Answer> {
        let Self { context, args, found, recovery, .. } = *self;
        let mut options = Options::default();
        options.reading = input::options(context, &args::Reading::default())?;
        options.reading.moment = revision.map(Moment::Revision);
        (options.packing, options.compact, options.dry_run) =
            (save::compression_and_encryption(&args.packing)?, args.parts.compact, args.dry_run);
        let saved =
            found.snapshot(out, &options, args.bump_revision.unwrap_or_default(), &context.ui)?;

        // k3s and RKE2 restore a snapshot with their own commands.
        let steps = found.distribution_steps(out);
        let next = match (steps.is_empty(), args.bump_revision) {
            (false, _) => doctor::steps(&steps),
            (true, Some(1..)) => String::new(),
            (true, _) => wrapped(
                "",
                &format!(
                    "Restore this snapshot with --bump-revision {} --mark-compacted",
                    recovery.bump_revision
                ),
            ),
        };
        let mut summary = self.summary((saved.keys, saved.revision), saved.committed, next);
        summary.facts.push(("snapshot", escape(&out.display().to_string())));
        save::render_answer(context, &saved, output::json(&self.json(&saved))?, summary)
    }

    /// Describes the recovered data, which was written with these `keys` and this `revision`.
    fn summary(
        &self,
        (keys, revision): (u64, i64),
        committed: Committed,
        next: String,
    ) -> Summary<'static> {
        let verdict = self.verdict_about(&counted(keys, "key", "keys"));
        Summary {
            verdict,
            facts: self.facts(revision, committed),
            details: self.details(),
            next_steps: next,
            elapsed: None,
        }
    }

    fn summary_of_data_dirs(&self, restored: &Restored, next: String) -> Summary<'static> {
        let mut summary =
            self.summary((restored.keys, restored.revision), restored.committed, next);
        summary.facts.extend(self.quota(restored));
        summary
    }

    /// Returns the origin of the state, its revision, and the number of WAL entries that were
    /// applied.
    fn facts(&self, written_revision: i64, committed: Committed) -> Vec<Fact<'static>> {
        let revision = match written_revision > self.revision {
            true => format!("{}, bumped to {written_revision}", self.revision),
            false => written_revision.to_string(),
        };
        let mut facts = vec![("from", escape(&origin(self.recovery))), ("revision", revision)];
        facts.extend(describe_applied_wal_entries(Some(self.recovery.entries_applied), committed));
        facts
    }

    /// Compares the size of the db with its quota. Without `--verbose`, this is left out unless the
    /// db takes more than half of the quota.
    fn quota(&self, restored: &Restored) -> Option<Fact<'static>> {
        let Recovery { quota_bytes, quota_assumed, .. } = *self.recovery;
        let (size, quota) = (output::size(restored.db_bytes), output::size(quota_bytes));
        let assumed = match quota_assumed {
            true => ", assuming etcd's default of 2 GiB (--quota-backend-bytes)",
            false => "",
        };
        (output::is_verbose() || restored.db_bytes > quota_bytes / 2)
            .then(|| ("quota", format!("{size} of {quota} used{assumed}")))
    }

    /// Says how the members that got no data dir from this run get theirs. For k3s and RKE2, it
    /// warns instead that they cannot use data dirs.
    fn other_members_note(&self, restored: &Restored) -> String {
        if !self.found.distribution_steps(Path::new("")).is_empty() {
            return finding_line(
                "warning: k3s and RKE2 can only restore a snapshot; use --output to write a snapshot and print restore instructions",
            );
        }

        let is_written = |name: &str| restored.restored.iter().any(|member| member.name == name);
        let others: Vec<&str> = restored
            .members
            .iter()
            .map(|member| member.name.as_str())
            .filter(|name| !is_written(name))
            .collect();
        if others.is_empty() {
            return String::new();
        }

        let flag = if self.args.manifest.is_some() { "--manifest" } else { "--name" };
        let line = format!(
            "so that the cluster can reach quorum, also run this command for {}. Use the same inputs, but change {flag} for each member",
            escape(&others.join(", "))
        );
        finding_line(&format!("note: {line}"))
    }

    /// Returns the title of the verdict, and the words that follow the number of keys.
    fn verdict(&self) -> (String, &'static str) {
        let has_warning = |code: Code| self.warnings.iter().any(|it| it.code == code);
        let parts = &self.args.parts;
        let is_earlier_state = parts.at.moment().is_some() || parts.rev > Some(0);
        let has_key_filter = !parts.keep_prefix.is_empty() || !parts.drop_prefix.is_empty();

        let (title, qualifier) = match self.recovery.is_whole() {
            true if is_earlier_state => ("RECOVERED", "without the later writes, as requested"),
            true if has_key_filter => ("RECOVERED", "without the keys that you excluded"),
            true if has_warning(Code::Unaccounted) => {
                ("RECOVERED", "with every write found in these files, except as noted below")
            }
            true if self.found.answer.verdict == Verdict::RecoverableWithLoss
                || has_warning(Code::NoMajority) =>
            {
                (
                    "RECOVERED",
                    "with every write found in these files, but later writes may be missing",
                )
            }
            true if has_warning(Code::RestoreUnknown)
                || has_warning(Code::WriteNotInDb)
                || has_warning(Code::StrayData) =>
            {
                (
                    "RECOVERED",
                    "and no writes are known to be missing, but review the findings below",
                )
            }
            true => ("RECOVERED", "with every write found in these files"),
            false if self.recovery.is_complete_and_intact() => {
                match self.recovery.omissions.iter().any(|it| it.code == Code::V2Data) {
                    true => ("RECOVERED WITH LOSS", "but the data of the v2 API is left out"),
                    false
                        if self.recovery.omissions.iter().all(|it| it.code == Code::NoMajority) =>
                    {
                        (
                            "RECOVERED WITH POSSIBLE DATA LOSS",
                            "but other members may have later writes",
                        )
                    }
                    false => {
                        ("RECOVERED WITH POSSIBLE DATA LOSS", "but writes may be missing or wrong")
                    }
                }
            }
            false if !self.recovery.holes.is_empty() => {
                ("RECOVERED WITH HOLES", "but some data is missing or damaged in every input file")
            }
            false if self.recovery.left_out.is_empty() => {
                ("RECOVERED WITH POSSIBLE DATA LOSS", "but some data is unverified")
            }
            false => {
                ("RECOVERED WITH LOSS", "but some of the input data is left out of the result")
            }
        };

        let is_plan = !self.args.plan_from.is_empty() && self.args.all_members.is_none();
        let would = if self.args.dry_run || is_plan { "WOULD BE " } else { "" };
        (format!("{would}{title}"), qualifier)
    }

    fn verdict_about(&self, subject: &str) -> output::Verdict {
        let (title, qualifier) = self.verdict();
        let tone = if self.recovery.is_whole() { Tone::Good } else { Tone::Bad };
        output::Verdict::new(&title, tone, &format!("{subject}, {qualifier}"))
    }

    /// Lists each repair, loss and warning.
    fn findings(&self) -> Vec<Detail> {
        let Self { found, recovery, .. } = *self;
        let message_with_code = |finding: &Finding| {
            output::with_hints_and_code(&output::plain_message(finding), finding.code)
        };
        let mut lines = Vec::from_iter(
            found.rebuilt().map(|it| Detail::Labelled("rebuilt", escape(&it.to_string()))),
        );
        lines.extend(join_details(recovery));
        for repair in &recovery.repairs {
            lines.push(Detail::Labelled(
                "repaired",
                escape(&output::plain_message(&repair.without_loss())),
            ));
        }
        lines.extend(
            recovery
                .unsettled
                .iter()
                .map(|it| Detail::Labelled("unresolved", message_with_code(it))),
        );

        let omissions = recovery.omissions.iter();
        lines.extend(
            omissions
                .map(|it| Detail::Finding(format!("{}: {}", it.severity, message_with_code(it)))),
        );
        if !self.shows_choice_table() {
            let losses = output::merged_findings(found.losses());
            lines.extend(
                losses.iter().map(|it| Detail::Finding(escape(&output::plain_message(it)))),
            );
        }
        if let Some(Recovery { revision, keys: Some(keys), .. }) = &found.answer.salvage
            && !self.shows_choice_table()
        {
            let keys = counted(*keys, "key", "keys");
            lines.push(Detail::Labelled("note", format!(
                "with --salvage, this command would write {keys} at revision {revision} instead, but the data would be incomplete; run `etcdsnap doctor` to see what is missing"
            )));
        }
        for line in
            recovery.ledger.iter().filter(|it| output::is_verbose() && !it.is_possible_loss())
        {
            lines.push(Detail::Labelled("per-file summary", escape(&line.in_words())));
        }

        // Skip the warnings that are already listed as omissions, or that the table shows.
        let is_omission = |code: Code| recovery.omissions.iter().any(|it| it.code == code);
        let warnings = self.warnings.iter().filter(|it| {
            let is_in_choice_table = self.shows_choice_table() && doctor::is_in_choice(it);
            !is_omission(it.code) && !is_in_choice_table
        });
        let (damage, others): (Vec<_>, Vec<_>) =
            warnings.map(Finding::without_loss).partition(|it| it.severity == Severity::Damage);
        let (main_damage, more_damage) = output::main_findings(&damage);
        let line =
            |it: &Finding| Detail::Finding(format!("{}: {}", it.severity, message_with_code(it)));
        lines.extend(main_damage.into_iter().map(line));
        lines.extend(more_damage.map(Detail::Finding));
        lines.extend(output::merged_findings(&others).iter().map(line));
        lines
    }

    /// Returns whether the answer has the table that compares the written data with a salvage.
    fn shows_choice_table(&self) -> bool {
        let is_for_people = self.context.global.format == Format::Simple
            && self.args.output.as_deref() != Some(Path::new("-"));
        is_for_people && self.found.answer.salvage.is_some()
    }

    /// Formats the steps that resolve a possible data loss.
    fn resolution_steps(&self) -> String {
        if self.recovery.is_complete_and_intact() {
            String::new()
        } else {
            doctor::settle(&self.found.answer)
        }
    }

    /// Formats the findings, the comparison with a salvage, and the steps that resolve a possible
    /// loss.
    fn details(&self) -> String {
        let mut text = String::from_iter(self.findings().iter().map(Detail::for_stdout));
        if let Some(salvage) = &self.found.answer.salvage {
            text += &doctor::choice_table(self.recovery, salvage);
            text += &wrapped(
                "",
                "This command writes A. If newer data matters more than consistency, run it with --salvage to write B.",
            );
        }
        text + &self.resolution_steps()
    }

    /// Prints the verdict of an incomplete recovery and the findings on stderr. This is for the
    /// cases in which stdout holds the snapshot or another format than the default.
    fn report_on_stderr(&self) {
        if !self.recovery.is_whole() {
            let ((title, qualifier), origin) = (self.verdict(), origin(self.recovery));
            self.context
                .warn(&format!("{title}: revision {} from {origin}, {qualifier}", self.revision));
        }
        self.findings().iter().for_each(|detail| self.context.warn(&detail.for_stderr()));
        self.resolution_steps().lines().for_each(|line| self.context.warn(line));
    }
}
