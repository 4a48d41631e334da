//! The steps that check dbs, member directories and WAL segments which lie where etcd does not read
//! them. They precede a recovery, because such files may hold acknowledged writes.

use std::path::{Path, PathBuf};

use super::{
    context::{AdviceContext, ComparedInput},
    doctor_commands::{doctor_command_with_file, doctor_task_with_replacements},
    step::{Step, step, step_with_loss_warning},
    task::Task,
};
use crate::{
    base::{finding::Code, shell},
    input::member::{Stray, StrayKind},
    recovery::diagnose::cluster::comparison::{facts::Facts, given::RecoverySettings},
};

/// Adds steps that check each unused file with data that its member lacks, unless the file was
/// examined already or is superseded. Only the inputs that the user named directly are considered.
pub(super) fn add_unused_file_steps(
    context: &AdviceContext<'_>,
    user_options: &RecoverySettings,
    steps: &mut Vec<Step>,
) {
    let arguments = user_options.paths_as_given(context.facts);
    let is_argument = |input: &&Facts| arguments.iter().any(|argument| argument.path == input.path);
    for data_dir in context.facts.iter().filter(is_argument) {
        let advisor = UnusedFileAdvisor { context, user_options, data_dir };
        for unused_file in &data_dir.strays {
            if !advisor.was_already_examined(unused_file) && !advisor.is_superseded(unused_file) {
                advisor.add_check_steps(unused_file, steps);
            }
        }
    }
}

/// Builds the steps for the unused files of one input.
struct UnusedFileAdvisor<'a> {
    context: &'a AdviceContext<'a>,
    user_options: &'a RecoverySettings,
    /// The input with which the files were found.
    data_dir: &'a Facts,
}

impl UnusedFileAdvisor<'_> {
    /// Whether `unused_file` is an input itself, or a db in a folder from which a backup was
    /// chosen.
    fn was_already_examined(&self, unused_file: &Stray) -> bool {
        let is_db = matches!(unused_file.kind, StrayKind::Db(_));
        let is_chosen_sibling = |input: &Facts| {
            input.has(Code::BackupChosen) && input.path.parent() == unused_file.path.parent()
        };
        self.context.facts.iter().any(|input| {
            let was_compared = is_db && is_chosen_sibling(input);
            input.path == unused_file.path || was_compared
        })
    }

    /// Whether other files reach at least as far as `unused_file`. That is a newer db or a trusted
    /// input for a db, and another member's trusted WAL for a segment. A data dir is never
    /// superseded.
    fn is_superseded(&self, unused_file: &Stray) -> bool {
        let trusted_inputs =
            self.context.inputs().filter(ComparedInput::has_trusted_wal).map(|input| input.facts);
        match unused_file.kind {
            StrayKind::Db(revision) => {
                let is_newer_db =
                    |file: &Stray| matches!(file.kind, StrayKind::Db(newer) if newer > revision);
                self.data_dir.strays.iter().any(is_newer_db)
                    || trusted_inputs
                        .filter_map(Facts::recoverable_state)
                        .any(|state| state.revision >= revision)
            }
            StrayKind::Log { lacking: missing_range, .. } => {
                let other_members =
                    trusted_inputs.filter(|input| input.member != self.data_dir.member);
                let mut other_wals = other_members.filter_map(|input| input.log.as_ref());
                other_wals.any(|wal| {
                    missing_range.is_none_or(|(_, last_index)| wal.last().index >= last_index)
                })
            }
            StrayKind::DataDir(_) => false,
        }
    }

    /// Adds the steps that repeat the diagnosis with `unused_file`. A WAL segment gets none if its
    /// original name is unknown.
    fn add_check_steps(&self, unused_file: &Stray, steps: &mut Vec<Step>) {
        let path = unused_file.path.display();
        let reason = format!("it contains data missing from {}", self.data_dir.path.display());
        match unused_file.kind {
            // It may continue the history of the dirs.
            StrayKind::Db(_) => {
                let why = format!("check {path} too, because {reason}");
                steps.push(step(why, doctor_command_with_file(self.context, &unused_file.path)));
            }
            StrayKind::DataDir(_) => {
                let why = format!(
                    "check {path} instead, because {reason}. This command ignores the member's \
                     current files"
                );
                let wal_dir =
                    self.data_dir.given_wal_dir.is_some().then(|| unused_file.path.join("wal"));
                steps.push(step_with_loss_warning(
                    why,
                    self.doctor_command_using(&unused_file.path, wal_dir.as_deref()),
                ));
            }
            StrayKind::Log { name: Some(original_name), .. } => {
                self.add_wal_segment_steps(&unused_file.path, &original_name.to_string(), steps);
            }
            StrayKind::Log { name: None, .. } => {}
        }
    }

    /// Adds the steps that check an unused WAL `segment`. If it has its original name and lies in
    /// another directory, that is checked as the WAL dir. Otherwise the segment is put back first.
    fn add_wal_segment_steps(&self, segment: &Path, original_name: &str, steps: &mut Vec<Step>) {
        let other_wal_dir =
            segment.parent().filter(|dir| Some(*dir) != self.data_dir.wal_dir.as_deref());
        let has_original_name = segment.ends_with(original_name);
        if let Some(wal_dir) = other_wal_dir
            && has_original_name
        {
            let why = format!(
                "check the WAL in {}, because it contains entries missing from the member's WAL",
                wal_dir.display()
            );
            let check = step(why, self.doctor_command_using(&self.data_dir.path, Some(wal_dir)));
            if !steps.contains(&check) {
                steps.push(check);
            }
        } else if let Some(put_back_steps) = self.put_segment_back_steps(segment, original_name) {
            steps.extend(put_back_steps);
        }
    }

    /// Returns the steps that put `segment` back into the WAL dir as `original_name`, and check the
    /// result. They work on a copy of the enclosing directory, so the original stays unchanged.
    fn put_segment_back_steps(&self, segment: &Path, original_name: &str) -> Option<[Step; 2]> {
        let data_dir = self.data_dir;
        let enclosing_dir = data_dir
            .given_wal_dir
            .iter()
            .chain([&data_dir.path])
            .find(|dir| segment.starts_with(dir))?;
        // The files of an archive cannot be moved.
        let is_inside_archive = !enclosing_dir.is_dir();
        if is_inside_archive {
            return None;
        }

        let mut copy = enclosing_dir.clone().into_os_string();
        copy.push(".whole");
        let copy = PathBuf::from(copy);
        let copied_segment = copy.join(segment.strip_prefix(enclosing_dir).ok()?);
        let copied_wal_dir =
            copy.join(data_dir.wal_dir.as_ref()?.strip_prefix(enclosing_dir).ok()?);

        let shell_operands =
            |paths: [&Path; 2]| shell::line(paths.map(|path| shell::operand(path).into_owned()));
        let move_command = format!(
            "cp -r {} && mv {}",
            shell_operands([enclosing_dir, &copy]),
            shell_operands([&copied_segment, &copied_wal_dir.join(original_name)])
        );
        let why_move = format!(
            "put {} back in the WAL dir, working on a copy of {}. This file contains writes \
             missing from the member's WAL",
            segment.display(),
            enclosing_dir.display()
        );

        let check_command = if *enclosing_dir == data_dir.path {
            self.doctor_command_using(&copy, None)
        } else {
            self.doctor_command_using(&data_dir.path, Some(&copy))
        };
        let why_check = "check the copy. If it contains more writes, use it for the recovery";
        Some([step(why_move, move_command), step(why_check, check_command)])
    }

    /// Repeats the diagnosis with other paths in place of this data dir and its WAL dir.
    fn doctor_command_using(&self, new_data_dir: &Path, new_wal_dir: Option<&Path>) -> String {
        let mut task = doctor_task_with_replacements(self.context, self.user_options, |input| {
            (input.path == self.data_dir.path).then(|| new_data_dir.to_owned())
        });
        if let Some(new_wal_dir) = new_wal_dir
            && let Task::Doctor { wal_dirs, .. } = &mut task
        {
            *wal_dirs = self.wal_dir_arguments_using(new_wal_dir);
        }
        self.context.command_line(&task)
    }

    /// Returns the WAL dir arguments, with `new_wal_dir` for this data dir. If one data dir gets
    /// such an argument, each of them needs one.
    fn wal_dir_arguments_using(&self, new_wal_dir: &Path) -> Vec<PathBuf> {
        let arguments = self.user_options.paths_as_given(self.context.facts);
        let mut wal_dirs = Vec::new();
        for input in self.context.facts {
            let is_argument = arguments.iter().any(|argument| argument.path == input.path);
            if input.path == self.data_dir.path {
                wal_dirs.push(new_wal_dir.to_owned());
            } else if is_argument && input.path.is_dir() {
                wal_dirs.extend(input.wal_dir.clone());
            }
        }
        wal_dirs
    }
}
