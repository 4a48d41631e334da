//! The state of a member, and the effect of an entry on it.

use super::{
    Error, Line, Refusal,
    alarm::{Alarms, Gate},
    auth::Auth,
    image,
    kv::{Interval, KeyValues, Written},
    lease::Leases,
    membership::Membership,
    txn::{self, Reads},
};
use crate::{
    base::progress::Progress,
    formats::pb::{
        entry::Decoded, kvpb::PutRequest, requestpb::InternalRaftRequest, txnpb::MAX_MESSAGE_DEPTH,
    },
    keyspace::mvcc::KeySpace,
    keyspace::schema::{MetaRecords, Store, bucket, meta, meta::Version},
};

/// The result of applying an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The entry was applied, even if it has no effect.
    Applied,
    /// The entry was refused, as it was when the member applied it.
    Refused(Refusal),
    /// The entry removed the member itself, so its server stops here.
    RemovedSelf,
}

/// The state that a member stores in its db.
#[derive(Debug)]
pub struct State<'a> {
    line: Line,
    keys: KeyValues<'a>,
    leases: Leases,
    alarms: Alarms,
    auth: Auth,
    membership: Membership,
    meta: MetaRecords,
    consistent_index: u64,
    term: u64,
    compacted: bool,
    divergent: Vec<DivergentTransaction>,
    /// While the requests of an earlier server are applied: its line, and that of the next one.
    earlier: Option<(Line, Line)>,
    undecided: Option<Undecided>,
}

/// A request that one server of the member accepts and the next refuses, or the reverse. The next applies it again if a crash
/// kept it from the db, and no file says whether that happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Undecided {
    /// Raft index of its entry.
    pub index: u64,
    /// The revision before it.
    pub revision: i64,
}

/// A transaction that changes keys on some members only. See [`Reads`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DivergentTransaction {
    /// Raft index of its entry.
    pub index: u64,
    /// The revision before it.
    pub revision: i64,
    /// The first keys that it can change.
    pub keys: Vec<Vec<u8>>,
}

/// Which servers accept a request.
#[derive(Clone, Copy)]
pub(super) struct Acceptance {
    /// The server that got it from the client.
    pub by_receiver: bool,
    /// The other running servers.
    pub by_others: bool,
    /// A server that applies it again after a crash.
    pub after_crash: bool,
}

/// Maximum number of transactions in [`State::divergent`].
const KEPT: usize = 1000;

/// The records of a bucket, in key order.
pub type Records = Vec<(Vec<u8>, Vec<u8>)>;

impl<'a> State<'a> {
    /// Loads the state from a db. Entries are then applied by the rules of `line`.
    ///
    /// # Errors
    /// If the db is damaged.
    pub fn load(store: &Store<'a>, line: Line, progress: &dyn Progress) -> Result<Self, Error> {
        Self::on(store, line, KeyValues::open(&KeySpace::open(store)?, progress)?)
    }

    /// Like [`State::load`], with a key space of `store` that is open already.
    pub(super) fn on(store: &Store<'a>, line: Line, keys: KeyValues<'a>) -> Result<Self, Error> {
        let (meta, _) = MetaRecords::read(store)?;
        Ok(Self {
            line,
            keys,
            leases: Leases::load(store)?,
            alarms: Alarms::load(store, line)?,
            auth: Auth::load(store)?,
            membership: Membership::load(store)?,
            consistent_index: meta.consistent_index.unwrap_or_default(),
            term: meta.term.unwrap_or_default(),
            meta,
            compacted: false,
            divergent: Vec::new(),
            earlier: None,
            undecided: None,
        })
    }

    /// Gives the key space back.
    pub(super) fn into_keys(self) -> KeyValues<'a> {
        self.keys
    }

    /// Forgets the alarms of the db.
    pub(super) fn clear_alarms(&mut self) {
        self.alarms = Alarms::new(self.line, Vec::new());
    }

    /// Goes on by the rules of `line`, as after an upgrade.
    pub(crate) fn use_rules_of_release(&mut self, line: Line) {
        if std::mem::replace(&mut self.line, line) != line {
            self.alarms.restart_as(line);
        }
    }

    /// Applies the following requests by the rules of a freshly started server of `line`. `next` is the line of its successor.
    pub(super) fn start(&mut self, line: Line, next: Option<Line>) {
        self.earlier = next.map(|next| (line, next));
        self.alarms.restart_as(line);
    }

    /// The line of the server that answered the current request.
    fn answering(&self) -> Line {
        self.earlier.map_or(self.line, |(line, _)| line)
    }

    /// The rules of the server that applies the current request again if a crash keeps it from the db.
    fn restarted(&self) -> (Line, Gate) {
        (self.earlier.map_or(self.line, |(_, next)| next), self.alarms.gate_at_boot())
    }

    /// The first request on which two servers of the member disagree.
    pub(super) fn undecided(&self) -> Option<Undecided> {
        self.undecided
    }

    /// The release line whose rules apply.
    pub fn line(&self) -> Line {
        self.line
    }

    /// The key space.
    pub fn keys(&self) -> &KeyValues<'a> {
        &self.keys
    }

    /// Users and roles.
    pub fn auth(&self) -> &Auth {
        &self.auth
    }

    /// The members.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The members, to set what only raft knows.
    pub(crate) fn membership_mut(&mut self) -> &mut Membership {
        &mut self.membership
    }

    /// Index of the last applied entry.
    pub fn consistent_index(&self) -> u64 {
        self.consistent_index
    }

    /// Applies the entry at `index`. It also counts as applied if it is refused or has no effect.
    ///
    /// # Errors
    /// If the db is damaged, or a server of this release line would stop at this entry.
    pub fn apply(&mut self, index: u64, term: u64, entry: &Decoded) -> Result<Outcome, Error> {
        let outcome = match entry {
            Decoded::Empty => Outcome::Applied,
            // Decoding fails, and the server stops.
            Decoded::Request(request)
                if self.answering() >= Line::V3_7
                    && request
                        .txn
                        .as_ref()
                        .is_some_and(|txn| txn.is_deeper_than(MAX_MESSAGE_DEPTH)) =>
            {
                let what = "a transaction that is nested too deeply";
                return Err(Error::ServerEnds { index, line: self.line, what });
            }
            Decoded::Request(request) => outcome(self.request(index, request)?),
            Decoded::V2(request) if self.line >= Line::V3_7 && request.is_passed_over() => {
                Outcome::Applied
            }
            // A 3.7 server stops at any other v2 request. If its log has one, an older release applied it before the
            // upgrade.
            Decoded::V2(request) => {
                self.membership.v2_request(request);
                Outcome::Applied
            }
            Decoded::ConfChange(change) => match self.membership.conf_change(self.line, change) {
                Ok(removed_self) if removed_self => Outcome::RemovedSelf,
                Ok(_) => Outcome::Applied,
                Err(refusal) => Outcome::Refused(refusal),
            },
            Decoded::Unknown => {
                return Err(Error::ServerEnds { index, line: self.line, what: "not a request" });
            }
        };
        self.consistent_index = index;
        self.term = term;
        Ok(outcome)
    }

    /// Applies a request. If several fields are set, the first one in etcd's order is used.
    fn request(
        &mut self,
        index: u64,
        request: &InternalRaftRequest,
    ) -> Result<Result<(), Refusal>, Error> {
        if let Some(()) = self.membership.request(request) {
            return Ok(Ok(()));
        }
        let gate = self.alarms.gate();
        self.note_divergent(index, gate, request)?;
        let line = self.answering();
        let admitted = self.admits((line, gate), request)?;
        if self.undecided.is_none()
            && let next = self.restarted()
            && next != (line, gate)
            && self.admits(next, request)?.is_ok() != admitted.is_ok()
        {
            self.undecided = Some(Undecided { index, revision: self.keys.revision() });
        }
        if admitted.is_err() {
            return Ok(admitted);
        }
        self.execute(index, Reads::of(line), request)
    }

    /// Applies a request. If servers of the member can disagree on it, `accepts` decides.
    pub(super) fn apply_either_way(
        &mut self,
        index: u64,
        request: &InternalRaftRequest,
        accepts: impl FnOnce(Acceptance) -> bool,
    ) -> Result<(), Error> {
        let only_reads =
            (request.range.is_some() || request.txn.is_some()) && request.writes().next().is_none();
        if only_reads || self.membership.request(request).is_some() {
            return Ok(());
        }
        let risky =
            request.txn.as_ref().filter(|txn| txn::changed_despite_reads(txn, false).is_some());
        let passes = |(line, gate): (Line, Gate), reads: Reads| -> Result<bool, Error> {
            let checked = risky
                .map(|txn| txn::check_all(&self.keys, &self.leases, txn, reads))
                .transpose()?;
            Ok(checked.is_none_or(|it| it.is_ok())
                && refused_by_alarm(line, gate, request).is_ok()
                && (!gate.auth || self.auth.permits(line, reads, request, &self.keys)?.is_ok()))
        };
        let own = (self.answering(), self.alarms.gate());
        let usual = passes(own, Reads::of(own.0))?;
        let under = |rules: (Line, Gate)| match rules == own {
            true => Ok(usual),
            false => passes(rules, Reads::of(rules.0)),
        };
        let (by_receiver, after_crash) = (passes(own, Reads::Checked)?, under(self.restarted())?);
        // A db does not show whether its server was running when the alarm was raised. See `Gate::auth`.
        let auth = own.1.auth && !(own.1.no_space && own.0 < Line::V3_6);
        let unchecked = under((own.0, Gate { auth, ..own.1 }))?;
        let is_accepted = match [by_receiver, after_crash, unchecked].contains(&!usual) {
            true => accepts(Acceptance { by_receiver, by_others: usual, after_crash }),
            false => usual,
        };
        is_accepted.then(|| self.execute(index, Reads::Dropped, request)).transpose().map(drop)
    }

    /// Executes a request that permissions and alarms allow.
    fn execute(
        &mut self,
        index: u64,
        reads: Reads,
        request: &InternalRaftRequest,
    ) -> Result<Result<(), Refusal>, Error> {
        let line = self.answering();
        if request.range.is_some() {
            Ok(Ok(()))
        } else if let Some(put) = &request.put {
            self.put(put)
        } else if let Some(delete) = &request.delete_range {
            self.keys.write().delete(Interval::new(&delete.key, &delete.range_end))?;
            Ok(Ok(()))
        } else if let Some(txn) = &request.txn {
            txn::apply(&mut self.keys, &self.leases, txn, reads)
        } else if let Some(compaction) = &request.compaction {
            Ok(self.compact(compaction.revision))
        } else if let Some(grant) = &request.lease_grant {
            Ok(self.leases.grant(grant))
        } else if let Some(revoke) = &request.lease_revoke {
            self.revoke(revoke.id)
        } else if let Some(checkpoints) = &request.lease_checkpoint {
            if self.stores_checkpoints() {
                for checkpoint in &checkpoints.checkpoints {
                    self.leases.checkpoint(checkpoint.id, checkpoint.remaining_ttl);
                }
            }
            Ok(Ok(()))
        } else if let Some(alarm) = &request.alarm {
            self.alarms.apply(alarm);
            Ok(Ok(()))
        } else if let Some(done) = self.auth.apply(line, request) {
            Ok(done)
        } else {
            Err(Error::ServerEnds { index, line: self.line, what: "an unknown request" })
        }
    }

    /// Checks permissions and alarms. etcd checks alarms first, but the order only changes the reason.
    fn admits(
        &self,
        (line, gate): (Line, Gate),
        request: &InternalRaftRequest,
    ) -> Result<Result<(), Refusal>, Error> {
        if gate.auth
            && let Err(refusal) = self.auth.permits(line, Reads::of(line), request, &self.keys)?
        {
            return Ok(Err(refusal));
        }
        Ok(refused_by_alarm(line, gate, request))
    }

    /// Records a transaction that is refused only by the member that received it.
    fn note_divergent(
        &mut self,
        index: u64,
        gate: Gate,
        request: &InternalRaftRequest,
    ) -> Result<(), Error> {
        let auth = gate.auth && self.auth.is_enabled();
        let txn = request.txn.as_ref().filter(|_| self.divergent.len() < KEPT);
        let Some((txn, keys)) =
            txn.and_then(|txn| Some((txn, txn::changed_despite_reads(txn, auth)?)))
        else {
            return Ok(());
        };
        let is_refused = |reads: Reads| -> Result<bool, Error> {
            let denied =
                auth && self.auth.permits(self.answering(), reads, request, &self.keys)?.is_err();
            Ok(denied || txn::check_all(&self.keys, &self.leases, txn, reads)?.is_err())
        };
        if is_refused(Reads::Checked)? && !is_refused(Reads::Dropped)? {
            self.divergent.push(DivergentTransaction {
                index,
                revision: self.keys.revision(),
                keys,
            });
        }
        Ok(())
    }

    /// The transactions so far that change keys on some members only, in order.
    pub(super) fn divergent(&self) -> &[DivergentTransaction] {
        &self.divergent
    }

    fn put(&mut self, put: &PutRequest) -> Result<Result<(), Refusal>, Error> {
        if let Err(refusal) = txn::admit_put(&self.keys, &self.leases, put)? {
            return Ok(Err(refusal));
        }
        txn::put(&mut self.keys.write(), put)
    }

    fn compact(&mut self, revision: i64) -> Result<(), Refusal> {
        if revision <= self.keys.compact_revision() {
            return Err(Refusal::Compacted { revision });
        }
        if !self.keys.compact(revision) {
            return Err(Refusal::FutureRevision { revision });
        }
        self.compacted = true;
        Ok(())
    }

    fn revoke(&mut self, lease: i64) -> Result<Result<(), Refusal>, Error> {
        if let Err(refusal) = self.leases.revoke(lease) {
            return Ok(Err(refusal));
        }
        let keys = self.keys.keys_of_lease(lease)?.map(|own| own.keys.clone());
        let mut write = self.keys.write();
        for key in keys.iter().flatten() {
            write.delete(Interval::new(key, &[]))?;
        }
        Ok(Ok(()))
    }

    /// Whether the server stores the remaining time of leases. It does if the cluster version is at least 3.6. With
    /// older versions this depends on a flag that is in no file; if a lease already has a remaining time, the flag was
    /// set.
    fn stores_checkpoints(&self) -> bool {
        let version = self.membership.cluster_version().and_then(Version::parse);
        version.is_some_and(|version| (version.major, version.minor) >= (3, 6))
            || self.leases.has_checkpoint()
    }

    /// The records of bucket `meta` that the entries changed.
    pub(super) fn meta_records(&self) -> Vec<(&'static str, Vec<u8>)> {
        let mut records =
            vec![(meta::CONSISTENT_INDEX, self.consistent_index.to_be_bytes().to_vec())];
        if self.line >= Line::V3_5 && self.term > 0 {
            records.push((meta::TERM, self.term.to_be_bytes().to_vec()));
        }
        if self.line >= Line::V3_5
            && let Some(conf_state) = self.membership.conf_state_record()
        {
            records.push((meta::CONF_STATE, conf_state));
        }
        if self.compacted {
            records.push(image::compaction_meta_record(self.keys.compact_revision()));
        }
        records
    }

    /// The content of the other small buckets that the entries changed.
    pub(crate) fn changed_small_buckets(&self) -> Vec<(&'static str, Records)> {
        let mut buckets = Vec::new();
        if let Some(leases) = self.leases.records() {
            buckets.push((bucket::LEASE, leases.map(|(id, lease)| (id.to_vec(), lease)).collect()));
        }
        if let Some(alarms) = self.alarms.records() {
            let records = alarms.into_iter().map(|alarm| (alarm, Vec::new())).collect();
            buckets.push((bucket::ALARM, records));
        }
        buckets.extend(self.auth.changed_buckets());
        buckets.extend(self.membership.changed_buckets());
        buckets
    }

    /// The new records for bucket `key`, in revision order.
    pub(super) fn into_written(self) -> Vec<Written> {
        self.keys.into_written()
    }

    /// The settings of the db before the first entry.
    pub fn meta(&self) -> &MetaRecords {
        &self.meta
    }
}

fn outcome(done: Result<(), Refusal>) -> Outcome {
    done.map_or_else(Outcome::Refused, |()| Outcome::Applied)
}

/// Whether an active alarm refuses `request`.
fn refused_by_alarm(line: Line, gate: Gate, request: &InternalRaftRequest) -> Result<(), Refusal> {
    let writes = request.put.is_some() || request.lease_grant.is_some();
    let on_keys = writes
        || request.range.is_some()
        || request.delete_range.is_some()
        || request.txn.is_some()
        || request.compaction.is_some()
        || request.lease_revoke.is_some();
    if gate.corrupt && on_keys {
        return Err(Refusal::Corrupt);
    }
    let costs = || request.txn.as_ref().is_some_and(|txn| txn::cost(txn, line) > 0);
    if gate.no_space && (writes || costs()) {
        return Err(Refusal::NoSpace);
    }
    Ok(())
}
