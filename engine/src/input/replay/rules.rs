//! The rules for accepting a request that changed within a release line.
//!
//! No file shows the patch release of a server. A replay follows the one that was tested, and notes
//! each request that the earliest or the latest one would treat differently.

use super::Line;

/// Stands for a rule that no patch release of a line has.
const NEVER: u64 = u64::MAX;

/// The rules of one patch release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rules {
    pub line: Line,
    patch: u64,
}

impl Rules {
    pub fn tested(line: Line) -> Self {
        Self { line, patch: line.tested_patch() }
    }

    pub fn earliest(line: Line) -> Self {
        Self { line, patch: 0 }
    }

    pub fn latest(line: Line) -> Self {
        Self { line, patch: NEVER - 1 }
    }

    /// `first_patches` has the first patch release with a rule, for each line from 3.4 on. Later
    /// lines have the rule from their start.
    fn since(self, first_patches: &[u64]) -> bool {
        first_patches.get(self.line as usize).is_none_or(|first| self.patch >= *first)
    }

    pub fn checks_permissions_in_nested_txns(self) -> bool {
        self.since(&[42, 28, 9])
    }

    /// Whether a put in a transaction needs the permissions for its lease and for `prev_kv`.
    pub fn checks_whole_put_in_txn(self) -> bool {
        self.since(&[44, 30, 11])
    }

    /// Whether root may use a lease with a token from before the last change of users or roles.
    pub fn exempts_root_from_lease_check(self) -> bool {
        self.since(&[27, 10])
    }

    pub fn refuses_permission_for_empty_range(self) -> bool {
        self.since(&[25, 8])
    }

    /// Whether a password in clear text is refused if bcrypt would cut it off.
    pub fn refuses_long_password(self) -> bool {
        self.line == Line::V3_4 && self.since(&[28])
    }

    /// Whether the alarm NOSPACE refuses a transaction whose only puts are nested.
    pub fn counts_nested_puts(self) -> bool {
        self.since(&[NEVER, 33, 14, 1])
    }
}
