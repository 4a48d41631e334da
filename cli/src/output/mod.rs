//! Output formats, tables, sizes, and escaping.

mod argument;
mod coverage;
mod findings;
mod guarded;
mod layout;
mod listing;
mod message;
mod notices;
mod planned;
mod spool;
mod state;
mod table;
mod terminal;
mod times;
mod wrap;

pub use argument::{NO_COMMAND, is_argument, is_operand};
pub use coverage::{covered_range, unexpected_gaps};
pub use etcdsnap_engine::internal::text::{size, visible};
pub use findings::{
    explanation, finding, finding_message, findings, main_findings, merged_findings, plain_message,
    record_omitted_codes, with_hints_and_code,
};
pub use guarded::Guarded;
pub use layout::{
    Judgement, LISTED, Verdict, command_line, error_command_line, fact_lines, hanging, is_verbose,
    name_list, next_line, set_verbose, side_by_side, verdict_line,
};
pub use listing::Listing;
pub use message::Message;
pub use notices::{hold_notices, notice, release_notices};
pub use planned::{DRY_RUN, render_planned_files, render_planned_space};
pub use spool::{LongText, Piece, Spool, spool_with};
pub use state::{caveat, is_described_as_uncertain, replayed, running_server, uncertain};
pub use table::Table;
pub use terminal::{Tone, coloured, columns, escape};
pub use times::{interval, short_interval};
pub use wrap::{error_line, finding_line, indented_finding_line, within, wrapped};

use anyhow::Result;
use etcdsnap_engine::{
    finding::{Finding, Integrity},
    jobs::{HistoryCoverage, StateRead},
    member::{Losses, Rebuilt},
};
use serde::Serialize;

/// Formats one JSON document on one line.
pub fn json(value: &impl Serialize) -> Result<String> {
    Ok(serde_json::to_string(value)? + "\n")
}

/// Like [`json`], and adds to the object what is known about the `states` that were read: their
/// integrity, findings, rebuilds, losses and history coverage.
pub fn json_about<'s>(
    value: &impl Serialize,
    states: impl IntoIterator<Item = &'s StateRead>,
) -> Result<String> {
    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct WithInputReports<T> {
        #[serde(flatten)]
        value: T,
        #[serde(skip_serializing_if = "Option::is_none")]
        integrity: Option<Integrity>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        input_findings: Vec<Finding>,
        #[serde(skip_serializing_if = "Option::is_none")]
        rebuilt: Option<Rebuilt>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        losses: Vec<Losses>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        coverage: Vec<HistoryCoverage>,
    }

    let states = Vec::from_iter(states);
    let rebuilt = states.iter().find_map(|state| state.rebuilt.clone());
    let losses = states.iter().filter_map(|state| state.losses.clone()).collect();
    let coverage = states.iter().filter_map(|state| state.coverage.clone()).collect();
    let integrity = states.iter().map(|state| state.integrity()).max().filter(|it| !it.is_intact());
    let input_findings = states.into_iter().flat_map(StateRead::findings).collect();
    json(&WithInputReports { value, integrity, input_findings, rebuilt, losses, coverage })
}

/// Formats fields like etcdutl, one per line: `"Name" : value`.
pub fn fields(pairs: &[(&str, String)]) -> String {
    pairs.iter().map(|(name, value)| format!("\"{name}\" : {value}\n")).collect()
}

/// Formats a key or value for use within a line. Escapes control and invisible characters, even in
/// a pipe, where a line break would split the line. With `hex`, formats all bytes like etcdctl's
/// `--hex`: `\x6b\x31`.
pub fn shown_key(bytes: &[u8], hex: bool) -> String {
    if hex { bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect() } else { visible(bytes) }
}

/// Formats a value, or a dash if it is not known.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}
