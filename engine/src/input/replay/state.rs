//! The state of a member, and the effect of an entry on it.

use super::{
    Error, Line, Refusal,
    alarm::{Alarms, Permissions, Restrictions},
    auth::Auth,
    image,
    kv::{Interval, KeyValues, NewRecord},
    lease::Leases,
    membership::Membership,
    txn::{self, Reads},
    undecided::{Remedy, Retries, UnknownOutcome},
};
use crate::{
    base::progress::Progress,
    formats::pb::{
        entry::Decoded,
        kvpb::PutRequest,
        requestpb::{InternalRaftRequest, LeaseGrantRequest},
        txnpb::MAX_MESSAGE_DEPTH,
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
    /// Whether an entry has compacted the history.
    compacted: bool,
    divergent: Vec<DivergentTransaction>,
    /// While the requests of a server other than the member's last one are applied, this is its
    /// release line and that of its successor.
    earlier_server: Option<(Line, Line)>,
    first_ambiguous: Option<AmbiguousRequest>,
    first_unknown_outcome: Option<UnknownOutcome>,
    /// Set while the requests of a running server of etcd 3.4 are applied.
    retries: Option<Retries>,
}

/// A request that one server of the member accepts and the next one refuses, or the reverse. The
/// next server applies it again if a crash kept it from the db, and no file says whether that
/// happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AmbiguousRequest {
    /// Raft index of its entry.
    pub index: u64,
    /// The revision before the entry.
    pub revision: i64,
}

/// A transaction that changes keys on some members only. See [`Reads`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DivergentTransaction {
    /// Raft index of its entry.
    pub index: u64,
    /// The revision before the entry.
    pub revision: i64,
    /// The first keys that it can change.
    pub keys: Vec<Vec<u8>>,
}

/// Records which servers accept a request.
#[derive(Clone, Copy)]
pub(super) struct Acceptance {
    /// Whether the server that received it from the client accepts it.
    pub by_receiver: bool,
    /// Whether the other running servers accept it.
    pub by_others: bool,
    /// Whether a server that applies it again after a crash accepts it.
    pub after_crash: bool,
}

/// Maximum number of transactions in [`State::divergent`].
const MAX_DIVERGENT: usize = 1000;

/// The records of a bucket, in key order.
pub type Records = Vec<(Vec<u8>, Vec<u8>)>;

impl<'a> State<'a> {
    /// Loads the state from a db. Entries are then applied by the rules of `line`.
    ///
    /// # Errors
    /// If the db is damaged.
    pub fn load(store: &Store<'a>, line: Line, progress: &dyn Progress) -> Result<Self, Error> {
        Self::with_keys(store, line, KeyValues::open(&KeySpace::open(store)?, progress)?)
    }

    /// Like [`State::load`], with a key space of `store` that is already open.
    pub(super) fn with_keys(
        store: &Store<'a>,
        line: Line,
        keys: KeyValues<'a>,
    ) -> Result<Self, Error> {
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
            earlier_server: None,
            first_ambiguous: None,
            first_unknown_outcome: None,
            retries: None,
        })
    }

    /// Returns the key space, so that it can be used for another state.
    pub(super) fn into_keys(self) -> KeyValues<'a> {
        self.keys
    }

    /// Forgets the alarms of the db.
    pub(super) fn clear_alarms(&mut self) {
        self.alarms = Alarms::new(self.line, Vec::new());
    }

    /// Applies the following entries by the rules of `line`, as after an upgrade.
    pub(crate) fn use_rules_of_release(&mut self, line: Line) {
        if std::mem::replace(&mut self.line, line) != line {
            self.alarms.restart_as(line);
        }
    }

    /// Applies the following requests by the rules of a freshly started server of `line`. `next` is
    /// the line of its successor.
    pub(super) fn start_server(&mut self, line: Line, next: Option<Line>) {
        if let Some(AmbiguousRequest { index, .. }) = self.first_retried(0) {
            self.first_ambiguous = self.first_ambiguous();
            self.first_unknown_outcome.get_or_insert(UnknownOutcome::Retried { index });
        }
        self.retries = (line == Line::V3_4).then(Retries::default);
        self.earlier_server = next.map(|next| (line, next));
        self.alarms.restart_as(line);
    }

    /// The line of the server that answered the current request.
    fn answering_line(&self) -> Line {
        self.earlier_server.map_or(self.line, |(line, _)| line)
    }

    /// The release line and restrictions of the server that applies the current request again if a
    /// crash keeps it from the db.
    fn rules_after_crash(&self) -> (Line, Restrictions) {
        (
            self.earlier_server.map_or(self.line, |(_, next)| next),
            self.alarms.restrictions_at_boot(),
        )
    }

    /// The first request on which two servers of the member disagree.
    pub(super) fn first_ambiguous(&self) -> Option<AmbiguousRequest> {
        self.first_ambiguous.into_iter().chain(self.first_retried(0)).min_by_key(|it| it.index)
    }

    fn first_retried(&self, min_revision: i64) -> Option<AmbiguousRequest> {
        self.retries.as_ref()?.first_after_restart(min_revision)
    }

    /// The first request that was refused here, but that etcd may have applied, or would apply at
    /// its next start.
    pub(crate) fn first_unknown_outcome(&self) -> Option<UnknownOutcome> {
        let at_next_start = self.first_retried(self.keys.revision());
        let at_next_start = at_next_start.map(|it| UnknownOutcome::Retried { index: it.index });
        self.first_unknown_outcome.or(at_next_start)
    }

    /// Returns the release line whose rules apply.
    pub fn line(&self) -> Line {
        self.line
    }

    /// Returns the key space.
    pub fn keys(&self) -> &KeyValues<'a> {
        &self.keys
    }

    /// Returns the users and roles.
    pub fn auth(&self) -> &Auth {
        &self.auth
    }

    /// Returns the membership of the cluster.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns the membership, so that the caller can add what only raft's files contain.
    pub(crate) fn membership_mut(&mut self) -> &mut Membership {
        &mut self.membership
    }

    /// Returns the index of the last applied entry.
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
            // Since 3.7, a server cannot decode such a deep transaction, and stops.
            Decoded::Request(request)
                if self.answering_line() >= Line::V3_7
                    && request
                        .txn
                        .as_ref()
                        .is_some_and(|txn| txn.is_deeper_than(MAX_MESSAGE_DEPTH)) =>
            {
                let what = "a transaction that is nested too deeply";
                return Err(Error::ServerEnds { index, line: self.line, what });
            }
            Decoded::Request(request) => to_outcome(self.apply_request(index, request)?),
            Decoded::V2(request) if self.line >= Line::V3_7 && request.is_passed_over() => {
                Outcome::Applied
            }
            // A 3.7 server applies no v2 request. If its log has one, an older release applied it
            // before the upgrade.
            Decoded::V2(request) => {
                self.membership.apply_v2_request(request);
                Outcome::Applied
            }
            Decoded::ConfChange(change) => {
                match self.membership.apply_conf_change(self.line, change) {
                    Ok(removed_self) if removed_self => Outcome::RemovedSelf,
                    Ok(_) => Outcome::Applied,
                    Err(refusal) => Outcome::Refused(refusal),
                }
            }
            Decoded::Unknown => {
                return Err(Error::ServerEnds { index, line: self.line, what: "not a request" });
            }
        };

        self.consistent_index = index;
        self.term = term;
        Ok(outcome)
    }

    /// Applies a request. If several fields are set, the first one in etcd's order is used.
    fn apply_request(
        &mut self,
        index: u64,
        request: &InternalRaftRequest,
    ) -> Result<Result<(), Refusal>, Error> {
        if let Some(()) = self.membership.request(request) {
            return Ok(Ok(()));
        }

        let restrictions = self.alarms.restrictions();
        self.note_divergent(index, restrictions, request)?;
        let line = self.answering_line();
        let admitted = self.check_admission((line, restrictions), request)?;
        let ambiguous = AmbiguousRequest { index, revision: self.keys.revision() };
        if self.first_ambiguous.is_none()
            && let next = self.rules_after_crash()
            && next != (line, restrictions)
            && self.check_admission(next, request)?.is_ok() != admitted.is_ok()
        {
            self.first_ambiguous = Some(ambiguous);
        }
        if restrictions.permissions == Permissions::CheckedSince3_5_36
            && admitted.is_err()
            && check_alarms(line, restrictions, request).is_ok()
            && !only_reads(request)
        {
            self.first_ambiguous.get_or_insert(ambiguous);
            self.first_unknown_outcome.get_or_insert(UnknownOutcome::DeniedAfterAlarm { index });
        }

        let result = if admitted.is_ok() {
            self.execute(index, Reads::of(line), request)?
        } else {
            admitted
        };
        if let Some(retries) = self.retries.as_mut().filter(|_| !only_reads(request)) {
            retries.note(ambiguous, request, &result);
        }
        Ok(result)
    }

    /// If a server of etcd 3.4 refuses `request` now, returns what it needs to succeed after a
    /// restart.
    pub(super) fn needed_remedy(
        &self,
        request: &InternalRaftRequest,
    ) -> Result<Option<Remedy>, Error> {
        if self.retries.is_none() || only_reads(request) {
            return Ok(None);
        }
        let result = match (&request.put, &request.txn) {
            (Some(put), _) => txn::check_put(&self.keys, &self.leases, put)?,
            (_, Some(txn)) => txn::check_all(&self.keys, &self.leases, txn, Reads::Dropped)?,
            _ => Ok(()),
        };
        let result = check_alarms(Line::V3_4, self.alarms.restrictions(), request).and(result);
        Ok(result.err().as_ref().and_then(Remedy::needed_after))
    }

    /// Applies `request` as if it had got its `remedy` already.
    pub(super) fn apply_with_remedy(
        &mut self,
        index: u64,
        request: &InternalRaftRequest,
        remedy: Remedy,
    ) -> Result<(), Error> {
        let Remedy::Grant(id) = remedy else {
            return self.execute(index, Reads::Dropped, request).map(drop);
        };
        let _refused = self.leases.grant(&LeaseGrantRequest { id, ttl: 0 });
        let _refused = self.execute(index, Reads::Dropped, request)?;
        let _refused = self.leases.revoke(id);
        Ok(())
    }

    /// Applies a request. If its outcome depends on which server applies it, `accepts` decides
    /// whether it is executed.
    pub(super) fn apply_either_way(
        &mut self,
        index: u64,
        request: &InternalRaftRequest,
        accepts: impl FnOnce(Acceptance) -> bool,
    ) -> Result<(), Error> {
        if only_reads(request) || self.membership.request(request).is_some() {
            return Ok(());
        }

        // A read at a given revision can fail, but not every server checks it.
        let txn_with_failing_reads =
            request.txn.as_ref().filter(|txn| txn::keys_depending_on_reads(txn, false).is_some());
        let passes =
            |(line, restrictions): (Line, Restrictions), reads: Reads| -> Result<bool, Error> {
                let txn_result = txn_with_failing_reads
                    .map(|txn| txn::check_all(&self.keys, &self.leases, txn, reads))
                    .transpose()?;
                Ok(txn_result.is_none_or(|it| it.is_ok())
                    && check_alarms(line, restrictions, request).is_ok()
                    && (!restrictions.checks_permissions()
                        || self.auth.permits(line, reads, request, &self.keys)?.is_ok()))
            };

        let current = (self.answering_line(), self.alarms.restrictions());
        let by_others = passes(current, Reads::of(current.0))?;
        let passes_under = |rules: (Line, Restrictions)| match rules == current {
            true => Ok(by_others),
            false => passes(rules, Reads::of(rules.0)),
        };
        let (by_receiver, after_crash) =
            (passes(current, Reads::Checked)?, passes_under(self.rules_after_crash())?);
        // A db does not show whether its server was running when the alarm was raised, which can
        // turn off the permission check. See `Permissions`.
        let may_ignore_permissions = current.1.permissions == Permissions::CheckedSince3_5_36
            || (current.1.no_space && current.0 < Line::V3_6);
        let permissions =
            if may_ignore_permissions { Permissions::Ignored } else { current.1.permissions };
        let after_live_alarm =
            passes_under((current.0, Restrictions { permissions, ..current.1 }))?;

        let is_accepted = match [by_receiver, after_crash, after_live_alarm].contains(&!by_others) {
            true => accepts(Acceptance { by_receiver, by_others, after_crash }),
            false => by_others,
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
        let line = self.answering_line();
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
        } else if let Some(result) = self.auth.apply(line, request) {
            Ok(result)
        } else {
            Err(Error::ServerEnds { index, line: self.line, what: "an unknown request" })
        }
    }

    /// Checks permissions and alarms. etcd checks alarms first, but the order only changes the
    /// reason.
    fn check_admission(
        &self,
        (line, restrictions): (Line, Restrictions),
        request: &InternalRaftRequest,
    ) -> Result<Result<(), Refusal>, Error> {
        if restrictions.checks_permissions()
            && let Err(refusal) = self.auth.permits(line, Reads::of(line), request, &self.keys)?
        {
            return Ok(Err(refusal));
        }
        Ok(check_alarms(line, restrictions, request))
    }

    /// Records `request` if it is a transaction that only the member that received it refuses,
    /// because only that member checks its reads.
    fn note_divergent(
        &mut self,
        index: u64,
        restrictions: Restrictions,
        request: &InternalRaftRequest,
    ) -> Result<(), Error> {
        let auth = restrictions.checks_permissions() && self.auth.is_enabled();
        let txn = request.txn.as_ref().filter(|_| self.divergent.len() < MAX_DIVERGENT);
        let Some((txn, keys)) =
            txn.and_then(|txn| Some((txn, txn::keys_depending_on_reads(txn, auth)?)))
        else {
            return Ok(());
        };

        let is_refused = |reads: Reads| -> Result<bool, Error> {
            let denied = auth
                && self.auth.permits(self.answering_line(), reads, request, &self.keys)?.is_err();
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
        if let Err(refusal) = txn::check_put(&self.keys, &self.leases, put)? {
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

    /// Revokes a lease, and deletes its keys in a single revision.
    fn revoke(&mut self, lease: i64) -> Result<Result<(), Refusal>, Error> {
        if let Err(refusal) = self.leases.revoke(lease) {
            return Ok(Err(refusal));
        }
        let keys = self.keys.keys_of_lease(lease)?.map(|lease_keys| lease_keys.keys.clone());
        let mut write = self.keys.write();
        for key in keys.iter().flatten() {
            write.delete(Interval::new(key, &[]))?;
        }
        Ok(Ok(()))
    }

    /// Whether the server stores the remaining time of leases. It does if the cluster version is at
    /// least 3.6. With older versions this depends on a flag that is in no file; if a lease already
    /// has a remaining time, the flag was set.
    fn stores_checkpoints(&self) -> bool {
        let version = self.membership.cluster_version().and_then(Version::parse);
        version.is_some_and(|version| (version.major, version.minor) >= (3, 6))
            || self.leases.has_checkpoint()
    }

    /// Returns the records of bucket `meta` that the entries changed.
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

    /// Returns the full content of each changed bucket other than `key` and `meta`.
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
    pub(super) fn into_new_records(self) -> Vec<NewRecord> {
        self.keys.into_new_records()
    }

    /// Returns the settings of the db as they were before the first entry was applied.
    pub fn meta(&self) -> &MetaRecords {
        &self.meta
    }
}

fn to_outcome(result: Result<(), Refusal>) -> Outcome {
    result.map_or_else(Outcome::Refused, |()| Outcome::Applied)
}

/// Whether `request` changes nothing, whatever its outcome.
fn only_reads(request: &InternalRaftRequest) -> bool {
    let reads_keys =
        (request.range.is_some() || request.txn.is_some()) && request.writes().next().is_none();
    reads_keys
        || request.auth_status.is_some()
        || request.auth_user_get.is_some()
        || request.auth_user_list.is_some()
        || request.auth_role_get.is_some()
        || request.auth_role_list.is_some()
}

/// Refuses `request` if an active alarm forbids it.
fn check_alarms(
    line: Line,
    restrictions: Restrictions,
    request: &InternalRaftRequest,
) -> Result<(), Refusal> {
    let adds_data = request.put.is_some() || request.lease_grant.is_some();
    let uses_keys_or_leases = adds_data
        || request.range.is_some()
        || request.delete_range.is_some()
        || request.txn.is_some()
        || request.compaction.is_some()
        || request.lease_revoke.is_some();
    if restrictions.corrupt && uses_keys_or_leases {
        return Err(Refusal::Corrupt);
    }

    let has_quota_cost = || request.txn.as_ref().is_some_and(|txn| txn::cost(txn, line) > 0);
    if restrictions.no_space && (adds_data || has_quota_cost()) {
        return Err(Refusal::NoSpace);
    }
    Ok(())
}
