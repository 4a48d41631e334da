//! Formats findings for people.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use etcdsnap_engine::finding::{self, Cause, Code, Finding, Place, Severity, counted};

use super::{LISTED, Message, escape, is_verbose};
use crate::hint;

/// Whether a finding was printed with its code. This is global because many functions print
/// findings.
static HAS_PRINTED_CODE: AtomicBool = AtomicBool::new(false);
/// The codes of findings that were printed without their code, because the output has another
/// program's format.
static OMITTED_CODES: Mutex<BTreeSet<Code>> = Mutex::new(BTreeSet::new());

/// Formats a finding's message for people: adds the flags that help, and the code for
/// `etcdsnap explain`.
pub fn with_hints_and_code(message: &str, code: Code) -> String {
    HAS_PRINTED_CODE.store(true, Ordering::Relaxed);
    let ways = match hint::remedies(code) {
        [] => String::new(),
        ways => format!(" ({})", ways.join(", ")),
    };
    format!("{}{ways} [{code}]", escape(message))
}

/// Remembers the codes of findings that were printed without their code, for [`explanation`].
pub fn record_omitted_codes(codes: impl Iterator<Item = Code>) {
    OMITTED_CODES.lock().unwrap_or_else(PoisonError::into_inner).extend(codes);
}

/// Returns a line that says how to look up the codes of the printed findings, or `None` if there
/// were none. If the codes were printed with their findings, only `--verbose` gets this line.
pub fn explanation() -> Option<String> {
    let omitted = OMITTED_CODES.lock().unwrap_or_else(PoisonError::into_inner);
    if !omitted.is_empty() {
        let codes: Vec<&str> = omitted.iter().map(|code| code.as_str()).collect();
        return Some(format!(
            "finding codes: {}; run `etcdsnap explain CODE` for details",
            codes.join(", ")
        ));
    }
    (HAS_PRINTED_CODE.load(Ordering::Relaxed) && is_verbose())
        .then(|| "To learn what a [code] means, run `etcdsnap explain CODE`.".to_owned())
}

/// Formats a finding as one line.
pub fn finding(finding: &Finding) -> String {
    finding_message(finding).line(None)
}

/// Describes a finding, with its severity as the label. Omits the place if the message already
/// contains it.
pub fn finding_message(finding: &Finding) -> Message {
    let message = plain_message(finding);
    let mut text = with_hints_and_code(&message, finding.code);
    if !has_place(&message, &finding.place) {
        text = format!("{}: {text}", escape(&finding.place.to_string()));
    }
    Message::new(finding.severity, text)
}

/// Rewords bbolt's message, and shortens lists. `--verbose` prints the whole lists, and also quotes
/// bbolt, because etcd's log may contain its message.
pub fn plain_message(finding: &Finding) -> String {
    if !is_verbose() {
        return finding.short_message();
    }
    match finding.plain_message().filter(|plain| *plain != finding.message) {
        Some(plain) => format!("{plain} (bbolt reports: {})", finding.message),
        None => finding.message.clone(),
    }
}

/// Whether `message` already names `place`, in our notation or in bbolt's.
fn has_place(message: &str, place: &Place) -> bool {
    // The number must end there: a message about page 11 does not contain page 1.
    let mentions = |wanted: String| {
        message.match_indices(&wanted).any(|(start, found)| {
            let rest = message.get(start.saturating_add(found.len())..).unwrap_or_default();
            !rest.starts_with(|next: char| next.is_ascii_digit())
        })
    };
    match place {
        Place::File => true,
        Place::Page(_) | Place::Offset(_) | Place::Record { .. } => mentions(place.to_string()),
        Place::Element { page, index } => {
            mentions(place.to_string())
                || mentions(format!("page({page})")) && mentions(format!("key[{index}]"))
        }
        Place::Revision { main, sub } => mentions(format!("{main}/{sub}")),
    }
}

/// Maximum number of causes of one kind to print. JSON has all of them.
const MAX_CAUSES_PER_KIND: usize = 10;

/// Formats sorted findings: one line for each cause, followed by the number of its consequences.
pub fn findings(findings: &[Finding]) -> Vec<String> {
    let causes = finding::causes(findings);
    let mut totals: BTreeMap<_, usize> = BTreeMap::new();
    for cause in &causes {
        *totals.entry((cause.finding.severity, cause.finding.code)).or_default() += 1;
    }

    let mut lines = Vec::new();
    let mut counts: BTreeMap<_, usize> = BTreeMap::new();
    for cause in &causes {
        let kind = (cause.finding.severity, cause.finding.code);
        let count = counts.entry(kind).or_default();
        *count += 1;
        if *count > MAX_CAUSES_PER_KIND {
            continue;
        }
        lines.push(finding(cause.finding));
        lines.extend(consequences_line(cause));
        let more = totals.get(&kind).map_or(0, |total| total.saturating_sub(MAX_CAUSES_PER_KIND));
        if *count == MAX_CAUSES_PER_KIND && more > 0 {
            lines.push(format!("  {more} more like this; use -w json to list all findings"));
        }
    }
    lines
}

/// Chooses the findings for an answer that must fit one screen: the first causes of each kind, but
/// few kinds of damage, because one fault often shows in many ways. Also returns a sentence about
/// the others. With `--verbose`, all findings are chosen.
pub fn main_findings(findings: &[Finding]) -> (Vec<&Finding>, Option<String>) {
    const MAX_DAMAGE_KINDS: usize = 2;

    if is_verbose() {
        return (findings.iter().collect(), None);
    }

    let mut chosen: Vec<&Finding> = Vec::new();
    let mut others: Vec<Code> = Vec::new();
    for Cause { finding, consequences, .. } in finding::causes(findings) {
        let is_alike = |it: &&&Finding| (it.severity, it.code) == (finding.severity, finding.code);
        // Warnings of one kind can say different things, such as what an alarm will cause.
        let max_alike = if finding.severity == Severity::Warning { LISTED } else { 1 };
        let is_repeated = chosen.iter().filter(is_alike).count() == max_alike;
        let damage_count = chosen.iter().filter(|it| it.severity == Severity::Damage).count();
        match finding.severity {
            Severity::Note => {}
            Severity::Damage if damage_count == MAX_DAMAGE_KINDS => others.push(finding.code),
            _ if is_repeated => others.push(finding.code),
            _ => chosen.push(finding),
        }
        let problems = consequences.iter().filter(|it| it.severity != Severity::Note);
        others.extend(problems.map(|it| it.code));
    }

    let count = counted(others.len() as u64, "more finding", "more findings");
    let codes =
        String::from_iter(BTreeSet::from_iter(&others).iter().map(|code| format!(" [{code}]")));
    (chosen, (!others.is_empty()).then(|| format!("--verbose lists {count}{codes}")))
}

/// Joins consecutive findings of one kind whose messages have the same words before a colon, so
/// that these words are printed once. With `--verbose`, each finding stays separate.
pub fn merged_findings<'f>(findings: impl IntoIterator<Item = &'f Finding>) -> Vec<Finding> {
    let mut merged: Vec<Finding> = Vec::new();
    for finding in findings {
        let is_same_kind = |last: &&mut Finding| {
            (last.severity, last.code) == (finding.severity, finding.code) && !is_verbose()
        };
        if let Some(last) = merged.last_mut().filter(is_same_kind)
            && let Some(rest) = after_common_prefix(&last.message, &finding.message)
        {
            last.message += &format!("; {rest}");
        } else {
            merged.push(finding.clone());
        }
    }
    merged
}

/// Returns what follows the first colon of `second`, if `first` has the same words before a colon.
fn after_common_prefix<'t>(first: &str, second: &'t str) -> Option<&'t str> {
    let (prefix, rest) = second.split_once(": ")?;
    first.strip_prefix(prefix)?.starts_with(": ").then_some(rest)
}

fn consequences_line(cause: &Cause<'_>) -> Option<String> {
    let follow = match cause.consequences.len() {
        0 => return None,
        1 => "1 further finding follows".to_owned(),
        many => format!("{many} further findings follow"),
    };
    Some(format!("  {follow} from this problem; use -w json to list all findings"))
}
