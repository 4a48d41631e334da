//! Collects steps, and a summary of the first ones.

use super::step::Step;

/// The steps, the least expensive first.
#[derive(Default)]
pub(super) struct StepList {
    pub steps: Vec<Step>,
    /// The first actions, each in a few words.
    pub action_summaries: Vec<String>,
}

impl StepList {
    /// The summary tells the user what to do first. So `actions` become the summary only if there
    /// is none yet and a step exists.
    pub fn summarize_if_first(&mut self, actions: impl IntoIterator<Item: Into<String>>) {
        if self.action_summaries.is_empty() && !self.steps.is_empty() {
            self.action_summaries.extend(actions.into_iter().map(Into::<String>::into));
        }
    }

    /// Appends `steps`, which `action` summarizes in a few words.
    pub fn extend(&mut self, action: &str, steps: impl IntoIterator<Item = Step>) {
        self.extend_with_summaries(&[action], steps);
    }

    pub fn extend_with_summaries(
        &mut self,
        action_summaries: &[&str],
        steps: impl IntoIterator<Item = Step>,
    ) {
        self.steps.extend(steps);
        self.summarize_if_first(action_summaries.iter().copied());
    }
}
