//! `save` and `convert`: write a snapshot.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use etcdsnap_engine::{
    archive::Recipients,
    datadir::Kind,
    finding::Code,
    internal::{metrics::Metrics, writing::sources},
    jobs::{
        Packing, convert,
        prune::{self, Pruned},
        save::{Options, Saved, is_shelf, save},
    },
    shelf::Suspect,
    time::Time,
};
use serde::Serialize;

use super::{
    Context, measured, node_files,
    shelf::warn_of_revision_drops,
    written::{
        DRY_RUN, Fact, Summary, describe_applied_wal_entries, describe_speed,
        render_omitted_v2_keys,
    },
};
use crate::{
    args::{self, Connection, Format, Reading},
    exit::{Answer, Exit, say},
    input,
    output::{self, Judgement, Table, Verdict, escape},
    passphrase,
    request::Request,
};

/// The results that go into the metrics. They are collected as the run proceeds, so that a later
/// failure does not lose them.
#[derive(Default)]
struct SaveStatistics {
    saved: Option<Saved>,
    /// The number of times that the revision goes backwards in the backup directory.
    revision_drops: Option<usize>,
    /// The number of backups that count towards no `--keep` flag.
    uncounted_backups: Option<usize>,
    backups_before_restore: Option<usize>,
}

/// One run of `save`.
struct SaveCommand<'c> {
    context: &'c Context,
    args: &'c args::Save,
    statistics: SaveStatistics,
    started: Instant,
}

/// The JSON answer of a run with a retention policy.
#[derive(Serialize)]
struct SavedAndPruned<'p, T> {
    #[serde(flatten)]
    saved: T,
    pruned: &'p Pruned,
}

/// Writes the snapshot, and then the metrics, even if saving has failed. Without an input path, the
/// snapshot comes from the server of `connection`.
pub fn run(
    context: &Context,
    args: &args::Save,
    connection: Option<&Connection>,
) -> Result<Answer> {
    let input_path = args.source(connection)?;
    let mut options = Options::default();
    options.reading = input::options(context, &args.reading)?;
    options.compact = args.compact;
    options.read_back = args.read_back;
    options.dry_run = args.dry_run;

    let source_paths = input_path.map(|path| sources(path, &options.reading)).unwrap_or_default();
    let metrics_path = if args.dry_run { None } else { args.metrics.as_ref() };
    let metrics = measured::prepare_metrics_file(
        context,
        metrics_path,
        &args.metrics_label,
        &source_paths,
        args.out(),
    )?;

    let mut command = SaveCommand {
        context,
        args,
        statistics: SaveStatistics::default(),
        started: Instant::now(),
    };
    let save_result = command.save_and_prune(connection, options.clone());

    let metrics_result = metrics
        .map_or(Ok(()), |metrics| command.statistics.write_metrics(metrics, save_result.is_ok()));

    let answer = save_result?;
    metrics_result?;
    Ok(answer)
}

impl SaveStatistics {
    fn record_pruning(&mut self, pruned: &Pruned) {
        self.revision_drops = Some(pruned.falls.len());
        self.uncounted_backups = Some(pruned.uncounted().count());
        self.backups_before_restore = Some(pruned.before_restore.unwrap_or_default().backups);
    }

    fn write_metrics(&self, mut metrics: Metrics, is_success: bool) -> Result<()> {
        metrics.folder(self.revision_drops, self.uncounted_backups);
        metrics.before_restore(self.backups_before_restore);
        Ok(metrics.finish_save(self.saved.as_ref(), is_success)?)
    }
}

impl SaveCommand<'_> {
    /// Saves a snapshot of the input or of a running member, and applies the retention policy.
    fn save_and_prune(
        &mut self,
        connection: Option<&Connection>,
        mut options: Options,
    ) -> Result<Answer> {
        let Self { context, args, .. } = *self;
        validate_retention_flags(args)?;

        options.packing = compression_and_encryption(&args.packing)?;
        options.node_files.clone_from(&args.node_files);
        let is_encrypted = options.packing.recipients.is_some();
        ensure!(
            args.node_files.is_none() || is_encrypted,
            "--node-files saves the cluster's private keys, so the backup must be encrypted: add --encrypt or --passphrase"
        );

        // The time at the prompt for a passphrase is not part of the save.
        self.started = Instant::now();

        if let Some(path) = args.source(connection)? {
            input::select_revision(
                context,
                path,
                &mut options.reading,
                (args.when.rev, args.when.at),
            )?;
            let saved = save(path, args.out(), &options, &context.ui)?;
            let wal_facts = Vec::from_iter(describe_applied_wal_entries(
                saved.state.entries_applied(),
                saved.committed,
            ));
            return self.prune_and_render(&options, &saved, &saved, wal_facts);
        }

        match connection {
            Some(_) if args.when.moment().is_some() => bail!(
                "a running member can only provide its latest data. Save a snapshot first, then run `save` on that file with --rev, --at or --before"
            ),
            #[cfg(feature = "live")]
            Some(connection) => {
                crate::live::save(context, args, connection, &options, |received, member_facts| {
                    self.prune_and_render(&options, &received.saved, received, member_facts)
                })
            }
            _ => bail!(
                "specify an input and an output: `etcdsnap save PATH OUT`, or `etcdsnap save --endpoints URL OUT` for a running member"
            ),
        }
    }

    /// Prunes the backup directory, and formats the answer. Nothing is pruned if the new backup
    /// comes from an unhealthy member, or lacks the node files that were requested.
    fn prune_and_render(
        &mut self,
        options: &Options,
        saved: &Saved,
        json_body: impl Serialize,
        source_facts: Vec<Fact<'_>>,
    ) -> Result<Answer> {
        let context = self.context;
        self.statistics.saved = Some(saved.clone());
        let mut summary = summarize_snapshot(saved);
        summary.facts.extend(source_facts);
        summary.elapsed = (!saved.output.dry_run).then(|| self.started.elapsed());

        if let Some(member_problem) = saved.suspect {
            let answer = render_answer(context, saved, output::json(&json_body)?, summary)?;
            let exit = report_suspect_backup(saved, member_problem);
            return Ok(Answer { exit, ..answer });
        }

        // An error skips the usual warnings, but this one must not get lost.
        node_files::require_certificate_bundle_saved(saved)
            .inspect_err(|_| context.warn_if_backup_kept(&saved.output))?;

        let json = match self.apply_retention_policy(options, saved)? {
            Some(pruned) => {
                summary.details = render_removed_backups(&pruned)
                    + &render_backups_before_restore(self.args, saved, &pruned);
                output::json(&SavedAndPruned { saved: json_body, pruned: &pruned })?
            }
            None => output::json(&json_body)?,
        };
        render_answer(context, saved, json, summary)
    }

    /// Removes the backups next to `saved` that no `--keep` flag retains. Returns `None` if there
    /// is no such flag.
    fn apply_retention_policy(
        &mut self,
        save_options: &Options,
        saved: &Saved,
    ) -> Result<Option<Pruned>> {
        let mut options = prune::Options::default();
        options.reading.unpacking = save_options.reading.unpacking.clone();
        options.reading.access = save_options.reading.access;
        options.policy = self.args.keep.policy();

        if options.policy.is_empty() {
            self.check_revision_drops(saved, &options);
            return Ok(None);
        }

        let path = saved.output.path.display();
        let pruned = prune::prune_beside(saved, &options, &self.context.ui).with_context(|| {
            format!("{path} was saved, but its backup directory was not pruned")
        })?;
        self.statistics.record_pruning(&pruned);

        print_pruning_warnings(self.context, saved, &pruned);
        Ok(Some(pruned))
    }

    /// Warns if the revision goes backwards between backups in the directory of `new_backup`.
    fn check_revision_drops(&mut self, new_backup: &Saved, options: &prune::Options) {
        let saves_into_backup_dir = is_shelf(self.args.out());
        // Errors are ignored, because a job that does not prune may not be allowed to list files.
        if saves_into_backup_dir
            && let Ok(drops) = prune::falls_beside(new_backup, &options.reading)
        {
            warn_of_revision_drops(&drops);
            self.statistics.revision_drops = Some(drops.len());
        }
    }
}

fn validate_retention_flags(args: &args::Save) -> Result<()> {
    if *args.keep == args::Keep::default() {
        return Ok(());
    }

    let saves_into_directory = is_shelf(args.out());
    ensure!(
        saves_into_directory,
        "the --keep flags require a directory to prune; end the output path with a slash, as in /backups/"
    );
    ensure!(
        !args.keep.policy().is_empty(),
        "no retention rule would keep any backups; set at least one --keep flag to a value greater than 0"
    );
    Ok(())
}

/// Reports that the backup comes from an unhealthy member, and returns the exit code.
fn report_suspect_backup(saved: &Saved, member_problem: Suspect) -> Exit {
    say(&escape(&format!(
        "error: {} is {}, so it does not count as a backup and nothing was pruned. Back up a healthy member and run `etcdsnap doctor` on the affected member",
        saved.output.path.display(),
        member_problem.as_str()
    )));

    // The packaged systemd unit only retries after `Exit::Failure`. That helps with a passing
    // problem, such as an election, but not with damage.
    if member_problem.is_damage() { Exit::Damage } else { Exit::Failure }
}

/// Warns about revision drops, about backups that no `--keep` flag counts, and about a new backup
/// that another run has already replaced.
fn print_pruning_warnings(context: &Context, saved: &Saved, pruned: &Pruned) {
    warn_of_revision_drops(&pruned.falls);

    for decision in pruned.uncounted() {
        let path = decision.backup.path.display();
        let reasons = decision.reasons.join(", ");
        say(&escape(&format!(
            "warning: {path} is kept, but does not count towards any --keep flag: {reasons}"
        )));
    }

    let is_new_backup_listed =
        pruned.backups.iter().any(|decision| decision.backup.path == saved.output.path);
    if !is_new_backup_listed {
        context
            .warn("note: another `save` run has already replaced the backup that was just saved");
    }
}

fn render_removed_backups(pruned: &Pruned) -> String {
    let verb = if pruned.dry_run { "would remove" } else { "removed" };
    let removals = pruned.backups.iter().filter(|decision| decision.removed);
    let removed_paths = removals.map(|decision| &decision.backup.path).chain(&pruned.also_removed);

    let mut text = String::new();
    for path in removed_paths {
        text += &format!("{verb}: {}\n", escape(&path.display().to_string()));
    }

    let kept_count = pruned.backups.iter().filter(|decision| !decision.removed).count();
    text + &format!("backups kept: {kept_count}\n")
}

/// Counts the backups from before a restore, and prints the command that prunes them.
fn render_backups_before_restore(args: &args::Save, saved: &Saved, pruned: &Pruned) -> String {
    const KEEP_FLAGS: [&str; 7] = [
        "--keep-last",
        "--keep-hourly",
        "--keep-daily",
        "--keep-weekly",
        "--keep-monthly",
        "--keep-yearly",
        "--keep-within",
    ];

    let Some(before) = pruned.before_restore else { return String::new() };
    let mut text =
        format!("backups from before a restore, which are kept too: {}\n", before.backups);
    if before.prunable > 0 {
        let mut prune = Request::new("prune", [&args.out().to_owned()])
            .with_switch("--across-restores", true)
            .keeping(&Request::of_process(), &KEEP_FLAGS);
        prune.flags.retain(|flag| !Connection::has_flag(&flag.name));
        let is_encrypted = saved.packed.is_some_and(|packed| packed.kind == Kind::Encrypted);
        if is_encrypted && !prune.has("--identity") && !args.packing.passphrase {
            prune = prune.with("--identity", "KEY-FILE");
        }
        text += "If the earlier cluster no longer runs, you can prune its backups with:\n";
        text += &output::command_line("  ", &prune.to_string());
    }
    text
}

/// Runs `convert`, which writes the same snapshot with another compression or encryption.
pub fn convert(context: &Context, args: &args::Convert) -> Result<Answer> {
    let mut options = convert::Options::default();
    options.reading = input::options(context, &Reading::default())?;
    options.packing = compression_and_encryption(&args.packing)?;
    options.dry_run = args.dry_run;

    let saved = convert::convert(&args.path, &args.out, &options, &context.ui)?;
    node_files::require_certificate_bundle_saved(&saved)
        .inspect_err(|_| context.warn_if_backup_kept(&saved.output))?;
    render_answer(context, &saved, output::json(&saved)?, summarize_snapshot(&saved))
}

/// Converts the flags for compression and encryption. With `--passphrase`, this may prompt the
/// user.
pub(super) fn compression_and_encryption(args: &args::Packing) -> Result<Packing> {
    let mut options = Packing::default();
    options.level = args.compress.map(Option::unwrap_or_default);
    options.created = args.created.map(|seconds| Time::from_seconds(seconds.into()));
    options.recipients = if args.passphrase {
        Some(Recipients::passphrase(passphrase::for_new_file()?))
    } else if args.encrypt.is_empty() {
        None
    } else {
        Some(Recipients::parse(&args.encrypt)?)
    };
    Ok(options)
}

/// Prints the warnings about a saved snapshot, and formats the answer. The answer is empty if the
/// snapshot itself went to stdout.
pub(super) fn render_answer(
    context: &Context,
    saved: &Saved,
    json: String,
    summary: Summary<'_>,
) -> Result<Answer> {
    print_save_warnings(context, saved);
    if saved.output.to_standard_output {
        return Ok(Answer::success(String::new()));
    }

    let path = escape(&saved.output.path.display().to_string());
    let sha256 = saved.digest.map(|digest| digest.to_string()).unwrap_or_default();
    let text = match context.global.format {
        Format::Simple => return Ok(Answer::judging(judge(saved, summary), Exit::Success)),
        Format::Table => {
            let mut table = Table::new(&["PATH", "SIZE", "SHA256"]);
            table.row(vec![path, output::size(saved.bytes), sha256]);
            table.render()
        }
        Format::Fields => {
            let size = saved.bytes.to_string();
            output::fields(&[("Path", path), ("Size", size), ("SHA256", sha256)])
        }
        Format::Json => json,
    };
    Ok(Answer::success(text))
}

fn print_save_warnings(context: &Context, saved: &Saved) {
    // This note is the same for every backup of a cluster, so a nightly job would repeat it
    // forever.
    let mut findings = saved.findings.clone();
    findings.retain(|finding| finding.code != Code::KeyNotKept || output::is_verbose());
    context.print_input_warnings(&findings, &saved.state);

    let answer_mentions_v2_keys =
        context.global.format == Format::Simple && !saved.output.to_standard_output;
    if !answer_mentions_v2_keys {
        render_omitted_v2_keys(&saved.v2).lines().for_each(|line| context.warn(line));
    }

    context.warn_if_file_replaced(&saved.output);
}

/// Returns the verdict, which is the line that etcdctl prints, and the first facts.
fn summarize_snapshot(saved: &Saved) -> Summary<'static> {
    let path = escape(&saved.output.path.display().to_string());
    let verb = if saved.output.dry_run { "would be saved" } else { "saved" };
    let caveat = output::caveat(&saved.state);
    Summary {
        verdict: Verdict {
            line: format!("Snapshot {verb} at {path}{caveat}\n"),
            ..Verdict::default()
        },
        facts: vec![("revision", saved.revision.to_string()), ("keys", saved.keys.to_string())],
        ..Summary::default()
    }
}

/// Builds the answer in the default format, by adding the details of the file to `summary`.
fn judge(saved: &Saved, mut summary: Summary<'_>) -> Judgement {
    summary.facts.extend(describe_snapshot_file(saved, summary.elapsed));

    let mut details = output::fact_lines(&summary.facts);
    details += &node_files::render_certificate_bundle(saved);
    details += &summary.details;
    details += &render_omitted_v2_keys(&saved.v2);

    let mut next = summary.next_steps;
    if saved.output.dry_run {
        details += &output::render_planned_files(&saved.planned);
        next += DRY_RUN;
    }
    Judgement { verdict: summary.verdict, causes: String::new(), details, next }
}

/// Returns the facts about the written file: its size, its format and its checksums.
fn describe_snapshot_file(saved: &Saved, elapsed: Option<Duration>) -> Vec<Fact<'static>> {
    let mut facts =
        vec![("size", format!("{} ({} bytes)", output::size(saved.bytes), saved.bytes))];
    if let Some(compression) = saved.packed {
        let kind = compression.kind.as_str();
        let level = compression.level;
        let original_size = output::size(compression.snapshot_bytes);
        facts.push(("format", format!("{kind}, zstd level {level}, from {original_size}")));
    }

    // The rate is that of the uncompressed snapshot, whose size ends the last line so far.
    let snapshot_bytes = saved.packed.map_or(saved.bytes, |packed| packed.snapshot_bytes);
    if let Some((_, size)) = facts.last_mut() {
        *size += &describe_speed(snapshot_bytes, elapsed);
    }

    // Next to the checksum of the whole file, etcd's embedded one could be mistaken for it.
    let has_file_checksum = saved.file_digest.is_some();
    if let Some(embedded_checksum) = saved.digest
        && (output::is_verbose() || !has_file_checksum)
    {
        facts.push(("checksum", embedded_checksum.to_string()));
    }
    if let Some(file_checksum) = saved.file_digest {
        facts.push(("sha256sum", file_checksum.to_string()));
    }
    facts
}
