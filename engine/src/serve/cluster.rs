//! Lists the members of the cluster.

use super::{Error, Served};
use crate::{
    formats::pb::rpcpb::{Member, MemberListResponse, ResponseHeader},
    keyspace::schema::members,
};

impl Served {
    /// Returns the members that the database lists, in ascending order of their ids.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn members(&self) -> Result<MemberListResponse, Error> {
        let read = || Ok(members::members(&self.store()?)?.records);
        let answer = read().map(|records| MemberListResponse {
            // etcd leaves out the revision here.
            header: Some(ResponseHeader { revision: 0, ..self.header() }),
            members: records.into_iter().map(Member::from).collect(),
        });
        self.if_unchanged(answer)
    }
}

impl From<members::Member> for Member {
    fn from(member: members::Member) -> Self {
        let members::Member { id, peer_urls, is_learner, name, client_urls } = member;
        Self { id: id.0, name, peer_urls, client_urls, is_learner }
    }
}
