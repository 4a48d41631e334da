//! Compares the members in the db with those that the raft log proves.

use super::{
    Verdict,
    member::{Evidence, Found},
};
use crate::{
    base::finding::{Code, Finding, Place, Severity},
    formats::bolt,
    input::replay::membership::proven,
    keyspace::schema::{
        Store, bucket,
        members::{self, Member},
    },
    recovery::voters::by_peer_url,
};

/// Adds findings about roles, names and URLs that differ from the log. Members that are only in one of them are
/// reported elsewhere.
pub(super) fn membership(
    evidence: &Evidence<'_>,
    store: &Store<'_>,
    found: &mut Found,
) -> Result<(), bolt::Error> {
    let opened = evidence.opened;
    let (Some(report), Some(raft)) = (opened.report(), opened.raft_files()) else { return Ok(()) };
    let proven = proven(raft.as_log(), &raft.snapfiles(), report.applied_to());
    let conf = report.applied_conf();
    let (mut learners, mut voters, mut others) = (Vec::new(), Vec::new(), Vec::new());
    let mut has_other_peer = false;
    for member in members::members(store)?.records {
        let by_log = proven.as_ref().and_then(|all| all.iter().find(|one| one.id == member.id));
        let (votes, learns) = match by_log {
            Some(by_log) => (!by_log.is_learner, by_log.is_learner),
            None => (conf.voters.contains(&member.id.0), conf.learners.contains(&member.id.0)),
        };
        let shown = display_name(by_log.unwrap_or(&member));
        match by_log {
            _ if votes && member.is_learner => learners.push(shown),
            _ if learns && !member.is_learner => voters.push(shown),
            Some(by_log) if differs(by_log, &member) => {
                has_other_peer |= by_log.peer_urls != member.peer_urls;
                others.push(format!(
                    "the db lists {shown} with {}, but the raft log records {}",
                    attributes(&member),
                    attributes(by_log)
                ));
            }
            _ => {}
        }
    }
    let place = || Place::Record { bucket: bucket::MEMBERS, key: Vec::new() };
    if !learners.is_empty() {
        let message = format!(
            "the db still lists {} {}, although the raft log promoted {}. etcd 3.5.0 to 3.5.19 lost such promotions. etcd 3.6 \
             and later will not start with these files. To repair the db, start the member once with the latest 3.5 release, or \
             write a new data dir",
            learners.join(" and "),
            if learners.len() == 1 { "as a learner" } else { "as learners" },
            if learners.len() == 1 { "it" } else { "them" }
        );
        let finding = Finding::warning(Code::LearnerFlag, place(), message);
        found.add(Verdict::Recoverable, finding);
    }
    if !voters.is_empty() {
        let message = format!(
            "the db lists {} {}. To fix this, write a new data dir with a repaired db",
            voters.join(" and "),
            if voters.len() == 1 {
                "as a voter, although the raft log records it as a learner"
            } else {
                "as voters, although the raft log records them as learners"
            }
        );
        found.add(Verdict::Recoverable, Finding::warning(Code::LearnerFlag, place(), message));
    }
    // Releases that lost a promotion also lost names and URLs.
    if !others.is_empty() && learners.is_empty() {
        // From 3.6 on, a server looks for its peers at the URLs in the db.
        let (verdict, severity) = match has_other_peer {
            true => (Verdict::Recoverable, Severity::Warning),
            false => (Verdict::Healthy, Severity::Note),
        };
        found.add(
            verdict,
            Finding::new(severity, Code::MemberAttributes, place(), others.join("; ")),
        );
    }
    Ok(())
}

/// Whether the log has a different name or different URLs. It only contains the name and client URLs of a member after
/// the member has started.
fn differs(by_log: &Member, member: &Member) -> bool {
    let name = !by_log.name.is_empty() && by_log.name != member.name;
    let clients = !by_log.client_urls.is_empty() && by_log.client_urls != member.client_urls;
    name || clients || by_log.peer_urls != member.peer_urls
}

fn attributes(member: &Member) -> String {
    let Member { name, peer_urls, client_urls, .. } = member;
    format!("the name {name:?}, peer URLs {peer_urls:?} and client URLs {client_urls:?}")
}

fn display_name(member: &Member) -> String {
    match member.name.as_str() {
        "" => by_peer_url(member),
        name => format!("member {} ({})", member.id, name.escape_debug()),
    }
}
