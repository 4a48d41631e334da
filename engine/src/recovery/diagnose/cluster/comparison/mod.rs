//! Collects the facts about each input, and compares the inputs with each other.
//!
//! `examined` reads the `facts` of one path. `survey` compares the logs: whether the paths belong
//! together (`kinship`), whose WAL counts (`unreliable_dirs`), who votes (`quorum`), and which
//! log is the most up-to-date. `baseline` finds the entries that a later term overruled. `contents`
//! compares the states that must be equal, `divergence` decides which of them are wrong, and
//! `cross_check` replays the logs from each db to the next.
//!
//! | term | meaning |
//! | --- | --- |
//! | input, path | One data dir or backup file that the caller gave. A *dir* is a data dir. |
//! | history | One sequence of committed entries. A restore or `--force-new-cluster` begins another one, possibly under the same cluster id, and the two *split* there. |
//! | overruled entry | An uncommitted entry that the leader of a later term replaced. |
//! | proven commit | An entry that the files show to be committed; see `LogFacts::committed`. |
//! | replay base | The db to which WAL entries are applied. |
//! | bump marker | The record with an empty key that a restore writes to raise the revision. |
//! | ledger | `recovery::ledger`, which checks independently whether the recovered data has the writes of every input. |

pub(super) mod baseline;
pub(super) mod contents;
pub(super) mod cross_check;
pub(super) mod divergence;
pub(super) mod examined;
pub(super) mod facts;
mod foreign_base;
pub(super) mod given;
pub(super) mod history;
pub(super) mod inputs;
mod kinship;
pub(super) mod launch;
pub(super) mod log_facts;
pub(super) mod pair;
mod quorum;
pub(super) mod read_facts;
pub(super) mod release;
pub(super) mod repaired_members;
mod replay_check;
mod replay_route;
mod salvaged;
mod snapshot_pair;
mod snapshot_source;
pub(super) mod survey;
mod unreliable_dirs;
mod unshared_entries;
