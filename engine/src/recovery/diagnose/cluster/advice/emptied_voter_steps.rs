//! The steps for voters that have only their bootstrap entries. Such a voter votes for any log, so
//! it must not run while another member starts.

use std::path::Path;

use super::{
    context::{AdviceContext, ComparedInput},
    doctor_commands::doctor_command_with_file,
    node_commands::ClusterNodes,
    roster::MemberRoster,
    step::{Step, set_condition, step, with_condition},
};
use crate::{base::ids::MemberId, recovery::diagnose::cluster::comparison::facts::Facts};

pub(super) fn running_emptied_voters(context: &AdviceContext<'_>) -> Vec<MemberId> {
    let dirs = context.inputs().filter(|input| input.facts.running && input.is_emptied_voter());
    dirs.filter_map(|dir| dir.facts.member).collect()
}

/// Returns a step that stops each of these voters that is running. If no input has a key, they may
/// instead be the first members of a new cluster, which wait for the others.
pub(super) fn stop_emptied_voter_steps(nodes: &ClusterNodes<'_>) -> Vec<Step> {
    let context = nodes.context;
    let roster = MemberRoster::new(context);
    let stop_step = |id: MemberId| {
        let why = format!(
            "stop {} on its node, and keep it stopped until it is replaced. It has no data, and \
             votes for any member",
            roster.display_name(id)
        );
        nodes.stop_step(&why, roster.name(id))
    };

    let mut steps = Vec::from_iter(running_emptied_voters(context).into_iter().map(stop_step));
    if !context.facts.iter().any(Facts::has_stored_keys) {
        set_condition(&mut steps, "only if the cluster has ever had data");
    }
    steps
}

/// Returns the step that asks for the data dirs of the absent voters, if all inputs are such
/// voters. Only those dirs can have the data, or show that the whole cluster is new.
pub(super) fn check_other_voters_step(context: &AdviceContext<'_>) -> Option<Step> {
    let is_emptied = |input: ComparedInput<'_>| input.is_emptied_voter();
    if !context.inputs().all(is_emptied) || context.absent_voters().is_empty() {
        return None;
    }

    let why = "check all voters together. Replace OTHER with the data dirs of the other voters, or \
        with copies of them";
    let check = step(why, doctor_command_with_file(context, Path::new("OTHER")));
    Some(with_condition(check, "only if the cluster has no leader"))
}
