//! Compares several members and gives one answer, following raft's rules.
//!
//! There are three steps, each in a folder that uses only the earlier ones. `comparison` collects
//! the `Facts` about each path, and compares their logs in a `Survey` and their data in
//! `Contents`. `choice` finds the best state, a [`Recovery`]. `advice` puts the result into the
//! words of an [`Answer`]. Start reading at `decide_and_advise`, which runs these steps.
//!
//! Everything is based on two rules of raft. An entry is committed once a majority of the voters
//! has it. A log is more up-to-date if its last entry has a higher term, or the same term and a
//! higher index. So among the complete logs of a majority, the most up-to-date one contains every
//! acknowledged entry, and entries that the leader of a later term overruled were never
//! acknowledged.

mod advice;
mod choice;
mod comparison;
mod decide_and_advise;
#[cfg(test)]
mod tests;

pub use advice::answer::{
    Answer, DifferenceAnswer, LackingAnswer, MemberAnswer, MemberRole, QuorumAnswer,
};
pub use advice::step::Step;
pub use advice::task::{NodeAction, Task};
pub use choice::best_state::{Choice, LeftOut, Recovery, RecoveryRule};
pub(crate) use comparison::examined::Examined;
#[cfg(feature = "kube")]
pub(crate) use comparison::facts::{LogFacts, Position};
pub(crate) use comparison::given::{GivenPath, RecoverySettings, RestoreSource};
#[cfg(feature = "kube")]
pub(crate) use comparison::launch::CertificateAndKey;
pub(crate) use comparison::launch::NodeLaunchSettings;
pub use comparison::release::Refusal;
pub(crate) use decide_and_advise::{RecoveryOutcome, diagnose_and_choose_state};

pub use crate::recovery::join::Taken;
pub use crate::recovery::ledger::{LedgerLine, LedgerPart, LedgerStatus};
