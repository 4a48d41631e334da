//! A step that the user takes next.
//!
//! The advice is planned as manual steps. A step can have a shortcut: steps that do the same job
//! with less effort, usually with etcdsnap's own commands. Shorter versions of the advice show
//! these instead.

use serde::Serialize;

/// A step: an explanation and a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Step {
    /// The situation in which this step applies, or `None` if it always applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_if: Option<String>,
    /// The reason for this step, and what to know before. The first step for a situation also names
    /// the situation.
    pub why: String,
    /// The command to paste.
    pub command: String,
    /// Whether `why` warns that the result omits, or may omit, data of the inputs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) warns_of_loss: bool,
    /// Set if the step is only needed when the earlier ones cannot work: its situation, in a few
    /// words that follow "if".
    #[serde(skip)]
    pub fallback_if: Option<&'static str>,
    /// Whether the command is a [`Task`](super::task::Task) that acts on the etcd of the node on
    /// which it runs.
    #[serde(skip)]
    pub acts_on_node: bool,
    /// What the user must do before the command, with one action in each sentence.
    #[serde(skip)]
    preparations: Vec<String>,
    /// The action of the command, and its explanation.
    #[serde(skip)]
    main_action: String,
    /// `why` without the situation.
    #[serde(skip)]
    why_without_condition: String,
    /// The steps that replace this one in `Answer::next_short`, or `None` if it stays.
    #[serde(skip)]
    pub(super) shortcut: Option<Vec<Step>>,
    /// The steps that replace this one in `Answer::next_for_copy`, or `None` if it stays.
    #[serde(skip)]
    pub(super) shortcut_for_copied_dir: Option<Vec<Step>>,
}

impl Step {
    /// Creates an unconditional step in which the user runs `command`. `main_action` says what
    /// that does and why.
    pub(crate) fn new(main_action: String, command: String) -> Self {
        Self {
            only_if: None,
            why: main_action.clone(),
            command,
            fallback_if: None,
            warns_of_loss: false,
            acts_on_node: false,
            preparations: Vec::new(),
            why_without_condition: main_action.clone(),
            main_action,
            shortcut: None,
            shortcut_for_copied_dir: None,
        }
    }

    /// Adds actions that the user must take before the command, and rebuilds the explanation to
    /// list them first. Call this before adding an "only if" condition, which the rebuilt
    /// explanation would lose.
    pub(super) fn with_preparations<S: Into<String>>(
        mut self,
        preparations: impl IntoIterator<Item = S>,
    ) -> Self {
        self.preparations.extend(preparations.into_iter().map(Into::into));
        let instructions = Vec::from_iter(self.actions()).join(". Then ");
        self.why_without_condition.clone_from(&instructions);
        self.why = instructions;
        self
    }

    /// Marks this suggested step as one whose command acts on the etcd of the machine where the
    /// user runs it. The CLI uses this to tell an automated procedure from a manual one.
    pub(super) fn on_node(self) -> Self {
        Self { acts_on_node: true, ..self }
    }

    /// Sets the steps that replace this one in `Answer::next_short`. An empty
    /// `shortcut` omits it there.
    pub(super) fn with_shortcut(self, shortcut: impl IntoIterator<Item = Step>) -> Self {
        Self { shortcut: Some(shortcut.into_iter().collect()), ..self }
    }

    pub(super) fn skipped_by_shortcut(self) -> Self {
        self.with_shortcut([])
    }

    /// Returns a copy of this step to stand for `replaced`, a step of the full instructions,
    /// in a shorter version of them.
    ///
    /// The copy applies in the same situation as `replaced` (`only_if`, `fallback_if`), and keeps
    /// its own `only_if` if `replaced` has none. It has no replacements of its own. Its explanation
    /// has no "only if" prefix, which the caller adds once for each run of steps.
    pub(super) fn in_place_of(&self, replaced: &Step) -> Self {
        Self {
            only_if: replaced.only_if.clone().or_else(|| self.only_if.clone()),
            why: self.why_without_condition.clone(),
            fallback_if: replaced.fallback_if,
            shortcut: None,
            shortcut_for_copied_dir: None,
            ..self.clone()
        }
    }

    /// Returns the explanation without its "only if" prefix, for output that prints the condition
    /// above the steps.
    pub fn why_alone(&self) -> &str {
        &self.why_without_condition
    }

    /// Returns what the user must do in this step: the preparations, and last the action that the
    /// command performs.
    pub fn actions(&self) -> impl Iterator<Item = &str> {
        self.preparations.iter().chain([&self.main_action]).map(String::as_str)
    }
}

pub(super) fn step(why: impl Into<String>, command: impl Into<String>) -> Step {
    Step::new(why.into(), command.into())
}

pub(super) fn step_with_loss_warning(
    warning: impl Into<String>,
    command: impl Into<String>,
) -> Step {
    Step { warns_of_loss: true, ..step(warning, command) }
}

pub(super) fn offer_shortcut(steps: &mut [Step], shortcut: Vec<Step>) {
    let Some((last_step, omitted_steps)) = steps.split_last_mut() else { return };
    for omitted in omitted_steps {
        omitted.shortcut = Some(Vec::new());
    }
    last_step.shortcut = Some(shortcut);
}

pub(super) fn offer_shortcut_for_copied_dir(steps: &mut [Step], shortcut: Vec<Step>) {
    let Some((last_step, omitted_steps)) = steps.split_last_mut() else { return };
    for omitted in omitted_steps {
        omitted.shortcut_for_copied_dir = Some(Vec::new());
    }
    last_step.shortcut_for_copied_dir = Some(shortcut);
}

/// The version of the advice that prefers etcdsnap's commands to manual ones: `Answer::next_short`.
pub(super) fn apply_shortcuts(manual_steps: &[Step]) -> Vec<Step> {
    replace_by_shortcuts(manual_steps, |step| step.shortcut.as_deref())
}

/// The version of the advice for a data dir whose node is unknown, such as a copy:
/// `Answer::next_for_copy`.
pub(super) fn apply_shortcuts_for_copied_dir(manual_steps: &[Step]) -> Vec<Step> {
    replace_by_shortcuts(manual_steps, |step| step.shortcut_for_copied_dir.as_deref())
}

/// A step without a shortcut is kept. A condition is stated once for each run of steps that share
/// it.
fn replace_by_shortcuts(
    manual_steps: &[Step],
    shortcut_of: fn(&Step) -> Option<&[Step]>,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for manual_step in manual_steps {
        let substitutes = shortcut_of(manual_step).unwrap_or(std::slice::from_ref(manual_step));
        steps.extend(substitutes.iter().map(|substitute| substitute.in_place_of(manual_step)));
    }

    for group in steps.chunk_by_mut(|step, next| step.only_if == next.only_if) {
        state_condition_in_first_explanation(group);
    }
    steps
}

fn state_condition_in_first_explanation(steps: &mut [Step]) {
    if let Some(first) = steps.first_mut()
        && let Some(only_if) = &first.only_if
    {
        first.why = format!("{only_if}: {}", first.why);
    }
}

pub(super) fn with_condition(mut step: Step, only_if: &str) -> Step {
    set_condition(std::slice::from_mut(&mut step), only_if);
    step
}

/// Sets the condition `only_if` on all `steps`, and prefixes it to the explanation of the first, so
/// that the user reads it once.
pub(super) fn set_condition(steps: &mut [Step], only_if: &str) {
    for step in steps.iter_mut() {
        step.only_if = Some(only_if.to_owned());
    }
    state_condition_in_first_explanation(steps);
}

/// Marks the suggested `steps` as only needed if the earlier ones cannot work. `situation` tells
/// the user when that is, in words that follow "if", such as "the member does not start".
pub(super) fn mark_as_fallback(steps: &mut [Step], situation: &'static str) {
    for step in steps {
        step.fallback_if = Some(situation);
    }
}
