//! `leases`: lists leases and the keys attached to them.

use anyhow::Result;
use etcdsnap_engine::jobs::leases::{Lease, leases};

use super::{Context, say_findings};
use crate::{
    args::{Format, InputAt},
    exit::Answer,
    input,
    output::{self, Table},
};

/// Lists the leases in ascending order of their IDs.
pub fn run(context: &Context, args: &InputAt) -> Result<Answer> {
    let reading = input::at_moment(context, args)?;
    let result = context.with_input_notes_printed(leases(&args.input.path, &reading, &context.ui)?);
    let exit = say_findings(&result.answer.findings);
    let leases = &result.answer.leases;
    let text = match context.global.format {
        Format::Simple => leases.iter().map(simple_line).collect(),
        Format::Fields => leases.iter().map(|lease| fields(lease) + "\n").collect(),
        Format::Table => {
            let mut table = Table::new(&["ID", "TTL", "REMAINING TTL", "KEYS"]);
            leases.iter().for_each(|lease| {
                let id = format!("{:x}", lease.id);
                let numbers = [lease.ttl, lease.remaining_ttl, lease.keys.len() as i64];
                table.row([vec![id], numbers.map(|number| number.to_string()).to_vec()].concat());
            });
            table.render()
        }
        Format::Json => output::json(&result)?,
    };
    Ok(Answer::new(text, exit))
}

/// Formats a lease like `etcdctl lease timetolive`.
fn simple_line(lease: &Lease) -> String {
    let remaining = match lease.remaining_ttl {
        0 => String::new(),
        seconds => format!(", remaining({seconds}s)"),
    };
    format!(
        "lease {:016x} granted with TTL({}s){remaining}, attached keys({})\n",
        lease.id,
        lease.ttl,
        lease.keys.len()
    )
}

fn fields(lease: &Lease) -> String {
    output::fields(&[
        ("ID", lease.id.to_string()),
        ("TTL", lease.ttl.to_string()),
        ("RemainingTTL", lease.remaining_ttl.to_string()),
        ("Keys", lease.keys.len().to_string()),
    ])
}
