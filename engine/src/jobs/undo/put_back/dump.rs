//! Takes keys from the JSON that `etcdctl get` or etcdsnap's own `get` has printed.

use std::path::Path;

use serde::{Deserialize, de::IgnoredAny};

use super::{
    Options, Taken,
    dump_fields::{InputFindings, Integer, Puts},
};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::{edited, progress::Progress, text::visible},
    error::{Cause, Error, Hint},
    formats::pb::kvpb::PutRequest,
    input::archive::{self, Unpacking},
    jobs::{Answered, Topic, reading::input::archive_error_at},
};

/// The JSON of a range response. Both programs omit the fields that are zero or empty.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Dump {
    header: Option<Header>,
    kvs: Option<Puts>,
    more: bool,
    count: Integer,
    entries_uncommitted: u64,
    input_findings: InputFindings,
}

#[derive(Deserialize)]
struct Header {
    #[serde(default)]
    revision: Integer,
}

/// Returns whether the file at `path` is JSON text, which may be compressed or encrypted.
pub fn is_dump(path: &Path, unpacking: &Unpacking, progress: &dyn Progress) -> bool {
    archive::is_file(path)
        && unpacking.unpacked_head(path, progress).is_some_and(|head| archive::is_json(&head))
}

/// Reads and checks the whole dump, and returns the selected keys.
pub(super) fn take_from_dump(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Taken>, Error> {
    let refusal = |why: String| {
        Error::new(Cause::Option(why.into())).at(path).with_message_prefix("nothing was written")
    };
    if options.revision != 0 || options.reading.moment.is_some() || options.reading.requires_wal() {
        return Err(refusal("a JSON dump has only one revision and no WAL, so no other point in time can be selected".to_owned()));
    }

    let bytes =
        options.reading.unpacking.read_json(path, progress).map_err(archive_error_at(path))?;
    let dump = Dump::parse(&bytes).map_err(refusal)?;
    drop(bytes);
    let revision = dump.header.as_ref().and_then(|header| header.revision.0);
    let findings = dump.findings();
    let mut puts = dump.into_puts().map_err(refusal)?;

    let has_no_value = !puts.is_empty() && puts.iter().all(|put| put.value.is_empty());
    if has_no_value && !options.allow_empty_values {
        return Err(refusal("no key in the dump has a value".to_owned()).hint(Hint::EmptyValues));
    }

    let has_rounded_leases = has_rounded_leases(&puts);
    puts.retain(|put| options.which.has(&put.key));
    let taken = Taken { revision, puts, has_rounded_leases, ..Taken::default() };

    let mut answered = Answered::with_only_input_path(path, taken);
    answered.state.add_findings(Topic::Data, findings);
    answered.state.require_acceptable(&options.reading)?;
    Ok(answered)
}

impl Dump {
    /// Parses a dump. The error is a message that says what is wrong, and how to get a usable dump.
    fn parse(bytes: &[u8]) -> Result<Self, String> {
        const EXPECTED: &str = "Pass the unchanged output of `etcdctl get -w json`";

        let text = edited::decoded(bytes)
            .ok_or_else(|| format!("the dump is neither UTF-8 nor UTF-16. {EXPECTED}"))?;
        // These forms cannot show that keys are missing, so the user has to vouch for them.
        if text.trim_start().starts_with('[') {
            return Err(format!(
                "this JSON is a bare list, but a dump is an object with the list `kvs`. {EXPECTED}. If `jq .kvs` made the list, wrap it with `jq '{{kvs: .}}'`"
            ));
        }
        match serde_json::from_str::<Self>(&text) {
            Err(_) if has_several_documents(&text) => Err(
                "the file has several JSON documents, as in JSON Lines, but a dump is a single one. If each is a whole dump, pass them one at a time. If each is an item of `kvs`, combine them with `jq -s '{kvs: .}'`".to_owned(),
            ),
            Ok(dump) if dump.kvs.is_some() || dump.header.is_some() => Ok(dump),
            Ok(_) => Err(format!("this JSON has no list `kvs`. {EXPECTED}")),
            Err(error) if error.is_eof() => {
                Err("the dump is truncated. Copy it again, or make a new one".to_owned())
            }
            // The parser's own message can quote a value.
            Err(error) => Err(format!(
                "the dump is malformed at line {}, column {}. {EXPECTED}",
                error.line(),
                error.column()
            )),
        }
    }

    /// Returns one put for each key, in key order.
    fn into_puts(self) -> Result<Vec<PutRequest>, String> {
        let Puts { mut puts, fault } = self.kvs.unwrap_or_default();
        if let Some(fault) = fault {
            return Err(format!("item {} of `kvs` is malformed: {fault}", puts.len() + 1));
        }

        puts.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        puts.dedup();
        match puts.array_windows().find(|[one, other]| one.key == other.key) {
            Some([put, _]) => Err(format!(
                "the dump has two versions of the key {}. Remove one of them",
                visible(&put.key)
            )),
            None => Ok(puts),
        }
    }

    /// Returns findings about what the dump lacks, and repeats those about the input from which it
    /// was made.
    fn findings(&self) -> Vec<Finding> {
        let mut findings = self.input_findings.0.clone();

        let dumped = self.kvs.as_ref().map_or(0, |kvs| kvs.puts.len()) as i64;
        let selected = self.count.0.filter(|count| *count > dumped);
        if self.more || selected.is_some() {
            let cause = if self.more { "was cut by a limit" } else { "is incomplete" };
            let all = selected.map(|count| format!("{count} ")).unwrap_or_default();
            let message =
                format!("the dump {cause}: it contains only {dumped} of the {all}selected keys");
            findings.push(Finding::damage(Code::PartialDump, Place::File, message));
        }

        if self.entries_uncommitted > 0 {
            let entries = counted(
                self.entries_uncommitted,
                "possibly uncommitted WAL entry",
                "possibly uncommitted WAL entries",
            );
            findings.push(Finding::note(
                Code::Uncommitted,
                Place::File,
                format!("the dump includes {entries}"),
            ));
        }
        findings
    }
}

fn has_several_documents(text: &str) -> bool {
    let documents = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    documents.take(2).flatten().count() == 2
}

/// Returns whether a lease ID is in the range where a 64-bit float cannot hold every integer.
pub(super) fn is_too_large_for_float(lease: i64) -> bool {
    lease.unsigned_abs() >= 1 << f64::MANTISSA_DIGITS
}

/// Returns whether every large lease ID is the way a 64-bit float is printed. jq 1.6 prints all
/// numbers like that, but only about one in 1,000 of etcd's IDs survives it unchanged.
fn has_rounded_leases(puts: &[PutRequest]) -> bool {
    let mut large = puts.iter().map(|put| put.lease).filter(|id| is_too_large_for_float(*id));
    large.all(|id| (id as f64).to_string() == id.to_string())
}
