//! Reads the cluster and the member that a backup comes from.

use std::collections::BTreeSet;

use super::Item;
use crate::{
    base::{ids::MemberId, progress::Progress},
    error::Error,
    input::{in_place::Wanted, member},
    jobs::Input,
    keyspace::mvcc::KeySpace,
    keyspace::schema::{Store, members::members},
};

/// What the content of a backup says about its origin. The default knows nothing.
#[derive(Clone, Debug, Default)]
pub(in crate::jobs) struct Origin {
    pub revision: Option<i64>,
    pub members: BTreeSet<MemberId>,
    /// The member, if the backup is a data dir.
    pub owner: Option<u64>,
}

impl Origin {
    /// Opens `item`, which may mean unpacking it.
    pub fn read(
        item: &Item,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let reading = item.reading(reading).outlined(Wanted::default());
        let input = Input::open(&item.file.path, &reading, progress)?;
        let store = Store::new(input.file_db()?);
        let origin = Self {
            revision: Some(KeySpace::open(&store)?.current_revision()),
            members: members(&store)?.records.iter().map(|member| member.id).collect(),
            owner: input.wal().and_then(|wal| wal.metadata?.node_id),
        };
        input.settle().map(|()| origin)
    }

    /// Whether one backup may replace the other. Data dirs must come from the same member: each can have writes that the others lack.
    pub fn fits(&self, other: &Self) -> bool {
        let (ours, theirs) = (&self.members, &other.members);
        (ours.is_empty() || theirs.is_empty() || !ours.is_disjoint(theirs))
            && self.owner.zip(other.owner).is_none_or(|(one, other)| one == other)
    }
}
