//! Compares the members in the db with those that result from the raft log.

use super::{Verdict, builder::DiagnosisBuilder};
use crate::{
    base::finding::{Code, Finding, Place},
    formats::bolt,
    input::member::Opened,
    input::replay::membership,
    keyspace::schema::{
        Store, bucket,
        members::{self, Member},
        meta::ConfState,
    },
    recovery::voters::by_peer_url,
};

/// Reports the members whose role, name or URLs in the db differ from the raft log. The module
/// `contents` reports the members that only one of the two has.
pub(super) fn check_member_roles_and_urls(
    opened: &Opened,
    store: &Store<'_>,
    diagnosis: &mut DiagnosisBuilder,
) -> Result<(), bolt::Error> {
    let Some(replay) = opened.wal_replay() else { return Ok(()) };
    if opened.raft_files().is_none() {
        return Ok(());
    }
    let wal_members = members_from_wal(opened).unwrap_or_default();

    let mut differences = MemberDifferences::default();
    for in_db in members::members(store)?.records {
        let in_wal = wal_members.iter().find(|member| member.id == in_db.id);
        differences.compare_member(&in_db, in_wal, replay.applied_conf());
    }

    differences.report(diagnosis);
    Ok(())
}

/// Returns the members according to the WAL and the raft snapshots, or `None` if these files do not
/// determine them.
pub(super) fn members_from_wal(opened: &Opened) -> Option<Vec<Member>> {
    let applied_index = opened.wal_replay()?.applied_to();
    let raft_files = opened.raft_files()?;
    membership::proven(raft_files.as_log(), &raft_files.snapfiles(), applied_index)
}

pub(super) fn members_bucket() -> Place {
    Place::Record { bucket: bucket::MEMBERS, key: Vec::new() }
}

/// The members that the db describes differently than the raft log.
#[derive(Default)]
struct MemberDifferences {
    /// The voters that the db lists as learners.
    false_learners: Vec<String>,
    /// The learners that the db lists as voters.
    false_voters: Vec<String>,
    name_and_url_differences: Vec<String>,
    has_wrong_peer_urls: bool,
}

impl MemberDifferences {
    /// Records a wrong role of `in_db`, or else a wrong name or URL. Without `in_wal`, only the
    /// role can be checked, against `conf_state`.
    fn compare_member(&mut self, in_db: &Member, in_wal: Option<&Member>, conf_state: &ConfState) {
        let name = display_name(in_wal.unwrap_or(in_db));
        let has_wrong_role = match in_wal {
            Some(in_wal) => in_wal.is_learner != in_db.is_learner,
            None if in_db.is_learner => conf_state.voters.contains(&in_db.id.0),
            None => conf_state.learners.contains(&in_db.id.0),
        };

        if has_wrong_role && in_db.is_learner {
            self.false_learners.push(name);
        } else if has_wrong_role {
            self.false_voters.push(name);
        } else if let Some(in_wal) = in_wal
            && name_or_urls_differ(in_wal, in_db)
        {
            self.has_wrong_peer_urls |= in_wal.peer_urls != in_db.peer_urls;
            self.name_and_url_differences.push(format!(
                "the db lists {name} with {}, but the raft log records {}",
                describe_attributes(in_db),
                describe_attributes(in_wal)
            ));
        }
    }

    fn report(&self, diagnosis: &mut DiagnosisBuilder) {
        let has_lost_promotion = !self.false_learners.is_empty();
        if has_lost_promotion {
            diagnosis.add(Verdict::Recoverable, lost_promotion_warning(&self.false_learners));
        }
        if !self.false_voters.is_empty() {
            diagnosis.add(Verdict::Recoverable, false_voter_warning(&self.false_voters));
        }

        // Releases that lost a promotion also lost names and URLs.
        if self.name_and_url_differences.is_empty() || has_lost_promotion {
            return;
        }

        let message = self.name_and_url_differences.join("; ");
        if self.has_wrong_peer_urls {
            // From 3.6 on, a server looks for its peers at the URLs in the db.
            let warning = Finding::warning(Code::MemberAttributes, members_bucket(), message);
            diagnosis.add(Verdict::Recoverable, warning);
        } else {
            let note = Finding::note(Code::MemberAttributes, members_bucket(), message);
            diagnosis.add_keeping_verdict(note);
        }
    }
}

fn lost_promotion_warning(member_names: &[String]) -> Finding {
    let message = format!(
        "the db still lists {} {}, although the raft log promoted {}. etcd 3.5.0 to 3.5.19 lost \
         such promotions. etcd 3.6 and later will not start with these files. To repair the db, \
         start the member once with the latest 3.5 release, or write a new data dir",
        member_names.join(" and "),
        if member_names.len() == 1 { "as a learner" } else { "as learners" },
        if member_names.len() == 1 { "it" } else { "them" }
    );
    Finding::warning(Code::LearnerFlag, members_bucket(), message)
}

fn false_voter_warning(member_names: &[String]) -> Finding {
    let message = format!(
        "the db lists {} {}. To fix this, write a new data dir with a repaired db",
        member_names.join(" and "),
        if member_names.len() == 1 {
            "as a voter, although the raft log records it as a learner"
        } else {
            "as voters, although the raft log records them as learners"
        }
    );
    Finding::warning(Code::LearnerFlag, members_bucket(), message)
}

/// Whether the name or the URLs differ. An empty name or list of client URLs in the WAL does not
/// count, because the WAL only has them after the member has started.
fn name_or_urls_differ(in_wal: &Member, in_db: &Member) -> bool {
    let name_differs = !in_wal.name.is_empty() && in_wal.name != in_db.name;
    let client_urls_differ =
        !in_wal.client_urls.is_empty() && in_wal.client_urls != in_db.client_urls;
    name_differs || client_urls_differ || in_wal.peer_urls != in_db.peer_urls
}

fn describe_attributes(member: &Member) -> String {
    let Member { name, peer_urls, client_urls, .. } = member;
    format!("the name {name:?}, peer URLs {peer_urls:?} and client URLs {client_urls:?}")
}

fn display_name(member: &Member) -> String {
    match member.name.as_str() {
        "" => by_peer_url(member),
        name => format!("member {} ({})", member.id, name.escape_debug()),
    }
}
