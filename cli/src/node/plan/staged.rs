//! Judges the next data of `--apply`.

use etcdsnap_engine::jobs::{doctor::Server, node::OldDir};

use super::{Guard, Refusal, apply::require_word};
use crate::{
    node::{Observation, requests::Verb},
    request::Request,
};

pub const MISFIT: &str = "the node's CA or keys do not fit the data, so nothing was changed: bring back the right ones, as `restore --node-files` does from a backup that has them, or add --accept-loss";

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
    OldDir,
}

#[derive(Debug, Default)]
pub struct Verdict {
    pub losses: Vec<Loss>,
    pub warnings: Vec<String>,
}

/// Whether `recover` takes the node's own data. A cluster that etcd has founded by itself is no rival of the other inputs.
pub fn uses_own_data(seen: &Observation, request: &Request) -> bool {
    let has_others = request.operands.len() > usize::from(seen.inputs.has_own);
    let is_filler = seen.founding.iter().any(|it| !it.is_used || seen.has_founded_by_itself());
    match request.node_verb() {
        Verb::Recover => (seen.data.has_db || seen.data.has_log) && !(has_others && is_filler),
        _ => seen.inputs.has_own,
    }
}

pub fn judge(seen: &Observation, request: &Request, next: &Facts) -> Result<Verdict, Refusal> {
    let mut verdict = Verdict { losses: next.losses.clone(), ..Verdict::default() };
    let mut lose = |kind, text| verdict.losses.push(Loss { kind, text });
    if !next.has_kubernetes && (seen.settings.serves_kubernetes || next.replaces_kubernetes) {
        lose(
            LossKind::NoKubernetes,
            "this etcd is the store of Kubernetes, and the new data holds no Kubernetes cluster"
                .to_owned(),
        );
    } else {
        require_word(&next.voters, "an input", request)?;
    }
    if let Some(content) = &next.v2 {
        lose(
            LossKind::V2,
            format!(
                "the new cluster does not get {content} of the v2 API: `etcdsnap export-v2` saves them"
            ),
        );
    }
    // A server goes on with files that were deleted. They are gone once it stops, and nothing can set them aside.
    if let Some(local) =
        seen.local.status().filter(|it| !seen.data.has_db && it.revision > next.revision)
    {
        lose(
            LossKind::Unsaved,
            format!(
                "etcd serves revision {} from a db that is not in {}: if that was deleted, its stop ends the writes after revision {}. \
             `etcdsnap save --endpoints` still gets them",
                local.revision,
                seen.settings.data_dir.display(),
                next.revision
            ),
        );
    }
    let recovers = request.node_verb() == Verb::Recover;
    if let Some(founding) =
        seen.founding.as_ref().filter(|it| recovers && it.is_used && !uses_own_data(seen, request))
    {
        lose(
            LossKind::Founded,
            format!(
                "clients have written to the cluster that etcd founded by itself, which is set aside: {}",
                founding.keys.join(" ")
            ),
        );
    }
    let is_named = |dir: &OldDir| request.operands.iter().any(|it| dir.path.starts_with(it));
    let has_newest = seen.old_dirs.first().is_some_and(is_named);
    let is_passed = |dir: &OldDir| has_newest && dir.revision.is_some_and(|it| it <= next.revision);
    for dir in
        seen.old_dirs.iter().filter(|dir| seen.has_lost_data() && !is_named(dir) && !is_passed(dir))
    {
        let text = format!(
            "{} is an old data dir of this member, and may have later writes: give it to `recover` too",
            dir.path.display()
        );
        // An older dir with an unreadable db only gets a warning.
        if recovers
            && !(has_newest && dir.revision.is_none())
            && (dir.revision.is_none_or(|it| it > next.revision)
                || Some(dir.modified) >= seen.inputs.modified)
        {
            lose(LossKind::OldDir, text);
        } else {
            verdict.warnings.push(text);
        }
    }
    let own = seen.settings.release.as_deref().and_then(Server::of_version);
    if !next.voters.is_empty() && next.release.is_some() && next.release < own {
        verdict.warnings.push("the old cluster ran an earlier release of etcd than this node: upgrade each other member, or it cannot rejoin".to_owned());
    }
    if request.has("--accept-loss") {
        require_word(&next.voters, "an input", request)?;
    }
    Ok(verdict)
}

impl Verdict {
    /// A dry run only shows the losses.
    pub fn require_accepted(&self, request: &Request) -> Result<(), Refusal> {
        let has = |kind| self.losses.iter().any(|it| it.kind == kind);
        if !self.losses.is_empty() && !request.has("--accept-loss") && !request.has("--dry-run") {
            let message = if has(LossKind::NoKubernetes) {
                "the new data would replace Kubernetes, so nothing was changed: choose the other etcd with --unit or --manifest, or add --accept-loss"
            } else if has(LossKind::Misfit) {
                MISFIT
            } else if has(LossKind::V2) {
                "the new data lacks the v2 keys, so nothing was changed: save them with `etcdsnap export-v2`, and add --accept-loss"
            } else {
                "the new data has a loss or a doubt, so nothing was changed: name more inputs, or add --accept-loss"
            };
            return Err(Refusal::new(Guard::Loss, message));
        }
        Ok(())
    }

    /// Whether the user must agree again. `shown` has the losses of the preview, if there was one.
    pub fn is_worse(&self, shown: Option<&[Loss]>, request: &Request) -> Result<bool, Refusal> {
        let is_worse = self.losses.iter().any(|loss| !shown.unwrap_or_default().contains(loss));
        let is_alike = |shown: &[Loss]| {
            self.losses.iter().all(|loss| shown.iter().any(|it| it.kind == loss.kind))
        };
        if is_worse
            && request.has("--yes")
            && !(request.has("--accept-loss") && shown.is_none_or(is_alike))
        {
            return Err(Refusal::new(
                Guard::Loss,
                "the stopped node shows a loss or a doubt that the plan did not name",
            ));
        }
        Ok(is_worse)
    }
}
