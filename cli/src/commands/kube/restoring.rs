//! Prints the notes that a user needs to recreate objects with `kubectl apply`.

use etcdsnap_engine::{
    finding::counted,
    internal::shell,
    jobs::{
        kube::{Caveats, Claim, Restoring},
        kube_deleted::Termination,
    },
};

use super::{Context, objects};
use crate::output::{escape, is_operand};

/// A patch that unbinds a PersistentVolume from its deleted claim, and keeps it reserved for a new
/// claim of the same name.
const RELEASE_PATCH: &str = r#"{"spec":{"claimRef":{"uid":null,"resourceVersion":null}}}"#;
/// Maximum number of names in a note.
const MAX_NAMES: usize = 10;
pub const SECOND_PASS: &str = "run `kubectl apply` twice, because custom resources need a second pass after their definitions exist";

/// Reports what is left out of a namespace or a cluster, and what its objects need from the
/// cluster.
pub fn say_notes(context: &Context, restoring: &Restoring) {
    if let Some(began) = restoring.terminating_since {
        context.warn(&format!("warning: the namespace has been terminating since {began}, so objects may already be missing. Use `kube deleted -n` to find the point in time before termination began"));
    }
    if !restoring.terminating_namespaces.is_empty() {
        let names = objects::short_list(&restoring.terminating_namespaces, MAX_NAMES);
        context.warn(&format!("warning: these namespaces were terminating, so objects may already be missing from them: {names}"));
    }
    say_caveats(context, restoring.remade_left_out, &restoring.caveats);
    if restoring.events_left_out > 0 {
        let events = counted(restoring.events_left_out, "Event is", "Events are");
        context.warn(&format!("note: {events} left out"));
    }
    if !restoring.definitions.is_empty() {
        let definitions = objects::short_list(&restoring.definitions, MAX_NAMES);
        context.warn(&format!(
            "note: these objects can only be applied if the cluster has the definitions (CRDs) of {definitions}. To print a definition, run `kube get PATH crd/NAME --clean`"
        ));
    }
    if restoring.has_definitions {
        context.warn(&format!("note: {SECOND_PASS}"));
    }
    say_claims(context, &restoring.claims);
}

/// Reports the objects that are omitted, or that will differ after they are recreated.
/// `recreated_count` is the number of objects that are omitted because the cluster recreates them
/// itself.
pub fn say_caveats(context: &Context, recreated_count: u64, caveats: &Caveats) {
    let note = |text: String| context.warn(&format!("note: {}", escape(&text)));
    if recreated_count > 0 {
        let objects = counted(recreated_count, "object is", "objects are");
        let kinds = Vec::from_iter(caveats.remade_kinds.iter().map(String::as_str)).join(", ");
        note(format!(
            "{objects} omitted because the cluster recreates objects of these types ({kinds}). To print the omitted objects, specify their resource type"
        ));
    }
    if !caveats.finished_left_out.is_empty() {
        let count = caveats.finished_left_out.len() as u64;
        let objects = counted(count, "finished Job or Pod is", "finished Jobs or Pods are");
        let names = objects::short_list(&caveats.finished_left_out, MAX_NAMES);
        note(format!(
            "{objects} omitted because the work would run again: {names}. Specify TYPE/NAME to include one"
        ));
    }
    if !caveats.without_owner.is_empty() {
        let names = objects::short_list(&caveats.without_owner, MAX_NAMES);
        note(format!(
            "owner references are omitted from the following objects because their owners will get new uids: {names}. Check that the controllers adopt these objects"
        ));
    }
    for claim in &caveats.ephemeral_claims {
        note(format!(
            "claim {claim} belonged to an ephemeral volume and will prevent a new Pod with the same name from starting. Remove the claim unless you need its data"
        ));
    }
    for release in &caveats.helm_releases {
        note(format!(
            "kubectl will become the field manager for the Helm release {release}. With Helm 4, use `helm upgrade --force-conflicts` and `helm rollback --force-conflicts` from then on"
        ));
    }
    for (service, address) in &caveats.chosen_addresses {
        note(format!(
            "Service {service} will get a new address instead of {address}, which may have been chosen deliberately. To keep the old address, add `clusterIP: {address}` to the spec before applying"
        ));
    }
}

/// Reports when a namespace began to terminate, and which objects were deleted before that or may
/// be missing.
pub fn say_termination(context: &Context, termination: &Termination, clean: bool) {
    let namespace = escape(&termination.namespace);
    let began = termination.began.map_or("an unknown time".to_owned(), |began| began.to_string());
    let place = match (termination.revision, termination.raft_index) {
        // With --clean, the output already is the state before the termination.
        _ if clean => String::new(),
        (Some(revision), _) => format!(
            " (revision {revision}); use --rev {} to view the data as it was before the namespace started terminating",
            revision.saturating_sub(1)
        ),
        (None, Some(index)) => format!(", with entry {index} of the WAL"),
        (None, None) => String::new(),
    };
    context.warn(&format!("note: namespace {namespace} started terminating at {began}{place}"));

    if !termination.earlier_left_out.is_empty() {
        let names = objects::short_list(&termination.earlier_left_out, MAX_NAMES);
        context.warn(&format!("note: these objects are left out because they were deleted before the namespace started terminating: {names}. To print them, specify their resource type"));
    }
    if !termination.maybe_earlier.is_empty() {
        let names = objects::short_list(&termination.maybe_earlier, MAX_NAMES);
        context.warn(&format!(
            "warning: review the following objects, which may have been deleted deliberately before the namespace started terminating: {names}"
        ));
    }
    if termination.revision.is_none() && termination.raft_index.is_none() {
        context.warn(&format!("warning: the input's history does not go back to when namespace {namespace} started terminating, so some objects may be missing. Look for them in an earlier backup"));
    }
    if termination.partial {
        context.warn(&format!(
            "warning: objects in namespace {namespace} may be missing; specify an earlier --since"
        ));
    }
    if termination.unfinished {
        context.warn(&format!("warning: namespace {namespace} is still terminating, and its remaining objects are not listed. Run this command again after the namespace has been deleted"));
    }
}

/// Returns whether the namespace may have had objects that were not found.
pub fn may_lack_objects(termination: &Termination) -> bool {
    let began_before_history = termination.revision.is_none() && termination.raft_index.is_none();
    began_before_history || termination.partial || termination.unfinished
}

/// Explains how to bind each PersistentVolumeClaim to a volume again. Otherwise the recreated claim
/// stays pending.
pub fn say_claims(context: &Context, claims: &[Claim]) {
    for claim in claims {
        let (name, volume) = (escape(&claim.name), escape(&claim.volume));
        let release =
            ["kubectl", "patch", "pv", &claim.volume, "--type=merge", "-p", RELEASE_PATCH];
        let release = if is_operand(&claim.volume) {
            format!("run: {}", shell::line(release))
        } else {
            "remove its spec.claimRef".to_owned()
        };
        context.warn(&match claim.reclaim_policy.as_deref() {
            Some("Delete") => format!(
                "note: claim {name} needs volume {volume}, which Kubernetes deletes together with the claim. If the volume no longer exists, remove spec.volumeName from the claim to get a new, empty volume"
            ),
            Some(_) => format!(
                "note: claim {name} needs volume {volume}. If the volume does not exist, print its manifest with `kube get PATH pv/{volume} --clean`. If the volume is Released, {release}"
            ),
            None => format!(
                "note: claim {name} needs volume {volume}. If the volume does not exist, create it, or remove spec.volumeName from the claim to get a new, empty volume. If the volume is Released, {release}"
            ),
        });
    }
}
