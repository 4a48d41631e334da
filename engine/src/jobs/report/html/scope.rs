//! Keeps the anchors unique on a page with several inputs.

/// A namespace for the anchors of one input.
pub struct Scope {
    prefix: String,
}

impl Scope {
    /// Returns the scope of a single input.
    pub fn only() -> Self {
        Self { prefix: String::new() }
    }

    /// Returns the scope of input `number` of several.
    pub fn of(number: usize) -> Self {
        Self { prefix: format!("m{number}-") }
    }

    /// Returns the id of this input's anchor `name`.
    pub fn id(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}
