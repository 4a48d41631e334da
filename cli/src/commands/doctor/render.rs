//! Formats the diagnosis.

use anyhow::Result;
use etcdsnap_engine::{
    diagnose::Verdict,
    finding::{Code, Finding, Severity, counted},
    jobs::doctor::{Answer, MemberAnswer, MemberRole, QuorumAnswer, Step},
    member::DbState,
};

use super::{
    choice::{choice_table, describe_choice, is_in_choice},
    steps::{Plan, capitalised, settle},
};
use crate::{
    args::Format,
    exit::{self, Exit},
    output::{self, Judgement, LISTED, Table, Tone, escape, hanging, is_verbose, next_line},
    request::Request,
};

/// Maximum number of characters in a line of prose, also in a pipe.
const MAX_COLUMNS: usize = 200;

/// Formats the answer in `format`. `kube_check_hint` is the line that suggests `kube check`, if
/// there is one.
pub fn render(
    format: Format,
    answer: &Answer,
    exit: Exit,
    kube_check_hint: Option<String>,
) -> Result<exit::Answer> {
    let text = match format {
        Format::Json => output::json(answer)?,
        Format::Table => table(answer),
        Format::Fields => fields(answer),
        Format::Simple => {
            let is_brief = allows_brief_report(answer) && !is_verbose();
            let mut judgement = if is_brief { brief_report(answer) } else { full_report(answer) };
            judgement.details.extend(kube_check_hint);
            return Ok(exit::Answer::judging(judgement, exit));
        }
    };
    Ok(exit::Answer::new(text, exit))
}

fn fields(answer: &Answer) -> String {
    let mut pairs = vec![
        ("Verdict", answer.verdict.as_str().to_owned()),
        ("RecoverFrom", escape(&answer.recover_from.clone().unwrap_or_default())),
        ("EntriesUncommitted", answer.entries_uncommitted.to_string()),
    ];
    if let Some(quorum) = &answer.quorum {
        pairs.push(("Voters", quorum.voters.to_string()));
        pairs.push(("VotersHere", quorum.here.to_string()));
        pairs.push(("VotersIntact", quorum.intact.to_string()));
    }
    output::fields(&pairs)
}

fn table(answer: &Answer) -> String {
    let headers = ["PATH", "VERDICT", "REVISION", "LAST INDEX", "ROLE", "BEHIND", "FINDINGS"];
    let mut table = Table::new(&headers).left_aligned();
    let or_dash = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    for member in &answer.members {
        table.row(vec![
            escape(&member.path),
            if is_intact_backup(member, answer) { "intact" } else { member.verdict_name() }
                .to_owned(),
            or_dash(member.revision.map(|revision| revision.to_string())),
            or_dash(member.last_index.map(|last| last.to_string())),
            member.role.as_str().to_owned(),
            or_dash(member.entries_behind.map(|behind| behind.to_string())),
            member.findings.len().to_string(),
        ]);
    }
    table.render()
}

/// Wraps prose at the width of the terminal, or at [`MAX_COLUMNS`] if that is less. `prefix`
/// precedes the first line.
pub(super) fn wrapped(prefix: &str, text: &str) -> String {
    output::within(
        prefix,
        text,
        Some(output::columns().map_or(MAX_COLUMNS, |columns| columns.min(MAX_COLUMNS))),
    )
}

/// Returns whether the [`brief_report`] is enough: no finding needs attention, the cluster needs no
/// repair, either all members run or none does, and the next step is a single command.
fn allows_brief_report(answer: &Answer) -> bool {
    let members = || answer.members.iter();
    let mut findings = answer.findings.iter().chain(members().flat_map(|member| &member.findings));
    let are_findings_harmless = findings.all(|it| {
        it.severity == Severity::Note || matches!(it.code, Code::Running | Code::NewlyFounded)
    });
    // A command must not be read without its condition, or without what comes before it.
    let stands_alone = |first: &Step| first.only_if.is_none() && first.actions().count() == 1;
    are_findings_harmless
        && !is_partly_running(answer)
        && needs_no_repair(answer)
        && answer.is_next_step_one_command
        && answer.next_short.first().is_some_and(stands_alone)
}

/// Returns whether etcd is running on some of the data dirs, but not on all of them.
fn is_partly_running(answer: &Answer) -> bool {
    let data_dirs = || answer.members.iter().filter(|member| member.role != MemberRole::Snapshot);
    data_dirs().any(|member| member.running) && data_dirs().any(|member| !member.running)
}

/// Returns whether the data is healthy, and either every voter is present and can start, or all
/// members are running.
pub(super) fn needs_no_repair(answer: &Answer) -> bool {
    let can_all_start =
        answer.quorum.as_ref().is_some_and(|it| it.majority && it.intact == it.voters);
    answer.verdict == Verdict::Healthy
        && answer.sound
        && (can_all_start || answer.members.iter().all(|member| member.running))
}

/// Returns the verdict for the first line. The JSON's verdict is about the best input, but this one
/// is about all of them, so it is HEALTHY only if every input is intact, no member is down
/// while others run, and the files show a quorum.
fn verdict(answer: &Answer) -> output::Verdict {
    let summary = escape(&answer.summary);
    let lacks_quorum = answer.quorum.as_ref().is_some_and(|it| it.voters > 1 && !it.majority);
    let uneasy = |title, summary: &str| output::Verdict::new(title, Tone::Uneasy, summary);
    match answer.verdict {
        _ if answer.doubt => uneasy("RECOVERABLE-WITH-POSSIBLE-LOSS", &summary),
        Verdict::Healthy if !answer.sound || !answer.down.is_empty() => {
            uneasy("NEEDS ATTENTION", &summary)
        }
        Verdict::Healthy if lacks_quorum => {
            uneasy("QUORUM UNKNOWN", &format!("{summary}. No damage was found"))
        }
        verdict => {
            output::Verdict::new(&verdict.as_str().to_uppercase(), tone(Some(verdict)), &summary)
        }
    }
}

/// Formats the note that the cluster was newly bootstrapped. A cluster that was wiped is healthy
/// too, so this note is shown without `--verbose`. With that flag, it appears among the other notes
/// instead.
fn bootstrap_note(answer: &Answer) -> String {
    let is_shown = answer.verdict == Verdict::Healthy && !is_verbose();
    let mut notes = answer.findings.iter().filter(|it| is_shown && it.severity == Severity::Note);
    let note = notes.find(|it| it.code == Code::NewlyFounded);
    note.map(|it| wrapped("note: ", &output::with_hints_and_code(&it.message, it.code)))
        .unwrap_or_default()
}

/// Points to the guide that the user must read before any step, if there is one.
fn guide_line(answer: &Answer) -> String {
    let Some(title) = answer.guide_section else { return String::new() };
    let section = format!("the guide \"{title}\", cli/docs/containers.md");
    wrapped("read first: ", &section)
}

/// Formats a healthy cluster as a line for each member, and the next command. Consecutive members
/// with the same facts share a line.
fn brief_report(answer: &Answer) -> Judgement {
    let mut text = String::new();
    let founded = answer.findings.iter().find(|it| it.code == Code::NewlyFounded);
    text.extend(founded.map(|finding| finding_line("", finding)));
    text += &bootstrap_note(answer);

    let facts_of = |member: &MemberAnswer| data_facts(member).join(", ");
    for group in answer.members.chunk_by(|one, other| facts_of(one) == facts_of(other)) {
        let paths: Vec<String> = group.iter().map(|member| escape(&member.path)).collect();
        text += &wrapped(
            "",
            &format!("{}: {}", paths.join(", "), group.first().map(facts_of).unwrap_or_default()),
        );
    }
    text += &refusing_releases(answer);
    text += &guide_line(answer);
    text += &wrapped("", "Add --verbose to see the notes and all steps.");

    let mut next = String::new();
    if let Some((action, first)) = answer.next_step.as_ref().zip(answer.next_short.first()) {
        next = wrapped("", &format!("{}.", capitalised(action))) + &next_line(&first.command);
    }
    Judgement { verdict: verdict(answer), causes: String::new(), details: text, next }
}

/// Formats the verdict, its causes, the facts about each path, and the steps.
fn full_report(answer: &Answer) -> Judgement {
    let plan = Plan::of(answer);
    let choice = answer.recovery.as_ref().zip(answer.salvage.as_ref());
    let choice = choice.filter(|_| plan.offers_salvage());

    // Each choice has a warning for each other input, so their number grows quadratically.
    let is_loss = |finding: &Finding| finding.code == Code::HeldAlone;
    let has_many_losses = general_findings(answer).filter(|it| is_loss(it)).count() > LISTED;
    let sums_up_choices = has_many_losses && !answer.choices.is_empty() && !is_verbose();

    let is_shown = |finding: &&Finding| {
        let is_in_table = choice.is_some() && is_in_choice(finding) && !is_verbose();
        let is_summed_up = sums_up_choices && is_loss(finding);
        finding.severity != Severity::Damage && !is_in_table && !is_summed_up
    };
    let warnings = output::merged_findings(general_findings(answer).filter(is_shown));
    let mut text = String::from_iter(warnings.iter().map(|finding| finding_line("", finding)));
    for choice in answer.choices.iter().filter(|_| sums_up_choices) {
        let message = output::with_hints_and_code(&describe_choice(choice), Code::HeldAlone);
        text += &wrapped(&format!("{}: ", output::coloured("warning", Tone::Uneasy)), &message);
    }
    text += &bootstrap_note(answer);
    text += &paragraphs(answer);
    text += &refusing_releases(answer);

    let has_several_paths = answer.members.len() > 1;
    if let Some(quorum) = answer.quorum.as_ref().filter(|_| is_verbose()) {
        text += &quorum_line(quorum, has_several_paths);
    }
    let is_source_shown =
        has_several_paths && plan.is_complete() && (choice.is_none() || is_verbose());
    if let Some(path) = answer.recover_from.as_ref().filter(|_| is_source_shown) {
        let reason = answer.reason.as_ref().map(|reason| format!(", because {reason}"));
        text += &hanging(&escape(&format!("recover from: {path}{}", reason.unwrap_or_default())));
    }
    text.extend(choice.map(|(recovery, salvage)| choice_table(recovery, salvage)));
    text += &settle(answer);
    text += &guide_line(answer);

    Judgement {
        verdict: verdict(answer),
        causes: causes(answer),
        details: text,
        next: plan.render(),
    }
}

/// Groups the `items` that are equal, each with the paths that it belongs to. The order is that of
/// their first occurrence.
fn group_by_value<'a, T: PartialEq>(
    items: impl IntoIterator<Item = (&'a MemberAnswer, T)>,
) -> Vec<(Vec<String>, T)> {
    let mut groups: Vec<(Vec<String>, T)> = Vec::new();
    for (member, value) in items {
        match groups.iter_mut().find(|(_, known)| *known == value) {
            Some((paths, _)) => paths.push(member.path.clone()),
            None => groups.push((vec![member.path.clone()], value)),
        }
    }
    groups
}

/// Formats the main damage of each path. If there are several paths, each line begins with those
/// that are damaged in this way.
fn causes(answer: &Answer) -> String {
    let cause_lines = |path: &str, findings: &[Finding]| {
        let (main, others) = output::main_findings(findings);

        let prefix = format!("{}: ", output::coloured("cause", Tone::Bad));
        let mut text = String::new();
        for finding in main {
            let message = format!("{path}{}", output::plain_message(finding));
            text += &wrapped(&prefix, &output::with_hints_and_code(&message, finding.code));
        }
        text.extend(others.map(|others| wrapped("       ", &others)));
        text
    };
    let only_damage = |mut findings: Vec<Finding>| {
        findings.retain(|finding| finding.severity == Severity::Damage);
        findings
    };

    let mut text = cause_lines("", &only_damage(general_findings(answer).cloned().collect()));
    let members = answer.members.iter();
    for (paths, damage) in
        group_by_value(members.map(|it| (it, only_damage(member_findings(it, answer)))))
    {
        let paths = if answer.members.len() > 1 { paths.join(", ") + ": " } else { String::new() };
        text += &cause_lines(&paths, &damage);
    }
    text
}

/// Formats the verdict on each path, its facts, and its findings other than damage. Paths that
/// would get the same text share it. A finding that several paragraphs would repeat follows them
/// once, with its paths.
fn paragraphs(answer: &Answer) -> String {
    let members = || answer.members.iter();
    let paragraph_count =
        group_by_value(members().map(|it| (it, paragraph(it, answer, &[])))).len();
    let findings = members()
        .flat_map(|member| minor_findings(member, answer).into_iter().map(move |it| (member, it)));
    let mut shared = group_by_value(findings);
    shared.retain(|(paths, _)| paths.len() > 1 && paragraph_count > 1);

    let mut text = String::new();
    for (paths, (line, findings)) in
        group_by_value(members().map(|it| (it, paragraph(it, answer, &shared))))
    {
        let paths = Vec::from_iter(paths.iter().map(|path| escape(path)));
        text += &(hanging(&format!("{}: {line}", output::name_list(&paths))) + &findings);
    }
    for (paths, finding) in shared {
        text += &finding_line_about("", &format!("{}: ", paths.join(", ")), &finding);
    }
    text
}

/// Returns the warnings and notes about one path.
fn minor_findings(member: &MemberAnswer, answer: &Answer) -> Vec<Finding> {
    let findings = member_findings(member, answer);
    let minor = findings.iter().filter(|it| it.severity != Severity::Damage);
    minor.map(|finding| shorten_snapshot_warning(finding, member)).collect()
}

/// Returns the verdict and facts that follow a member's path, and the lines with its findings,
/// except for those that it has `shared` with other paths.
fn paragraph(
    member: &MemberAnswer,
    answer: &Answer,
    shared: &[(Vec<String>, Finding)],
) -> (String, String) {
    let mut line = match is_intact_backup(member, answer) {
        true => output::coloured("intact", Tone::Good),
        false => output::coloured(&member.verdict_name().to_uppercase(), tone(member.verdict)),
    };
    let mut facts = facts(member);
    if answer.down.contains(&member.path) {
        facts.insert(0, "not running".to_owned());
    }
    if !facts.is_empty() {
        line += &format!(" ({})", facts.join(", "));
    }

    let mut text = String::new();
    for finding in minor_findings(member, answer) {
        if shared.iter().all(|(_, other)| *other != finding) {
            text += &finding_line("  ", &finding);
        }
    }
    if let Some(rebuilt) = &member.rebuilt {
        text += &wrapped("  rebuilt: ", &escape(&rebuilt.to_string()));
    }
    (line, text)
}

/// Names the older and newer etcd releases that would refuse to start on the stopped members. The
/// line needs `--verbose` or `--for-etcd`.
fn refusing_releases(answer: &Answer) -> String {
    let stopped = answer.members.iter().filter(|member| !member.running);
    let mut refusals = Vec::from_iter(stopped.flat_map(|member| &member.refused_by));
    refusals.sort_by_key(|refusal| &refusal.version);
    refusals.dedup_by(|one, other| one.version == other.version);
    if refusals.is_empty() || !(is_verbose() || Request::of_process().has("--for-etcd")) {
        return String::new();
    }

    let refusals = Vec::from_iter(
        refusals.iter().map(|refusal| format!("{} ({})", refusal.version, escape(&refusal.why))),
    );
    wrapped(
        "refused by: ",
        &format!(
            "etcd {}. To convert the data for such a release, use `recover --for-etcd`",
            refusals.join(" and ")
        ),
    )
}

/// Returns the findings that are not about a single path.
fn general_findings(answer: &Answer) -> impl Iterator<Item = &Finding> {
    let belongs_to_member =
        |finding: &Finding| answer.members.iter().any(|member| member.findings.contains(finding));
    answer.findings.iter().filter(move |finding| !belongs_to_member(finding))
}

/// Returns the findings about one path, without the statements on lost data that the description of
/// the recovery replaces.
fn member_findings(member: &MemberAnswer, answer: &Answer) -> Vec<Finding> {
    let has_ledger = answer.recovery.is_some();
    // If the recovery leaves out data, its warnings already name the stray files and their writes.
    let has_losses = answer.recovery.as_ref().is_some_and(|it| !it.left_out.is_empty());
    let own = member.findings.iter().filter(|it| !(has_losses && it.code == Code::StrayData));
    own.map(|finding| if has_ledger { finding.without_loss() } else { finding.clone() }).collect()
}

/// Says whether the members form a quorum. `with_entries` adds up to which entry their WALs agree.
fn quorum_line(quorum: &QuorumAnswer, with_entries: bool) -> String {
    let Some(mut line) = quorum.in_words() else { return String::new() };
    if with_entries && let Some(agreed) = quorum.agreed_index {
        line += &format!(". All WALs agree up to entry {agreed}");
        if let Some(stored) = quorum.majority_index {
            line += &format!(", and a quorum of members has stored entry {stored}");
        }
    }
    wrapped("quorum: ", &line)
}

fn tone(verdict: Option<Verdict>) -> Tone {
    match verdict {
        Some(Verdict::Healthy) => Tone::Good,
        Some(Verdict::Recoverable | Verdict::Empty) => Tone::Uneasy,
        _ => Tone::Bad,
    }
}

/// Returns whether this is a complete, undamaged backup that agrees with the other inputs. Its
/// verdict is `recoverable` only because etcd cannot start on a backup.
fn is_intact_backup(member: &MemberAnswer, answer: &Answer) -> bool {
    let differs =
        answer.differences.iter().any(|it| [&it.path, &it.compared_with].contains(&&member.path));
    member.role == MemberRole::Snapshot
        && member.verdict == Some(Verdict::Recoverable)
        && member.findings.iter().all(|it| it.severity != Severity::Damage)
        && member
            .findings
            .iter()
            .all(|it| !matches!(it.code, Code::PartialSalvage | Code::Redacted))
        && !differs
}

/// Returns the etcd version, the revision and the number of keys, as far as they are known.
fn data_facts(member: &MemberAnswer) -> Vec<String> {
    let mut facts = Vec::from_iter(member.version.iter().map(|version| format!("etcd {version}")));
    facts.extend(member.revision.map(|revision| format!("revision {revision}")));
    facts.extend(member.keys.map(|keys| counted(keys, "key", "keys")));
    facts
}

/// Returns the facts that follow a member's verdict in parentheses. `--verbose` adds the last write
/// and the last WAL entry.
fn facts(member: &MemberAnswer) -> Vec<String> {
    let role = match member.role {
        MemberRole::Unknown => None,
        MemberRole::Former => Some("no longer a member"),
        role => Some(role.as_str()),
    };
    let name = member.name.as_deref().filter(|name| *name != member.path || is_verbose());
    let mut facts = Vec::from_iter(name.into_iter().chain(role).map(escape));
    facts.extend(data_facts(member));
    if let Some(written) = member.last_write.filter(|it| it.not_before.is_some() && is_verbose()) {
        facts.push(format!("last write {}", output::interval(&written)));
    }
    if let Some(last) = member.last_index.filter(|_| is_verbose()) {
        facts.push(format!("WAL up to entry {last}"));
    }
    if let Some(count) = member.entries_uncommitted.filter(|count| *count > 0) {
        facts.push(counted(count, "possibly uncommitted entry", "possibly uncommitted entries"));
    }
    facts
}

/// Removes the list of files and the remedy from the warning about a raft snapshot that is ahead of
/// the db, unless `--verbose` is set. If that remedy is the recommended one, the steps contain it.
fn shorten_snapshot_warning(finding: &Finding, member: &MemberAnswer) -> Finding {
    let mut finding = finding.clone();
    if finding.code != Code::SnapshotAhead || is_verbose() {
        return finding;
    }
    let message = match member.rebuilt.as_ref().map(|rebuilt| rebuilt.db_state) {
        Some(DbState::Missing | DbState::Blank) => {
            "etcd cannot start because the data dir contains a raft snapshot but no matching db"
        }
        Some(DbState::Damaged | DbState::Unreadable) => {
            "removing the db is not enough, because etcd does not replay WAL entries that precede the last raft snapshot"
        }
        _ => return finding,
    };
    message.clone_into(&mut finding.message);
    finding
}

/// Formats a warning or a note. A note is empty without `--verbose`.
fn finding_line(indent: &str, finding: &Finding) -> String {
    finding_line_about(indent, "", finding)
}

/// Like [`finding_line`], with `subject` before the message.
fn finding_line_about(indent: &str, subject: &str, finding: &Finding) -> String {
    if finding.severity == Severity::Note && !is_verbose() {
        return String::new();
    }
    let label = output::coloured(&finding.severity.to_string(), finding.severity.into());
    let message = match finding.code {
        // This message already has the command that repairs the files. The usual hint, `--owner`,
        // only applies to new files.
        Code::FileOwner => format!("{} [{}]", escape(&finding.message), finding.code),
        code => output::with_hints_and_code(&output::plain_message(finding), code),
    };
    wrapped(&format!("{indent}{label}: "), &(escape(subject) + &message))
}
