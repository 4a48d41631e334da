//! The messages of etcd, its tools and the API server. `docs/reference/etcd-messages.md` is
//! generated from these tables. The tests `troubles::` and `complaints::` make a real program print
//! each message, and run its commands.

mod backups;
mod machine;
mod members;
mod objects;
mod storage;
mod symptoms;

use serde::Serialize;

pub(super) use self::{storage::INDEX_PANIC, symptoms::ELECTIONS};
use super::speaker::Speaker;

/// A message, and what to do about it.
#[derive(Serialize)]
pub struct Message {
    /// A stable name for scripts.
    pub id: &'static str,
    /// What the program prints; `…` stands for any text.
    pub text: &'static str,
    /// Other wordings that indicate the same problem.
    pub variants: &'static [&'static str],
    pub cause: &'static str,
    pub advice: &'static str,
    /// The suggested commands, in which the user fills in the words in capitals.
    pub commands: &'static [&'static str],
}

pub const DOCTOR: &str = "etcdsnap doctor DATA-DIR";
const WITH_BACKUP: &str = "etcdsnap doctor DATA-DIR BACKUP";
const ALL_DIRS: &str = "etcdsnap doctor DATA-DIR OTHER-DATA-DIRS";
const VERIFY: &str = "etcdsnap verify BACKUP";
const SAVE: &str = "etcdsnap save --endpoints CLIENT-URL NEW-FILE";
const LIST: &str = "etcdctl member list";

/// Returns all known messages. A line counts only for the first message that it matches, so causes
/// come before their consequences.
pub fn all() -> impl Iterator<Item = &'static Message> {
    let tables = [
        backups::FILES,
        machine::MACHINE,
        storage::DB,
        storage::LOG,
        members::RELEASES,
        members::MEMBERS,
        members::REFUSALS,
        backups::USAGE,
        objects::OBJECTS,
        storage::RECORDS,
        storage::END_OF_CRASH,
        symptoms::SYMPTOMS,
    ];
    tables.into_iter().flatten()
}

impl Message {
    /// Returns whether a healthy member may log this too, so that it does not say why a member is
    /// down.
    pub fn is_symptom(&self) -> bool {
        self.is_in(symptoms::SYMPTOMS) || self.is_in(members::REFUSALS)
    }

    /// Returns whether this is the last message of a crash, which only counts if no cause came
    /// before it.
    pub(super) fn is_end_of_crash(&self) -> bool {
        self.is_in(storage::END_OF_CRASH)
    }

    /// Returns the message that applies if `speaker` printed these words, or `None` if they are
    /// then not about stored data.
    pub(super) fn meaning_for(&'static self, speaker: Option<Speaker>) -> Option<&'static Self> {
        let is_record = self.is_in(storage::RECORDS);
        match speaker {
            Some(Speaker::Tool)
                if is_record || self.is_in(storage::DB) || self.is_end_of_crash() =>
            {
                Some(&backups::DAMAGED)
            }
            Some(Speaker::ApiServer) if is_record => Some(&objects::UNDECODABLE),
            Some(Speaker::Validation) if is_record || self.id == objects::UNDECODABLE.id => None,
            _ => Some(self),
        }
    }

    fn is_in(&self, table: &[Self]) -> bool {
        table.iter().any(|message| message.id == self.id)
    }
}
