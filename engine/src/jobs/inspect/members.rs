//! Lists the members of the cluster that the database records.

use std::path::Path;

use serde::Serialize;

use crate::{
    base::{finding::Finding, ids::MemberId, progress::Progress},
    error::Error,
    input::member::Options,
    jobs::{Answered, Input, ask_about_few},
    keyspace::schema::{MetaRecords, Store, members as records, meta},
};

/// Members, removed members, and raft's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Members {
    /// Members, ascending by id. In a database of 3.5 or older, these may include members that were
    /// removed long ago.
    pub members: Vec<Member>,
    /// Ids of removed members, which etcd never reuses.
    pub removed: Vec<MemberId>,
    /// Raft's configuration according to the WAL and the raft snapshot, as a server would load it.
    /// For a db without a WAL, this is the copy in the db, which is out of date after a restore;
    /// `None` before 3.5, which stores no copy.
    pub conf_state: Option<ConfState>,
    /// Records that cannot be decoded.
    #[serde(skip)]
    pub findings: Vec<Finding>,
}

/// A member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Member {
    /// The member's id.
    pub id: MemberId,
    /// The member's name. A member that was added at run time has none until it starts.
    pub name: String,
    /// URLs for other members.
    #[serde(rename = "peerURLs")]
    pub peer_urls: Vec<String>,
    /// URLs for clients; empty until the member starts.
    #[serde(rename = "clientURLs")]
    pub client_urls: Vec<String>,
    /// Whether the member is a learner, which does not vote.
    #[serde(rename = "isLearner")]
    pub is_learner: bool,
}

/// Raft's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ConfState {
    /// Voting members, ascending by id.
    pub voters: Vec<MemberId>,
    /// Learners, ascending by id.
    pub learners: Vec<MemberId>,
}

/// Lists the members.
///
/// # Errors
/// If the input cannot be read or a page is damaged.
pub fn members(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Members>, Error> {
    let question = |input: &Input| {
        let store = Store::new(input.db()?);
        let (members, removed) = (records::members(&store)?, records::removed(&store)?);
        let (meta, _) = MetaRecords::read(&store)?;
        Ok(Members {
            members: members.records.into_iter().map(Member::of).collect(),
            removed: removed.records,
            conf_state: input.conf_state(&meta).map(ConfState::of),
            findings: [members.findings, removed.findings].concat(),
        })
    };
    ask_about_few(
        path,
        &super::at::options_for_unversioned(path, reading, progress)?,
        progress,
        question,
        |_| false,
    )
}

impl Member {
    fn of(member: records::Member) -> Self {
        let records::Member { id, peer_urls, is_learner, name, client_urls } = member;
        Self { id, name, peer_urls, client_urls, is_learner }
    }
}

impl ConfState {
    fn of(conf: meta::ConfState) -> Self {
        let ids = |ids: Vec<u64>| ids.into_iter().map(MemberId).collect();
        Self { voters: ids(conf.voters), learners: ids(conf.learners) }
    }
}
