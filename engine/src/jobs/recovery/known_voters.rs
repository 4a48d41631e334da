//! Lists the voting members that a db or a WAL names. Any of them may still be running.

use crate::{
    base::ids::MemberId,
    formats::bolt,
    input::member::Opened,
    input::replay::{RaftFiles, membership::proven},
    keyspace::schema::{
        MetaRecords, Store,
        members::{self, Member},
    },
    recovery::diagnose::cluster::{LogFacts, Position},
    recovery::voters::OldMembership,
};

/// The voters in a db.
pub(super) fn in_db(store: &Store<'_>) -> Result<Vec<Member>, bolt::Error> {
    let OldMembership { mut members, voters, .. } =
        OldMembership::of_db(members::members(store)?.records, &MetaRecords::read(store)?.0);
    members.retain(|member| {
        voters.as_ref().map_or(!member.is_learner, |ids| ids.contains(&member.id.0))
    });
    Ok(members)
}

/// The voters at the end of a log. If the log shows only the id of a voter, its other fields are
/// empty.
pub(super) fn in_log(raft: &RaftFiles) -> Vec<Member> {
    let (log, snapfiles) = (raft.log(), raft.snapfiles());
    let facts = LogFacts::of(&log, &snapfiles, Position::default());
    let known = proven(&log, &snapfiles, facts.last().index).unwrap_or_default();
    let member = |id: MemberId| {
        known.iter().find(|member| member.id == id).cloned().unwrap_or(Member {
            id,
            name: String::new(),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            is_learner: false,
        })
    };
    facts.conf.voters.iter().map(|id| member(MemberId(*id))).collect()
}

/// The voters in the state of an input, or else in its log.
pub(super) fn in_input(opened: &Opened) -> Vec<Member> {
    let stored = opened.database().and_then(|db| in_db(&Store::new(db))).ok();
    let stored = stored.filter(|members| !members.is_empty());
    stored.or_else(|| opened.raft_files().map(in_log)).unwrap_or_default()
}
