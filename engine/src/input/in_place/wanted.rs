//! What a job wants to learn in the pass that makes an outline.

/// Appends what a job will need to know about the value of a key.
pub(crate) type Note = fn(key: &[u8], value: &[u8], out: &mut Vec<u8>);

/// The note if a job wants no other: `k8s:enc:PROVIDER:VERSION:KEY:` of a value that an API server has encrypted.
pub(super) fn note_encryption(_key: &[u8], value: &[u8], out: &mut Vec<u8>) {
    if value.starts_with(b"k8s:enc:") {
        let end = memchr::memchr_iter(b':', value).nth(4);
        out.extend(end.and_then(|end| value.get(..=end)).unwrap_or_default());
    }
}

/// The default is only the keys and revisions, and the lengths of the values.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Wanted {
    /// Whether the job reads values later. An object in a store is then downloaded first.
    pub values: bool,
    /// Whether each locator has the checksums of its value.
    pub sums: bool,
    /// What such a locator has besides.
    pub note: Option<Note>,
    pub confirm: Confirm,
}

/// What must be right for a snapshot to get an outline. Each includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Confirm {
    /// The checksums of the frames, the page tree, and the status hash.
    #[default]
    Tree,
    /// The digest, if there is one.
    Digest,
    /// The checksum of each page.
    PageSums,
}

impl Wanted {
    /// What this job and the `other` want together.
    pub fn and(self, other: Self) -> Self {
        Self {
            values: self.values || other.values,
            sums: self.sums || other.sums,
            note: self.note.or(other.note),
            confirm: self.confirm.max(other.confirm),
        }
    }

    /// Whether an outline for this job also serves the `other`.
    pub fn covers(self, other: Self) -> bool {
        let parts = |it: Self| (it.values, it.sums, it.note.is_some(), it.confirm);
        parts(self) == parts(self.and(other))
    }
}
