//! The checks, warnings and start commands of every job that makes a new cluster from an old one's
//! data.

use std::{collections::BTreeSet, path::Path};

use super::{DataDir, KnownInputFacts};
use crate::{
    base::finding::{Code, Finding, Place},
    base::ids::ClusterId,
    error::Error,
    input::member,
    jobs::{Input, writing::nearest_existing_ancestor},
    keyspace::schema::{MetaRecords, Store, members},
    recovery::restore::{self, Outcome, Plan, Target, warnings},
    recovery::voters::OldMembership,
};

/// Produces the warnings and the start commands for a new cluster. It collects what is known about
/// the old cluster before anything is written.
pub(crate) struct ClusterStartupAdvisor<'h> {
    store: &'h Store<'h>,
    options: &'h restore::Options,
    old_members: Vec<members::Member>,
    old_cluster_id: Option<ClusterId>,
    /// The highest revision that the old cluster is known to have reached, or 0 unless something
    /// besides the db shows it.
    pub highest_old_revision: i64,
    quota_bytes: Option<u64>,
    plan_warnings: Vec<Finding>,
    /// If the new cluster has fewer members: the old voters, as `name=url,…`.
    pub old_initial_cluster: Option<String>,
}

impl<'h> ClusterStartupAdvisor<'h> {
    /// Reads the old cluster's members from `store`, which is the state to restore and comes from
    /// `input`.
    ///
    /// # Errors
    /// If a page is damaged, or the plan merges several old members into one.
    pub fn new(
        input: &Input,
        reading: &member::Options,
        store: &'h Store<'h>,
        plan: &Plan,
        options: &'h restore::Options,
        known: &KnownInputFacts<'_>,
    ) -> Result<Self, Error> {
        let members_in_db = members::members(store)
            .map_err(|error| input.add_context_to_bolt_error(error))?
            .records;
        let restores_all_members = matches!(options.target, Target::All { .. });
        if restores_all_members {
            refuse_merged_members(plan, &members_in_db)?;
        }

        let (meta, _findings) =
            MetaRecords::read(store).map_err(|error| input.add_context_to_bolt_error(error))?;
        let old_membership = match known.old_membership {
            Some(membership) => membership.clone(),
            None => OldMembership::of_db(members_in_db.clone(), &meta),
        };
        let expected_members = old_membership.default_new_membership();
        let (dropped_members_warning, old_initial_cluster) =
            restore::dropped_members(plan, &expected_members).unzip();

        let mut plan_warnings = Vec::from_iter(dropped_members_warning);
        plan_warnings.extend(different_owner_warning(input, plan));

        let highest_archived_revision =
            input.position_in_wal_archive().map_or(0, |archived| archived.highest_revision);
        Ok(Self {
            store,
            options,
            old_members: known.old_members_with_urls.map_or(members_in_db, <[_]>::to_vec),
            old_cluster_id: input.raft_identity(reading).map(|identity| identity.cluster),
            highest_old_revision: known.highest_revision.max(highest_archived_revision),
            quota_bytes: known.quota_bytes,
            plan_warnings,
            old_initial_cluster,
        })
    }

    /// The warnings to read before the new cluster starts.
    pub fn warnings(&self, plan: &Plan, outcome: &Outcome) -> Result<Vec<Finding>, Error> {
        let data_warnings =
            warnings(self.store, plan, outcome, self.old_cluster_id, self.highest_old_revision)?;
        Ok(self.plan_warnings.iter().cloned().chain(data_warnings).collect())
    }

    /// Describes the data dirs of `plan`, each with the command that starts its member.
    pub fn data_dirs(&self, plan: &Plan, outcome: &Outcome) -> Vec<DataDir> {
        let start_commands = restore::start_commands(
            plan,
            self.options,
            outcome,
            &self.old_members,
            self.quota_bytes,
        );

        let mut data_dirs = Vec::new();
        for (planned, start_command) in plan.members.iter().zip(start_commands) {
            data_dirs.push(DataDir {
                name: planned.member.name.clone(),
                member_id: planned.member.id,
                data_dir: planned.data_dir.clone(),
                wal_dir: planned.wal_dir(),
                start: start_command,
            });
        }
        data_dirs
    }
}

/// Warns if the owner of the new files does not fit the directory around them or the input's data
/// dir.
fn different_owner_warning(input: &Input, plan: &Plan) -> Option<Finding> {
    let output_parent = plan.targets().last().map(nearest_existing_ancestor);
    let mut dirs_to_compare = Vec::from_iter(output_parent);

    let located = input.located();
    let is_data_dir = located.member.is_some() && located.path.is_dir();
    if is_data_dir {
        dirs_to_compare.push(&located.path);
    }

    plan.owner_mismatch_warning(&dirs_to_compare)
}

/// Warns if the WAL of the input was outside a member dir.
pub(crate) fn separate_wal_dir_warning(
    input_wal_dir: Option<&Path>,
    restored: &[DataDir],
) -> Option<Finding> {
    let is_default_location = |wal_dir: &Path| wal_dir.ends_with("member/wal");

    let input_wal_dir = input_wal_dir?;
    if is_default_location(input_wal_dir) {
        return None;
    }

    let new_wal_dir = &restored.first()?.wal_dir;
    let alternative =
        if is_default_location(new_wal_dir) { ", or remove the wal-dir setting" } else { "" };
    let message = format!(
        "the WAL was in {}. etcd would reapply that WAL to the new db and serve incorrect values. On every node, move the old WAL dir away. \
         Then move the member's new WAL dir, such as {}, into its place{alternative}",
        input_wal_dir.display(),
        new_wal_dir.display()
    );
    Some(Finding::warning(Code::OldWalDir, Place::File, message))
}

/// Fails if a new member has the peer URLs of several old ones. `--initial-cluster` gives all URLs
/// with the same name to one member, but the nodes of the old members would each start a cluster of
/// their own with its data dir.
fn refuse_merged_members(plan: &Plan, old_members: &[members::Member]) -> Result<(), Error> {
    for new_member in &plan.cluster.members {
        // A restore by etcd 3.4 leaves the old members in the db, beside new ones with the same
        // URLs.
        let overlapping_url_lists = old_members
            .iter()
            .map(|old_member| &old_member.peer_urls)
            .filter(|urls| urls.iter().any(|url| new_member.peer_urls.contains(url)))
            .collect::<BTreeSet<_>>();

        let old_member_count = overlapping_url_lists.len();
        if old_member_count > 1 {
            let message = format!(
                "{:?} has the URLs {} in the initial cluster, but these URLs belonged to {old_member_count} members: use a separate name for each member",
                new_member.name,
                new_member.peer_urls.join(" and "),
            );
            return Err(Error::refusal(message));
        }
    }
    Ok(())
}
