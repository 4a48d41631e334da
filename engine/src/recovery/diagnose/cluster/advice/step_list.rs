//! Collects steps, and a headline of the first ones.

use super::step::Step;

/// The steps, the least expensive first.
#[derive(Default)]
pub(super) struct StepList {
    pub steps: Vec<Step>,
    /// The first actions, each in a few words.
    pub headline_actions: Vec<String>,
}

impl StepList {
    /// The headline tells the user what to do first. So `actions` become the headline only if there
    /// is none yet and a step exists.
    pub fn set_headline_unless_already_set(
        &mut self,
        actions: impl IntoIterator<Item: Into<String>>,
    ) {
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
        self.set_headline_unless_already_set(headline_actions.iter().copied());
    }
}
