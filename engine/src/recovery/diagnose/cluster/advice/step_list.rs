//! Collects steps, and an outline of the first ones.

use super::step::Step;

/// The steps, the least expensive first.
#[derive(Default)]
pub(super) struct StepList {
    pub steps: Vec<Step>,
    /// The first actions, each in a few words.
    pub outline: Vec<String>,
}

impl StepList {
    /// The outline tells the user what to do first. So `actions` become the outline only if there
    /// is none yet and a step exists.
    pub fn set_outline_if_first(&mut self, actions: impl IntoIterator<Item: Into<String>>) {
        if self.outline.is_empty() && !self.steps.is_empty() {
            self.outline.extend(actions.into_iter().map(Into::<String>::into));
        }
    }

    /// Appends `steps`, which `action` summarizes in a few words.
    pub fn extend(&mut self, action: &str, steps: impl IntoIterator<Item = Step>) {
        self.extend_with_outline(&[action], steps);
    }

    pub fn extend_with_outline(&mut self, outline: &[&str], steps: impl IntoIterator<Item = Step>) {
        self.steps.extend(steps);
        self.set_outline_if_first(outline.iter().copied());
    }
}
