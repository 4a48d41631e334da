//! What a job wants to learn in the pass that makes an outline.

/// Appends what a job will need to know about the value of a key.
pub(crate) type ValueAnnotator = fn(key: &[u8], value: &[u8], out: &mut Vec<u8>);

/// The default [`ValueAnnotator`]. It notes the prefix `k8s:enc:PROVIDER:VERSION:KEY:` of a value
/// that an API server has encrypted.
pub(super) fn note_encryption(_key: &[u8], value: &[u8], out: &mut Vec<u8>) {
    if value.starts_with(b"k8s:enc:") {
        let end = memchr::memchr_iter(b':', value).nth(4);
        out.extend(end.and_then(|end| value.get(..=end)).unwrap_or_default());
    }
}

/// What a job needs from the pass. The default is only the keys and revisions, and the lengths of
/// the values.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StreamingScanNeeds {
    /// Whether the job reads values later. An object in a store is then downloaded first.
    pub reads_values: bool,
    /// Whether each locator has the checksums of its value.
    pub needs_value_checksums: bool,
    /// Writes a note about each value into its locator.
    pub value_annotator: Option<ValueAnnotator>,
    pub integrity_level: IntegrityLevel,
}

/// What must be right for a snapshot to get an outline. Each includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IntegrityLevel {
    /// The checksums of the frames, the page tree, and the status hash.
    #[default]
    PageTree,
    /// The digest, if there is one.
    TreeAndDigest,
    /// The checksum of each page.
    TreeDigestAndPageChecksums,
}

impl StreamingScanNeeds {
    /// What this job and the `other` want together.
    pub fn combined_with(self, other: Self) -> Self {
        Self {
            reads_values: self.reads_values || other.reads_values,
            needs_value_checksums: self.needs_value_checksums || other.needs_value_checksums,
            value_annotator: self.value_annotator.or(other.value_annotator),
            integrity_level: self.integrity_level.max(other.integrity_level),
        }
    }

    /// Whether an outline for this job also serves the `other`.
    pub fn covers(self, other: Self) -> bool {
        let comparable = |needs: Self| {
            (
                needs.reads_values,
                needs.needs_value_checksums,
                needs.value_annotator.is_some(),
                needs.integrity_level,
            )
        };
        comparable(self) == comparable(self.combined_with(other))
    }
}
