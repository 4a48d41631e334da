//! `repair-membership`: writes a data dir in which the member list of the db matches raft's.

use anyhow::Result;
use etcdsnap_engine::jobs::repair_membership::{Change, Options, Repaired, repair_membership};

use super::{Context, written::DRY_RUN};
use crate::{
    args::{self, Format},
    exit::Answer,
    input,
    output::{self, Table, escape},
};

/// Writes the repaired data dir, unless there is nothing to repair.
pub fn run(context: &Context, args: &args::RepairMembership) -> Result<Answer> {
    let mut options = Options::default();
    options.reading = input::options(context, &args.reading)?;
    options.dry_run = args.dry_run;
    let repaired = repair_membership(&args.path, &args.out, &options, &context.ui)?;

    let changes = repaired.changes.iter().map(|change| (change.member().to_string(), change));
    Ok(Answer::success(match context.global.format {
        Format::Json => output::json(&repaired)?,
        Format::Table => {
            let mut table = Table::new(&["MEMBER ID", "CHANGE"]).left_aligned();
            changes.for_each(|(id, change)| table.row(vec![id, change.as_str().to_owned()]));
            table.render()
        }
        Format::Fields => changes
            .map(|(id, change)| {
                output::fields(&[("MemberID", id), ("Change", change.as_str().to_owned())])
            })
            .collect(),
        Format::Simple => {
            let changes: String = changes
                .map(|(id, change)| format!("member {id} {}\n", describe_change(*change)))
                .collect();
            changes + &closing_line(&repaired)
        }
    }))
}

fn describe_change(change: Change) -> &'static str {
    match change {
        Change::Votes(_) => {
            "was a learner in the db, but is a voting member in the raft configuration"
        }
        Change::Learns(_) => {
            "was a voting member in the db, but is a learner in the raft configuration"
        }
        Change::Removed(_) => "was removed from the db because it is not in the raft configuration",
    }
}

fn closing_line(repaired: &Repaired) -> String {
    if repaired.changes.is_empty() {
        "the member list in the db already matches the raft membership; nothing was written\n"
            .to_owned()
    } else if repaired.dry_run {
        DRY_RUN.to_owned()
    } else {
        format!("wrote the repaired data dir to {}\n", escape(&repaired.path.display().to_string()))
    }
}
