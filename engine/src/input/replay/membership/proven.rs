//! Determines the members from the raft log alone, independently of the db.

use super::{Membership, roster::Roster, v2};
use crate::{
    base::ids::MemberId,
    formats::pb::{entry::Decoded, raftpb::ConfState},
    formats::wal::Log,
    input::replay::{Line, ReadSnapfile, Refusal},
    keyspace::schema::members::Member,
};

/// The snapshot from which a log starts.
#[derive(Clone, Debug, Default)]
pub struct Start<'s> {
    /// Term of its last entry, or 0 if the log starts at its first entry.
    pub term: u64,
    /// Index of its last entry, or 0 if the log starts at its first entry.
    pub index: u64,
    /// Raft's configuration at that index.
    pub conf: ConfState,
    /// The v2 store at that index as JSON, if there is a snapfile.
    pub v2_store: Option<&'s [u8]>,
}

impl<'s> Start<'s> {
    /// Finds the newest snapshot that is known to be committed according to `log`. Up to 3.4, only
    /// its snapfile has the configuration; without that, an older snapshot is used, as a server
    /// does.
    pub fn of(log: &Log<'_>, snapfiles: &'s [ReadSnapfile]) -> Self {
        let mut newest = None;
        for mark in log.valid_snapshots().rev() {
            let (term, index) = (mark.term(), mark.index());
            let matches_mark =
                |file: &&ReadSnapfile| (file.name.term, file.name.index) == (term, index);
            let content =
                snapfiles.iter().find(matches_mark).and_then(|file| file.content.as_ref().ok());
            let conf = mark.conf_state.clone().or_else(|| content?.metadata.clone()?.conf_state);
            let v2_store = content.and_then(|content| content.data.as_deref());

            let is_known = index == 0 || conf.is_some();
            let start = Self { term, index, conf: conf.unwrap_or_default(), v2_store };
            if is_known && log.entries_behind(index).is_ok() {
                return start;
            }
            newest = newest.or(Some(start));
        }
        newest.unwrap_or_default()
    }
}

/// Derives the members after the entry `index` from the log and the snapfiles, and sorts them by
/// id. Returns `None` if the files do not prove them: the beginning of the log is missing and no
/// snapfile lists the members, or the effect of a change depends on a server's flags.
pub fn proven(log: &Log<'_>, snapfiles: &[ReadSnapfile], index: u64) -> Option<Vec<Member>> {
    if log.is_behind(index) {
        // A lost entry may have changed the members.
        return None;
    }

    let start = Start::of(log, snapfiles);
    let (start_index, initial) = match start.v2_store.and_then(v2::roster) {
        Some(roster) if start.index <= index => (start.index, roster),
        // The log contains all members that ever existed.
        _ if log.begins_at_first() => (0, Roster::default()),
        _ => return None,
    };

    let mut membership = Membership { v2: Some(initial), ..Membership::default() };
    for logged in log.entries_behind(start_index).ok()? {
        if logged.entry.index > index {
            break;
        }
        if !logged.may_concern_cluster() {
            continue;
        }

        let decoded = Decoded::from_entry(&logged.entry);
        match &decoded {
            Decoded::ConfChange(change) => {
                let roster = membership.v2.as_ref()?;
                // Since 3.6, a flag sets the maximum number of learners.
                if roster.validate(change) == Err(Refusal::TooManyLearners) {
                    return None;
                }
            }
            Decoded::Request(request) => {
                let set = request.cluster_member_attr_set.as_ref();
                let Some((set, attributes)) =
                    set.and_then(|set| Some((set, set.member_attributes.as_ref()?)))
                else {
                    continue;
                };
                membership.v2.as_mut()?.set_attributes(
                    MemberId(set.member_id),
                    attributes.name.clone(),
                    attributes.client_urls.clone(),
                );
                continue;
            }
            // An undecodable entry may be a membership change.
            Decoded::Unknown if !logged.entry.is_normal() => return None,
            _ => {}
        }
        // The rules of 3.5 are used for every release: if the URLs of a learner change, servers of
        // 3.4 no longer treat it as a learner, but raft does.
        membership.note_applied_entry(Line::V3_5, &decoded);
    }
    Some(membership.v2?.members().cloned().collect())
}
