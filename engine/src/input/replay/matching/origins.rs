//! Finds the log entry that created a revision.
//!
//! Neither the log nor the db contains this information. But entries are applied in order, each creates at most one revision,
//! and the records of that revision contain what the entry wrote. So entries and revisions are matched from the newest to the
//! oldest, and then again in the other direction. An entry is certain if both results agree, or if the condition of its request
//! shows that it succeeded.

use super::writes::{digest, keeps};
use crate::{
    formats::pb::{entry::Decoded, requestpb::KeyWrite, writes::Operation},
    input::replay::kv::Interval,
};

/// The first and the last record of a revision.
#[derive(Clone, Copy, Debug)]
pub struct Revision<'a> {
    pub first: Wrote<'a>,
    pub last: Wrote<'a>,
}

/// The content of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wrote<'a> {
    pub key: &'a [u8],
    /// A digest of the key, the lease and the value, or `None` for a deletion.
    pub put: Option<u64>,
    /// The previous revision of the key, 0 if the key did not exist, or `None` if unknown.
    pub before: Option<i64>,
}

/// A write that an entry can make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    what: What,
    /// The request only succeeds if this is the revision of the key. Kubernetes always sets this.
    demands: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum What {
    /// A put, with the digest of its record.
    Put(u64),
    /// A put that keeps the old value or lease of this key.
    Keep(Box<[u8]>),
    /// Deletes one key or a range.
    Delete { key: Box<[u8]>, end: Box<[u8]> },
    /// Revokes a lease and deletes its keys.
    Revoke,
}

impl Write {
    /// Returns all writes that an entry can make.
    pub fn all(entry: &Decoded) -> Vec<Self> {
        let is_revoke =
            matches!(entry, Decoded::Request(request) if request.lease_revoke.is_some());
        let revoked = is_revoke.then_some(Self { what: What::Revoke, demands: None });
        // Most entries have one write, and `collect` would reserve room for four.
        let mut writes = Vec::with_capacity(1);
        entry.operations().map(Self::of).chain(revoked).for_each(|write| writes.push(write));
        writes
    }

    /// Whether it revokes a lease.
    pub fn revokes(&self) -> bool {
        self.what == What::Revoke
    }

    fn of(operation: Operation<'_>) -> Self {
        let what = match operation.change {
            KeyWrite::Put(put) if keeps(put) => What::Keep(put.key.as_slice().into()),
            KeyWrite::Put(put) => What::Put(digest(&put.key, put.lease, &put.value)),
            KeyWrite::Delete(delete) => What::Delete {
                key: delete.key.as_slice().into(),
                end: delete.range_end.as_slice().into(),
            },
        };
        Self { what, demands: operation.demands() }
    }

    fn explains(&self, wrote: &Wrote<'_>) -> bool {
        if let (Some(demanded), Some(before)) = (self.demands, wrote.before)
            && demanded != before
        {
            return false;
        }
        match (&self.what, wrote.put) {
            (What::Put(put), Some(found)) => *put == found,
            (What::Keep(key), Some(_)) => **key == *wrote.key,
            (What::Delete { key, end }, None) => Interval::new(key, end).contains(wrote.key),
            (What::Revoke, None) => true,
            _ => false,
        }
    }
}

/// Checks whether an entry can have created a revision.
fn may_make(writes: &[Write], revision: &Revision<'_>) -> bool {
    let explained = |wrote: &Wrote<'_>| writes.iter().any(|write| write.explains(wrote));
    explained(&revision.first) && explained(&revision.last)
}

/// Checks whether an entry must have created a revision, because its condition on the key was true. If several entries have the
/// same condition, it is only true for the first one. But a key can be absent many times, so a creation only counts if the entry
/// of the revision before it is known.
fn must_make(writes: &[Write], revision: &Revision<'_>, follows_known: bool) -> bool {
    let first = &revision.first;
    if first.before == Some(0) && !follows_known {
        return false;
    }
    let met = |write: &Write| write.demands.is_some() && write.demands == first.before;
    writes.iter().any(|write| met(write) && write.explains(first))
}

/// Finds the entry that created each of the newest `revisions`, which must be consecutive. The result starts with the newest
/// revision and ends at the start of the log. It has the position in `entries`, or `None` if several entries are possible.
pub fn made<W: AsRef<[Write]>>(entries: &[W], revisions: &[Revision<'_>]) -> Vec<Option<usize>> {
    let mut latest = Vec::new();
    let mut rest = entries;
    for revision in revisions.iter().rev() {
        let Some(at) = rest.iter().rposition(|writes| may_make(writes.as_ref(), revision)) else {
            break;
        };
        latest.push(at);
        rest = rest.get(..at).unwrap_or_default();
    }
    latest.reverse();
    let known = revisions.len() - latest.len();
    let mut next = 0;
    let mut made = Vec::with_capacity(latest.len());
    for (revision, latest) in revisions.iter().skip(known).zip(latest) {
        let between = entries.get(next..=latest).unwrap_or_default();
        let earliest = between.iter().position(|writes| may_make(writes.as_ref(), revision));
        let earliest = next + earliest.unwrap_or_default();
        let follows_known = made.last().is_some_and(Option::is_some);
        let must = entries
            .get(earliest)
            .is_some_and(|own| must_make(own.as_ref(), revision, follows_known));
        made.push((earliest == latest || must).then_some(earliest));
        next = earliest + 1;
    }
    made.reverse();
    made
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(what: What) -> Vec<Write> {
        vec![Write { what, demands: None }]
    }

    fn put(key: &str, value: &str) -> Vec<Write> {
        write(What::Put(digest(key.as_bytes(), 0, value.as_bytes())))
    }

    fn revision<'a>(key: &'a str, value: Option<&str>) -> Revision<'a> {
        let put = value.map(|value| digest(key.as_bytes(), 0, value.as_bytes()));
        let wrote = Wrote { key: key.as_bytes(), put, before: None };
        Revision { first: wrote, last: wrote }
    }

    #[test]
    fn equal_puts_one_after_the_other_are_told_apart_by_their_number() {
        let entries = [put("a", "1"), vec![], put("a", "1"), put("b", "1"), put("a", "1")];
        let a = revision("a", Some("1"));
        let revisions = [a, a, revision("b", Some("1")), a];
        assert_eq!(made(&entries, &revisions), [Some(4), Some(3), Some(2), Some(0)]);
    }

    #[test]
    fn of_equal_requests_of_which_one_was_refused_none_is_chosen() {
        let entries = [put("z", "1"), put("lock", "x"), put("lock", "x"), put("b", "1")];
        let revisions =
            [revision("z", Some("1")), revision("lock", Some("x")), revision("b", Some("1"))];
        assert_eq!(made(&entries, &revisions), [Some(3), None, Some(0)]);
    }

    /// Kubernetes does this if it deletes an object that was just changed: the second attempt succeeds.
    #[test]
    fn a_request_for_another_revision_of_the_key_was_refused() {
        let delete = |demanded| {
            let what = What::Delete { key: Box::new(*b"a"), end: Box::default() };
            vec![Write { what, demands: Some(demanded) }]
        };
        let mut deleted = revision("a", None);
        assert_eq!(made(&[delete(7), delete(8)], &[deleted]), [None]);
        deleted.first.before = Some(8);
        assert_eq!(made(&[delete(7), delete(8)], &[deleted]), [Some(1)]);
        deleted.first.before = Some(7);
        assert_eq!(made(&[delete(7), delete(7), delete(8)], &[deleted]), [Some(0)]);
    }

    /// The first creation and the deletion after it are compacted.
    #[test]
    fn of_equal_creations_before_the_first_known_revision_none_is_chosen() {
        let create = || vec![Write { what: What::Put(digest(b"a", 0, b"1")), demands: Some(0) }];
        let mut created = revision("a", Some("1"));
        created.first.before = Some(0);
        assert_eq!(made(&[create(), create()], &[created]), [None]);
        let revisions = [revision("z", Some("1")), created];
        assert_eq!(made(&[put("z", "1"), create(), create()], &revisions), [Some(1), Some(0)]);
    }

    #[test]
    fn revisions_from_before_the_log_have_no_entry() {
        let range = What::Delete { key: Box::new(*b"a"), end: Box::new(*b"c") };
        let entries = [write(What::Revoke), write(range)];
        let revisions = [revision("y", Some("1")), revision("k", None), revision("b", None)];
        assert_eq!(made(&entries, &revisions), [Some(1), Some(0)]);
        assert_eq!(made::<Vec<Write>>(&[], &revisions), []);
    }
}
