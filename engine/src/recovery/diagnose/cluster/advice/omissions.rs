//! Finds the *omissions* of a recovery: what it loses or cannot vouch for, even if it has every
//! write in the inputs' dbs and WALs.

use super::{
    context::{AdviceContext, ComparedInput},
    exemptions::{InputJudge, count_whole_wals},
};
use crate::{
    base::finding::{Code, Consequence, Finding, Place, counted},
    base::ids::MemberId,
    formats::pb::etcdserverpb::AlarmType,
    input::{member::Opened, replay::UnknownOutcome},
    keyspace::schema::{Store, small},
    recovery::diagnose::cluster::{
        choice::{best_state::Recovery, candidate::RecoveryCandidate},
        comparison::inputs::RecoveryInputs,
    },
};

/// Returns every finding about the `inputs` that no exemption rules out for `candidate`, and what
/// absent members may have. Leaves out what `recovery` already reports.
pub(in crate::recovery::diagnose::cluster) fn find_omissions(
    context: &AdviceContext<'_>,
    inputs: &RecoveryInputs<'_>,
    candidate: &RecoveryCandidate,
    recovery: &Recovery,
) -> Vec<Finding> {
    let judge = InputJudge::new(context, inputs, candidate);
    let mut omissions = Vec::new();
    for input in context.inputs() {
        let findings = judge.unresolved_findings(input).into_iter();
        let findings = findings.filter(|finding| !is_reported(finding, input, recovery));
        omissions.extend(findings.map(|finding| with_path(finding, input, inputs)));
    }
    // All members have the same v2 store.
    let mut v2_omissions = 0;
    omissions.retain(|it| {
        let is_v2 = it.has_consequence(Consequence::V2DataMissing);
        v2_omissions += usize::from(is_v2);
        !is_v2 || v2_omissions == 1
    });

    let names_later_writes =
        omissions.iter().any(|it| it.has_consequence(Consequence::LaterWritesMissing));
    if !names_later_writes && !judge.is_end_settled() {
        omissions.extend(absent_members_omission(context, inputs));
    }
    omissions.extend(
        candidate.opened(inputs).and_then(|recovered| corrupt_alarm_omission(context, recovered)),
    );
    let unknown_outcome = candidate.first_unknown_outcome(inputs).map(UnknownOutcome::finding);
    let unknown_outcome = unknown_outcome.filter(|it| !recovery.unsettled.contains(it));
    omissions.extend(unknown_outcome.map(|it| warning(it.code, it.message)));
    omissions
}

/// Whether `recovery` already says what `finding` about `input` has cost.
fn is_reported(finding: &Finding, input: ComparedInput<'_>, recovery: &Recovery) -> bool {
    let mut ledger = recovery.ledger.iter();
    let has_ledger_line =
        ledger.any(|line| line.input_index == input.index && line.is_possible_loss());
    let is_only_about_writes = finding.consequences().eq([Consequence::WritesMissing]);
    (has_ledger_line && is_only_about_writes)
        || recovery.holes.iter().chain(&recovery.unsettled).any(|it| it.code == finding.code)
}

fn warning(code: Code, message: String) -> Finding {
    Finding::warning(code, Place::File, message)
}

/// Rewords a `finding` about `input` for a list that covers all inputs.
fn with_path(finding: Finding, input: ComparedInput<'_>, inputs: &RecoveryInputs<'_>) -> Finding {
    let path = input.facts.path.display();
    let v2_content = || inputs.opened(input.index)?.v2_summary()?.ok()?.content();
    let message = match finding.has_consequence(Consequence::V2DataMissing).then(v2_content) {
        Some(Some(content)) => {
            format!("the recovered data omits {content} from the v2 API in {path}")
        }
        _ => format!("{path}: {}", finding.message),
    };
    Finding { message, ..finding }
}

/// Returns a warning for data dirs that are too few to have every acknowledged write. Backups make
/// no claim to be current, so they get none.
fn absent_members_omission(
    context: &AdviceContext<'_>,
    inputs: &RecoveryInputs<'_>,
) -> Option<Finding> {
    let conf = &context.quorum()?.conf;
    if conf.voters.is_empty() || context.data_dirs().all(|dir| dir.never_stored_data()) {
        return None;
    }
    let available = count_whole_wals(context, inputs, conf);
    let message = format!(
        "the inputs have the current WAL of only {available} of {}, so the others may have acknowledged later writes. Add their data dirs if they still exist",
        counted(conf.voters.len() as u64, "voting member", "voting members")
    );
    Some(warning(Code::NoMajority, message))
}

/// Whether a quorum of the voters has the same data as the source of the recovery.
fn agrees_with_quorum(context: &AdviceContext<'_>) -> bool {
    let (Some(quorum), Some(source)) = (context.quorum(), context.source) else {
        return false;
    };

    let mut groups = context.contents.groups.iter();
    let group = groups.find(|group| group.contains(&source)).map_or(&[][..], Vec::as_slice);
    let agrees = |voter: &&u64| {
        let mut dirs = context.inputs().filter(|input| group.contains(&input.index));
        dirs.any(|dir| dir.belongs_to_one_of(&[MemberId(**voter)]))
    };
    quorum.conf.voters.iter().filter(agrees).count() >= quorum.conf.majority()
}

/// Returns a warning if a CORRUPT alarm in the `recovered` db names the member that the data comes
/// from. If it is unclear which member is meant, warns unless a quorum has the same data.
fn corrupt_alarm_omission(context: &AdviceContext<'_>, recovered: &Opened) -> Option<Finding> {
    let source = context.recovery_source()?;
    let alarms = small::alarms(&Store::new(recovered.database().ok()?)).ok()?.records;
    let sender_of_backup = || recovered.unpacked()?.manifest.as_ref()?.facts.member_id;
    let member = source.member.or_else(sender_of_backup);

    // etcd raises the alarm for member 0 if it cannot tell which member is corrupt.
    let is_source = |id: u64| member.is_some_and(|member| member.0 == id);
    let is_unclear = |id: u64| (id == 0 || member.is_none()) && !agrees_with_quorum(context);
    let corrupt_ids =
        alarms.iter().filter(|it| it.alarm() == AlarmType::Corrupt).map(|it| it.member_id);
    let id = corrupt_ids.filter(|id| is_source(*id) || is_unclear(*id)).max()?;

    let message = format!(
        "the data comes from {}, and the CORRUPT alarm {} its member, so keys and values may be \
         wrong. Compare it with the data of the other members",
        source.path.display(),
        if is_source(id) { "is active for" } else { "may be active for" }
    );
    Some(warning(Code::Corrupt, message))
}
