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
    /// What takes its place in the short way, or `None` if it stays.
    #[serde(skip)]
    pub(super) short: Option<Vec<Step>>,
}

impl Step {
    pub(crate) fn new(why: String, command: String) -> Self {
        Self { only_if: None, why, command, fallback_if: None, short: None }
    }

    /// Lets `short` take its place in the short way.
    pub(super) fn shortened(self, short: impl IntoIterator<Item = Step>) -> Self {
        Self { short: Some(short.into_iter().collect()), ..self }
    }

    /// The reason without the situation, for output that names the situation above its steps.
    pub fn why_alone(&self) -> &str {
        let situation = self.only_if.as_deref().and_then(|only_if| self.why.strip_prefix(only_if));
        situation.and_then(|rest| rest.strip_prefix(": ")).unwrap_or(&self.why)
    }
}
