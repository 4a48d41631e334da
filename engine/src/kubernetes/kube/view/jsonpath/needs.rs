//! Finds the fields that a path looks at, so that the rest of an object need not be decoded or
//! kept.

use std::cell::Cell;

use super::parse::{Path, Step};
use crate::kubernetes::kube::{Fields, general::UNKNOWN_FIELD};

/// Maximum number of steps that are followed. Each union multiplies the steps after it.
const MAX_STEPS: usize = 500;

/// Extends the selection within the values that a path has found.
type Continuation<'t> = &'t dyn Fn(&mut Fields);

/// Follows paths through a selection of fields, and extends it by what they look at. On the
/// selected part of an object, the paths have the same results and errors as on the whole.
#[derive(Default)]
pub(super) struct Needs {
    steps_followed: Cell<usize>,
}

impl Path {
    /// Adds the fields that the path looks at or finds to `fields`.
    pub(in crate::kubernetes::kube::view) fn add_needs(&self, fields: &mut Fields) {
        Needs::default().follow(&self.steps, fields, &Fields::include_all);
    }
}

impl Needs {
    /// Extends `fields` by what `steps` look at, and calls `then` with the selection of the values
    /// that they find. Where the fields cannot be predicted, everything below is included instead.
    pub(super) fn follow(&self, steps: &[Step], fields: &mut Fields, then: Continuation<'_>) {
        let Some((step, rest)) = steps.split_first() else { return then(fields) };
        self.steps_followed.set(self.steps_followed.get() + 1);
        if self.steps_followed.get() > MAX_STEPS {
            return fields.include_all();
        }

        match step {
            Step::Literal(_) => {}
            // A known field gets such a name too, if its bytes do not match its type.
            Step::Field(name) if name.starts_with(UNKNOWN_FIELD) => fields.include_all(),
            Step::Field(name) => self.follow(rest, fields.field_mut(name), then),
            Step::Wildcard | Step::Descendants => fields.include_all(),
            Step::Items(_) => self.follow(rest, fields.items_mut(), then),
            Step::Union(paths) => {
                for path in paths {
                    self.follow(&path.steps, fields, &|found| self.follow(rest, found, then));
                }
            }
            Step::Filter(left, compared) => {
                let item = fields.items_mut();
                for path in [left].into_iter().chain(compared.as_ref().map(|(_, right)| right)) {
                    self.follow(&path.steps, item, &Fields::include_all);
                }
                self.follow(rest, item, then);
            }
        }
    }
}
