//! Creates the answer for all paths.

use super::{
    answer::{Answer, DifferenceAnswer, LackingAnswer, MemberAnswer, QuorumAnswer, in_words},
    context::Gathered,
    displaced::{displaced, mismatch},
    divergence_findings,
    doubt_steps::settle,
    loss_findings::losses,
    next_steps,
    node_commands::{CONTAINERS, is_bitnami},
    roster::Roster,
    summary::{summary, verdict},
    words::{NEWEST, differing_keys, key_list, listed, range, with_replacements},
};
use crate::{
    base::finding::{Code, Finding, Place, Severity, counted},
    base::ids::MemberId,
    keyspace::mvcc::KeyName,
    keyspace::schema::members::Member,
    recovery::diagnose::cluster::{
        choice::{
            best_state::Recovery,
            final_checks::{BUMP, Checked, Obstacle},
        },
        comparison::{
            contents::{Differing, Held},
            divergence::Divergence,
            facts::Facts,
            given::Given,
            survey::{Alone, Discount, Kinship, Quorum, Role, Standing},
        },
    },
    recovery::diagnose::{Diagnosis, Verdict},
    recovery::start_command::DEFAULT_QUOTA,
};

/// Returns the diagnosis of a set of data dirs and snapshots: verdict, findings and next steps. It uses only `gathered`, the
/// facts about each input and the comparisons between them. The state chosen for recovery is not checked against each input for
/// missing writes, and the default quota and revision bump are assumed.
pub fn judge(gathered: &Gathered<'_>) -> Answer {
    let recovery =
        gathered.chosen().and_then(|one| Some((one, one.state.as_ref()?))).map(|(one, state)| {
            Recovery {
                base: one.path.display().to_string(),
                revision: state.revision,
                keys: state.keys,
                highest_revision: state.revision,
                bump_revision: BUMP,
                db_bytes: state.bytes,
                quota_bytes: DEFAULT_QUOTA,
                quota_assumed: true,
                ..Recovery::default()
            }
        });
    let divergence =
        Divergence::of_dirs(gathered.facts, gathered.survey, gathered.contents).if_any();
    let checked = Checked { recovery, divergence, ..Checked::default() };
    judge_checked(gathered, &checked, &Given::default(), &[])
}

/// Returns the diagnosis of all inputs: the verdict, the findings and the next steps. `checked` is the result of
/// checking the state chosen for recovery against the inputs, `given` is what the user passed, and `logged` are members
/// that only the WALs may name.
pub(crate) fn judge_checked(
    gathered: &Gathered<'_>,
    checked: &Checked,
    given: &Given,
    logged: &[Member],
) -> Answer {
    let mut findings: Vec<Finding> = given
        .unread
        .iter()
        .filter_map(|place| unreadable_input_finding(gathered, *place))
        .collect();
    match &gathered.survey.kinship {
        Kinship::Clusters(clusters) => {
            let groups: Vec<String> = clusters
                .iter()
                .map(|(id, places)| format!("cluster {id}: {}", gathered.paths(places)))
                .collect();
            let message = format!(
                "these members belong to {} different clusters: {}",
                clusters.len(),
                groups.join("; ")
            );
            findings.push(Finding::damage(Code::SeveralClusters, Place::File, message));
        }
        Kinship::Histories { .. } => add_timeline_findings(gathered, &mut findings),
        Kinship::One => {
            findings.extend(mismatch(gathered));
            if let Some(divergence) = &checked.divergence {
                findings.extend(divergence_findings::findings(gathered, divergence));
            }
            if let Some(quorum) = &gathered.survey.quorum {
                add_quorum_findings(gathered, checked, quorum, &mut findings);
            }
        }
    }
    add_input_findings(gathered, &mut findings);
    add_recovery_findings(gathered, (checked, given), &mut findings);
    findings.extend(losses(gathered, checked));
    if checked.recovery.as_ref().is_none_or(|it| it.ledger.is_empty()) {
        add_missing_entry_findings(gathered, checked, &mut findings);
    }
    add_snapshot_findings(gathered, checked, &mut findings);
    let is_single_input = gathered.facts.len() == 1;
    let subject = gathered.chosen().or(gathered.facts.first().filter(|_| is_single_input));
    if let Some(Ok(judged)) = subject.map(|subject| &subject.judged) {
        findings.extend(judged.findings.iter().cloned());
    }
    let mut seen = Vec::new();
    findings.retain(|finding| {
        let new = !seen.contains(finding);
        seen.push(finding.clone());
        new
    });
    let mut verdict = verdict(gathered, checked);
    if checked.divergence.is_some() {
        verdict = verdict.max(Verdict::Recoverable);
    }
    let sound = verdict != Verdict::RecoverableWithLoss
        && gathered.facts.iter().all(|one| is_undamaged_input(one, is_single_input))
        && !findings.iter().any(|finding| finding.severity == Severity::Damage);
    let state = subject.and_then(|subject| subject.state.as_ref());
    let mut summary = summary(gathered, checked);
    if let Some(divergence) = &checked.divergence {
        summary = divergence_findings::summary(gathered, divergence, &summary);
    }
    if verdict == Verdict::Healthy && !sound {
        // The verdict is that on the chosen state, but the exit code covers every path.
        summary += ". Another path needs attention";
    }
    // One backup stands for a folder that has nothing else to give.
    let is_complete_single_input =
        is_single_input && checked.recovery.as_ref().is_some_and(Recovery::is_whole);
    let command = &|task: &_| (gathered.command)(&given.with_own_paths(task, gathered.facts));
    let next = next_steps::next(
        &if is_complete_single_input { *gathered } else { Gathered { command, ..*gathered } },
        checked,
        given,
        logged,
    );
    let (roster, voters) = Roster::of_new_cluster(gathered, checked);
    let initial_cluster = roster.initial_cluster(&voters);
    let has_no_loss = |it: &Recovery| it.left_out.is_empty() && it.holes.is_empty();
    let doubt = verdict == Verdict::RecoverableWithLoss
        && checked.recovery.as_ref().is_some_and(has_no_loss);
    Answer {
        verdict: verdict.as_str(),
        typed_verdict: verdict,
        doubt,
        settle: settle(gathered, checked, given, doubt),
        choices: checked.choices.clone(),
        summary,
        next_step: (!next.outline.is_empty()).then(|| next.outline.join(", then ")),
        is_next_step_one_command: next.outline.len() == 1,
        recovery: checked.recovery.clone().map(|recovery| Recovery { initial_cluster, ..recovery }),
        salvage: checked.salvage.clone(),
        recover_from: gathered.survey.chosen.map(|chosen| gathered.path(chosen)),
        db_from: gathered.survey.pair.map(|pair| gathered.path(pair.db)),
        reason: reason_for_choice(gathered, checked),
        quorum: gathered
            .survey
            .quorum
            .as_ref()
            .map(|it| quorum_answer(it, gathered.damaged_member_count(&it.intact))),
        findings,
        next_short: with_replacements(&next.steps, |step| step.short.as_deref()),
        next_for_copy: next_steps::for_copy(&Gathered { command, ..*gathered }, &next.steps),
        guide_section: is_bitnami(gathered.facts).then_some(CONTAINERS),
        next: next.steps,
        members: member_answers(gathered, checked),
        differences: difference_answers(gathered, checked),
        entries_uncommitted: state.map_or(0, |state| state.entries_uncommitted),
        revision_committed: state.and_then(|state| state.revision_committed),
        lacking: missing_write_answers(gathered, checked),
        sound,
    }
}

/// Returns whether `input` is healthy or recoverable without loss, and has no finding of damage. An empty data dir
/// passes only if it is the single input.
fn is_undamaged_input(input: &Facts, is_single_input: bool) -> bool {
    let has_damage = |judged: &Diagnosis| {
        judged.findings.iter().any(|finding| finding.severity == Severity::Damage)
    };
    match input.verdict() {
        Some(Verdict::Healthy | Verdict::Recoverable) => {
            !input.judged.as_ref().is_ok_and(has_damage)
        }
        // An empty data dir alone is fine. Next to others, it means that a member is missing.
        Some(Verdict::Empty) => is_single_input,
        Some(_) => false,
        None => false,
    }
}

/// Adds findings about the state chosen for recovery: it is empty, it exceeds the backend quota, or its WAL began with
/// a restore whose backup or revision bump is unproven. A WAL does not record which backup was restored, and replaying
/// it onto another one gives wrong data.
fn add_recovery_findings(
    gathered: &Gathered<'_>,
    (checked, given): (&Checked, &Given),
    findings: &mut Vec<Finding>,
) {
    let chosen = gathered.survey.chosen.map(|place| gathered.path(place)).unwrap_or_default();
    match &checked.obstacle {
        Some(Obstacle::Unsure(place, why)) => {
            let message = format!(
                "the WAL of {} was created by a restore and was not applied: {why}",
                gathered.path(*place)
            );
            findings.push(Finding::damage(Code::RestoreUnknown, Place::File, message));
        }
        Some(Obstacle::Empty) if gathered.chosen().is_some_and(|one| !one.has_nothing()) => {
            let message = format!(
                "no key was ever written to {chosen}, so a cluster restored from it would be empty"
            );
            findings.push(Finding::warning(Code::EmptyStore, Place::File, message));
        }
        _ => {}
    }
    let Some(recovery) = &checked.recovery else { return };
    if !recovery.fits_quota() {
        let assumed = if recovery.quota_assumed { " (assumed)" } else { "" };
        let message = format!(
            "even without its history, the db needs {} bytes, but the quota is {}{assumed}. Start the members with a larger quota, or \
             they will refuse writes",
            recovery.db_bytes, recovery.quota_bytes
        );
        findings.push(Finding::warning(Code::OverQuota, Place::File, message));
    }
    // `origin` describes the restore with which the WAL begins. Its bump `is_usual` if it is 0 or a round number. `explained`
    // counts the revisions that requests in the WAL name and that the backup or the WAL has, and `doubts` those that neither has.
    let Some(origin) = checked.origin.filter(|it| !given.is_source_proven() || it.bump.is_none())
    else {
        return;
    };
    let base = &recovery.base;
    let mut message = match given.is_source_proven() {
        true => format!("the cluster id of {chosen} shows that it was recovered from {base}"),
        false => format!(
            "the WAL of {chosen} was created by a restore and does not record which backup was restored. This recovery assumes that the backup was {base}"
        ),
    };
    message += &match origin.bump {
        Some(bump) if origin.is_usual => format!(", with a bump of {bump}"),
        Some(bump) => format!(", with a bump of {bump}. If the cluster was restored with a different revision bump, it was restored from a different backup"),
        None => ". The WAL does not show the revision bump of that restore, so the revisions may differ from those that clients \
            saw".to_owned(),
    };
    if origin.explained == 0 && !given.is_source_proven() && recovery.is_whole() {
        message += ". No WAL entry confirms that this backup was restored. If the restore used a different backup, the recovered keys and values are wrong";
    }
    if origin.doubts > 0 {
        message += &format!(
            ". In the WAL, {} a revision that the key never had",
            counted(origin.doubts as u64, "failed comparison expects", "failed comparisons expect")
        );
    }
    findings.push(Finding::warning(Code::RestoreUnknown, Place::File, message));
}

/// Returns the sentence that explains why the chosen input is the one to recover from. Returns `None` if none was
/// chosen, if a single data dir left no choice, or if the last raft entry of the chosen data dir is unknown.
fn reason_for_choice(gathered: &Gathered<'_>, checked: &Checked) -> Option<String> {
    let chosen = gathered.chosen()?;
    if let Some(joined) = checked.recovery.as_ref().filter(|it| it.is_joined()) {
        let paths = Vec::from_iter(joined.taken.iter().map(|it| it.path.clone()));
        return Some(format!("the recovered data combines the intact parts of {}", listed(&paths)));
    }
    if let Some((divergence, place)) = checked.divergence.as_ref().zip(gathered.survey.chosen)
        && gathered.survey.pair.is_none()
        && let Some(reason) = divergence_findings::reason(divergence, place)
    {
        return Some(reason);
    }
    if chosen.is_file {
        let file_comparison =
            gathered.files.iter().find(|file| Some(file.place) == gathered.survey.chosen);
        let lead_over_dir = file_comparison
            .and_then(|file| Some((file.ahead.as_ref()?, gathered.path(file.beside))));
        return Some(match lead_over_dir {
            Some((ahead, dir)) => format!(
                "it is on the same timeline as {dir} and is {} ahead",
                counted(ahead.entries, "revision", "revisions")
            ),
            None => "it is intact and has the newest revision".to_owned(),
        });
    }
    if gathered.facts.len() == 1 {
        return None;
    }
    let position = chosen.reach()?;
    // The chosen input has lost its db, so its WAL is paired with the db of another input.
    if let Some(pair) = gathered.survey.pair {
        return Some(format!(
            "its WAL is the most up-to-date: it ends with entry {} of term {}, and continues the data of {}",
            position.index,
            position.term,
            gathered.path(pair.db)
        ));
    }
    let ends_in_db =
        chosen.log.as_ref().is_none_or(|log| log.last().index < position.index || log.from_db);
    if ends_in_db {
        return Some(format!(
            "its db contains every entry up to {} (all committed), and no available WAL continues from that entry",
            position.index
        ));
    }
    Some(format!(
        "its WAL is the most up-to-date: it ends with entry {} of term {}",
        position.index, position.term
    ))
}

/// Adds a finding for each pair of diverged timelines that share a cluster id. If their modification times are known
/// and differ, a note also names the timeline that was written last.
fn add_timeline_findings(gathered: &Gathered<'_>, findings: &mut Vec<Finding>) {
    let Kinship::Histories { groups, partings } = &gathered.survey.kinship else { return };
    let is_restored = |place: usize| {
        gathered.facts.get(place).and_then(|one| one.log.as_ref()?.restored).is_some()
    };
    for parting in partings {
        let (one, other) = (gathered.path(parting.one), gathered.path(parting.other));
        let how = match parting.at {
            Some(at) => format!("their committed entries differ from index {at} onwards"),
            None => match gathered.contents.between(parting.one, parting.other) {
                Some(difference) => format!(
                    "up to revision {}, {}",
                    difference.compared_to,
                    differing_keys(difference)
                ),
                None => match [parting.one, parting.other].map(is_restored) {
                    [true, false] => {
                        format!(
                            "{one} was restored, so the timelines diverge at the restored snapshot"
                        )
                    }
                    [false, true] => {
                        format!(
                            "{other} was restored, so the timelines diverge at the restored snapshot"
                        )
                    }
                    _ => {
                        "their revisions, raft indexes or members contradict each other".to_owned()
                    }
                },
            },
        };
        let message = format!(
            "{one} and {other} have the same cluster id, but {how}. Their timelines have diverged, for example after \
             --force-new-cluster, a restore with the old token, or a restart from an older copy of a data dir"
        );
        findings.push(Finding::damage(Code::TwoHistories, Place::File, message));
    }
    // A log that belongs to several histories does not show which of them continued.
    let timeline_count =
        |place: &usize| groups.iter().filter(|group| group.contains(place)).count();
    let exclusive_inputs = |group: &Vec<usize>| -> Vec<usize> {
        group.iter().copied().filter(|place| timeline_count(place) == 1).collect()
    };
    let groups: Vec<Vec<usize>> = groups.iter().map(exclusive_inputs).collect();
    let last_modified = |group: &Vec<usize>| {
        group.iter().filter_map(|place| gathered.facts.get(*place)?.modified).max()
    };
    let mut times: Vec<Option<u64>> = groups.iter().map(last_modified).collect();
    let last = groups.iter().max_by_key(|group| last_modified(group));
    times.sort_unstable();
    times.dedup();
    if let Some(last) = last.filter(|_| times.len() > 1 && !times.contains(&None)) {
        let message = format!(
            "the files of {} were modified most recently, but are not necessarily the correct files to use",
            gathered.paths(last)
        );
        findings.push(Finding::note(Code::WrittenLast, Place::File, message));
    }
}

/// Adds findings about a membership change that may be uncommitted, and about too few intact voters for quorum. The
/// latter is only a note if a member is running or the inputs have every acknowledged write. Otherwise it is a warning,
/// because the absent voters may have had later writes.
fn add_quorum_findings(
    gathered: &Gathered<'_>,
    checked: &Checked,
    quorum: &Quorum,
    findings: &mut Vec<Finding>,
) {
    let (voters, intact) = (quorum.conf.voters.len(), quorum.intact.len());
    if let Some((index, before)) = &quorum.pending {
        let message = format!(
            "entry {index} changes the membership and is possibly uncommitted. Before that entry, the voters were {}",
            member_id_list(&before.voters)
        );
        findings.push(Finding::warning(Code::MembershipPending, Place::File, message));
    } else if let Some((index, before)) = quorum.outvoted.as_ref().filter(|_| intact > 0) {
        let message = format!(
            "entry {index} changes the membership, but none of these WALs shows that the entry is committed. etcd would start with the earlier voters ({}), and too few of these voters are among the inputs to elect a leader",
            member_id_list(&before.voters)
        );
        findings.push(Finding::warning(Code::MembershipPending, Place::File, message));
    }
    // For a single voter, the diagnosis of its own dir is sufficient.
    if quorum.majority || voters == 0 || (voters == 1 && !quorum.here.is_empty()) {
        return;
    }
    // These voters never joined, because their nodes were set up with another cluster id. They cannot have later writes.
    let displaced = displaced(gathered).len();
    if displaced > 0 && quorum.here.len() + displaced == voters {
        return;
    }
    let here = in_words(
        voters,
        (intact, gathered.damaged_member_count(&quorum.intact)),
        quorum.conf.majority(),
    );
    if gathered.has_running_member() {
        let message =
            format!("{here}. The other members are not among the inputs and may also be running");
        findings.push(Finding::note(Code::NoMajority, Place::File, message));
    } else if gathered.is_complete() && checked.is_whole() {
        let message = format!(
            "{here}. Even so, the most up-to-date WAL contains every acknowledged write, provided that {NEWEST}"
        );
        findings.push(Finding::note(Code::NoMajority, Place::File, message));
    } else {
        let message = format!(
            "{here}. The other members may have accepted writes that are not in these files"
        );
        findings.push(Finding::warning(Code::NoMajority, Place::File, message));
    }
}

/// Returns the finding that the input at `input_index` cannot be read, or `None` if it was read.
fn unreadable_input_finding(gathered: &Gathered<'_>, input_index: usize) -> Option<Finding> {
    let problem = gathered.facts.get(input_index)?.judged.as_ref().err()?;
    Some(Finding::unreadable(format!("{} cannot be read: {problem}", gathered.path(input_index))))
}

/// Adds the findings that concern one input each: it is unreadable, is from another cluster, has no WAL, was started
/// with `--force-new-cluster`, may be an outdated copy, has entries that a later leader discarded, or is behind the
/// chosen input.
fn add_input_findings(gathered: &Gathered<'_>, findings: &mut Vec<Finding>) {
    let quorum = gathered.survey.quorum.as_ref();
    for (input_index, (input, standing)) in
        gathered.facts.iter().zip(&gathered.survey.standings).enumerate()
    {
        let path = gathered.path(input_index);
        findings.extend(unreadable_input_finding(gathered, input_index));
        if input.stranger {
            let message = format!(
                "{path} has no WAL, and its db has no members in common with the other data dirs. The db belongs to another cluster and was not compared"
            );
            findings.push(Finding::damage(Code::Stranger, Place::File, message));
        } else if input.log.as_ref().is_some_and(|log| log.from_db) && gathered.facts.len() > 1 {
            let whose = match input.member {
                Some(id) => format!(
                    "of the members listed in its db, {} is the only member whose data dir was not specified. The db either belongs to that member or is a \
                     copy of another member's db",
                    Roster::new(gathered).display_name(id)
                ),
                None => "its db does not show which member it belongs to".to_owned(),
            };
            let message = format!("{path} has no WAL, and {whose}");
            findings.push(Finding::note(Code::DbOnly, Place::File, message));
        }
        if let Some(at) = input.log.as_ref().and_then(|log| log.forced) {
            let message = format!(
                "{path} was started with --force-new-cluster at entry {at}, so it is missing any writes that had reached only the \
                 other members by then. If their data dirs still exist, specify them as well"
            );
            findings.push(Finding::warning(Code::ForcedNewCluster, Place::File, message));
        }
        let member = input.member.map(|id| id.to_string()).unwrap_or_default();
        match standing.discount {
            Some(Discount::Older(newer)) if gathered.survey.kinship == Kinship::One => {
                let message = format!(
                    "{path} and {} are data dirs of the same member ({member}). {path} is not newer, so it is ignored",
                    gathered.path(newer)
                );
                findings.push(Finding::note(Code::OlderCopy, Place::File, message));
            }
            Some(Discount::Doubtful(other)) => {
                let message = format!(
                    "{path} is ignored because {} is a damaged data dir of the same member ({member}) and may be newer",
                    gathered.path(other)
                );
                findings.push(Finding::warning(Code::OlderCopy, Place::File, message));
            }
            Some(Discount::Forgetful) => {
                let message = format!(
                    "{path} is missing votes or entries that this member ({member}) once had, according to the other WALs. Either this data dir is an older copy, or etcd was once started with an empty data dir. Do not start etcd with this data dir: the member could help elect a leader that is missing acknowledged writes"
                );
                findings.push(Finding::damage(Code::RolledBack, Place::File, message));
            }
            Some(Discount::RolledBack) => {
                let last = input.log.as_ref().map(|log| log.last().index).unwrap_or_default();
                let committed = quorum.map(|quorum| quorum.committed).unwrap_or_default();
                let message = format!(
                    "{path} ends at entry {last}, but entry {committed} was committed, and too few of the other members could have stored that entry to form a quorum. This data dir (or one that ends earlier) must be an older copy or have a truncated WAL. Do not start etcd with this data dir"
                );
                findings.push(Finding::damage(Code::RolledBack, Place::File, message));
            }
            _ => {}
        }
        if let Some((from, to)) = standing.overruled {
            let held = gathered.alone.iter().find(|(alone, _)| alone.place == input_index);
            let keys = held.map(|(_, held)| key_list(held.count, &held.keys)).unwrap_or_default();
            let message = format!(
                "{path}: the leader of a later term discarded {}{keys}. Unless a member lost its data before that election, {} never \
                 acknowledged to a client",
                range("entry", "entries", from, to),
                if from == to { "it was" } else { "they were" },
            );
            findings.push(Finding::note(Code::Overruled, Place::File, message));
        }
        if gathered.survey.chosen == Some(input_index) || input.is_file {
            continue;
        }
        if let Some(behind) = standing.behind.filter(|behind| *behind > 0) {
            let revisions = revisions_behind(gathered, input_index)
                .filter(|revisions| *revisions > 0)
                .map(|revisions| {
                    format!(" and {}", counted(revisions.unsigned_abs(), "revision", "revisions"))
                })
                .unwrap_or_default();
            let can_catch_up = quorum.is_some_and(|quorum| quorum.majority)
                && matches!(standing.role, Role::Voter | Role::Learner)
                && standing.discount.is_none()
                && input.starts.is_some();
            let then = if can_catch_up {
                ". The member will catch up after it starts. If these files are an older copy of the data dir, do not start etcd with them: etcd \
                 would stop with \"tocommit is out of range\", or elect a leader that is missing acknowledged writes. Replace such a \
                 member as if it were lost"
            } else {
                ""
            };
            let behind = counted(behind, "entry", "entries");
            let message = format!("{path} is behind by {behind}{revisions}{then}");
            findings.push(Finding::note(Code::Behind, Place::File, message));
        }
    }
}

/// Returns how many revisions the input at `input_index` is behind the state chosen for recovery. Returns `None` if
/// that is unknown, or if the input has entries that a later leader did not have, which makes the revisions
/// incomparable.
fn revisions_behind(gathered: &Gathered<'_>, input_index: usize) -> Option<i64> {
    let standing = gathered.survey.standings.get(input_index)?;
    let input_state = gathered.facts.get(input_index)?.usable()?;
    let has_diverged = standing.diverged.is_some();
    let chosen = gathered.chosen()?.usable()?;
    (!has_diverged && standing.behind.is_some())
        .then(|| chosen.revision.saturating_sub(input_state.revision).max(0))
}

/// Adds a finding for each range of raft entries that one input has and another lacks, or that a WAL has and its own db
/// lacks. Uncommitted entries that a later leader discarded are skipped. The caller omits these findings if the
/// recovery has its own report on each input's writes.
fn add_missing_entry_findings(
    gathered: &Gathered<'_>,
    checked: &Checked,
    findings: &mut Vec<Finding>,
) {
    for (alone, held) in gathered.alone.iter().filter(|(alone, _)| !is_overruled(gathered, alone)) {
        let has_several_timelines = gathered.survey.kinship != Kinship::One;
        let standing = gathered.survey.standings.get(alone.place);
        let diverged =
            standing.is_some_and(|standing| standing.diverged.is_some()) && !has_several_timelines;
        let path = gathered.path(alone.place);
        let (holds, lacks) = if alone.place == alone.lacking {
            (format!("the WAL of {path}"), "its db".to_owned())
        } else {
            (path, gathered.path(alone.lacking))
        };
        let message = format!(
            "{holds} contains {}, which {lacks} does not contain: {}{}{}",
            range("entry", "entries", alone.from, alone.to),
            counted(held.count, "key", "keys"),
            key_list(held.count, &held.keys),
            if diverged {
                ". The leader of a later term did not have these entries, and too few voters are among the inputs to determine whether the entries were acknowledged to clients"
            } else {
                ""
            },
        );
        // With a recovery, the check has found that these are no acknowledged writes that it lacks.
        let severity = if has_several_timelines || checked.recovery.is_some() {
            Severity::Note
        } else {
            Severity::Warning
        };
        findings.push(Finding::new(severity, Code::HeldAlone, Place::File, message));
    }
}

/// `entries` is a range of raft entries that the input with the index `entries.place` has and another lacks. Returns whether that
/// input has uncommitted entries that the leader of a later term discarded, according to the comparison of the WALs (`survey`).
/// Terms show this only if all inputs have one cluster and one history (`Kinship::One`).
fn is_overruled(gathered: &Gathered<'_>, entries: &Alone) -> bool {
    let standing = gathered.survey.standings.get(entries.place);
    gathered.survey.kinship == Kinship::One
        && standing.is_some_and(|standing| standing.overruled.is_some())
}

/// Adds findings on how each snapshot file relates to the input that it was compared with: unrelated, newer, older or
/// different. A file is skipped if the findings about missing writes or diverged members already cover it.
fn add_snapshot_findings(gathered: &Gathered<'_>, checked: &Checked, findings: &mut Vec<Finding>) {
    let input_reports = || checked.recovery.iter().flat_map(|recovery| &recovery.ledger);
    let has_reported_loss = |input_index: usize| {
        input_reports().any(|line| line.place == input_index && line.is_open())
    };
    for file in gathered.files.iter().filter(|file| !has_reported_loss(file.place)) {
        if have_diverged(checked, file.place, file.beside) {
            continue;
        }
        let (path, chosen) = (gathered.path(file.place), gathered.path(file.beside));
        let held = |held: &Held| {
            format!(
                "{}: {}{}",
                counted(held.entries, "revision", "revisions"),
                counted(held.count, "key", "keys"),
                key_list(held.count, &held.keys)
            )
        };
        let is_same_timeline = file.has_same_history();
        if file.unrelated && file.differing.is_none() && checked.recovery.is_none() {
            let message = format!(
                "{path} and {chosen} are from different clusters, or the cluster was restored after the older input was written. A compaction has removed \
                 the revisions needed to determine what each input is missing"
            );
            // Without a chosen dir, it is open which of them to use.
            let severity = match gathered.survey.chosen {
                Some(_) => Severity::Warning,
                None => Severity::Damage,
            };
            findings.push(Finding::new(severity, Code::SnapshotUnrelated, Place::File, message));
        }
        if let Some(ahead) = file.ahead.as_ref().filter(|_| is_same_timeline) {
            let message =
                format!("{path} is newer than {chosen}, which is missing {}", held(ahead));
            findings.push(Finding::warning(Code::SnapshotNewer, Place::File, message));
        }
        if let Some(behind) = file.behind.as_ref().filter(|_| is_same_timeline) {
            let message = format!("{path} is older than {chosen} and is missing {}", held(behind));
            findings.push(Finding::note(Code::SnapshotOlder, Place::File, message));
        }
        if let Some(Differing { difference, .. }) = &file.differing {
            let message = if difference.may_be_damage() {
                let keys = key_list(difference.count, &difference.keys);
                format!(
                    "{path} and {chosen} have different values at the same revision{keys}: one of them is damaged"
                )
            } else {
                let or_unrelated =
                    if file.unrelated { " or are from different clusters" } else { "" };
                format!(
                    "{path} and {chosen} have diverged{or_unrelated}: up to revision {}, {}",
                    difference.compared_to,
                    differing_keys(difference),
                )
            };
            findings.push(Finding::damage(Code::SnapshotDiffers, Place::File, message));
        }
    }
}

/// Whether the inputs with the indexes `one` and `other` were found to hold different data after the same raft entries. That gets
/// a finding of its own, so callers need not report the difference again.
fn have_diverged(checked: &Checked, one: usize, other: usize) -> bool {
    checked.divergence.as_ref().is_some_and(|found| found.contents.between(one, other).is_some())
}

/// Returns the quorum section of the answer. `damaged` counts the voters that can start although they have damaged
/// files.
///
/// Voters are `here` if their data dirs are among the inputs. `complete` says that the most up-to-date WAL has every acknowledged
/// entry. `agreed` is the last index at which all WALs agree, and `held` the last that a majority has.
fn quorum_answer(quorum: &Quorum, damaged: usize) -> QuorumAnswer {
    let voters = || quorum.conf.voters.iter().map(|id| MemberId(*id));
    QuorumAnswer {
        voters: quorum.conf.voters.len(),
        here: quorum.here.len(),
        intact: quorum.intact.len(),
        damaged,
        needed: quorum.conf.majority(),
        majority: quorum.majority,
        complete: quorum.complete,
        voter_ids: voters().map(|id| id.to_string()).collect(),
        missing_ids: voters()
            .filter(|id| !quorum.here.contains(id))
            .map(|id| id.to_string())
            .collect(),
        learner_ids: quorum.conf.learners.iter().map(|id| format!("{id:x}")).collect(),
        agreed_index: quorum.agreed,
        majority_index: quorum.held,
        pending_change: quorum.pending.as_ref().map(|(index, _)| *index),
    }
}

/// Returns one row of the answer for each input, snapshot files included. A row's verdict can be worse than that of the
/// input's own files, because the other inputs may show that the member has lost writes or must not be started.
fn member_answers(gathered: &Gathered<'_>, checked: &Checked) -> Vec<MemberAnswer> {
    let standings = gathered.survey.standings.iter();
    let suspects = checked.divergence.as_ref().map(Divergence::suspects).unwrap_or_default();
    let member_answer = |(input_index, (one, standing)): (usize, (&Facts, _))| {
        let standing: &Standing = standing;
        let log = one.log.as_ref();
        let commit_index = log.map(|log| log.committed(one.member));
        MemberAnswer {
            path: gathered.path(input_index),
            verdict: match (one.verdict(), standing.discount) {
                (None, _) => "unreadable",
                // Its log counts with the db of another path.
                _ if gathered.survey.pair.is_some_and(|pair| pair.log == input_index) => gathered
                    .chosen()
                    .and_then(Facts::verdict)
                    .unwrap_or(Verdict::Recoverable)
                    .as_str(),
                // Its files are intact, but lack acknowledged writes.
                (Some(verdict), Some(Discount::RolledBack | Discount::Forgetful)) => {
                    verdict.max(Verdict::RecoverableWithLoss).as_str()
                }
                // Its files are intact, but it must not start.
                (Some(verdict), _)
                    // It is on another history (`apart`), or its data is suspected of being wrong, or starting it is unsafe.
                    if checked.apart.contains(&input_index)
                        || suspects.contains(&input_index)
                        || checked.is_unsafe_to_start(input_index, one) =>
                {
                    verdict.max(Verdict::Recoverable).as_str()
                }
                (Some(verdict), _) => verdict.as_str(),
            },
            error: one.judged.as_ref().err().cloned(),
            member_id: one.member.map(|id| id.to_string()),
            cluster_id: one.cluster.map(|id| id.to_string()),
            name: one.name().map(str::to_owned),
            version: None,
            kubernetes: false,
            refused_by: Vec::new(),
            start: checked.starts.get(input_index).cloned().flatten(),
            rebuilt: None,
            role: match standing.role {
                _ if one.is_file => "snapshot",
                Role::Voter => "voter",
                Role::Learner => "learner",
                Role::Former => "former",
                Role::Unknown => "unknown",
            },
            counts: standing.counts(),
            revision: one.state.as_ref().map(|state| state.revision),
            last_write: one.state.as_ref().map(|state| state.written),
            keys: one.state.as_ref().and_then(|state| state.keys),
            last_index: log.filter(|log| !log.from_db).map(|log| log.last().index),
            last_term: log.filter(|log| !log.from_db).map(|log| log.last().term),
            known_index: commit_index,
            entries_uncommitted: one.state.as_ref().map(|state| state.entries_uncommitted),
            revision_committed: one.state.as_ref().and_then(|state| state.revision_committed),
            entries_behind: standing.behind,
            revisions_behind: revisions_behind(gathered, input_index),
            running: one.running,
            findings: one.findings().to_vec(),
        }
    };
    gathered.facts.iter().zip(standings).enumerate().map(member_answer).collect()
}

/// Returns a row for each pair of inputs whose keys differ. If just one of the two is known to have the right data,
/// that one is `compared_with`.
fn difference_answers(gathered: &Gathered<'_>, checked: &Checked) -> Vec<DifferenceAnswer> {
    let (contents, right_inputs) = match &checked.divergence {
        Some(divergence) => (&divergence.contents, divergence.right()),
        None => (gathered.contents, gathered.contents.right().unwrap_or_default()),
    };
    let snapshot_differences = gathered.files.iter().filter_map(|file| file.differing.as_ref());
    contents
        .differences
        .iter()
        .chain(snapshot_differences.filter(|pair| !have_diverged(checked, pair.one, pair.other)))
        .map(|Differing { one, other, difference }| {
            let (wrong, reference) =
                if right_inputs.contains(other) { (one, other) } else { (other, one) };
            DifferenceAnswer {
                path: gathered.path(*wrong),
                compared_with: gathered.path(*reference),
                first_revision: difference.first_revision,
                compared_to: difference.compared_to,
                keys_differing: difference.count,
                keys: key_names(&difference.keys),
            }
        })
        .collect()
}

/// Returns a row for each range of writes that one input has and another lacks: raft entries between data dirs, and
/// revisions where a snapshot file is compared.
///
/// `place`, `lacking` and `beside` are indexes of inputs, and `held` describes the keys that the range writes. Entries are
/// "overruled" if the leader of a later term discarded them.
fn missing_write_answers(gathered: &Gathered<'_>, checked: &Checked) -> Vec<LackingAnswer> {
    let mut lacking: Vec<LackingAnswer> = Vec::new();
    for (alone, held) in gathered.alone {
        lacking.push(LackingAnswer {
            path: gathered.path(alone.lacking),
            held_by: gathered.path(alone.place),
            reason: match is_overruled(gathered, alone) {
                true => "overruled",
                false if gathered.survey.kinship == Kinship::One => "not-recovered",
                false => "another-history",
            },
            entries: Some((alone.from, alone.to)),
            revisions: None,
            keys_written: held.count,
            keys: key_names(&held.keys),
        });
    }
    let revision =
        |input_index: usize| Some(gathered.facts.get(input_index)?.state.as_ref()?.revision);
    for file in gathered.files {
        let chosen = file.beside;
        let sides = [(&file.ahead, file.place, chosen), (&file.behind, chosen, file.place)];
        for (held, holder, path) in sides {
            let Some(held) = held else { continue };
            let revisions = revision(path).map(|last| last.saturating_add(1)).zip(revision(holder));
            lacking.push(LackingAnswer {
                path: gathered.path(path),
                held_by: gathered.path(holder),
                reason: if have_diverged(checked, holder, path) {
                    "another-history"
                } else {
                    "older"
                },
                entries: None,
                revisions,
                keys_written: held.count,
                keys: key_names(&held.keys),
            });
        }
    }
    lacking
}

/// Returns raw etcd keys as the type in which the answer prints them.
fn key_names(keys: &[Vec<u8>]) -> Vec<KeyName> {
    keys.iter().map(|key| KeyName(key.clone())).collect()
}

/// Returns the member ids in hexadecimal as a list for a sentence, or "nobody" if there are none.
fn member_id_list(ids: &[u64]) -> String {
    let ids: Vec<String> = ids.iter().map(|id| format!("{id:x}")).collect();
    if ids.is_empty() { "nobody".to_owned() } else { listed(&ids) }
}
