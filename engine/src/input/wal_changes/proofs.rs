//! Stores what is proven about each entry. A WAL can have millions of entries, so the usual case
//! takes little memory.

use super::{
    Branch, EffectOnKeys, Outcome, RemovedKey, Request, Write, WriteKind, parse::ParsedRequest,
    request::NestedBranch,
};
use crate::{formats::pb::wire::EntryRef, input::clock::Bounds};

/// What is proven about a request as a whole.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RequestProof {
    pub outcome: Outcome,
    pub branch: Option<Branch>,
    pub revision: Option<i64>,
}

/// What is proven about one write.
#[derive(Clone, Debug, Default)]
pub(super) struct WriteProof<'a> {
    pub effect: EffectOnKeys,
    pub sub: Option<u32>,
    /// 0 if it is unknown.
    pub version: i64,
    /// 0 if it is unknown.
    pub create_revision: i64,
    pub details: Option<Box<WriteDetails<'a>>>,
}

/// The results that only a few writes have. They are boxed to keep [`WriteProof`] small.
#[derive(Clone, Debug, Default)]
pub(super) struct WriteDetails<'a> {
    /// The value after a put that keeps the old value or lease.
    pub value: Option<&'a [u8]>,
    /// The lease after such a put.
    pub lease: Option<i64>,
    pub removed: Vec<RemovedKey<'a>>,
    /// Whether `removed` has all keys that were removed.
    pub is_complete: bool,
}

impl WriteProof<'_> {
    pub fn of(effect: EffectOnKeys) -> Self {
        Self { effect, ..Self::default() }
    }
}

/// The proofs of all entries, by their position in the WAL.
#[derive(Default)]
pub(super) struct Proofs<'a> {
    /// The proof of each request, with the position of its first write in `writes`.
    requests: Vec<Option<(RequestProof, usize)>>,
    writes: Vec<WriteProof<'a>>,
}

impl<'a> Proofs<'a> {
    /// Creates the table for `entry_count` entries, about which nothing is proven yet.
    pub fn new(entry_count: usize) -> Self {
        Self { requests: vec![None; entry_count], writes: Vec::new() }
    }

    /// Stores the proof of an entry, unless it has one. `writes` must have one item for each of its
    /// operations.
    pub fn add(&mut self, position: usize, request: RequestProof, writes: Vec<WriteProof<'a>>) {
        if let Some(slot @ None) = self.requests.get_mut(position) {
            *slot = Some((request, self.writes.len()));
            self.writes.extend(writes);
        }
    }

    /// Drops the proofs of the entries from `position` on.
    pub fn forget_from(&mut self, position: usize) {
        self.requests.iter_mut().skip(position).for_each(|proof| *proof = None);
    }

    pub fn revision(&self, position: usize) -> Option<i64> {
        let (request, _) = self.requests.get(position)?.as_ref()?;
        request.revision
    }

    /// Combines the request `parsed` from `entry` with the proof at `position`. The caller fills in
    /// the time.
    pub fn request(
        &self,
        position: usize,
        entry: &EntryRef<'a>,
        parsed: &ParsedRequest<'a>,
    ) -> Request<'a> {
        let (proof, writes) = match self.requests.get(position).copied().flatten() {
            Some((proof, first)) => (proof, self.writes.get(first..).unwrap_or_default()),
            None => (RequestProof::default(), &[][..]),
        };

        let unproven = WriteProof::default();
        let writes = parsed.operations.iter().enumerate().map(|(number, operation)| {
            let proof = writes.get(number).unwrap_or(&unproven);
            let details = proof.details.as_deref();
            let removes_many =
                matches!(operation.kind, WriteKind::DeleteRange | WriteKind::RevokeLease);
            let is_complete = details.is_some_and(|details| details.is_complete);
            let nested = operation.place.filter(|place| place.txn > 0);
            Write {
                kind: operation.kind,
                key: operation.key,
                range_end: operation.range_end,
                value: operation.value.or_else(|| details?.value),
                lease: operation.lease.or_else(|| details?.lease),
                branch: operation.place.map(|place| place.outermost),
                nested: nested.map(|it| NestedBranch { transaction: it.txn, branch: it.branch }),
                required_mod_revision: parsed.required_mod_revision(operation),
                effect: proof.effect,
                sub: proof.sub.map(i64::from),
                version: (proof.version > 0).then_some(proof.version),
                create_revision: (proof.create_revision > 0).then_some(proof.create_revision),
                removed: details.map(|details| details.removed.clone()).unwrap_or_default(),
                may_remove_others: removes_many
                    && proof.effect != EffectOnKeys::Unchanged
                    && !is_complete,
            }
        });

        // The leader revokes an expired lease under root's name.
        let may_be_expiry = parsed.user == b"root"
            && parsed.operations.iter().any(|it| it.kind == WriteKind::RevokeLease);
        Request {
            index: entry.index,
            term: entry.term,
            user: (!parsed.user.is_empty() && !may_be_expiry).then_some(parsed.user),
            is_conditional: !parsed.comparisons.is_empty(),
            write_time_bounds: Bounds::default(),
            outcome: proof.outcome,
            branch: proof.branch,
            revision: proof.revision,
            writes: writes.collect(),
        }
    }
}
