//! Findings about members and alarms in the records.

use std::collections::BTreeSet;

use super::{
    Verdict,
    builder::DiagnosisBuilder,
    membership::{members_bucket, members_from_wal},
    versions,
};
use crate::{
    base::finding::{Code, Finding, Place},
    base::ids::MemberId,
    formats::{bolt, pb::etcdserverpb::AlarmType},
    input::member::Opened,
    input::replay::{NotableKind, Report},
    keyspace::schema::{MetaRecords, Store, bucket, members, small},
};

/// Reports a downgrade in progress, the alarms, and problems with the list of members in `store`.
pub(super) fn check_cluster_records(
    opened: &Opened,
    store: &Store<'_>,
    diagnosis: &mut DiagnosisBuilder,
) -> Result<(), bolt::Error> {
    let (meta, _) = MetaRecords::read(store)?;
    if let Some(downgrade_warning) = versions::downgrade(&meta) {
        diagnosis.add_keeping_verdict(downgrade_warning);
    }
    check_alarms(store, diagnosis)?;

    let db_members = members::members(store)?
        .records
        .into_iter()
        .map(|member| member.id)
        .collect::<BTreeSet<_>>();
    let removed_members = members::removed(store)?.records;
    check_local_member(opened, &removed_members, diagnosis);
    check_members_against_raft(opened, &db_members, diagnosis);
    Ok(())
}

/// Replaces the verification's findings about alarms by warnings that explain each of them.
fn check_alarms(store: &Store<'_>, diagnosis: &mut DiagnosisBuilder) -> Result<(), bolt::Error> {
    // The verification reports alarms without explaining their effect on the cluster.
    diagnosis.remove_findings(Code::Alarm);

    for alarm in small::alarms(store)?.records {
        let place = Place::Record { bucket: bucket::ALARM, key: Vec::new() };
        let member = MemberId(alarm.member_id);
        let warning = match alarm.alarm() {
            AlarmType::Nospace => {
                let message = format!(
                    "the NOSPACE alarm is active for member {member}. The cluster rejects writes \
                     until you compact the history, defragment the members and disarm the alarm"
                );
                Finding::warning(Code::Nospace, place, message)
            }
            AlarmType::Corrupt => {
                let message = format!(
                    "the CORRUPT alarm is active for member {member}, which means that the \
                     members have different data. Compare all data dirs before you use one"
                );
                Finding::warning(Code::Corrupt, place, message)
            }
            AlarmType::None => continue,
        };
        diagnosis.add(Verdict::Recoverable, warning);
    }
    Ok(())
}

/// Reports if the member that wrote the WAL was removed from its cluster, or is a learner.
fn check_local_member(
    opened: &Opened,
    removed_members: &[MemberId],
    diagnosis: &mut DiagnosisBuilder,
) {
    let Some(wal_metadata) = opened.wal().and_then(|wal| wal.metadata) else { return };
    let member_id = MemberId(wal_metadata.node_id());

    if removed_members.contains(&member_id) {
        let message = format!(
            "these files belong to member {member_id}, which was removed from its cluster. The \
             cluster continued without this member"
        );
        diagnosis.add_warning(Verdict::Recoverable, Code::Removed, message);
    }

    if opened.wal_replay().is_some_and(|replay| replay.conf().learners.contains(&member_id.0)) {
        diagnosis
            .add_note(Code::Learner, "this member is a learner, so it may be behind the voters");
    }
}

/// Warns about members that only the db or only raft's configuration has. Does nothing if the WAL
/// lacks entries, because those may have changed the members.
fn check_members_against_raft(
    opened: &Opened,
    db_members: &BTreeSet<MemberId>,
    diagnosis: &mut DiagnosisBuilder,
) {
    let Some(replay) = opened.wal_replay() else { return };
    let raft_members = raft_members_after_replay(opened, replay);
    let may_have_lost_member_changes =
        replay.broken.as_ref().is_some_and(|damage| damage.missing > 0);
    if may_have_lost_member_changes || raft_members.is_empty() {
        return;
    }

    for member in db_members.difference(&raft_members) {
        let message = format!(
            "the db lists member {member}, which is not in the raft configuration. Restores by \
             etcd 3.4 and some 3.5 releases leave such members behind"
        );
        diagnosis.add_keeping_verdict(Finding::warning(
            Code::ZombieMember,
            members_bucket(),
            message,
        ));
    }

    // Raft's configuration also counts the changes that etcd refused, such as a second learner.
    let may_be_refused = |id: &&MemberId| match members_from_wal(opened) {
        Some(proven) => proven.iter().all(|member| member.id != **id),
        None => replay.applied_conf().learners.contains(&id.0),
    };
    for member in raft_members.difference(db_members).filter(|it| !may_be_refused(it)) {
        let message =
            format!("member {member} is in the raft configuration, but the db does not list it");
        diagnosis.add_keeping_verdict(Finding::warning(
            Code::MissingMember,
            members_bucket(),
            message,
        ));
    }
}

/// Returns the voters and learners after the last applied entry. Like the db, this includes the
/// changes that are possibly uncommitted.
fn raft_members_after_replay(opened: &Opened, replay: &Report) -> BTreeSet<MemberId> {
    let Report { notable: uncommitted_changes, .. } = replay;
    let has_uncommitted_member_change =
        uncommitted_changes.iter().any(|change| matches!(change.what, NotableKind::Membership));
    if has_uncommitted_member_change && let Some(members) = members_from_wal(opened) {
        return members.iter().map(|member| member.id).collect::<BTreeSet<_>>();
    }

    let conf_state = replay.applied_conf();
    conf_state.voters.iter().chain(&conf_state.learners).map(|id| MemberId(*id)).collect()
}
