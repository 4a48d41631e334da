//! Findings about members and alarms in the records.

use std::collections::BTreeSet;

use super::{
    Verdict,
    member::{Evidence, Found},
    versions,
};
use crate::{
    base::collections::CollectTree,
    base::finding::{Code, Finding, Place},
    base::ids::MemberId,
    formats::{bolt, pb::etcdserverpb::AlarmType},
    input::replay::{NotableKind, membership::proven},
    keyspace::schema::{MetaRecords, Store, bucket, members, small},
};

/// Adds findings about members and alarms.
pub(super) fn contents(
    evidence: &Evidence<'_>,
    store: &Store<'_>,
    found: &mut Found,
) -> Result<(), bolt::Error> {
    let (meta, _) = MetaRecords::read(store)?;
    if let Some(finding) = versions::downgrade(&meta) {
        found.add(Verdict::Healthy, finding);
    }
    // The verification reports alarms without explaining their effect on the cluster, so replace these findings.
    found.drop(Code::Alarm);
    for alarm in small::alarms(store)?.records {
        let place = Place::Record { bucket: bucket::ALARM, key: Vec::new() };
        let member = MemberId(alarm.member_id);
        match alarm.alarm() {
            AlarmType::Nospace => found.add(
                Verdict::Recoverable,
                Finding::warning(
                    Code::Nospace,
                    place,
                    format!(
                        "the NOSPACE alarm is active for member {member}. The cluster rejects writes until you compact the history, \
                    defragment the members and disarm the alarm"
                    ),
                ),
            ),
            AlarmType::Corrupt => found.add(
                Verdict::Recoverable,
                Finding::warning(
                    Code::Corrupt,
                    place,
                    format!(
                        "the CORRUPT alarm is active for member {member}, which means that the \
                    members have different data. Compare all data dirs before you use one"
                    ),
                ),
            ),
            AlarmType::None => {}
        }
    }
    let listed: BTreeSet<MemberId> =
        members::members(store)?.records.into_iter().map(|member| member.id).collect_set();
    let removed: BTreeSet<MemberId> = members::removed(store)?.records.into_iter().collect_set();
    let own = evidence
        .opened
        .wal()
        .and_then(|wal| wal.metadata)
        .map(|metadata| MemberId(metadata.node_id()));
    if let Some(own) = own.filter(|own| removed.contains(own)) {
        let message = format!(
            "these files belong to member {own}, which was removed from its cluster. The cluster continued without this member"
        );
        found.add(Verdict::Recoverable, Finding::warning(Code::Removed, Place::File, message));
    }
    if let Some(report) = evidence.opened.report() {
        // The db also has the changes that are not known to be committed.
        let conf = report.applied_conf();
        let mut raft: BTreeSet<MemberId> =
            conf.voters.iter().chain(&conf.learners).map(|id| MemberId(*id)).collect_set();
        let pending = report.notable.iter().any(|one| matches!(one.what, NotableKind::Membership));
        let files = evidence.opened.raft_files().filter(|_| pending);
        let proven =
            files.and_then(|files| proven(files.as_log(), &files.snapfiles(), report.applied_to()));
        if let Some(proven) = proven {
            raft = proven.iter().map(|member| member.id).collect_set();
        }
        if own.is_some_and(|own| report.conf().learners.contains(&own.0)) {
            found.note(Code::Learner, "this member is a learner, so it may be behind the voters");
        }
        // The lost entries may have changed the membership.
        if report.broken.as_ref().is_some_and(|broken| broken.missing > 0) || raft.is_empty() {
            return Ok(());
        }
        let place = || Place::Record { bucket: bucket::MEMBERS, key: Vec::new() };
        for zombie in listed.difference(&raft) {
            let message = format!(
                "the db lists member {zombie}, which is not in the raft configuration. Restores by etcd 3.4 and some 3.5 releases \
                 leave such members behind"
            );
            found.add(Verdict::Healthy, Finding::warning(Code::ZombieMember, place(), message));
        }
        for missing in raft.difference(&listed) {
            let message = format!(
                "member {missing} is in the raft configuration, but the db does not list it"
            );
            found.add(Verdict::Healthy, Finding::warning(Code::MissingMember, place(), message));
        }
    }
    Ok(())
}
