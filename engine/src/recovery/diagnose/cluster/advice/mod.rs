//! Puts a decision into words: the verdict, the findings, and the steps to take. Nothing here
//! changes which state is chosen.
//!
//! Start at `build_answer`, which fills an `answer` from the `context`. `next_steps` selects among
//! the other files that end in `_steps`. The files that end in `_findings` supply the findings.

pub(super) mod answer;
mod answer_sections;
pub(super) mod build_answer;
mod choice_reason;
mod cluster_findings;
mod cluster_id_mismatch;
pub(super) mod context;
mod corrupt_alarm_steps;
mod difference_findings;
pub(super) mod distribution_steps;
mod divergence_findings;
mod divergence_steps;
mod doctor_commands;
mod etcdctl;
mod export_steps;
mod input_findings;
mod intact_members;
mod loss_findings;
mod move_steps;
mod new_cluster_steps;
mod next_steps;
mod node_commands;
mod nospace_steps;
pub(super) mod omissions;
mod possible_loss_steps;
mod recover_command;
mod recovery_findings;
mod rejoin_steps;
mod replace_steps;
mod returning_member;
pub(super) mod roster;
mod running_member_steps;
mod salvage_steps;
mod single_timeline_steps;
mod split_member_steps;
mod start_steps;
pub(super) mod step;
mod step_list;
pub(super) mod stray_notes;
mod summary;
pub(super) mod task;
mod undecided_steps;
mod unused_file_steps;
mod wal_dir_steps;
mod words;
