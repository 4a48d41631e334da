//! Puts a decision into words: the verdict, the findings, and the steps to take. Nothing here
//! changes which state is chosen.
//!
//! Start at `build_answer`, which fills an `answer` from the `context`. `next_steps` selects among
//! the other files that end in `_steps`. The files that end in `_findings` supply the findings.
//!
//! | term | meaning |
//! | --- | --- |
//! | input | A data dir or a backup file that is examined. One path of the user, an *argument*, can yield several inputs. |
//! | recovery source | The data that was chosen for recovery: an input, or a state that was built from several. |
//! | base | The input whose db the recovery starts from, before any WAL is applied. |
//! | ledger | The result of checking the recovered data against all input files. It has a *report* (`LedgerLine`) on each db, WAL or other file. |
//! | proven loss | Writes that a file is shown to have, and that the recovered data lacks. |
//! | possible loss | A proven loss, or a file for which the check is *inconclusive*. |
//! | hole | A part of the recovered data of which no input has an intact copy. |
//! | joined | Pieced together from the intact parts of damaged inputs. |
//! | bump | The number that a restore adds to the revision (`--bump-revision`). |
//! | timeline | One history of a cluster. A restore or `--force-new-cluster` can start another with the same cluster id. |
//! | diverged member | A member whose data differs from that of the others after the same raft entries. |
//! | trusted WAL | A WAL that is not known or suspected to be damaged, incomplete or outdated. |
//! | intact voter | A voter with a trusted WAL whose data dir can be started, perhaps after damaged files are moved away. |
//! | emptied voter | A voter with only its bootstrap entries, which may have been started on an empty data dir after it had acknowledged writes. |
//! | unused file, leftover, stray | A file that lies in or next to an input, and that etcd does not read. |
//! | launch settings | What the systemd unit or static pod manifest of one node says about its etcd. |
//! | short advice | The version of the steps that uses etcdsnap's own commands where it can. See `step`. |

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
mod emptied_voter_steps;
mod etcdctl;
mod exemptions;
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
