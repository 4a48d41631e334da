//! Formats the steps of a diagnosis.

use etcdsnap_engine::jobs::doctor::{Answer, Step};

use super::render::{needs_no_repair, wrapped};
use crate::output::{command_line, escape, hanging, is_verbose};

/// Commands stand below the text of their step.
const COMMAND_INDENT: &str = "     ";

/// The steps to print, and the alternatives that need `--verbose`.
pub(super) struct Plan {
    shown: Vec<Step>,
    hidden: Vec<Step>,
}

impl Plan {
    /// Selects the steps to print. Without `--verbose`, fallback steps are hidden unless there are
    /// no others. A cluster that needs no repair hides its conditional steps instead.
    pub fn of(answer: &Answer) -> Self {
        if is_verbose() {
            return Self { shown: answer.next.clone(), hidden: Vec::new() };
        }

        let steps = &answer.next_short;
        // The conditional steps are for emergencies, and move data.
        let is_brief =
            needs_no_repair(answer) && steps.first().is_some_and(|it| it.only_if.is_none());
        let has_regular_step = steps.iter().any(|step| step.fallback_if.is_none());
        let (shown, hidden) = steps.iter().cloned().partition(|step| match is_brief {
            true => step.only_if.is_none(),
            false => step.fallback_if.is_none() || !has_regular_step,
        });
        Self { shown, hidden }
    }

    /// Returns whether no step is hidden.
    pub fn is_complete(&self) -> bool {
        self.hidden.is_empty()
    }

    pub fn offers_salvage(&self) -> bool {
        self.shown.iter().any(|step| step.writes_salvage)
    }

    pub fn render(&self) -> String {
        if self.shown.is_empty() {
            return wrapped("", "etcdsnap cannot suggest a next step for these files.");
        }
        let mut text = steps(&self.shown);
        text.extend(self.verbose_hint().map(|hint| wrapped("", &hint)));
        text
    }

    /// Says in which situations the user needs the steps that `--verbose` adds.
    fn verbose_hint(&self) -> Option<String> {
        let mut situations = Vec::from_iter(self.hidden.iter().filter_map(|step| step.fallback_if));
        situations.dedup();
        if self.shown.iter().any(|step| step.acts_on_node) && !is_verbose() {
            situations.push("etcd is neither a systemd unit nor a static pod");
        }

        if !situations.is_empty() {
            Some(format!("If {}, add --verbose to see other steps.", situations.join(", or if ")))
        } else {
            (!self.is_complete()).then(|| "Add --verbose to see all steps.".to_owned())
        }
    }
}

/// Formats a numbered list of steps. Steps that only apply in a certain situation follow a line
/// that names it.
pub fn steps(steps: &[Step]) -> String {
    if steps.is_empty() {
        return String::new();
    }

    // A salvage replaces only the step that writes the data, so it must not follow the steps that
    // move the old data away.
    let has_choice = steps.iter().any(|step| step.writes_recovery);
    let salvage = steps.iter().find(|step| has_choice && step.writes_salvage);
    let steps = Vec::from_iter(steps.iter().filter(|step| Some(*step) != salvage));

    let mut text = "steps:\n".to_owned();
    let mut number = 0;
    for group in steps.chunk_by(|one, other| one.only_if == other.only_if) {
        match group.first().and_then(|step| step.only_if.as_ref()) {
            Some(only_if) => text += &wrapped("", &format!("{}:", capitalised(only_if))),
            None if number > 0 => text += "In any case:\n",
            None => {}
        }
        for step in group {
            if let Some(salvage) = salvage.filter(|_| step.writes_recovery) {
                number += 1;
                text += &choice_step(number, step, salvage);
                continue;
            }
            for action in step.actions() {
                number += 1;
                text += &wrapped(&format!("  {number}. "), &format!("{}.", capitalised(action)));
            }
            if !step.command.is_empty() {
                // Users paste the command, so it is quoted instead of escaped, and never wrapped
                // like prose.
                text += &command_line(COMMAND_INDENT, &step.command);
            }
        }
    }
    text
}

/// Formats one step that offers both a recovery (A) and a salvage (B). The letters are those of the
/// table that compares them.
fn choice_step(number: usize, recovery: &Step, salvage: &Step) -> String {
    let action = "Recover A for a new cluster, unless newer data matters more than consistency:";
    wrapped(&format!("  {number}. "), action)
        + &command_line(COMMAND_INDENT, &recovery.command)
        + &wrapped(COMMAND_INDENT, "To recover B, run this command instead:")
        + &command_line(COMMAND_INDENT, &salvage.command)
}

/// Lists the commands that resolve a possible data loss.
pub fn settle(answer: &Answer) -> String {
    let format_step = |step: &Step| {
        hanging(&format!("to resolve this: {}", escape(&step.why)))
            + &command_line(COMMAND_INDENT, &step.command)
    };
    answer.settle.iter().map(format_step).collect()
}

/// Escapes a text from the engine, and capitalises its first letter. The text must begin with an
/// ordinary word, not with a path or a name.
pub(super) fn capitalised(text: &str) -> String {
    let text = escape(text);
    match text.split_at_checked(1) {
        Some((first, rest)) => first.to_uppercase() + rest,
        None => text,
    }
}
