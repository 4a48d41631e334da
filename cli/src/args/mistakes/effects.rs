//! Keeps a guess from removing or overwriting data. A corrected spelling is no guess.

use std::path::Path;

use super::{super::line::Line, is_among};

/// The commands whose last operand is their output.
const WITH_OUTPUT_OPERAND: &str = "save convert compact redact archive kube-export man";
const OUTPUT_FLAGS: &str = "--output -o --metrics --state --save --make";

/// The operands that the command reads.
pub(super) fn input_operands<'l>(line: &'l Line<'_>) -> Vec<&'l str> {
    let verb = line.verb().replace(' ', "-");
    let mut operands = Vec::from_iter(line.operands().into_iter().map(|(_, word)| word));
    if is_among(&verb, WITH_OUTPUT_OPERAND) {
        operands.pop();
    } else if !is_among(&verb, "diff kube-diff doctor recover report verify") {
        operands.truncate(1);
    }
    operands
}

/// Whether the command would replace a file that exists.
pub(super) fn overwrites_file(line: &Line<'_>) -> bool {
    let (flags, operands) = line.split();
    let has_output_operand = is_among(&line.verb().replace(' ', "-"), WITH_OUTPUT_OPERAND);
    let operand = operands.last().filter(|_| has_output_operand).map(|(_, word)| *word);

    let flags = flags.iter().filter(|flag| is_among(&flag.name, OUTPUT_FLAGS));
    let mut outputs = flags.filter_map(|flag| flag.value.as_deref()).chain(operand);
    outputs.any(|output| Path::new(output).is_file()) && line.given(&["--dry-run"]).is_none()
}

/// Whether the command would remove backups, or change a member or its keys.
pub(super) fn changes_data(line: &Line<'_>) -> bool {
    let verb = line.verb();
    let has_retention = is_among(&verb, "prune save archive")
        && line.split().0.iter().any(|flag| flag.name.starts_with("--keep"));
    let changes_member = is_among(&verb, "defrag put-back")
        || verb.starts_with("node ")
        || line.given(&["--apply"]).is_some();

    (has_retention || changes_member) && line.given(&["--dry-run"]).is_none()
}
