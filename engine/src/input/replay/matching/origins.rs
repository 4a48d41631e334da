//! Finds the log entry that created a revision.
//!
//! Neither the log nor the db contains this information. But entries are applied in order, each
//! creates at most one revision, and the records of that revision contain what the entry wrote. So
//! entries and revisions are matched from the newest to the oldest, and then again in the other
//! direction. An entry is certain if both results agree, or if the condition of its request shows
//! that it succeeded.
//!
//! Equal content proves nothing about a revision that may be older than the log, because a failed
//! request can repeat an old write. [`first_applied`] finds the entry from which that is excluded.

use super::writes::{digest, keeps_old_value_or_lease};
use crate::{
    formats::pb::{entry::Decoded, requestpb::KeyWrite, writes::Operation},
    input::replay::kv::Interval,
};

/// The first and the last record of a revision.
#[derive(Clone, Copy, Debug)]
pub struct RevisionRecords<'a> {
    pub first: RecordContent<'a>,
    pub last: RecordContent<'a>,
}

/// The content of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordContent<'a> {
    pub key: &'a [u8],
    /// A digest of the key, the lease and the value, or `None` for a deletion.
    pub put: Option<u64>,
    /// The previous revision of the key, 0 if the key did not exist, or `None` if unknown.
    pub before: Option<i64>,
}

/// A write that an entry can make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    kind: WriteKind,
    /// The request only succeeds if this is the revision of the key. Kubernetes always sets this.
    demands: Option<i64>,
    /// Whether its request has a comparison or a failure branch.
    is_conditional: bool,
    /// A digest of the name of its etcd user.
    user: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum WriteKind {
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
    pub fn of_entry(entry: &Decoded) -> Vec<Self> {
        let Decoded::Request(request) = entry else { return Vec::new() };
        let is_conditional = request.has_branches();
        let user = request.header.as_ref().map_or(0, |it| digest(it.username.as_ref(), 0, &[]));
        let revocation = Self { kind: WriteKind::Revoke, demands: None, is_conditional, user };
        let revoked = request.lease_revoke.is_some().then_some(revocation);

        // Most entries have one write, and `collect` would reserve room for four.
        let mut writes = Vec::with_capacity(1);
        entry
            .operations()
            .map(|it| Self::of(it, is_conditional, user))
            .chain(revoked)
            .for_each(|write| writes.push(write));
        writes
    }

    /// Whether it revokes a lease.
    pub fn revokes(&self) -> bool {
        self.kind == WriteKind::Revoke
    }

    fn of(operation: Operation<'_>, is_conditional: bool, user: u64) -> Self {
        let kind = match operation.change {
            KeyWrite::Put(put) if keeps_old_value_or_lease(put) => {
                WriteKind::Keep(put.key.as_slice().into())
            }
            KeyWrite::Put(put) => WriteKind::Put(digest(&put.key, put.lease, &put.value)),
            KeyWrite::Delete(delete) => WriteKind::Delete {
                key: delete.key.as_slice().into(),
                end: delete.range_end.as_slice().into(),
            },
        };
        Self { kind, demands: operation.required_mod_revision(), is_conditional, user }
    }

    /// Whether this write can have produced `record`.
    fn explains(&self, record: &RecordContent<'_>) -> bool {
        if let (Some(demanded), Some(before)) = (self.demands, record.before)
            && demanded != before
        {
            return false;
        }
        match (&self.kind, record.put) {
            (WriteKind::Put(put), Some(found)) => *put == found,
            (WriteKind::Keep(key), Some(_)) => **key == *record.key,
            (WriteKind::Delete { key, end }, None) => Interval::new(key, end).contains(record.key),
            (WriteKind::Revoke, None) => true,
            _ => false,
        }
    }
}

/// Checks whether an entry with these `writes` can have created a revision.
fn may_have_created(writes: &[Write], revision: &RevisionRecords<'_>) -> bool {
    let explained = |record: &RecordContent<'_>| writes.iter().any(|write| write.explains(record));
    explained(&revision.first) && explained(&revision.last)
}

/// Checks whether an entry must have created a revision, because its condition on the key was true.
/// If several entries have the same condition, it is only true for the first one. But a key can be
/// absent many times, so a creation only counts if the entry of the revision before it is known.
fn must_have_created(
    writes: &[Write],
    revision: &RevisionRecords<'_>,
    follows_known: bool,
) -> bool {
    let first = &revision.first;
    if first.before == Some(0) && !follows_known {
        return false;
    }

    let is_condition_met = |write: &Write| {
        // etcd refuses such a put if its lease has ended, and it fits any later record of its key.
        let may_be_refused = matches!(write.kind, WriteKind::Keep(_));
        write.demands.is_some() && write.demands == first.before && !may_be_refused
    };
    writes.iter().any(|write| is_condition_met(write) && write.explains(first))
}

/// Finds the first of `entries` by which the log has created a revision: a put without a
/// condition, or the last of several writes whose clients had seen ever newer revisions.
pub fn first_applied<W: AsRef<[Write]>>(entries: &[W]) -> Option<usize> {
    const RISING_COMPARISONS: usize = 8;

    let mut highest_demanded = Some(0);
    let mut rises = 0;
    entries.iter().map(AsRef::as_ref).position(|writes| {
        let demanded = writes.iter().filter_map(|write| write.demands).max();
        if demanded > highest_demanded {
            highest_demanded = demanded;
            rises += 1;
        }
        rises == RISING_COMPARISONS
            || writes
                .iter()
                .any(|write| !write.is_conditional && matches!(write.kind, WriteKind::Put(_)))
    })
}

/// Finds the entry that created each of the newest `revisions`, which must be consecutive. The
/// result starts with the newest revision and ends at the position `first_applied`. Each element is
/// a position in `entries`, or `None` if several entries are possible.
pub fn find_origins<W: AsRef<[Write]>>(
    entries: &[W],
    revisions: &[RevisionRecords<'_>],
    first_applied: usize,
) -> Vec<Option<usize>> {
    // Going backwards, find the latest entry that can have created each revision.
    let mut latest = Vec::new();
    let mut rest = entries;
    for revision in revisions.iter().rev() {
        let found = rest.iter().rposition(|writes| may_have_created(writes.as_ref(), revision));
        let Some(position) = found.filter(|position| *position >= first_applied) else {
            break;
        };
        latest.push(position);
        rest = rest.get(..position).unwrap_or_default();
    }
    latest.reverse();

    // Going forwards, find the earliest one, and decide whether it is certain.
    let unmatched = revisions.len() - latest.len();
    let mut next = 0;
    let mut origins = Vec::with_capacity(latest.len());
    for (revision, latest) in revisions.iter().skip(unmatched).zip(latest) {
        let between = entries.get(next..=latest).unwrap_or_default();
        let earliest =
            between.iter().position(|writes| may_have_created(writes.as_ref(), revision));
        let earliest = next + earliest.unwrap_or_default();

        let follows_known = origins.last().is_some_and(Option::is_some);
        let is_proven = entries
            .get(earliest)
            .is_some_and(|writes| must_have_created(writes.as_ref(), revision, follows_known));
        // etcd may have refused the first request for lack of permission.
        let user = |position: usize| Some(entries.get(position)?.as_ref().first()?.user);
        let is_proven = is_proven && user(earliest) == user(latest);
        origins.push((earliest == latest || is_proven).then_some(earliest));
        next = earliest + 1;
    }
    origins.reverse();
    origins
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(kind: WriteKind) -> Vec<Write> {
        vec![Write { kind, demands: None, is_conditional: false, user: 0 }]
    }

    fn put(key: &str, value: &str) -> Vec<Write> {
        write(WriteKind::Put(digest(key.as_bytes(), 0, value.as_bytes())))
    }

    fn revision<'a>(key: &'a str, value: Option<&str>) -> RevisionRecords<'a> {
        let put = value.map(|value| digest(key.as_bytes(), 0, value.as_bytes()));
        let record = RecordContent { key: key.as_bytes(), put, before: None };
        RevisionRecords { first: record, last: record }
    }

    #[test]
    fn equal_puts_one_after_the_other_are_told_apart_by_their_number() {
        let entries = [put("a", "1"), vec![], put("a", "1"), put("b", "1"), put("a", "1")];
        let a = revision("a", Some("1"));
        let revisions = [a, a, revision("b", Some("1")), a];
        assert_eq!(find_origins(&entries, &revisions, 0), [Some(4), Some(3), Some(2), Some(0)]);
    }

    #[test]
    fn of_equal_requests_of_which_one_was_refused_none_is_chosen() {
        let entries = [put("z", "1"), put("lock", "x"), put("lock", "x"), put("b", "1")];
        let revisions =
            [revision("z", Some("1")), revision("lock", Some("x")), revision("b", Some("1"))];
        assert_eq!(find_origins(&entries, &revisions, 0), [Some(3), None, Some(0)]);
    }

    /// Kubernetes does this if it deletes an object that was just changed: the second attempt succeeds.
    #[test]
    fn a_request_for_another_revision_of_the_key_was_refused() {
        let delete = |demanded| {
            let kind = WriteKind::Delete { key: Box::new(*b"a"), end: Box::default() };
            vec![Write { kind, demands: Some(demanded), is_conditional: true, user: 0 }]
        };
        let mut deleted = revision("a", None);
        assert_eq!(find_origins(&[delete(7), delete(8)], &[deleted], 0), [None]);
        deleted.first.before = Some(8);
        assert_eq!(find_origins(&[delete(7), delete(8)], &[deleted], 0), [Some(1)]);
        deleted.first.before = Some(7);
        assert_eq!(find_origins(&[delete(7), delete(7), delete(8)], &[deleted], 0), [Some(0)]);
    }

    #[test]
    fn a_true_condition_proves_nothing_if_another_user_repeats_the_write() {
        let mut swap = put("a", "1");
        swap[0].demands = Some(7);
        let mut changed = revision("a", Some("1"));
        changed.first.before = Some(7);
        assert_eq!(find_origins(&[swap.clone(), put("a", "1")], &[changed], 0), [Some(0)]);

        swap[0].user = 1;
        assert_eq!(find_origins(&[swap, put("a", "1")], &[changed], 0), [None]);
    }

    /// The first creation and the deletion after it are compacted.
    #[test]
    fn of_equal_creations_before_the_first_known_revision_none_is_chosen() {
        let create = || {
            vec![Write {
                kind: WriteKind::Put(digest(b"a", 0, b"1")),
                demands: Some(0),
                is_conditional: true,
                user: 0,
            }]
        };
        let mut created = revision("a", Some("1"));
        created.first.before = Some(0);
        assert_eq!(find_origins(&[create(), create()], &[created], 0), [None]);
        let revisions = [revision("z", Some("1")), created];
        assert_eq!(
            find_origins(&[put("z", "1"), create(), create()], &revisions, 0),
            [Some(1), Some(0)]
        );
    }

    #[test]
    fn a_repeated_creation_is_not_the_origin_of_an_old_record() {
        let mut create = put("a", "1");
        create[0].is_conditional = true;
        let entries = [create, put("b", "1")];
        let revisions = [revision("a", Some("1")), revision("b", Some("1"))];

        assert_eq!(first_applied(&entries[..1]), None);
        assert_eq!(find_origins(&entries, &revisions, first_applied(&entries).unwrap()), [Some(1)]);
    }

    #[test]
    fn revisions_from_before_the_log_have_no_entry() {
        let range = WriteKind::Delete { key: Box::new(*b"a"), end: Box::new(*b"c") };
        let entries = [write(WriteKind::Revoke), write(range)];
        let revisions = [revision("y", Some("1")), revision("k", None), revision("b", None)];
        assert_eq!(find_origins(&entries, &revisions, 0), [Some(1), Some(0)]);
        assert_eq!(find_origins::<Vec<Write>>(&[], &revisions, 0), []);
    }
}
