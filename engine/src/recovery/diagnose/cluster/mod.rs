//! Compares several members and gives one answer, following raft's rules.
//!
//! [`Facts`] are collected about each path. [`Survey`] compares the logs: whether the paths belong together, who votes,
//! which log is the most up-to-date, and which entries a later term overruled. [`Contents`] compares the states that
//! must be equal, and `divergence` decides which of them are wrong. `rules` proposes states, `choose` takes the one with the best ledger, `check` adds bump and quota, and
//! `judge` and `steps` put the result into the words of an [`Answer`].
//!
//! Everything is based on two rules of raft. An entry is committed once a majority of the voters has it. A log is more
//! up-to-date if its last entry has a higher term, or the same term and a higher index. So among the complete logs of a
//! majority, the most up-to-date one contains every acknowledged entry, and entries that the leader of a later term
//! overruled were never acknowledged.
//!
//! Start reading at `gather`, which runs these steps in order. No file here uses one that uses it.

mod answer;
mod candidate;
mod check;
mod choose;
mod contents;
mod corrupt;
mod cross_check;
mod displaced;
mod distribution;
mod divergence;
mod divergence_steps;
mod divergence_text;
mod elsewhere;
mod etcdctl;
mod examined;
mod facts;
mod file;
mod foreign_base;
mod gather;
mod gathered;
mod given;
mod history;
mod inputs;
mod joined_candidates;
mod judge;
#[cfg(test)]
mod judged;
mod launch;
mod losses;
mod nodes;
mod pair;
mod proposal;
mod recover;
mod recovery;
mod rejoin;
mod release;
mod replace;
mod roster;
mod route;
mod rules;
#[cfg(all(test, feature = "zstd"))]
mod sabotaged;
mod settle;
#[cfg(test)]
mod simulated;
mod snapshot_pair;
mod snapshot_source;
mod space;
mod states;
mod step;
mod steps;
mod stray_notes;
mod summary;
mod survey;
mod task;
mod words;

pub use answer::{Answer, DifferenceAnswer, LackingAnswer, MemberAnswer, QuorumAnswer, Refusal};
pub(crate) use check::BUMP;
pub use contents::{Content, Contents, Differing, Held};
pub(crate) use distribution::Distribution;
pub use examined::Examined;
pub use facts::{Conf, Facts, LastChange, LogFacts, Mark, Position, StateFacts};
pub use file::FileStanding;
pub use gather::answer;
pub(crate) use gather::{Recovered, recovered};
pub use gathered::Gathered;
pub(crate) use given::{Given, GivenPath, RestoreSource};
pub use history::{Relation, relate};
pub use judge::judge;
pub(crate) use launch::Launch;
pub use pair::{Again, Lent, Pair};
pub use recovery::{Choice, LeftOut, Recovery};
pub use step::Step;
pub use survey::{
    Alone, Comparable, Discount, Floor, Kinship, Parting, Quorum, Role, Standing, Survey,
};
pub use task::{NodeAction, Task};

pub use crate::recovery::join::Taken;
pub use crate::recovery::ledger::{LedgerLine, LedgerStatus};
