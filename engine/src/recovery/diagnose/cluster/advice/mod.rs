//! Puts a decision into words: the verdict, the findings, and the steps to take. Nothing here changes which state is chosen.
//!
//! Start at `build_answer`, which fills an `answer` from the `context`. `next_steps` selects among the other files that end in `_steps`.

pub(super) mod answer;
pub(super) mod build_answer;
pub(super) mod context;
mod corrupt_alarm_steps;
mod displaced;
pub(super) mod distribution_steps;
mod divergence_findings;
mod divergence_steps;
mod doubt_steps;
mod etcdctl;
mod loss_findings;
mod new_cluster_steps;
mod next_steps;
mod node_commands;
mod nospace_steps;
mod rejoin_steps;
mod replace_steps;
pub(super) mod roster;
pub(super) mod step;
pub(super) mod stray_notes;
mod summary;
pub(super) mod task;
mod wal_dir_steps;
mod words;
