//! The checks, warnings and start commands of every job that makes a new cluster from an old one's data.

use std::path::Path;

use super::{DataDir, Known};
use crate::{
    base::collections::CollectTree,
    base::finding::{Code, Finding, Place},
    base::ids::ClusterId,
    error::{Cause, Error},
    input::member,
    jobs::{Input, writing::existing_above},
    keyspace::mvcc::Record,
    keyspace::schema::{MetaRecords, Store, bucket, members},
    recovery::restore::{self, Outcome, Plan, Target, warnings_with_highest},
    recovery::voters::Stored,
};

/// What is known about the old cluster before anything is written.
pub(crate) struct Handover<'h> {
    store: &'h Store<'h>,
    plan: &'h Plan,
    options: &'h restore::Options,
    members: Vec<members::Member>,
    origin: Option<ClusterId>,
    highest_revision: i64,
    quota_bytes: Option<u64>,
    findings: Vec<Finding>,
    /// If the new cluster has fewer members: the old voters, as `name=url,…`.
    pub old_cluster: Option<String>,
}

impl<'h> Handover<'h> {
    /// `store` is the state to restore, and comes from `input`.
    ///
    /// # Errors
    /// If a page is damaged, or the plan makes one member of several.
    pub fn new(
        (input, reading): (&Input, &member::Options),
        store: &'h Store<'h>,
        (plan, options): (&'h Plan, &'h restore::Options),
        known: &Known<'_>,
    ) -> Result<Self, Error> {
        let old = members::members(store).map_err(|error| input.explain(error))?.records;
        if matches!(options.target, Target::All { .. }) {
            check_names(plan, &old)?;
        }
        let (meta, _) = MetaRecords::read(store).map_err(|error| input.explain(error))?;
        let stored = known.stored.cloned().unwrap_or_else(|| Stored::of_db(old.clone(), &meta));
        let (dropped, old_cluster) = restore::dropped_members(plan, &stored.decided()).unzip();
        let (located, parent) = (input.located(), plan.targets().last().map(existing_above));
        let old_dir =
            Some(located.path.as_path()).filter(|dir| located.member.is_some() && dir.is_dir());
        let other_owner = plan.other_owner(&Vec::from_iter(parent.into_iter().chain(old_dir)));
        let archived = input.archived().map_or(0, |it| it.highest);
        Ok(Self {
            store,
            plan,
            options,
            members: known.members.map_or(old, <[_]>::to_vec),
            origin: input.raft_identity(reading).map(|identity| identity.cluster),
            highest_revision: known.highest_revision.max(archived),
            quota_bytes: known.quota_bytes,
            findings: dropped.into_iter().chain(other_owner).collect(),
            old_cluster,
        })
    }

    /// The warnings to read before the new cluster starts.
    pub fn warnings(&self, outcome: &Outcome) -> Result<Vec<Finding>, Error> {
        let more = warnings_with_highest(
            self.store,
            self.plan,
            outcome,
            self.origin,
            self.highest_revision,
        )?;
        Ok(self.findings.iter().cloned().chain(more).collect())
    }

    pub fn is_unraised_kubernetes(&self) -> Result<bool, Error> {
        Ok(self.plan.bump_revision == 0 && is_kubernetes(self.store)?)
    }

    pub fn data_dirs(&self, outcome: &Outcome) -> Vec<DataDir> {
        let start = restore::start_with_quota(
            self.plan,
            self.options,
            outcome,
            &self.members,
            self.quota_bytes,
        );
        let data_dirs = self.plan.members.iter().zip(start).map(|(one, start)| DataDir {
            name: one.member.name.clone(),
            member_id: one.member.id,
            data_dir: one.data_dir.clone(),
            wal_dir: one.wal_dir(),
            start,
        });
        data_dirs.collect()
    }
}

/// Warns if the log of the input was in `old`, outside a member dir.
pub(crate) fn old_wal_dir(old: Option<&Path>, restored: &[DataDir]) -> Option<Finding> {
    let (old, new) = old.filter(|old| !old.ends_with("member/wal")).zip(restored.first())?;
    let or_none = match new.wal_dir.ends_with("member/wal") {
        true => ", or remove the wal-dir setting",
        false => "",
    };
    let message = format!(
        "the WAL was in {}. etcd would reapply that WAL to the new db and serve incorrect values. On every node, move the old WAL dir away. \
         Then move the member's new WAL dir, such as {}, into its place{or_none}",
        old.display(),
        new.wal_dir.display()
    );
    Some(Finding::warning(Code::OldWalDir, Place::File, message))
}

/// Whether a verified store has the objects that an API server writes first. Few clusters ever change them all, so they stay among
/// the oldest records, and a restore need not read the others twice.
fn is_kubernetes(store: &Store<'_>) -> Result<bool, Error> {
    const OLDEST: usize = 5000;
    const FIRST: [&[u8]; 3] = [
        b"/namespaces/default",
        b"/namespaces/kube-public",
        b"/priorityclasses/system-node-critical",
    ];
    let parts = store.bucket(bucket::KEY)?.map(|keys| keys.subtrees(1)).unwrap_or_default();
    let oldest = parts.iter().flat_map(|part| part.items().flatten()).take(OLDEST);
    let mut records = oldest.filter_map(|item| Record::decode(&item).ok());
    Ok(records.any(|record| FIRST.iter().any(|end| record.kv.key.ends_with(end))))
}

/// Refuses to make one member of several old ones. `--initial-cluster` gives all URLs with the same name to one member,
/// but the nodes of the old members would each start a cluster of their own with its data dir.
fn check_names(plan: &Plan, old: &[members::Member]) -> Result<(), Error> {
    for member in &plan.cluster.members {
        let is_own = |url: &String| member.peer_urls.contains(url);
        // A restore by etcd 3.4 leaves the old members in the db, beside new ones with the same URLs.
        let owners = old.iter().map(|one| &one.peer_urls).filter(|urls| urls.iter().any(is_own));
        let owners = owners.collect_set().len();
        if owners > 1 {
            let message = format!(
                "{:?} has the URLs {} in the initial cluster, but these URLs belonged to {owners} members: use a separate name for each member",
                member.name,
                member.peer_urls.join(" and "),
            );
            return Err(Cause::Option(message.into()).into());
        }
    }
    Ok(())
}
