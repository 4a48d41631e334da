//! `redact`: writes a copy without values, to share with others.

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    jobs::redact::{Options, Redacted, redact},
    redact::{KeyMap, Keys},
};

use super::{Context, written::DRY_RUN};
use crate::{
    args::{self, Format},
    exit::{Answer, Exit},
    input,
    output::{self, Table, escape},
};

/// The maximum number of findings of each kind, and of page ranges, to print. JSON has all of them.
const MAX_LISTED: usize = 5;

/// Writes the redacted copy, and says whether it has the same findings as the original.
pub fn run(context: &Context, args: &args::Redact) -> Result<Answer> {
    let mut options = Options::default();
    (options.access, options.unpacking) = (input::access(context)?, context.unpacking.clone());
    options.keys = key_treatment(args);
    options.dry_run = args.dry_run;

    let redacted = redact(&args.path, &args.out, &options, &context.ui)?;
    say_caveats(context, &redacted);
    context.warn_if_file_replaced(&redacted.output);
    let exit = Exit::success_if(!redacted.damaged);
    let text = match context.global.format {
        Format::Simple => simple(&redacted),
        Format::Table => Table::of_fields(fields(&redacted)).render(),
        Format::Fields => output::fields(&fields(&redacted)),
        Format::Json => output::json(&redacted)?,
    };
    Ok(Answer::new(text, exit))
}

/// Decides whether key names are kept, or replaced using the user's seed or a random one.
fn key_treatment(args: &args::Redact) -> Keys {
    match &args.seed {
        _ if args.keep_keys => Keys::Keep,
        Some(seed) => Keys::Replace(KeyMap::new(seed.as_bytes())),
        None => Keys::default(),
    }
}

/// Prints what users should know before they share the copy.
fn say_caveats(context: &Context, redacted: &Redacted) {
    if redacted.has_log {
        context.warn("note: the copy does not include the WAL. Do not share the WAL, because it contains unredacted values");
    }
    if redacted.blanked_pages > 0 {
        let ranges =
            redacted.blanked.iter().take(MAX_LISTED).map(|range| match range.end - range.start {
                1 => range.start.to_string(),
                _ => format!("{} to {}", range.start, range.end - 1),
            });
        let more = if redacted.blanked.len() > MAX_LISTED { ", …" } else { "" };
        context.warn(&format!(
            "note: blanked {} that could not be parsed: {}{more}",
            counted(redacted.blanked_pages, "page", "pages"),
            ranges.collect::<Vec<_>>().join(", ")
        ));
    }

    let differences = [
        (&redacted.lost, "does not reproduce a problem found in the original"),
        (&redacted.gained, "has an additional finding"),
    ];
    for (findings, difference) in differences {
        for finding in findings.iter().take(MAX_LISTED) {
            context.warn(&format!("warning: the copy {difference}: {}", output::finding(finding)));
        }
        if let Some(more @ 1..) = findings.len().checked_sub(MAX_LISTED) {
            context.warn(&format!("warning: the copy {difference}: and {more} more"));
        }
    }
}

fn simple(redacted: &Redacted) -> String {
    if redacted.output.dry_run {
        return output::render_planned_files(&redacted.planned) + DRY_RUN;
    }
    let comparison = match (redacted.findings.len(), redacted.same_findings) {
        (0, Some(true)) if redacted.damaged => {
            "The copy has a wrong SHA-256 checksum, like the original".to_owned()
        }
        (0, Some(true)) => "The copy is intact, like the original".to_owned(),
        (count, Some(true)) => {
            let count = counted(count as u64, "finding", "findings");
            format!("The copy has the same {count} as the original")
        }
        _ => "The copy and the original have different findings".to_owned(),
    };
    format!(
        "wrote {} ({}); the values were redacted and the names of keys, users and roles were {}\n{comparison}.\n",
        escape(&redacted.output.path.display().to_string()),
        output::size(redacted.bytes),
        redacted.keys
    )
}

fn fields(redacted: &Redacted) -> [(&'static str, String); 8] {
    let same = redacted.same_findings.map(|same| same.to_string());
    [
        ("Path", escape(&redacted.output.path.display().to_string())),
        ("Kind", redacted.kind.as_str().to_owned()),
        ("Size", redacted.bytes.to_string()),
        ("Keys", redacted.keys.to_owned()),
        ("Findings", redacted.findings.len().to_string()),
        ("Same findings", same.unwrap_or_else(|| "-".to_owned())),
        ("Pages blanked", redacted.blanked_pages.to_string()),
        ("SHA256", redacted.digest.map(|digest| digest.to_string()).unwrap_or_default()),
    ]
}
