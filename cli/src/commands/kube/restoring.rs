//! Notes for somebody who brings objects back with `kubectl apply`.

use etcdsnap_engine::{
    finding::counted,
    jobs::kube::{Claim, Restoring},
    shell,
};

use super::{Context, objects};
use crate::output::escape;

/// Makes a volume forget the claim that was deleted, and keeps it reserved for a new one of the same name.
const RELEASE: &str = r#"{"spec":{"claimRef":{"uid":null,"resourceVersion":null}}}"#;
/// Maximum number of definitions in a note.
const DEFINITIONS: usize = 10;

/// Reports what is left out of a namespace, and what its objects need from the cluster.
pub fn say(context: &Context, restoring: &Restoring) {
    say_remade(context, restoring.remade_left_out);
    if restoring.events_left_out > 0 {
        let events = counted(restoring.events_left_out, "Event is", "Events are");
        context.warn(&format!("note: {events} left out"));
    }
    if !restoring.definitions.is_empty() {
        let definitions = objects::some(&restoring.definitions, DEFINITIONS);
        context.warn(&format!(
            "note: the cluster needs the definitions of {definitions}; `kube get PATH crd/NAME --clean` prints one"
        ));
    }
    say_claims(context, &restoring.claims);
}

/// Reports how many objects are left out because the cluster recreates them.
pub fn say_remade(context: &Context, objects: u64) {
    if objects > 0 {
        let objects = counted(objects, "object is", "objects are");
        context.warn(&format!(
            "note: {objects} left out because the cluster creates them again; naming their TYPE prints them"
        ));
    }
}

/// Tells how each claim gets a volume again. Without help, it stays pending.
pub fn say_claims(context: &Context, claims: &[Claim]) {
    for claim in claims {
        let (name, volume) = (escape(&claim.name), escape(&claim.volume));
        let release = ["kubectl", "patch", "pv", &claim.volume, "--type=merge", "-p", RELEASE];
        let release = escape(&shell::line(release));
        context.warn(&match claim.reclaim_policy.as_deref() {
            Some("Delete") => format!(
                "note: claim {name} needs volume {volume}, which a cluster deletes with its claim. If it is gone, remove spec.volumeName from the claim to get a new, empty volume"
            ),
            Some(_) => format!(
                "note: claim {name} needs volume {volume}. If the cluster lacks it, `kube get PATH pv/{volume} --clean` prints it. If it is Released, run: {release}"
            ),
            None => format!(
                "note: claim {name} needs volume {volume}. If the cluster lacks it, create it, or remove spec.volumeName from the claim to get a new, empty volume. If it is Released, run: {release}"
            ),
        });
    }
}
