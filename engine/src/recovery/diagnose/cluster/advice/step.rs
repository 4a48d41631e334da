//! A step that the user takes next.
//!
//! The full advice lists every manual step. Two other versions are derived from it by replacing or
//! omitting steps. The short advice uses etcdsnap's own commands where they do the job. The advice
//! for an unknown node is for data dirs that may be copies.

use serde::Serialize;

/// One step of the advice, which consists of an explanation and a command.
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
    /// Whether the command writes the data dirs of a new cluster from `Answer::recovery`.
    #[serde(skip)]
    pub writes_recovery: bool,
    /// Whether the command writes the data dirs of a new cluster from `Answer::salvage`.
    #[serde(skip)]
    pub writes_salvage: bool,
    /// What the user must do before the command, with one action in each sentence.
    #[serde(skip)]
    preparations: Vec<String>,
    /// The action of the command, and its explanation.
    #[serde(skip)]
    main_action: String,
    /// `why` without the condition that the first step of a situation begins with.
    #[serde(skip)]
    why_without_only_if_prefix: String,
    /// The steps that replace this one in `Answer::next_short`, or `None` if it stays.
    #[serde(skip)]
    pub(super) replacement_in_short_advice: Option<Vec<Step>>,
    /// The steps that replace this one in `Answer::next_for_copy`, or `None` if it stays.
    #[serde(skip)]
    replacement_if_node_is_unknown: Option<Vec<Step>>,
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
            writes_recovery: false,
            writes_salvage: false,
            preparations: Vec::new(),
            why_without_only_if_prefix: main_action.clone(),
            main_action,
            replacement_in_short_advice: None,
            replacement_if_node_is_unknown: None,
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
        self.why_without_only_if_prefix.clone_from(&instructions);
        self.why = instructions;
        self
    }

    /// Marks this suggested step as one whose command acts on the etcd of the machine where the
    /// user runs it. The CLI uses this to tell an automated procedure from a manual one.
    pub(super) fn on_node(self) -> Self {
        Self { acts_on_node: true, ..self }
    }

    pub(super) fn replaced_in_short_advice_by(
        self,
        replacement: impl IntoIterator<Item = Step>,
    ) -> Self {
        Self { replacement_in_short_advice: Some(replacement.into_iter().collect()), ..self }
    }

    pub(super) fn omitted_from_short_advice(self) -> Self {
        self.replaced_in_short_advice_by([])
    }

    /// Returns a copy of this step that applies in the same situation as `replaced`. It keeps its
    /// own `only_if` if `replaced` has none.
    fn with_conditions_of(&self, replaced: &Step) -> Self {
        Self {
            only_if: replaced.only_if.clone().or_else(|| self.only_if.clone()),
            fallback_if: replaced.fallback_if,
            replacement_in_short_advice: None,
            replacement_if_node_is_unknown: None,
            ..self.clone()
        }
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

/// Creates a step whose explanation warns that the result omits, or may omit, data of the inputs.
pub(super) fn step_with_loss_warning(
    warning: impl Into<String>,
    command: impl Into<String>,
) -> Step {
    Step { warns_of_loss: true, ..step(warning, command) }
}

/// Makes the short advice show `replacement` instead of all `steps`. The last step carries the
/// replacement, and the others are omitted.
pub(super) fn replace_in_short_advice(steps: &mut [Step], replacement: Vec<Step>) {
    let Some((last_step, omitted_steps)) = steps.split_last_mut() else { return };
    for omitted in omitted_steps {
        omitted.replacement_in_short_advice = Some(Vec::new());
    }
    last_step.replacement_in_short_advice = Some(replacement);
}

/// Makes the advice for an unknown node show `replacement` instead of all `steps`. The last step
/// carries the replacement, and the others are omitted.
pub(super) fn replace_for_unknown_node(steps: &mut [Step], replacement: Vec<Step>) {
    let Some((last_step, omitted_steps)) = steps.split_last_mut() else { return };
    for omitted in omitted_steps {
        omitted.replacement_if_node_is_unknown = Some(Vec::new());
    }
    last_step.replacement_if_node_is_unknown = Some(replacement);
}

/// Returns the version of the advice that prefers etcdsnap's commands to manual ones, for
/// `Answer::next_short`.
pub(super) fn short_advice(manual_steps: &[Step]) -> Vec<Step> {
    replace_steps(manual_steps, |step| step.replacement_in_short_advice.as_deref())
}

/// Returns the version of the advice for a data dir whose node is unknown, such as a copy, for
/// `Answer::next_for_copy`.
pub(super) fn unknown_node_advice(manual_steps: &[Step]) -> Vec<Step> {
    replace_steps(manual_steps, |step| step.replacement_if_node_is_unknown.as_deref())
}

/// Substitutes for each manual step the steps that `replacement_of` returns, which inherit its
/// conditions. A step without a replacement is kept.
fn replace_steps(manual_steps: &[Step], replacement_of: fn(&Step) -> Option<&[Step]>) -> Vec<Step> {
    let mut steps = Vec::new();
    for manual_step in manual_steps {
        let replacement = replacement_of(manual_step).unwrap_or(std::slice::from_ref(manual_step));
        steps.extend(replacement.iter().map(|step| step.with_conditions_of(manual_step)));
    }

    restate_conditions(&mut steps);
    steps
}

/// States each condition once, in the first of the consecutive steps that share it. The step that
/// stated it in the full advice may have been replaced or omitted.
fn restate_conditions(steps: &mut [Step]) {
    for step in steps.iter_mut() {
        step.why.clone_from(&step.why_without_only_if_prefix);
    }
    for group in steps.chunk_by_mut(|step, next| step.only_if == next.only_if) {
        prefix_condition(group);
    }
}

/// Puts the condition of the first step, if it has one, before its explanation.
fn prefix_condition(steps: &mut [Step]) {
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
    prefix_condition(steps);
}

/// Marks the suggested `steps` as only needed if the earlier ones cannot work. `situation` tells
/// the user when that is, in words that follow "if", such as "the member does not start".
pub(super) fn mark_as_fallback(steps: &mut [Step], situation: &'static str) {
    for step in steps {
        step.fallback_if = Some(situation);
    }
}
