//! The state of a member, and the effect of an entry on it.

use super::{
    Error, Line, Refusal,
    admission::Admission,
    alarm::{Alarms, Permissions, Restrictions},
    auth::Auth,
    image,
    kv::{Interval, KeyValues, NewRecord},
    lease::Leases,
    membership::Membership,
    txn::{self, Reads},
    undecided::{Cause, Remedy, Retries, UnknownOutcome},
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
    first_ambiguous: Option<UnknownOutcome>,
    first_patch_dependent: Option<UnknownOutcome>,
    /// Set while the requests of a running server of etcd 3.4 are applied.
    retries: Option<Retries>,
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
            first_patch_dependent: None,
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
        self.first_ambiguous = self.first_ambiguous();
        self.retries = (line == Line::V3_4).then(Retries::default);
        self.earlier_server = next.map(|next| (line, next));
        self.alarms.restart_as(line);
    }

    /// The line of the server that answered the current request.
    fn answering_line(&self) -> Line {
        self.earlier_server.map_or(self.line, |(line, _)| line)
    }

    /// The server that answered the current request.
    fn answering_server(&self) -> Admission {
        Admission::new(self.answering_line(), self.alarms.restrictions())
    }

    /// The server that applies the current request again if a crash keeps it from the db.
    fn server_after_crash(&self) -> Admission {
        let line = self.earlier_server.map_or(self.line, |(_, next)| next);
        Admission::new(line, self.alarms.restrictions_at_boot())
    }

    fn admits(&self, server: Admission, request: &InternalRaftRequest) -> Result<bool, Error> {
        Ok(server.check(request, &self.auth, &self.keys)?.is_ok())
    }

    /// The first request that can have another outcome in the member's db than here.
    pub(super) fn first_ambiguous(&self) -> Option<UnknownOutcome> {
        self.first_ambiguous_or_retried(0)
    }

    /// Like [`Self::first_ambiguous`], without the retries that a later write has ruled out. The
    /// current server has not restarted, so its clients have seen what the replay gives.
    pub(super) fn first_doubt(&self) -> Option<UnknownOutcome> {
        self.first_ambiguous_or_retried(self.keys.revision())
    }

    fn first_ambiguous_or_retried(&self, min_revision: i64) -> Option<UnknownOutcome> {
        let retried = self.retries.as_ref().and_then(|it| it.first_after_restart(min_revision));
        self.first_ambiguous.into_iter().chain(retried).min_by_key(|it| it.index)
    }

    /// The first request that another patch release of the server would have treated differently.
    pub(crate) fn first_patch_dependent(&self) -> Option<UnknownOutcome> {
        self.first_patch_dependent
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

        let (server, revision) = (self.answering_server(), self.keys.revision());
        self.note_divergent(index, server.restrictions, request)?;
        let admitted = server.check(request, &self.auth, &self.keys)?;
        self.note_ambiguous(index, request, admitted.is_ok())?;

        let result =
            if admitted.is_ok() { self.execute(index, server.reads, request)? } else { admitted };
        if let Some(retries) = self.retries.as_mut().filter(|_| !only_reads(request)) {
            retries.note((index, revision), request, &result);
        }
        Ok(result)
    }

    /// Records `request` if another patch release or a restarted server disagrees with `is_applied`.
    fn note_ambiguous(
        &mut self,
        index: u64,
        request: &InternalRaftRequest,
        is_applied: bool,
    ) -> Result<(), Error> {
        if self.first_patch_dependent.is_some() {
            return Ok(());
        }
        let (server, revision) = (self.answering_server(), self.keys.revision());
        let disagrees = |other: Admission| -> Result<bool, Error> {
            Ok(other != server
                && !only_reads(request)
                && self.admits(other, request)? != is_applied)
        };

        let mut cause = None;
        for other in server.of_other_patches(request, &self.auth) {
            if disagrees(other)? {
                let is_after_alarm = !is_applied && other.restrictions != server.restrictions;
                cause = Some(match is_after_alarm && server.check_alarms(request).is_ok() {
                    true => Cause::DeniedAfterAlarm,
                    false => Cause::PatchRelease { is_applied },
                });
            }
        }
        let after_crash =
            disagrees(self.server_after_crash())?.then_some(Cause::Restart { is_applied });

        let outcome = |cause| UnknownOutcome { index, revision, cause };
        self.first_patch_dependent = cause.map(outcome);
        self.first_ambiguous = self.first_ambiguous.or(cause.or(after_crash).map(outcome));
        Ok(())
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
        let result = self.answering_server().check_alarms(request).and(result);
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
        let passes = |server: Admission| -> Result<bool, Error> {
            let txn_result = txn_with_failing_reads
                .map(|txn| txn::check_all(&self.keys, &self.leases, txn, server.reads))
                .transpose()?;
            Ok(txn_result.is_none_or(|it| it.is_ok()) && self.admits(server, request)?)
        };

        let server = self.answering_server();
        let by_others = passes(server)?;
        let passes = |other: Admission| if other == server { Ok(by_others) } else { passes(other) };
        let receiver = Admission { reads: Reads::Checked, ..server };
        let (by_receiver, after_crash) = (passes(receiver)?, passes(self.server_after_crash())?);

        // A db does not show whether its server was running when the alarm was raised, which can
        // turn off the permission check. See `Permissions`.
        let restrictions =
            Restrictions { permissions: Permissions::Ignored, ..server.restrictions };
        let after_live_alarm = (restrictions.no_space && server.rules.line < Line::V3_6)
            .then_some(Admission { restrictions, ..server });
        let mut is_disputed = by_receiver != by_others || after_crash != by_others;
        for other in server.of_other_patches(request, &self.auth).chain(after_live_alarm) {
            is_disputed = is_disputed || passes(other)? != by_others;
        }

        let is_accepted = match is_disputed {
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
                && self
                    .auth
                    .permits(self.answering_server().rules, reads, request, &self.keys)?
                    .is_err();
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
