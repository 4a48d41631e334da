//! Collects steps, and a headline of the first ones.

use super::step::Step;

/// The steps to take, the least expensive first, with a headline that says what to do first.
#[derive(Default)]
pub(super) struct StepList {
    pub steps: Vec<Step>,
    /// The first actions, each in a few words.
    pub headline_actions: Vec<String>,
}

impl StepList {
    /// Makes `actions` the headline, if a step exists and there is no headline yet. The headline
    /// thus describes the first steps that were added.
    pub fn set_headline_if_unset(&mut self, actions: impl IntoIterator<Item: Into<String>>) {
        let has_steps_to_summarize = !self.steps.is_empty();
        if has_steps_to_summarize && self.headline_actions.is_empty() {
            self.headline_actions.extend(actions.into_iter().map(Into::<String>::into));
        }
    }

    /// Appends `steps`, which `action` summarizes in a few words.
    pub fn add_with_headline(&mut self, action: &str, steps: impl IntoIterator<Item = Step>) {
        self.add_with_headline_actions(&[action], steps);
    }

    pub fn add_with_headline_actions(
        &mut self,
        headline_actions: &[&str],
        steps: impl IntoIterator<Item = Step>,
    ) {
        self.steps.extend(steps);
        self.set_headline_if_unset(headline_actions.iter().copied());
    }
}
