//! Writes a copy of a database without its values, keys and names, to share with others.
//! Structure, sizes and revisions stay the same.

use std::{ops::Range, path::Path};

use serde::{Serialize, Serializer};

use crate::{
    base::finding::Finding,
    base::progress::Progress,
    base::source::Access,
    base::staging::{Filesystem, Space, Target},
    error::Error,
    forensics::redact::{self, Keys, redact_file, redact_nothing},
    input::archive::Unpacking,
    input::datadir::Kind,
    input::member::{self, Committed},
    jobs::{
        Input, Output, Planned,
        writing::{OutputKind, file_target, publish, sources, write_file_or_object},
    },
    keyspace::snapshot::Digest,
};

/// How the copy is made. For a member, only the db is copied, never the WAL.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Whether to map files into memory or to read them.
    pub access: Access,
    /// Keys for encrypted files, and object stores.
    pub unpacking: Unpacking,
    /// Whether to keep or replace keys, and the names of users and roles. The default replaces them.
    pub keys: Keys,
    /// Whether to verify the input without writing anything.
    pub dry_run: bool,
}

/// The copy that was written, or would be written, and how it compares with the original.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Redacted {
    /// The output file.
    #[serde(flatten)]
    pub output: Output,
    /// What the copy is: a snapshot if the input is one, otherwise a db.
    pub kind: Kind,
    /// Length in bytes, which equals the original's.
    pub bytes: u64,
    /// SHA-256 of the copied database; `None` unless the copy is a snapshot and the original's
    /// digest was right.
    #[serde(rename = "sha256", skip_serializing_if = "Option::is_none")]
    pub digest: Option<Digest>,
    /// What happened to keys and names: `kept` or `replaced`.
    pub keys: &'static str,
    /// Number of pages that could not be parsed. The copy has at most their headers.
    pub blanked_pages: u64,
    /// The first thousand ranges of such pages. In JSON, each is a pair: the first page, and the
    /// page after the last.
    #[serde(serialize_with = "ranges_as_pairs")]
    pub blanked: Vec<Range<u64>>,
    /// Whether both files have the same findings; `None` for a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub same_findings: Option<bool>,
    /// Findings of the original, except those about its digest.
    pub findings: Vec<Finding>,
    /// Findings that only the original has.
    pub lost: Vec<Finding>,
    /// Findings that only the copy has.
    pub gained: Vec<Finding>,
    /// How much of the copy is known to be committed.
    #[serde(flatten)]
    pub committed: Committed,
    /// The output file's size, and the space that it needs.
    #[serde(flatten)]
    pub planned: Planned,
    /// Whether the original is damaged.
    #[serde(skip)]
    pub damaged: bool,
    /// Whether the original is a member's db. Its WAL, which contains values, is not copied.
    #[serde(skip)]
    pub has_log: bool,
}

/// Writes a redacted copy of the database at `path` to the file `out`, verifies it, and compares
/// the findings of both. The file appears only when it is complete.
///
/// # Errors
/// If the input is not a bbolt file or changes meanwhile, or if `out` cannot be written as a file.
pub fn redact(
    path: &Path,
    out: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Redacted, Error> {
    let reading = member::Options {
        no_wal: true,
        unpacking: options.unpacking.clone(),
        ..member::Options::new(options.access)
    };
    let write = |out: &Path| {
        let target =
            file_target(&sources(path, &reading), out, OutputKind::RedactedCopy, progress)?;
        Input::open_and_run_once(path, &reading, progress, |input| {
            redact_input(input, out, &target, options, progress)
        })
    };
    write_file_or_object((path, out), &options.unpacking, progress, write, |redacted| {
        (&mut redacted.output, Some(&mut redacted.planned))
    })
}

/// Writes and publishes the redacted copy of an opened `input`. A dry run only verifies the input,
/// and checks that the copy would fit.
fn redact_input(
    input: &Input,
    out: &Path,
    target: &Target,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Redacted, Error> {
    let filesystem = Filesystem::of(target.require_file()?);
    let explain = |error| match error {
        redact::Error::Bolt(error) => input.add_context_to_bolt_error(error),
        error => error.into(),
    };

    let image = input.image();
    let copy = if options.dry_run {
        let copy = redact_nothing(&image, progress).map_err(explain)?;
        input.check()?;
        copy
    } else {
        let staged = redact_file(&image, &options.keys, out, options.access, progress);
        let (copy, stage) = staged.map_err(explain)?.into_parts();
        input.check()?;
        publish(stage, OutputKind::RedactedCopy, progress)?;
        copy
    };

    let files = vec![(out.to_path_buf(), copy.bytes)];
    let planned = Planned::new(files, Space::of([(&filesystem, copy.bytes)]));
    if options.dry_run {
        planned.check()?;
    }

    let has_same_findings = copy.lost.is_empty() && copy.gained.is_empty();
    Ok(Redacted {
        output: Output::new(target, options.dry_run),
        kind: if input.is_snapshot() { Kind::Snapshot } else { Kind::Db },
        bytes: copy.bytes,
        digest: copy.digest,
        keys: match options.keys {
            Keys::Keep => "kept",
            Keys::Replace(_) => "replaced",
        },
        blanked_pages: copy.blanked_pages,
        blanked: copy.blanked,
        same_findings: (!options.dry_run).then_some(has_same_findings),
        findings: copy.findings,
        lost: copy.lost,
        gained: copy.gained,
        committed: input.committed(),
        planned,
        damaged: copy.damaged,
        has_log: input.located().member.is_some(),
    })
}

fn ranges_as_pairs<S: Serializer>(ranges: &[Range<u64>], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(ranges.iter().map(|range| [range.start, range.end]))
}
