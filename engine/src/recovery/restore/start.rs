//! The commands that start restored members.

use super::{Options, Outcome, Plan};
use crate::{
    keyspace::schema::members,
    recovery::start_command::{Node, Start},
};

/// Returns the command line for each member of `plan`. `options` and `outcome` must belong to this
/// plan. `old_members` are the members in the source: a new member with the name of an old one
/// keeps its client URLs. `quota_bytes` is the quota that the old servers had.
pub(crate) fn start_commands(
    plan: &Plan,
    options: &Options,
    outcome: &Outcome,
    old_members: &[members::Member],
    quota_bytes: Option<u64>,
) -> Vec<Vec<String>> {
    let to_node = |member: &super::Member| Node {
        id: member.id,
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
    };
    let nodes: Vec<Node> = plan.cluster.members.iter().map(to_node).collect();
    let mut command_builder = Start::new(&nodes, old_members, &options.initial_cluster);
    command_builder.token = Some(&plan.token);
    command_builder.db_bytes = outcome.db_bytes;

    plan.members
        .iter()
        .map(|restoring| {
            command_builder.words(
                &to_node(&restoring.member),
                &restoring.data_dir,
                restoring.wal_dir.as_deref(),
                quota_bytes,
            )
        })
        .collect()
}
