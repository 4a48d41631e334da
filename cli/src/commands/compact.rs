//! `compact`: writes a smaller copy, optionally with compacted history.

use anyhow::Result;
use etcdsnap_engine::{
    datadir::Kind,
    finding::counted,
    jobs::{
        StateRead,
        compact::{Compacted, Options, compact},
    },
};

use super::{Context, written::DRY_RUN};
use crate::{
    args::{self, Format},
    exit::{Answer, say},
    input,
    output::{self, Table, escape},
};

/// Writes the copy, and prints how much smaller it is.
pub fn run(context: &Context, args: &args::Compact) -> Result<Answer> {
    let mut options = Options::default();
    options.reading = input::options(context, &args.reading)?;
    input::select_revision(
        context,
        &args.path,
        &mut options.reading,
        (args.when.rev, args.when.at),
    )?;
    options.revision = args.compaction;
    options.read_back = args.read_back;
    options.dry_run = args.dry_run;

    let compacted = compact(&args.path, &args.out, &options, &context.ui)?;
    context.print_input_warnings(&compacted.findings, &compacted.state);
    context.warn_if_file_replaced(&compacted.output);
    if compacted.output.to_standard_output {
        // Standard output has the snapshot, so nothing else is printed there.
        return Ok(Answer::success(String::new()));
    }
    if args.compaction.is_none()
        && let Ok(number) = args.out.to_string_lossy().parse::<u64>()
    {
        context.warn(&format!(
            "note: {number} is the name of the output file. To compact the history up to that revision, add --compaction {number}"
        ));
    }
    if compacted.kind == Kind::Db || is_member(&compacted.state) {
        warn_against_replacing(context, &compacted);
    }

    let path = escape(&args.out.display().to_string());
    let Compacted {
        kind, bytes, digest, source_bytes, revision, compact_revision, removed, ..
    } = &compacted;
    let fields = || {
        [
            ("Path", path.clone()),
            ("Kind", kind.as_str().to_owned()),
            ("Size", bytes.to_string()),
            ("Size before", source_bytes.to_string()),
            ("Revision", revision.to_string()),
            ("Compact revision", compact_revision.to_string()),
            ("Records left out", removed.records.to_string()),
            ("SHA256", digest.map(|digest| digest.to_string()).unwrap_or_default()),
        ]
    };
    Ok(Answer::success(match context.global.format {
        Format::Simple => {
            let text = format!(
                "{} {path}: {} instead of {}, with {} removed{}\n",
                if args.dry_run { "would write" } else { "wrote" },
                output::size(*bytes),
                output::size(*source_bytes),
                counted(removed.records, "record", "records"),
                output::caveat(&compacted.state),
            );
            let planned = || output::render_planned_files(&compacted.planned) + DRY_RUN;
            if args.dry_run { text + &planned() } else { text }
        }
        Format::Table => Table::of_fields(fields()).render(),
        Format::Fields => output::fields(&fields()),
        Format::Json => output::json(&compacted)?,
    }))
}

/// Returns whether the state is that of a member, with or without its WAL, and not a backup.
fn is_member(state: &StateRead) -> bool {
    state.db_alone || state.report.is_some() && !state.is_continuous()
}

/// Warns that the copy must not replace a member's db. etcd would open it, even with the checksum of
/// a snapshot, but it may contain entries that the cluster has since overwritten, or a different
/// history.
fn warn_against_replacing(context: &Context, compacted: &Compacted) {
    let warning = "warning: do not replace a member's db with this copy, because the member could then diverge from its cluster. \
                   To shrink the db of a stopped member, run `etcdsnap defrag --data-dir DIR`";
    if compacted.committed.entries_uncommitted > 0 {
        // This copy has possibly uncommitted entries, so --quiet does not hide the warning.
        say(warning);
    } else {
        context.warn(warning);
    }
}
