//! A step that the user takes next.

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
    action: String,
    /// `why` without the situation.
    #[serde(skip)]
    why_without_condition: String,
    /// The steps that replace this one in `Answer::next_short`, or `None` if it stays.
    #[serde(skip)]
    pub(super) in_short_procedure: Option<Vec<Step>>,
    /// The steps that replace this one in `Answer::next_for_copy`, or `None` if it stays.
    #[serde(skip)]
    pub(super) for_copied_dir: Option<Vec<Step>>,
}

impl Step {
    /// Creates an unconditional step in which the user runs `command`. `action` says what that does
    /// and why.
    pub(crate) fn new(action: String, command: String) -> Self {
        Self {
            only_if: None,
            why: action.clone(),
            command,
            fallback_if: None,
            warns_of_loss: false,
            acts_on_node: false,
            preparations: Vec::new(),
            why_without_condition: action.clone(),
            action,
            in_short_procedure: None,
            for_copied_dir: None,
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
        self.why_without_condition = Vec::from_iter(self.actions()).join(". Then ");
        self.why.clone_from(&self.why_without_condition);
        self
    }

    /// Marks this suggested step as one whose command acts on the etcd of the machine where the
    /// user runs it. The CLI uses this to tell an automated procedure from a manual one.
    pub(super) fn on_node(self) -> Self {
        Self { acts_on_node: true, ..self }
    }

    /// Sets the steps that replace this one in the short procedure, `Answer::next_short`. An empty
    /// `short_steps` omits it there.
    pub(super) fn with_short_form(self, short_steps: impl IntoIterator<Item = Step>) -> Self {
        Self { in_short_procedure: Some(short_steps.into_iter().collect()), ..self }
    }

    pub(super) fn omitted_from_short_procedure(self) -> Self {
        self.with_short_form([])
    }

    /// Returns a copy of this step to replace `manual`, a step of the full recovery instructions,
    /// in a shorter version of them.
    ///
    /// The copy applies in the same situation as `manual` (`only_if`, `fallback_if`), and keeps its
    /// own `only_if` if `manual` has none. It has no replacements of its own.
    /// Its explanation has no "only if" prefix, which the caller adds once for each run of steps.
    pub(super) fn in_place_of(&self, manual: &Step) -> Self {
        Self {
            only_if: manual.only_if.clone().or_else(|| self.only_if.clone()),
            why: self.why_without_condition.clone(),
            fallback_if: manual.fallback_if,
            in_short_procedure: None,
            for_copied_dir: None,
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
        self.preparations.iter().chain([&self.action]).map(String::as_str)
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

/// Replaces all of `steps` in the short procedure, `Answer::next_short`. The last step
/// gets the replacement, and the others get an empty one, which omits them.
pub(super) fn replace_in_short_procedure(steps: &mut [Step], mut for_last_step: Vec<Step>) {
    for step in steps.iter_mut().rev() {
        step.in_short_procedure = Some(std::mem::take(&mut for_last_step));
    }
}

/// Replaces all of `steps` in the procedure shown for a copy of a data dir,
/// `Answer::next_for_copy`. The last step gets the replacement, and the others get an empty one,
/// which omits them.
pub(super) fn replace_in_procedure_for_copied_dir(
    steps: &mut [Step],
    mut for_last_step: Vec<Step>,
) {
    for step in steps.iter_mut().rev() {
        step.for_copied_dir = Some(std::mem::take(&mut for_last_step));
    }
}

/// Builds a shorter procedure from the manual `steps`. Each is swapped for the steps that
/// `replacement` returns, or kept if that is `None`. Replacements inherit its "only if" condition,
/// which is stated once for each run of steps that share it.
pub(super) fn with_replacements(
    steps: &[Step],
    replacement: fn(&Step) -> Option<&[Step]>,
) -> Vec<Step> {
    let mut procedure = Vec::new();
    for manual_step in steps {
        let substitutes = replacement(manual_step).unwrap_or(std::slice::from_ref(manual_step));
        procedure.extend(substitutes.iter().map(|substitute| substitute.in_place_of(manual_step)));
    }

    for group in procedure.chunk_by_mut(|step, next| step.only_if == next.only_if) {
        if let Some(condition) = group.first().and_then(|first| first.only_if.clone()) {
            set_condition(group, &condition);
        }
    }
    procedure
}

pub(super) fn with_condition(mut step: Step, only_if: &str) -> Step {
    set_condition(std::slice::from_mut(&mut step), only_if);
    step
}

/// Sets the condition `only_if` on all `steps`, and prefixes it to the explanation of the first, so
/// that the user reads it once.
pub(super) fn set_condition(steps: &mut [Step], only_if: &str) {
    if let Some(first) = steps.first_mut() {
        first.why = format!("{only_if}: {}", first.why);
    }
    for step in steps {
        step.only_if = Some(only_if.to_owned());
    }
}

/// Marks the suggested `steps` as only needed if the earlier ones cannot work. `situation` tells
/// the user when that is, in words that follow "if", such as "the member does not start".
pub(super) fn mark_as_fallback(steps: &mut [Step], situation: &'static str) {
    for step in steps {
        step.fallback_if = Some(situation);
    }
}
