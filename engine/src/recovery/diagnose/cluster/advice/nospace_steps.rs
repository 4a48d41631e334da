//! The steps that make a started cluster accept writes again after it ran out of space.

use super::{
    etcdctl::{Etcdctl, with_retries},
    node_commands::Nodes,
    step::Step,
    words::step,
};

/// A compaction and a defragmentation of a full db take longer than etcdctl usually waits.
const LONG_TIMEOUT_FLAG: &str = "--command-timeout=10m";

/// Adds the steps that compact, defragment and disarm the NOSPACE alarm, if that is active in the data chosen for recovery.
/// `urls` has the client URLs of each voter that is running by then.
pub(super) fn free_space(nodes: &Nodes<'_>, urls: &[Vec<String>], steps: &mut Vec<Step>) {
    let gathered = nodes.gathered;
    let state = gathered.chosen().and_then(|chosen| chosen.state.as_ref());
    let Some(state) = state.filter(|state| state.nospace) else { return };
    // Each member must be defragmented once.
    let urls: Vec<String> = urls.iter().filter_map(|urls| urls.first().cloned()).collect();
    let all = Etcdctl::new(nodes, &urls);
    let once = if gathered.facts.iter().all(|one| one.running || one.is_file) {
        ""
    } else {
        " once the members are running"
    };
    let mut reason = format!(
        "{once}. The NOSPACE alarm is active, so the cluster rejects writes until you disarm the alarm{}",
        all.password_hint()
    );
    // A server refuses to compact the same revision twice.
    if state.compact_revision < state.revision {
        let one = Etcdctl::new(nodes, urls.get(..1).unwrap_or_default());
        let status = one.line(&["endpoint", "status", "--write-out=json"]);
        let revision = format!("{status} | grep -o '\"revision\":[0-9]*' | grep -o '[0-9]*$'");
        let compact = one.line(&[LONG_TIMEOUT_FLAG, "compact", "--physical"]);
        steps.push(step(
            format!("compact the history up to the current revision{reason}"),
            with_retries(&format!("{compact} $({revision})")),
        ));
        reason.clear();
    }
    steps.push(step(
        format!("defragment each member to free the space{reason}. A member does not answer requests during defragmentation"),
        with_retries(&all.line(&[LONG_TIMEOUT_FLAG, "defrag"])),
    ));
    steps.push(step(
        "disarm the alarm. If the alarm recurs, the data itself is too large and members need a larger --quota-backend-bytes",
        with_retries(&all.line(&["alarm", "disarm"])),
    ));
}
