//! Compares the alternatives if each of them loses something.

use etcdsnap_engine::{
    finding::{Code, Finding, counted},
    jobs::doctor::{Choice, LeftOut, Recovery},
};

use crate::{
    commands::recover::origin,
    output::{self, escape},
};

/// Whether the table says what this finding says.
pub fn is_in_choice(finding: &Finding) -> bool {
    matches!(finding.code, Code::HeldAlone | Code::NoIntactCopy)
}

/// Formats what each alternative keeps and loses.
pub fn choice_table(recovery: &Recovery, salvage: &Recovery) -> String {
    let titles = [
        format!("A: {}, which is consistent", escape(&origin(recovery))),
        "B: a salvage, which may match no past state".to_owned(),
    ];
    output::side_by_side(&[
        ("", titles),
        ("keeps", [kept(recovery), kept(salvage)]),
        ("loses", [lost(recovery), lost(salvage)]),
    ])
}

/// Says in one sentence whose writes are lost by choosing one of several contradicting inputs.
pub fn describe_choice(choice: &Choice) -> String {
    let mut losses = Vec::new();
    for part in choice.ledger.iter().filter(|part| part.is_possible_loss()) {
        let keys = part.keys_written.filter(|count| *count > 0);
        let keys = keys.map(|count| format!(" ({})", counted(count, "key", "keys")));
        let holder = if part.path == part.input { "" } else { "a file in " };
        losses.push(format!("{holder}{}{}", part.input, keys.unwrap_or_default()));
    }
    losses.dedup();

    let inputs = choice.paths.join(", ");
    let keys = choice.keys.map(|keys| format!(", {}", counted(keys, "key", "keys")));
    let data = format!("revision {}{}", choice.revision, keys.unwrap_or_default());
    match losses.as_slice() {
        [] => format!("choosing {inputs} ({data}) loses no write of these files"),
        _ => format!("choosing {inputs} ({data}) can lose writes of {}", losses.join(", ")),
    }
}

fn kept(recovery: &Recovery) -> String {
    let keys = recovery.keys.map(|keys| format!(", {}", counted(keys, "key", "keys")));
    format!("revision {}{}", recovery.revision, keys.unwrap_or_default())
}

fn lost(recovery: &Recovery) -> String {
    let mut losses = Vec::from_iter(recovery.left_out.iter().map(describe_left_out));
    losses.extend(recovery.holes.iter().map(output::plain_message));
    if losses.is_empty() {
        // Without a proven loss, the warnings say what could not be ruled out.
        return format!("any writes after revision {}", recovery.revision);
    }
    escape(&losses.join("; "))
}

fn describe_left_out(left_out: &LeftOut) -> String {
    let range = match (left_out.entries, left_out.revisions) {
        (Some((from, to)), _) => format!("WAL entries {from} to {to}"),
        (_, Some((from, to))) => format!("revisions {from} to {to}"),
        (None, None) => "data".to_owned(),
    };
    let keys = match left_out.keys_written {
        0 => String::new(),
        count => format!(" ({})", counted(count, "key", "keys")),
    };
    format!("{range} of {}{keys}", left_out.held_by)
}
