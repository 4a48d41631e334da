//! Tells the user what was restored.

use std::time::{Duration, Instant};

use anyhow::Result;
use etcdsnap_engine::{
    Cause, Error,
    finding::{Code, Finding, Severity, counted},
    internal::shell,
    jobs::restore::{DataDir, Restored},
    mvcc::Orphan,
    restore::Error as RestoreError,
    staging::Owner,
};
use serde::Serialize;

use super::super::written::{
    DRY_RUN, Fact, Summary, describe_applied_wal_entries, describe_speed, render_omitted_v2_keys,
};
use crate::{
    args::Format,
    context::Context,
    exit::{Answer, Exit, say, say_unwrapped},
    output::{self, Judgement, Table, Tone, Verdict, command_line, escape, finding_line, wrapped},
};

/// Formats the result of a restore in the requested format. `-w json` prints `json_body`, and the
/// default format prints `summary`.
pub fn render_answer(
    context: &Context,
    restored: &Restored,
    json_body: &impl Serialize,
    summary: Summary<'_>,
) -> Result<Answer> {
    context.print_wal_replay_notes(&restored.state);
    if context.global.format != Format::Simple {
        print_warnings_to_stderr(context, restored);
    }

    let exit = Exit::from(restored.state.integrity());
    let fields_per_member = restored.restored.iter().map(|member| member_fields(restored, member));
    let text = match context.global.format {
        Format::Json => output::json(json_body)?,
        Format::Fields => fields_per_member.map(|fields| output::fields(&fields)).collect(),
        Format::Table => Table::of_fields(fields_per_member.flatten()).render(),
        Format::Simple => return Ok(Answer::judging(judge(restored, summary), exit)),
    };
    Ok(Answer::new(text, exit))
}

/// Prints the warnings that the default format includes in the answer itself.
fn print_warnings_to_stderr(context: &Context, restored: &Restored) {
    render_omitted_v2_keys(&restored.v2).lines().for_each(|line| context.warn(line));
    unreported_findings(restored).for_each(|finding| context.warn(&output::finding(finding)));
    render_old_members_hint(restored).lines().for_each(|line| context.warn(line));
}

/// Returns the verdict of a restore that began at `started`, and the first facts about it.
pub fn summarize_restore(
    restored: &Restored,
    started: Instant,
    next_steps: String,
) -> Summary<'static> {
    let title = if restored.dry_run { "WOULD BE RESTORED" } else { "RESTORED" };
    let destination = match restored.restored.len() {
        1 => "a new data dir".to_owned(),
        count => format!("{count} new data dirs"),
    };
    let keys = counted(restored.keys, "key", "keys");
    let verdict = if restored.is_suspect {
        let detail = format!("{keys} into {destination}, but read the warnings before you use it");
        Verdict::new(title, Tone::Uneasy, &detail)
    } else {
        Verdict::new(title, Tone::Good, &format!("{keys} into {destination}"))
    };

    let revision = match (restored.bump_revision, &restored.bump_raised_by) {
        (0, _) => restored.revision.to_string(),
        (bump, None) => format!("{} (bumped by {bump})", restored.revision),
        (bump, Some(path)) => {
            let path = escape(&path.display().to_string());
            format!("{} (bumped by {bump}, above the revision in {path})", restored.revision)
        }
    };
    let mut facts = vec![("revision", revision)];
    facts
        .extend(describe_applied_wal_entries(restored.state.entries_applied(), restored.committed));

    let elapsed = (!restored.dry_run).then(|| started.elapsed());
    Summary { verdict, facts, next_steps, elapsed, ..Summary::default() }
}

/// Returns the findings that were not printed on stderr with the notes about the input.
fn unreported_findings(restored: &Restored) -> impl Iterator<Item = &Finding> {
    let input_findings = restored.state.findings();
    restored
        .findings
        .iter()
        .filter(move |finding| !input_findings.iter().any(|it| it.message == finding.message))
}

/// If `error` refuses keys whose lease does not exist, lists those keys on stderr, because the user
/// must choose what happens to them.
pub fn print_orphaned_keys(error: &Error) {
    const MAX_PRINTED_KEYS: usize = 100;

    let Cause::Restore(RestoreError::Orphans { orphans }) = error.cause() else { return };
    for Orphan { key, lease } in orphans.iter().take(MAX_PRINTED_KEYS) {
        say_unwrapped(&format!("{}  lease {lease:x}", output::visible(key)));
    }

    if orphans.len() > MAX_PRINTED_KEYS {
        say(&format!("… and {} more", orphans.len() - MAX_PRINTED_KEYS));
    }
}

/// Builds the answer in the default format, by adding the details of the restore to `summary`.
fn judge(restored: &Restored, mut summary: Summary<'_>) -> Judgement {
    summary.facts.extend(describe_new_data_dirs(restored, summary.elapsed));

    let mut details = output::fact_lines(&summary.facts) + &summary.details;
    details += &render_removed_counts(restored);
    details += &render_omitted_v2_keys(&restored.v2);

    for finding in unreported_findings(restored).filter(|finding| should_show_finding(finding)) {
        let message = output::with_hints_and_code(&output::plain_message(finding), finding.code);
        details += &finding_line(&format!("{}: {message}", finding.severity));
    }
    details += &render_old_members_hint(restored);

    let mut next = summary.next_steps;
    if restored.dry_run {
        details += &output::render_planned_space(&restored.planned);
        next += DRY_RUN;
    }
    Judgement { verdict: summary.verdict, causes: String::new(), details, next }
}

/// Formats how many records, keys, leases and alarms of the input are not in the new data dirs.
fn render_removed_counts(restored: &Restored) -> String {
    let removed = &restored.removed;
    // "Left out" implies a loss of data, which the removal of alarms is not.
    let is_partial_restore = removed.keys > 0;
    let label = if is_partial_restore { "left out" } else { "removed" };

    let mut text = String::new();
    let mut add_line = |count, singular, plural, suffix: &str| {
        if count > 0 {
            text += &format!("{label}: {}{suffix}\n", counted(count, singular, plural));
        }
    };

    if is_partial_restore {
        add_line(removed.records, "record", "records", ", history included");
    }
    add_line(removed.keys, "key", "keys", "");
    add_line(removed.leases, "lease", "leases", ", with no keys left");
    add_line(removed.alarms, "alarm", "alarms", "");
    text
}

/// Returns the facts about the new data dirs: what was verified, their paths, and their size.
fn describe_new_data_dirs(restored: &Restored, elapsed: Option<Duration>) -> Vec<Fact<'static>> {
    let Restored { verified, removed, .. } = restored;
    let mut facts = vec![("verified", verified.clone())];

    // `render_removed_counts` reports the records of a partial restore.
    let is_partial_restore = removed.keys > 0;
    let was_only_history_removed = !is_partial_restore && removed.records > 0;
    if was_only_history_removed {
        let records = counted(removed.records, "record", "records");
        facts.push(("history", format!("stays in the input ({records} with other key versions)")));
    }

    for DataDir { name, member_id, data_dir, .. } in &restored.restored {
        let id = if output::is_verbose() { format!(", ID {member_id}") } else { String::new() };
        facts.push(("data dir", escape(&format!("{} (member {name}{id})", data_dir.display()))));
    }

    if elapsed.is_some() || output::is_verbose() {
        let speed = describe_speed(restored.db_bytes, elapsed);
        facts.push(("db size", output::size(restored.db_bytes) + &speed));
    }
    facts.push(("cluster", restored.cluster_id.to_string()));
    if output::is_verbose() {
        facts.push(("owner", format_owner(restored.owner)));
    }
    facts
}

/// Returns whether the answer shows `finding`. The notes about leases and logins need `--verbose`,
/// because they hold for every restore of a cluster.
pub fn should_show_finding(finding: &Finding) -> bool {
    let is_routine = matches!(finding.code, Code::Leases | Code::AuthEnabled);
    output::is_verbose() || !(is_routine && finding.severity == Severity::Note)
}

/// Formats an owner as numeric IDs, because a lookup of the names may query a directory server.
fn format_owner(owner: Owner) -> String {
    let suffix = if owner.uid == 0 { " (root)" } else { "" };
    format!("{}:{}{suffix}", owner.uid, owner.gid)
}

/// Formats the flags that would have kept the members of the backup, if the engine suggests them.
fn render_old_members_hint(restored: &Restored) -> String {
    let Some(old_cluster) = &restored.old_cluster else { return String::new() };

    let flags = shell::line(["--all-members", "ROOT", "--initial-cluster", old_cluster]);
    let single_member_hint = "To restore only one member, pass --data-dir, --name and --initial-advertise-peer-urls instead of --all-members.";
    format!(
        "To keep the old members, restore with:\n{}{}",
        command_line("  ", &output::visible(flags.as_bytes())),
        wrapped("", single_member_hint)
    )
}

/// Formats the commands that start etcd on the new data dirs. A dry run only shows them with
/// `--verbose`, because the real run prints them.
pub fn render_start_commands(members: &[DataDir], is_dry_run: bool) -> String {
    if members.is_empty() || (is_dry_run && !output::is_verbose()) {
        return String::new();
    }

    let what_to_start = if members.len() == 1 { "it" } else { "each member" };
    let mut text = format!("Start {what_to_start} with:\n");
    for member in members {
        text += &command_line("  ", &shell::line(&member.start));
    }

    let mut arguments = members.iter().flat_map(|member| &member.start);
    let has_placeholder_path = arguments.any(|argument| argument.starts_with("/path/to/"));
    if has_placeholder_path {
        text += &wrapped("", "Replace /path/to/... with the paths of the member's certificates.");
    }
    text
}

fn member_fields(restored: &Restored, member: &DataDir) -> [(&'static str, String); 10] {
    let DataDir { name, member_id, data_dir, wal_dir, start, .. } = member;
    [
        ("Data dir", escape(&data_dir.display().to_string())),
        ("WAL dir", escape(&wal_dir.display().to_string())),
        ("Name", escape(name)),
        ("Member id", member_id.to_string()),
        ("Cluster id", restored.cluster_id.to_string()),
        ("Revision", restored.revision.to_string()),
        ("Records left out", restored.removed.records.to_string()),
        ("Verified", restored.verified.clone()),
        ("Start", shell::line(start)),
        ("Owner", format_owner(restored.owner)),
    ]
}
