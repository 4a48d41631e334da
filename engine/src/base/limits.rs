//! Limits on what hostile input can cost.

/// Limits the work and memory that the content of a file can demand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum depth of a page tree, and of buckets within buckets, in levels. A balanced tree of
    /// 2^64 pages in which every page has two children has 64 levels.
    pub max_depth: usize,
    /// How many findings of one kind are listed. A final finding says how many more there are.
    pub max_findings: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { max_depth: 128, max_findings: 100_000 }
    }
}
