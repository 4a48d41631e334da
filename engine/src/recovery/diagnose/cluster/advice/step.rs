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
    /// The reason for this step, and what to know before. The first step for a situation also names the situation.
    pub why: String,
    /// The command to paste.
    pub command: String,
    /// Set if the step is only needed when the earlier ones cannot work: its situation, in a few words that follow "if".
    #[serde(skip)]
    pub fallback_if: Option<&'static str>,
    /// Whether the command is a [`Task`](super::task::Task) that acts on the etcd of the node on which it runs.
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
    instructions: String,
    /// The steps that replace this one in `Answer::next_short`, or `None` if it stays.
    #[serde(skip)]
    pub(super) short: Option<Vec<Step>>,
    /// The steps that replace this one in `Answer::next_for_copy`, or `None` if it stays.
    #[serde(skip)]
    pub(super) for_copy: Option<Vec<Step>>,
}

impl Step {
    pub(crate) fn new(action: String, command: String) -> Self {
        Self {
            only_if: None,
            why: action.clone(),
            command,
            fallback_if: None,
            acts_on_node: false,
            preparations: Vec::new(),
            instructions: action.clone(),
            action,
            short: None,
            for_copy: None,
        }
    }

    /// Adds actions that the user must take before the command. Call this before the step gets a situation.
    pub(super) fn after<S: Into<String>>(
        mut self,
        preparations: impl IntoIterator<Item = S>,
    ) -> Self {
        self.preparations.extend(preparations.into_iter().map(Into::into));
        self.instructions = Vec::from_iter(self.actions()).join(". Then ");
        self.why.clone_from(&self.instructions);
        self
    }

    /// Marks the command as one that acts on the etcd of its node.
    pub(super) fn on_node(self) -> Self {
        Self { acts_on_node: true, ..self }
    }

    /// Lets `short` replace this step in `Answer::next_short`.
    pub(super) fn shortened(self, short: impl IntoIterator<Item = Step>) -> Self {
        Self { short: Some(short.into_iter().collect()), ..self }
    }

    /// A copy of this step with the situation of `manual`, which it replaces.
    pub(super) fn in_place_of(&self, manual: &Step) -> Self {
        Self {
            only_if: manual.only_if.clone().or_else(|| self.only_if.clone()),
            why: self.instructions.clone(),
            fallback_if: manual.fallback_if,
            short: None,
            for_copy: None,
            ..self.clone()
        }
    }

    /// The reason without the situation, for output that names the situation above its steps.
    pub fn why_alone(&self) -> &str {
        &self.instructions
    }

    /// The same text as [`Step::why_alone`], split into single actions. Each starts with a verb. The command belongs to the last one.
    pub fn actions(&self) -> impl Iterator<Item = &str> {
        self.preparations.iter().chain([&self.action]).map(String::as_str)
    }
}
