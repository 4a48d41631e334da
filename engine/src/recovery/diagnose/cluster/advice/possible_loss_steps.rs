//! The commands that resolve a possible data loss.

use std::path::{Path, PathBuf};

use super::{
    context::AdviceContext,
    divergence_steps::list_differing_keys_step,
    recover_command::{RestoredWithBumpFlag, recover_task, recovery_output_name},
    step::{Step, step, step_with_loss_warning},
    task::Task,
};
use crate::{
    base::{finding::comma_list_up_to, shell},
    recovery::{
        diagnose::cluster::{
            choice::{best_state::Recovery, final_checks::CheckedRecoveryDecision},
            comparison::given::{GivenPath, RecoverySettings},
        },
        ledger::{LedgerLine, LedgerPart, ReportedFileOrigin},
    },
};

/// Maximum number of files of one kind that get a step, or are named in one.
const MAX_LISTED_PATHS: usize = 3;
/// Distinguishes the output of a repeated recovery from that of the first one.
const SUFFIX_FOR_REPEATED_RECOVERY: &str = "-settled";

/// Returns independent commands with which the user can resolve doubts about whether the recovered
/// data has every write: inspect or leave out a file, or confirm the backup of an earlier restore.
/// `is_loss_unproven` means that the verdict reports a possible but unproven loss. At least one
/// step is then returned, provided that there is data to recover.
pub(super) fn possible_loss_steps(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    user_options: &RecoverySettings,
    is_loss_unproven: bool,
) -> Vec<Step> {
    let Some(recovery) = &decision.recovery else { return Vec::new() };
    let advisor = PossibleLossAdvisor {
        context,
        recovery,
        user_options,
        arguments: user_options.paths_as_given(context.facts),
    };

    let mut steps = Vec::from_iter(advisor.unreadable_files_step());
    steps.extend(match &decision.divergence {
        // Leaving out a member that has diverged would only hide it.
        Some(divergence) if is_loss_unproven => list_differing_keys_step(context, divergence),
        _ => advisor.omit_inputs_step(),
    });
    steps.extend(advisor.move_segments_step());
    steps.extend(advisor.adjacent_file_steps());

    // The WAL of a restored cluster may have been replayed on the wrong backup.
    let replays_restored_wal = decision.restore_origin.is_some();
    let user_stated_bump = user_options.restored_with_bump.is_some();
    let is_backup_confirmed =
        user_stated_bump || recovery.is_restore_proven || user_options.is_restore_source_proven();
    if replays_restored_wal && !is_backup_confirmed && advisor.is_replayed_wal_unverified() {
        steps.push(advisor.confirm_backup_step());
    } else if is_loss_unproven && steps.is_empty() {
        steps.push(advisor.check_with_more_data_step());
    }
    steps
}

/// Builds the steps for files whose writes the ledger can neither find nor show to be missing.
struct PossibleLossAdvisor<'d> {
    context: &'d AdviceContext<'d>,
    recovery: &'d Recovery,
    user_options: &'d RecoverySettings,
    /// The paths as the user typed them. Each can yield several inputs.
    arguments: Vec<GivenPath>,
}

impl PossibleLossAdvisor<'_> {
    /// Returns the reports on files of this `origin` for which it is unknown whether the recovered
    /// data has all their writes. `origin` is where a file was found, for example as an input
    /// itself or in the folder of one.
    fn inconclusive_reports(
        &self,
        origin: ReportedFileOrigin,
    ) -> impl Iterator<Item = &LedgerLine> {
        let reports = self.recovery.ledger.iter();
        reports.filter(move |report| report.is_inconclusive() && report.origin == origin)
    }

    /// Returns the paths of the files of this `origin` that may have writes missing from the
    /// recovered data. `origin` is where a file was found, for example as an input itself or in the
    /// folder of one.
    fn paths_with_unproven_loss(&self, origin: ReportedFileOrigin) -> Vec<&str> {
        let mut paths =
            Vec::from_iter(self.inconclusive_reports(origin).map(|report| report.path.as_str()));
        paths.dedup();
        paths
    }

    /// Whether the check is inconclusive for an input whose WAL the recovery has replayed.
    fn is_replayed_wal_unverified(&self) -> bool {
        self.inconclusive_reports(ReportedFileOrigin::InputItself)
            .any(|report| self.recovery.logs.contains(&report.path))
    }

    /// Returns the step that repeats the recovery with the revision bump of the earlier restore. By
    /// stating the bump, the user confirms that the cluster was restored from the recovery's base.
    fn confirm_backup_step(&self) -> Step {
        let why = format!(
            "confirm that the cluster was restored from {}, but only if you are sure. Replace N \
             with the restore's revision bump, or 0. If the cluster started from different data, \
             that data will be missing from the result",
            self.recovery.base
        );
        step_with_loss_warning(
            why,
            self.recover_command(&self.arguments, RestoredWithBumpFlag::WithPlaceholder),
        )
    }

    /// Returns the step that repeats the diagnosis with one more data dir or backup.
    fn check_with_more_data_step(&self) -> Step {
        let why = "check again with more data. Replace COPY with another member's data dir and \
            its WAL, or with a later backup";
        let mut paths = paths_of(&self.arguments);
        paths.push("COPY".into());
        let doctor = Task::Doctor { paths, wal_dirs: wal_dirs_of(&self.arguments) };
        step(why, self.context.command_line(&doctor))
    }

    /// Returns the step that lists the owners of the files that could not be read, if there are
    /// any.
    fn unreadable_files_step(&self) -> Option<Step> {
        let paths = self.paths_with_unproven_loss(ReportedFileOrigin::UnreadableFile);
        if paths.is_empty() {
            return None;
        }

        let why = "check who owns these files. To read them, etcdsnap must run with the owner's \
            permissions. For encrypted files, you must also specify the age identity file";
        Some(step(why, shell::line([&["ls", "-ld", "--"], paths.as_slice()].concat())))
    }

    /// Returns the step that repeats the command without the inputs that may have writes missing
    /// from the recovered data but contribute nothing to it, or `None` if no argument can be
    /// dropped. An input stays if it proves a loss or suggests damage, because omitting it would
    /// hide that.
    fn omit_inputs_step(&self) -> Option<Step> {
        let mut unused_inputs = self.paths_with_unproven_loss(ReportedFileOrigin::InputItself);
        unused_inputs.retain(|path| {
            !self.contributes_to_recovery(path)
                && !self.has_proven_loss(path)
                && !self.would_omitting_hide_damage(path)
                && self.can_drop_from_arguments(Path::new(path))
        });

        let (omitted, kept): (Vec<_>, Vec<_>) =
            self.arguments.iter().cloned().partition(|argument| {
                unused_inputs.iter().any(|path| is_argument_only_for(argument, Path::new(path)))
            });
        if omitted.is_empty() {
            return None;
        }

        let why = format!(
            "leave out {} if you know that the other inputs are newer",
            comma_list_up_to(
                omitted.iter().map(|argument| argument.path.display()),
                MAX_LISTED_PATHS
            )
        );
        Some(step_with_loss_warning(why, self.repeated_command(&kept)))
    }

    /// Whether the recovered data uses the db, the WAL or any intact part of the input at `path`.
    fn contributes_to_recovery(&self, path: &str) -> bool {
        let Recovery { base: db_path, logs: wal_paths, taken: joined_parts, .. } = self.recovery;
        db_path == path
            || wal_paths.iter().any(|wal_path| wal_path == path)
            || joined_parts.iter().any(|part| part.path == path)
    }

    /// Whether the file at `path` is shown to have writes that the recovered data lacks.
    fn has_proven_loss(&self, path: &str) -> bool {
        self.recovery.left_out.iter().any(|writes| writes.held_by == path)
    }

    /// Whether dropping an argument excludes `input` and nothing else. That fails for a file which
    /// would be found again in a directory among the other arguments.
    fn can_drop_from_arguments(&self, input: &Path) -> bool {
        let has_dedicated_argument =
            self.arguments.iter().any(|argument| is_argument_only_for(argument, input));
        if !has_dedicated_argument {
            return false;
        }

        let is_in_other_argument = input.is_file()
            && self
                .arguments
                .iter()
                .any(|argument| argument.path != input && input.starts_with(&argument.path));
        !is_in_other_argument
    }

    /// Returns whether the comparison with the file at `path` suggests that the recovered data
    /// itself is damaged. The user must not be advised to leave out such a file.
    fn would_omitting_hide_damage(&self, path: &str) -> bool {
        self.recovery.ledger.iter().any(|report| {
            report.path == path
                && report.is_possible_loss()
                && report.cause.suggests_damage_in_recovered_data()
        })
    }

    /// Returns the step that moves away leftover WAL segments which etcd does not read and which
    /// share no entry with the recovered log, or `None` if there are none. Every run would report
    /// them as a possible loss, and no argument can exclude them. A segment that suggests damage to
    /// the recovered data stays.
    fn move_segments_step(&self) -> Option<Step> {
        let unrelated_wals = self
            .inconclusive_reports(ReportedFileOrigin::UnusedFileInDataDir)
            .filter(|report| report.part == LedgerPart::Wal && !report.shares_raft_log());
        // An entry of an archive cannot be moved.
        let is_segment_file = |path: &str| Path::new(path).is_file() && path.contains(".wal");
        let paths: Vec<&str> = unrelated_wals
            .map(|report| report.path.as_str())
            .filter(|path| is_segment_file(path) && !self.would_omitting_hide_damage(path))
            .collect();
        if paths.is_empty() {
            return None;
        }

        let why = format!(
            "move {} away if you know that the recovered data is newer. The next recovery attempt \
             will skip the WAL entries that you moved",
            comma_list_up_to(&paths, MAX_LISTED_PATHS)
        );
        Some(step_with_loss_warning(
            why,
            shell::line([&["mv", "-n", "--"], paths.as_slice(), &["."]].concat()),
        ))
    }

    /// Returns the steps for files that may have missing writes and were only found next to an
    /// input, in its data dir or backup folder. The first steps examine a few of them alone, except
    /// WALs. The last repeats the command with narrower paths that exclude them, unless that would
    /// hide a sign of damage to the recovered data.
    fn adjacent_file_steps(&self) -> Vec<Step> {
        let mut unverified_files =
            self.paths_with_unproven_loss(ReportedFileOrigin::UnusedFileInDataDir);
        unverified_files
            .extend(self.paths_with_unproven_loss(ReportedFileOrigin::UnchosenFileInBackupFolder));

        let is_named_like_wal =
            |path: &str| path.rsplit('/').next().is_some_and(|name| name.contains("wal"));
        let examinable_alone = unverified_files.iter().filter(|path| !is_named_like_wal(path));
        let last_few = examinable_alone.rev().take(MAX_LISTED_PATHS);
        let mut steps: Vec<Step> = last_few.map(|path| self.examine_alone_step(path)).collect();
        steps.extend(self.omit_files_step(&unverified_files));
        steps
    }

    /// Returns the step that repeats the command with narrower paths, which exclude the
    /// `unverified_files`. Returns `None` if none of them can be excluded, or if that would hide a
    /// sign of damage to the recovered data.
    fn omit_files_step(&self, unverified_files: &[&str]) -> Option<Step> {
        let narrowed_arguments = self.arguments_avoiding(unverified_files);
        let is_still_included = |path: &str| {
            let path = Path::new(path);
            narrowed_arguments.iter().any(|argument| {
                let is_its_member_dir = argument.path == path.join("member");
                path.starts_with(&argument.path) || is_its_member_dir
            })
        };

        let possible_losses =
            self.recovery.ledger.iter().filter(|report| report.is_possible_loss());
        let mut omitted_paths: Vec<&str> = possible_losses
            .map(|report| report.path.as_str())
            .filter(|path| !is_still_included(path))
            .collect();
        omitted_paths.dedup();

        let omits_unverified_file =
            unverified_files.iter().any(|path| omitted_paths.contains(path));
        if !omits_unverified_file
            || omitted_paths.iter().any(|path| self.would_omitting_hide_damage(path))
        {
            return None;
        }

        let why = format!(
            "leave out {} if you know that the recovered data is correct",
            comma_list_up_to(omitted_paths, MAX_LISTED_PATHS)
        );
        Some(step_with_loss_warning(why, self.repeated_command(&narrowed_arguments)))
    }

    /// Returns the user's paths, narrowed where possible so that they do not lead to
    /// `excluded_files`.
    fn arguments_avoiding(&self, excluded_files: &[&str]) -> Vec<GivenPath> {
        let mut narrowed: Vec<GivenPath> = self
            .arguments
            .iter()
            .flat_map(|argument| narrow_argument(argument, excluded_files))
            .collect();

        // The recovered data may come from old member dirs that were found in a data dir. A path
        // that ends in `member` no longer leads to them, so the command must name them.
        for report in self.user_options.reports_of_earlier_recovery() {
            let source_of_recovered_data = PathBuf::from(&report.input);
            let is_reachable = narrowed
                .iter()
                .any(|argument| source_of_recovered_data.starts_with(&argument.path));
            if !is_reachable && !contains_any_file(&source_of_recovered_data, excluded_files) {
                narrowed.push(GivenPath {
                    path: source_of_recovered_data,
                    wal_dir: None,
                    input_paths: Vec::new(),
                });
            }
        }
        narrowed
    }

    /// Returns the step that runs `doctor` on `path` alone, to show what it contains.
    fn examine_alone_step(&self, path: &str) -> Step {
        let task = Task::diagnose_alone(path);
        step_with_loss_warning(
            format!("check what {path} contains. All other inputs are ignored"),
            self.context.command_line(&task),
        )
    }

    /// Returns the command line that repeats the user's command, `recover` or `doctor`, on the
    /// paths in `arguments`.
    fn repeated_command(&self, arguments: &[GivenPath]) -> String {
        let user_ran_recover = self.user_options.is_recovery;
        if user_ran_recover {
            return self.recover_command(arguments, RestoredWithBumpFlag::AsUserTypedIt);
        }
        let doctor = Task::Doctor { paths: paths_of(arguments), wal_dirs: wal_dirs_of(arguments) };
        self.context.command_line(&doctor)
    }

    /// Returns the command line that repeats the recovery on the paths in `arguments`, with a new
    /// name for its output.
    fn recover_command(
        &self,
        arguments: &[GivenPath],
        restored_with_bump_flag: RestoredWithBumpFlag,
    ) -> String {
        let Self { context, user_options, recovery, .. } = self;
        // The caller may have written to the usual name just now.
        let usual_name = context
            .recovery_source()
            .map(|recovery_source| recovery_output_name(context, recovery_source))
            .unwrap_or_default();
        let output_name = usual_name + SUFFIX_FOR_REPEATED_RECOVERY;

        let mut task = recover_task(
            context,
            user_options,
            restored_with_bump_flag,
            &output_name,
            recovery.bump_revision,
        );
        if let Task::Recover { paths, wal_dirs, is_repeated, .. } = &mut task {
            // The user's command may have written its outputs already, so this asks for new names
            // for them.
            *is_repeated = true;
            *paths = paths_of(arguments);
            *wal_dirs = wal_dirs_of(arguments);
        }
        context.command_line(&task)
    }
}

/// Replaces an argument that contains one of `excluded_files` with the inputs that were taken from
/// it, and a data dir that contains one with its `member` directory.
fn narrow_argument(argument: &GivenPath, excluded_files: &[&str]) -> Vec<GivenPath> {
    if !contains_any_file(&argument.path, excluded_files) {
        return vec![argument.clone()];
    }

    let selected_dirs_and_backups = &argument.input_paths;
    let mut narrowed = Vec::new();
    for input_path in selected_dirs_and_backups {
        let member_dir = input_path.join("member");
        let path = if member_dir.is_dir() && contains_any_file(input_path, excluded_files) {
            member_dir
        } else {
            input_path.clone()
        };
        let wal_dir = if *input_path == argument.path { argument.wal_dir.clone() } else { None };
        narrowed.push(GivenPath { path, wal_dir, input_paths: Vec::new() });
    }
    narrowed
}

fn contains_any_file(dir: &Path, files: &[&str]) -> bool {
    files.iter().any(|file| Path::new(file).starts_with(dir))
}

/// Whether `input` is the only input that was taken from `argument`.
fn is_argument_only_for(argument: &GivenPath, input: &Path) -> bool {
    argument.input_paths == [input]
}

fn paths_of(arguments: &[GivenPath]) -> Vec<PathBuf> {
    arguments.iter().map(|argument| argument.path.clone()).collect()
}

fn wal_dirs_of(arguments: &[GivenPath]) -> Vec<PathBuf> {
    arguments.iter().filter_map(|argument| argument.wal_dir.clone()).collect()
}
