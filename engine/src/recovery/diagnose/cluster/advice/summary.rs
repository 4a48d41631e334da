//! The verdict on all inputs, and the one sentence that explains it.

use super::{
    context::Gathered, displaced::displaced, replace_steps::possible_loss, words::followed_by,
};
use crate::{
    base::finding::{Code, counted, listed},
    recovery::diagnose::cluster::{
        choice::{
            best_state::Recovery,
            final_checks::{Checked, Obstacle},
        },
        comparison::{
            facts::Facts,
            survey::{Kinship, Quorum},
        },
    },
    recovery::diagnose::{ServerStart, StartOutcome, Verdict},
    recovery::ledger::{LedgerStatus, Origin},
};

/// Returns the verdict on all inputs together. It starts from that on the chosen input, and is at best `RecoverableWithLoss`
/// if writes may be missing, or `Recoverable` if the members cannot simply be started as they are. If no input was chosen,
/// it is at best `RecoverableWithLoss`.
///
/// Verdicts are ordered from best to worst. `gathered` has the diagnosis of each input, and `checked` the planned recovery;
/// `checked.apart` lists the data dirs of another history.
pub(super) fn verdict(gathered: &Gathered<'_>, checked: &Checked) -> Verdict {
    let Some(verdict) = gathered.chosen().and_then(Facts::verdict) else {
        let best = gathered.facts.iter().filter_map(Facts::verdict).min();
        // If there are intact paths, choosing one of them would lose the data of the others.
        return best.unwrap_or(Verdict::SalvageOnly).max(Verdict::RecoverableWithLoss);
    };
    let old_membership_lacks_quorum =
        gathered.survey.quorum.as_ref().is_some_and(|it| it.outvoted.is_some());
    let is_unread = matches!(checked.obstacle, Some(Obstacle::Unread(_)));
    let only_voter = gathered.survey.quorum.as_ref().filter(|it| it.conf.voters.len() == 1);
    let is_unsafe =
        |input_index: usize| checked.is_unsafe_to_start(input_index, &gathered.facts[input_index]);
    let cannot_start = old_membership_lacks_quorum
        || gathered.survey.chosen.is_some_and(is_unsafe)
        || is_unread
        || gathered.wiped_voter_count() > 0
        || gathered
            .facts
            .iter()
            .any(|input| input.has(Code::DbLocked) || input.has(Code::RefusingRelease))
        || !checked.apart.is_empty()
        || (only_voter.is_some_and(|it| !it.majority) && !gathered.has_running_member())
        || (gathered.facts.len() > 1 && lacks_majority(gathered) && !gathered.has_running_member());
    verdict.max(match (checked.is_whole(), cannot_start) {
        (false, _) => Verdict::RecoverableWithLoss,
        (true, true) => Verdict::Recoverable,
        (true, false) => Verdict::Healthy,
    })
}

/// Returns whether the cluster has several voters, and the intact ones among the inputs cannot elect a leader. Returns
/// `false` if the membership is unknown.
fn lacks_majority(gathered: &Gathered<'_>) -> bool {
    gathered.survey.quorum.as_ref().is_some_and(|it| !it.majority && it.conf.voters.len() > 1)
}

/// Returns the text after the verdict, in up to three sentences: the most important fact about the data, any hindrance such
/// as a lock or an alarm, and whether enough voters can start.
pub(super) fn summary(gathered: &Gathered<'_>, checked: &Checked) -> String {
    let quorum = gathered.survey.quorum.as_ref().filter(|quorum| !quorum.conf.voters.is_empty());
    let quorum_sentence = quorum.map(|quorum| {
        let damaged = gathered.damaged_member_count(&quorum.intact);
        match (quorum.conf.voters.len(), quorum.intact.len(), quorum.majority) {
            (1, _, false) if quorum.here.is_empty() => format!("the data dir of {} is not among the inputs", only_member(quorum)),
            (1, ..) => start_of_only_voter(gathered, checked, quorum),
            (voters, intact, true) if gathered.has_files_in_the_way(&quorum.intact) => {
                format!("{intact} of {voters} voters can start after the damaged files are moved away")
            }
            (voters, intact, true) if damaged > 0 => {
                format!("{intact} of {voters} voters have all their data, including {damaged} with damaged files")
            }
            (voters, intact, true) => format!("{intact} of {voters} voters are intact"),
            (_, _, false) if !displaced(gathered).is_empty() => {
                "the members have different cluster ids".to_owned()
            }
            (voters, intact, false) if quorum.here.len() >= quorum.conf.majority() => {
                format!("too few voters have usable files to form a quorum ({intact} of {voters} voters)")
            }
            (voters, intact, false) => format!("these files are not enough to form a quorum ({intact} of {voters} voters)"),
        }
    });
    let running_count = gathered.facts.iter().filter(|one| one.running).count() as u64;

    let data_sentence = match (&checked.obstacle, &checked.recovery) {
        (Some(Obstacle::Unread(places)), _) => {
            Some(format!("{} cannot be read", gathered.paths(places)))
        }
        _ if running_count > 0 => {
            Some(counted(running_count, "member is running", "members are running"))
        }
        (Some(Obstacle::Unsure(..)), _) => Some(
            "cannot determine from the WAL which backup the cluster was restored from".to_owned(),
        ),
        (Some(Obstacle::TwoStates), _) => {
            Some("the db and the WAL contain different data".to_owned())
        }
        (Some(Obstacle::Empty), _) => Some("the db contains no keys".to_owned()),
        (None, Some(recovery)) if !recovery.left_out.is_empty() || !recovery.holes.is_empty() => {
            Some(match neighbour_with_lost_writes(recovery) {
                Some(path) => format!("the recovered data is missing writes that are in {path}"),
                None => "some writes cannot be recovered".to_owned(),
            })
        }
        (None, Some(recovery)) if !recovery.unsettled.is_empty() => {
            Some("some values could not be verified".to_owned())
        }
        (None, Some(recovery)) if !recovery.is_whole() => {
            let open = recovery.ledger.iter().filter(|it| it.is_open());
            let mut paths = Vec::from_iter(open.map(|it| &it.path));
            paths.dedup();
            Some(format!(
                "the recovered data may not include every write from {}",
                listed(paths, 2)
            ))
        }
        (None, Some(_)) if verdict(gathered, checked) == Verdict::RecoverableWithLoss => {
            Some("later writes may be missing from all of these files".to_owned())
        }
        (None, Some(recovery)) if recovery.is_joined() => {
            Some("the data can be recovered by combining the damaged files".to_owned())
        }
        (None, Some(_)) if is_rebuilt_without_loss(gathered, checked) => {
            Some("no data is lost".to_owned())
        }
        (None, Some(recovery)) if !recovery.repairs.is_empty() => {
            Some("the db can be repaired".to_owned())
        }
        (None, Some(recovery)) if quorum_sentence.is_none() => {
            Some(format!("{} can be restored", recovery.base))
        }
        (None, Some(_)) => None,
        (None, None) => return why_nothing_was_chosen(gathered).to_owned(),
    };
    let quorum_sentence =
        quorum_sentence.filter(|_| running_count == 0 || lacks_majority(gathered));
    let starts = || checked.starts.iter().flatten();
    let refusal = match starts().any(|start| start.has_wrong_member_list) {
        true => "the member list in the db is wrong",
        false => "the files are not compatible with this etcd release",
    };
    let learner_limit =
        starts().filter(|it| it.max_learners.is_some()).find_map(|it| it.why.clone());
    let hindrances = [
        (Code::DbLocked, "another process has locked the db"),
        (Code::RefusingRelease, refusal),
        (Code::Removed, "a member was removed"),
        (Code::Corrupt, "the CORRUPT alarm is active"),
        (Code::Nospace, "the NOSPACE alarm is active"),
    ];
    let hindrance =
        hindrances.into_iter().find(|(code, _)| gathered.facts.iter().any(|one| one.has(*code)));
    let wiped_sentence = match gathered.wiped_voter_count() as u64 {
        0 => None,
        count => Some(counted(
            count,
            "voting member has lost its data",
            "voting members have lost their data",
        )),
    };
    [
        wiped_sentence,
        data_sentence,
        hindrance.map(|(_, words)| words.to_owned()),
        quorum_sentence,
        learner_limit,
    ]
    .into_iter()
    .flatten()
    .reduce(|text, sentence| followed_by(&text, &sentence))
    .unwrap_or_default()
}

/// Whether the summary may say that no data is lost: the cluster has one voter, and it gets all its data back once its
/// damaged files are moved away. Nothing may hint at further writes, such as a newly created WAL, or leftover files with
/// data that the member lacks (`strays`).
fn is_rebuilt_without_loss(gathered: &Gathered<'_>, checked: &Checked) -> bool {
    let is_rebuilt = |it: &Quorum| {
        it.conf.voters.len() == 1 && it.majority && gathered.has_files_in_the_way(&it.intact)
    };
    let may_have_had_more = |one: &Facts| one.has(Code::NewWal) || !one.strays.is_empty();
    gathered.survey.quorum.as_ref().is_some_and(is_rebuilt)
        && gathered.chosen().is_some_and(|one| !one.is_file)
        && checked.divergence.is_none()
        && !gathered.facts.iter().any(may_have_had_more)
        && possible_loss(gathered, checked).is_none()
}

/// Returns how a message refers to a cluster's single voter, which is not its only member if there are learners.
fn only_member(quorum: &Quorum) -> &'static str {
    if quorum.conf.learners.is_empty() { "the only member" } else { "the only voting member" }
}

/// Returns the sentence that predicts what happens if etcd is started on the unchanged data dir of a cluster's only voter.
/// Among several copies of that dir, one with a trusted WAL is preferred. `quorum.majority` here means that this voter is
/// intact.
fn start_of_only_voter(gathered: &Gathered<'_>, checked: &Checked, quorum: &Quorum) -> String {
    let trusted_dir = gathered.dirs_of(&quorum.here).first().map(|(input_index, _)| *input_index);
    let is_voter_dir =
        |dir: &Facts| !dir.is_file && dir.member.is_some_and(|id| quorum.here.contains(&id));
    let input_index = trusted_dir.or_else(|| gathered.facts.iter().position(is_voter_dir));
    let start = input_index.and_then(|input_index| checked.starts.get(input_index)?.as_ref());
    let is_untested = input_index
        .is_some_and(|input_index| gathered.facts[input_index].has(Code::UntestedRelease));
    let has_files_in_the_way = quorum.majority && gathered.has_files_in_the_way(&quorum.intact);
    let member = only_member(quorum);
    match (start.map(|start| start.outcome), start) {
        (Some(StartOutcome::Fails), _) if has_files_in_the_way => {
            "etcd will not start until the damaged files are moved away".to_owned()
        }
        _ if has_files_in_the_way => "move the damaged files away before you start etcd".to_owned(),
        (Some(StartOutcome::Fails), _) => format!("{member} cannot start"),
        (Some(StartOutcome::WrongData), _) => format!("{member} would serve wrong data"),
        (Some(StartOutcome::Unsupported), _) => {
            "using that etcd release would be an unsupported downgrade".to_owned()
        }
        (Some(StartOutcome::Starts), _) if quorum.majority => format!("{member} can start"),
        (_, Some(start)) if start.is_safe() && quorum.majority => {
            format!("{member} has all its data")
        }
        (_, Some(start)) if is_untested && quorum.majority => format!(
            "no damage was found, but etcdsnap has not been tested with etcd {}",
            start.version
        ),
        (_, Some(ServerStart { why: Some(why), .. })) => {
            format!("cannot determine whether {member} will start with the correct data: {why}")
        }
        (_, None) if quorum.majority => format!("{member} has all its data"),
        _ => "do not start etcd with these files".to_owned(),
    }
}

/// Returns a path for the summary to name, if all writes known to be missing from the recovery are in files found next to
/// the inputs: leftovers in a data dir, or other backups in a folder. Returns `None` if there is no such loss, or any other
/// loss too.
fn neighbour_with_lost_writes(recovery: &Recovery) -> Option<&str> {
    let lost = || recovery.ledger.iter().filter(|it| it.status == LedgerStatus::LeftOut);
    let has_no_other_loss = recovery.holes.is_empty()
        && lost().all(|it| matches!(it.origin, Origin::Stray | Origin::Sibling));
    lost().next().filter(|_| has_no_other_loss).map(|line| line.path.as_str())
}

/// Returns the summary that explains why no input was chosen for recovery.
fn why_nothing_was_chosen(gathered: &Gathered<'_>) -> &'static str {
    let has_state = gathered.facts.iter().any(|one| one.usable().is_some());
    match gathered.survey.kinship {
        Kinship::Clusters(_) => "these members belong to different clusters",
        Kinship::Histories { .. } => "the timelines of these members have diverged",
        Kinship::One if has_state => {
            "the inputs differ, and etcdsnap cannot determine which is correct"
        }
        Kinship::One if gathered.facts.iter().all(Facts::has_nothing) => {
            "nothing was ever stored here"
        }
        Kinship::One => "none of the inputs contains intact data",
    }
}
