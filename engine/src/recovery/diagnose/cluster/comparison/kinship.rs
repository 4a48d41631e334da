//! Determines whether the inputs come from several clusters, from several raft histories under one
//! cluster id (as after a restore or `--force-new-cluster`), or from one history.

use std::collections::BTreeMap;

use super::{
    contents::Contents,
    facts::Facts,
    history::{Relation, relate, share_entries},
    survey::{HistorySplit, Kinship},
};
use crate::{
    base::ids::ClusterId,
    recovery::input_index::{InputIndex, PerInput},
};

impl Kinship {
    pub(crate) fn from_histories(groups: &[Vec<InputIndex>], splits: Vec<HistorySplit>) -> Self {
        Self::Histories { groups: groups.to_vec(), partings: splits }
    }

    /// The inputs of each cluster or history. Empty if there is only one.
    pub(crate) fn history_groups(&self) -> Vec<Vec<InputIndex>> {
        match self {
            Self::One => Vec::new(),
            Self::Clusters(clusters) => clusters.iter().map(|(_, group)| group.clone()).collect(),
            Self::Histories { groups, .. } => groups.clone(),
        }
    }
}

impl HistorySplit {
    pub(crate) const UNKNOWN_RAFT_INDEX: Option<u64> = None;

    pub(crate) fn between(a: InputIndex, b: InputIndex, split_index: Option<u64>) -> Self {
        Self { one: a, other: b, at: split_index }
    }
}

/// Groups the inputs by cluster id or, if they have at most one id, by raft history.
pub(super) fn find_kinship(facts: &[Facts], contents: &Contents) -> Kinship {
    let mut inputs_by_cluster: BTreeMap<ClusterId, Vec<InputIndex>> = BTreeMap::new();
    for (input_index, input) in facts.with_input_indexes() {
        if let Some(cluster) = input.cluster {
            inputs_by_cluster.entry(cluster).or_default().push(input_index);
        }
    }
    if inputs_by_cluster.len() <= 1 {
        return group_by_raft_history(facts, contents);
    }

    // Keep the order of the paths.
    let mut clusters = Vec::from_iter(inputs_by_cluster);
    clusters.sort_by(|(_, inputs_a), (_, inputs_b)| inputs_a.cmp(inputs_b));
    Kinship::Clusters(clusters)
}

/// Groups the inputs of one cluster by history. Each input joins the first group from which it has
/// not split, or starts a new one.
fn group_by_raft_history(facts: &[Facts], contents: &Contents) -> Kinship {
    let mut groups: Vec<Vec<InputIndex>> = Vec::new();
    let mut splits = Vec::new();

    'inputs: for (input, input_facts) in facts.with_input_indexes() {
        let has_history = input_facts.log.is_some() && !input_facts.never_had_leader_or_keys();
        if !has_history {
            continue;
        }

        let mut splits_of_input = Vec::new();
        for group in &mut groups {
            let Some(split) = find_split_from_group(facts, contents, group, input) else {
                group.push(input);
                continue 'inputs;
            };
            splits_of_input.push(split);
        }

        groups.push(vec![input]);
        splits.extend(splits_of_input);
    }

    if groups.len() < 2 {
        return Kinship::One;
    }

    add_compatible_inputs(facts, contents, &mut groups);
    Kinship::from_histories(&groups, splits)
}

/// Adds each input to every history from which it has not split, because a log that ends before a
/// split belongs to both sides.
fn add_compatible_inputs(facts: &[Facts], contents: &Contents, histories: &mut [Vec<InputIndex>]) {
    let all_inputs = histories.concat();
    for history in histories {
        let mut additions = all_inputs.clone();
        additions.retain(|&input| {
            !history.contains(&input)
                && find_split_from_group(facts, contents, history, input).is_none()
        });
        history.extend(additions);
        history.sort();
    }
}

/// Returns the split between `input` and the first input of `group` from which it has split.
fn find_split_from_group(
    facts: &[Facts],
    contents: &Contents,
    group: &[InputIndex],
    input: InputIndex,
) -> Option<HistorySplit> {
    group
        .iter()
        .find_map(|&grouped_input| find_history_split(facts, contents, grouped_input, input))
}

/// Returns the split between two inputs, if they have different histories. Either the logs show it,
/// or they share no entry and the data differs by more than one damaged value. In that case the
/// raft index of the split is unknown.
fn find_history_split(
    facts: &[Facts],
    contents: &Contents,
    input_a: InputIndex,
    input_b: InputIndex,
) -> Option<HistorySplit> {
    let facts_a = facts.for_input(input_a)?;
    let facts_b = facts.for_input(input_b)?;
    let log_a = facts_a.log.as_ref()?;
    let log_b = facts_b.log.as_ref()?;
    if let Some(Relation::Split { at: split_index }) = relate(facts_a, facts_b) {
        return Some(HistorySplit::between(input_a, input_b, split_index));
    }

    let difference = contents.difference_between(input_a, input_b)?;
    let logs_share_entries = || share_entries(log_a, log_b);
    let data_shows_split = !difference.may_be_damage() && !logs_share_entries();
    data_shows_split
        .then(|| HistorySplit::between(input_a, input_b, HistorySplit::UNKNOWN_RAFT_INDEX))
}
