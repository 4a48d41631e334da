//! The range of keys of a request.

/// A single key or a range of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval<'k> {
    from: &'k [u8],
    end: End<'k>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End<'k> {
    Single,
    Open,
    Before(&'k [u8]),
}

impl<'k> Interval<'k> {
    /// All keys.
    pub(crate) const ALL: Interval<'static> = Interval { from: &[], end: End::Open };

    /// Interprets `key` and `range_end` of a request: an empty end means only `key`, a single zero
    /// byte means all keys from `key` on, anything else is the exclusive end.
    pub fn new(key: &'k [u8], range_end: &'k [u8]) -> Self {
        let end = match range_end {
            [] => End::Single,
            [0] => End::Open,
            end => End::Before(end),
        };
        Self { from: key, end }
    }

    /// Returns the key if this is a single key and not a range.
    pub fn single(&self) -> Option<&'k [u8]> {
        (self.end == End::Single).then_some(self.from)
    }

    /// Returns the inclusive lower bound of the range.
    pub fn from(&self) -> &'k [u8] {
        self.from
    }

    /// The exclusive upper bound of a range, or `None` if it has none.
    pub(crate) fn end(&self) -> Option<&'k [u8]> {
        match self.end {
            End::Before(end) => Some(end),
            End::Single | End::Open => None,
        }
    }

    /// Whether the range ends after `key`, wherever it starts.
    pub(super) fn ends_after(&self, key: &[u8]) -> bool {
        match self.end {
            End::Single => key <= self.from,
            End::Open => true,
            End::Before(end) => key < end,
        }
    }

    /// Returns whether the range contains `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= self.from && self.ends_after(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_is_what_etcd_means_by_key_and_range_end() {
        let single = Interval::new(b"b", b"");
        assert_eq!(
            (single.single(), single.contains(b"b"), single.contains(b"ba")),
            (Some(&b"b"[..]), true, false)
        );
        let open = Interval::new(b"b", b"\0");
        assert!(open.contains(b"b") && open.contains(b"\xff\xff") && !open.contains(b"a"));
        let range = Interval::new(b"b", b"d");
        assert!(range.contains(b"b") && range.contains(b"c\xff") && !range.contains(b"d"));
        // A range is empty if its end is not after its start.
        assert!(!Interval::new(b"d", b"b").contains(b"d"));
    }
}
