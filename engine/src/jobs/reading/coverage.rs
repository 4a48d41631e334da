//! Describes the Kubernetes objects that an answer leaves out.

use std::collections::BTreeMap;

/// Which of the stored objects a job about Kubernetes has read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Coverage {
    /// The prefixes that were read and have a namespace `default`. If there are several, the answer
    /// mixes clusters.
    pub clusters: Vec<String>,
    /// The prefixes that were not read because another one was chosen, each with its number of
    /// objects.
    pub other_prefixes: BTreeMap<String, u64>,
    /// Number of objects that were not read because their keys do not name a resource, a namespace
    /// and a name.
    pub strays: u64,
    /// The first of these keys.
    pub first_stray: Option<Vec<u8>>,
}

impl Coverage {
    /// Returns the number of objects that were not read.
    pub fn skipped(&self) -> u64 {
        self.strays + self.other_prefixes.values().sum::<u64>()
    }
}
