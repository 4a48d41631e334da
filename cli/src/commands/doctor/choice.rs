//! Compares the possible recoveries when each of them loses data.

use etcdsnap_engine::{
    finding::{Code, Finding, counted},
    jobs::doctor::{Choice, LedgerStatus, LeftOut, Recovery},
};

use crate::{
    commands::recover::origin,
    output::{self, escape},
};

/// Returns whether the [`choice_table`] makes this finding redundant.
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
        ("keeps", [recovery.state_in_words(), salvage.state_in_words()]),
        ("loses", [describe_losses(recovery), describe_losses(salvage)]),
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

    let chosen = choice.in_words();
    match losses.as_slice() {
        [] => format!("choosing {chosen} loses no write of these files"),
        _ => format!("choosing {chosen} can lose writes of {}", losses.join(", ")),
    }
}

/// Describes the data that a recovery lacks, and says so if there may be further losses.
fn describe_losses(recovery: &Recovery) -> String {
    let mut losses = Vec::from_iter(recovery.left_out.iter().map(LeftOut::in_words));
    losses.extend(recovery.holes.iter().map(output::plain_message));

    // A file that could not be compared, or a difference that nothing settles, may concern writes
    // at any revision.
    let has_unknown_losses = !recovery.unsettled.is_empty()
        || recovery.ledger.iter().any(|line| line.status == LedgerStatus::Unknown);
    if losses.is_empty() {
        let later_writes = format!("any writes after revision {}", recovery.revision);
        return if recovery.is_whole() && !has_unknown_losses {
            later_writes
        } else {
            format!("unknown, but at least {later_writes}")
        };
    }
    if has_unknown_losses {
        losses.push("other losses are unknown".to_owned());
    }
    escape(&losses.join("; "))
}

#[cfg(test)]
mod tests {
    use etcdsnap_engine::jobs::doctor::LedgerLine;

    use super::*;

    #[test]
    fn a_file_that_was_not_compared_makes_the_losses_unknown() {
        let mut recovery = Recovery::default();
        recovery.revision = 7;
        assert_eq!(describe_losses(&recovery), "any writes after revision 7");

        let mut line = LedgerLine::default();
        line.status = LedgerStatus::Unknown;
        recovery.ledger.push(line);
        assert_eq!(describe_losses(&recovery), "unknown, but at least any writes after revision 7");

        let mut left_out = LeftOut::default();
        left_out.held_by = "n1".to_owned();
        recovery.left_out.push(left_out);
        assert_eq!(describe_losses(&recovery), "data of n1; other losses are unknown");
    }
}
