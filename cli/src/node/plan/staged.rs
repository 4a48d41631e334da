//! Judges the next data of `--apply`.

use std::path::PathBuf;

use etcdsnap_engine::jobs::{doctor::Server, node::Relation};

use super::{
    Guard, Refusal,
    apply::require_word,
    old_dirs::{Destination, data_dir_of},
    only_copy::save_step,
};
use crate::node::{DroppedDir, NodeRequest, Observation, Verb, observation::DirComparison};

pub const MISFIT: &str = "this node's CA or key files do not match the data being restored, so nothing was changed. Restore the matching files (with `restore --node-files`, if a backup includes them), or add --accept-loss";

/// What the next data holds.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The newest revision of its inputs.
    pub revision: i64,
    /// The names of the other voters that an input lists.
    pub voters: Vec<String>,
    pub has_kubernetes: bool,
    /// Whether the present data has a Kubernetes cluster, whose API servers may run elsewhere.
    pub replaces_kubernetes: bool,
    /// What the v2 store of the input holds, in words.
    pub v2: Option<String>,
    pub release: Option<Server>,
    /// What the engine has found.
    pub losses: Vec<Loss>,
    /// How it compares with the node's old dirs.
    pub dirs: Vec<DirComparison>,
}

/// Something that the user must accept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    pub kind: LossKind,
    pub text: String,
}

/// The kind of a loss, without the numbers that grow while etcd runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LossKind {
    Input(String),
    Misfit,
    NoKubernetes,
    V2,
    Unsaved,
    Founded,
    /// An old dir that `recover` can take as an input.
    OldDir(PathBuf),
    /// An old dir whose history has parted from that of the present data.
    ForkedDir,
}

#[derive(Debug, Default)]
pub struct Verdict {
    pub losses: Vec<Loss>,
    pub warnings: Vec<String>,
    /// The old dirs whose writes the user gives up by agreeing.
    pub dropped_dirs: Vec<DroppedDir>,
}

/// Whether the user has chosen an earlier state than the newest. A restore on a node without data is no such choice.
pub fn is_choice_to_go_back(seen: &Observation, request: &NodeRequest) -> bool {
    let has_data = !seen.has_lost_data() && seen.founding.iter().all(|it| it.is_used);
    request.selects_less || (request.verb == Verb::Restore && !seen.inputs.has_own && has_data)
}

/// Whether `recover` reads the deleted db of the running etcd once that has stopped.
pub fn rescues_deleted_db(seen: &Observation, request: &NodeRequest) -> bool {
    request.verb == Verb::Recover && seen.has_deleted_db
}

/// Whether `recover` takes the node's own data. A cluster that etcd has founded by itself is no rival of the other inputs.
pub fn uses_own_data(seen: &Observation, request: &NodeRequest) -> bool {
    let has_others = request.inputs.len() > usize::from(seen.inputs.has_own);
    let is_filler = seen.founding.iter().any(|it| !it.is_used || seen.has_founded_by_itself());
    match request.verb {
        // The deleted db has all writes, and the files in the data dir may not fit together.
        Verb::Recover if seen.has_deleted_db => false,
        Verb::Recover => (seen.data.has_db || seen.data.has_log) && !(has_others && is_filler),
        _ => seen.inputs.has_own,
    }
}

pub fn judge(seen: &Observation, request: &NodeRequest, next: &Facts) -> Result<Verdict, Refusal> {
    let mut verdict = Verdict { losses: next.losses.clone(), ..Verdict::default() };
    let mut lose = |kind, text| verdict.losses.push(Loss { kind, text });
    if !next.has_kubernetes && (seen.settings.serves_kubernetes || next.replaces_kubernetes) {
        lose(
            LossKind::NoKubernetes,
            "Kubernetes uses this etcd, but the new data does not contain a Kubernetes cluster"
                .to_owned(),
        );
    } else {
        require_word(&next.voters, "an input", seen, request)?;
    }
    if let Some(content) = &next.v2 {
        lose(
            LossKind::V2,
            format!(
                "the new cluster will not contain {content} from the v2 API: save the v2 data with `etcdsnap export-v2`"
            ),
        );
    }
    let serves_other_db = !seen.data.has_db || seen.has_deleted_db;
    if let Some(local) =
        seen.local.status().filter(|it| serves_other_db && it.revision > next.revision)
        && !rescues_deleted_db(seen, request)
    {
        lose(
            LossKind::Unsaved,
            format!(
                "etcd serves revision {} from a db that is not in {}, and the new data lacks the writes after \
             revision {}",
                local.revision,
                seen.settings.data_dir.display(),
                next.revision
            ),
        );
    }
    let recovers = request.verb == Verb::Recover && !seen.has_deleted_db;
    if let Some(founding) =
        seen.founding.as_ref().filter(|it| recovers && it.is_used && !uses_own_data(seen, request))
    {
        lose(
            LossKind::Founded,
            format!(
                "clients have written to the cluster that etcd bootstrapped automatically. That cluster's data will be moved to another directory. Its keys include: {}",
                founding.keys.join(" ")
            ),
        );
    }
    add_old_dirs(seen, request, next, &mut verdict);
    let own = seen.settings.release.as_deref().and_then(Server::of_version);
    if !next.voters.is_empty() && next.release.is_some() && next.release < own {
        verdict.warnings.push("the old cluster ran an earlier etcd release than this node: upgrade the other members so that they can rejoin".to_owned());
    }
    if request.accepts_loss {
        require_word(&next.voters, "an input", seen, request)?;
    }
    Ok(verdict)
}

fn add_old_dirs(seen: &Observation, request: &NodeRequest, next: &Facts, verdict: &mut Verdict) {
    let uses_own = uses_own_data(seen, request);
    let result = Destination {
        name: "the new data",
        revision: next.revision,
        modified: if uses_own { seen.now } else { seen.inputs.modified.unwrap_or_default() },
        comparisons: &next.dirs,
        // If a part of the present data cannot be recovered, an earlier copy may still have it.
        covers_present: uses_own
            && !next.losses.iter().any(|loss| matches!(loss.kind, LossKind::Input(_))),
        is_chosen: is_choice_to_go_back(seen, request),
        has_had_node: false,
    };
    for concern in seen.concerns(&result) {
        let (dir, path) = (concern.dir, data_dir_of(concern.dir));
        // The recovery itself accounts for every write of its inputs.
        let is_rescued = dir.is_running && rescues_deleted_db(seen, request);
        if is_rescued || request.inputs.iter().any(|input| dir.path.starts_with(input)) {
            continue;
        }
        let is_loss = concern.is_loss && request.verb == Verb::Recover;
        if is_loss || result.is_chosen {
            verdict.dropped_dirs.push(DroppedDir::of(dir));
        }
        if is_loss {
            let is_forked = uses_own && dir.relation == Relation::Forked;
            let kind =
                if is_forked { LossKind::ForkedDir } else { LossKind::OldDir(path.to_owned()) };
            verdict.losses.push(Loss { kind, text: concern.text });
        } else {
            verdict.warnings.push(concern.text);
        }
    }
}

impl Verdict {
    /// A dry run only shows the losses.
    pub fn require_accepted(
        &self,
        seen: &Observation,
        request: &NodeRequest,
    ) -> Result<(), Refusal> {
        let has = |kind| self.losses.iter().any(|it| it.kind == kind);
        if !self.losses.is_empty() && !request.accepts_loss && !request.is_dry_run {
            let dirs = self.losses.iter().filter_map(|loss| match &loss.kind {
                LossKind::OldDir(path) => Some(path.clone()),
                _ => None,
            });
            let mut with_dirs = request.retyped();
            with_dirs.operands.extend(dirs);
            if with_dirs.operands.len() > request.inputs.len() {
                let message = "an old data dir may contain writes that are missing from the new data, so nothing was changed. Pass that data dir to `recover` too. If it belongs to another cluster, add --accept-loss to discard its writes";
                return Err(Refusal::new(Guard::Loss, message).then(with_dirs));
            }
            let message = if has(LossKind::NoKubernetes) {
                "this command would replace Kubernetes data with non-Kubernetes data, so nothing was changed: select a different etcd instance with --unit or --manifest, or add --accept-loss"
            } else if has(LossKind::Misfit) {
                MISFIT
            } else if has(LossKind::ForkedDir) {
                "an old data dir and the current one each contain writes that are missing from the other. They cannot be merged, so nothing was changed. Add \
             --accept-loss to keep the current data. The old data dir is not deleted, and `etcdsnap diff` shows the differences"
            } else if has(LossKind::V2) {
                "the new data does not contain the v2 keys, so nothing was changed. Save the keys with `etcdsnap export-v2`, then add --accept-loss"
            } else {
                "the new data has known or possible data loss, so nothing was changed. Specify more inputs or add --accept-loss"
            };
            let next = has(LossKind::Unsaved).then(|| save_step(seen, request));
            return Err(Refusal { next, ..Refusal::new(Guard::Loss, message) });
        }
        Ok(())
    }

    /// Whether the user must agree again. `shown` has the losses of the preview, if there was one.
    pub fn is_worse(&self, shown: Option<&[Loss]>, request: &NodeRequest) -> Result<bool, Refusal> {
        let is_worse = self.losses.iter().any(|loss| !shown.unwrap_or_default().contains(loss));
        let is_alike = |shown: &[Loss]| {
            self.losses.iter().all(|loss| shown.iter().any(|it| it.kind == loss.kind))
        };
        if is_worse && request.has_agreed && !(request.accepts_loss && shown.is_none_or(is_alike)) {
            return Err(Refusal::new(
                Guard::Loss,
                "after the node was stopped, etcdsnap detected known or possible data loss that was not listed in the plan",
            ));
        }
        Ok(is_worse)
    }
}
