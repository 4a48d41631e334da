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

/// Whether a finding was printed with its code. This is global because many functions print findings.
static WITH_CODE: AtomicBool = AtomicBool::new(false);
/// Codes of findings that were printed without them, because the output has another program's format.
static UNNAMED: Mutex<BTreeSet<Code>> = Mutex::new(BTreeSet::new());

/// Formats a finding's message for people: adds the flags that help, and the code for `etcdsnap explain`.
pub fn with_hints_and_code(message: &str, code: Code) -> String {
    WITH_CODE.store(true, Ordering::Relaxed);
    let ways = match hint::ways(code) {
        [] => String::new(),
        ways => format!(" ({})", ways.join(", ")),
    };
    format!("{}{ways} [{code}]", escape(message))
}

/// Remembers the codes of findings that were printed without them.
pub fn unnamed(codes: impl Iterator<Item = Code>) {
    UNNAMED.lock().unwrap_or_else(PoisonError::into_inner).extend(codes);
}

/// Returns how to look up the codes that were printed, or `None` if there were none.
pub fn explanation() -> Option<String> {
    let unnamed = UNNAMED.lock().unwrap_or_else(PoisonError::into_inner);
    if !unnamed.is_empty() {
        let codes: Vec<&str> = unnamed.iter().map(|code| code.as_str()).collect();
        return Some(format!(
            "finding codes: {}; run `etcdsnap explain CODE` for details",
            codes.join(", ")
        ));
    }
    (WITH_CODE.load(Ordering::Relaxed) && is_verbose())
        .then(|| "To learn what a [code] means, run `etcdsnap explain CODE`.".to_owned())
}

/// Formats a finding as one line.
pub fn finding(finding: &Finding) -> String {
    finding_message(finding).line(None)
}

/// Describes a finding, with its severity as the label. Omits the place if the message already contains it.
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

fn has_place(message: &str, place: &Place) -> bool {
    // The number must end there: a message about page 11 does not contain page 1.
    let has = |wanted: String| {
        message.match_indices(&wanted).any(|(at, found)| {
            let rest = message.get(at.saturating_add(found.len())..).unwrap_or_default();
            !rest.starts_with(|next: char| next.is_ascii_digit())
        })
    };
    match place {
        Place::File => true,
        Place::Page(_) | Place::Offset(_) | Place::Record { .. } => has(place.to_string()),
        Place::Element { page, index } => {
            has(place.to_string()) || has(format!("page({page})")) && has(format!("key[{index}]"))
        }
        Place::Revision { main, sub } => has(format!("{main}/{sub}")),
    }
}

/// Maximum number of causes of one kind to print. JSON has all of them.
const SHOWN: usize = 10;

/// Formats sorted findings: one line for each cause, followed by the number of its consequences.
pub fn findings(findings: &[Finding]) -> Vec<String> {
    let causes = finding::causes(findings);
    let mut alike: BTreeMap<_, usize> = BTreeMap::new();
    for cause in &causes {
        *alike.entry((cause.finding.severity, cause.finding.code)).or_default() += 1;
    }
    let mut lines = Vec::new();
    let mut shown: BTreeMap<_, usize> = BTreeMap::new();
    for cause in &causes {
        let kind = (cause.finding.severity, cause.finding.code);
        let before = shown.entry(kind).or_default();
        *before += 1;
        if *before > SHOWN {
            continue;
        }
        lines.push(finding(cause.finding));
        lines.extend(consequences(cause));
        let more = alike.get(&kind).map_or(0, |all| all.saturating_sub(SHOWN));
        if *before == SHOWN && more > 0 {
            lines.push(format!("  {more} more like this; use -w json to list all findings"));
        }
    }
    lines
}

/// Chooses the findings for an answer that must fit one screen: the first causes of each kind, but
/// few kinds of damage, because one fault often shows in many ways. Also returns a sentence about
/// the others. With `--verbose`, all findings are chosen.
pub fn main_findings(findings: &[Finding]) -> (Vec<&Finding>, Option<String>) {
    const KINDS_OF_DAMAGE: usize = 2;

    if is_verbose() {
        return (findings.iter().collect(), None);
    }

    let mut chosen: Vec<&Finding> = Vec::new();
    let mut others: Vec<Code> = Vec::new();
    for Cause { finding, consequences, .. } in finding::causes(findings) {
        let is_alike = |it: &&&Finding| (it.severity, it.code) == (finding.severity, finding.code);
        // Warnings of one kind can say different things, such as what an alarm will cause.
        let most_alike = if finding.severity == Severity::Warning { LISTED } else { 1 };
        let is_repeated = chosen.iter().filter(is_alike).count() == most_alike;
        let damage_count = chosen.iter().filter(|it| it.severity == Severity::Damage).count();
        match finding.severity {
            Severity::Note => {}
            Severity::Damage if damage_count == KINDS_OF_DAMAGE => others.push(finding.code),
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
            && let Some(rest) = after_common_lead(&last.message, &finding.message)
        {
            last.message += &format!("; {rest}");
        } else {
            merged.push(finding.clone());
        }
    }
    merged
}

fn after_common_lead<'t>(first: &str, second: &'t str) -> Option<&'t str> {
    let (lead, rest) = second.split_once(": ")?;
    first.strip_prefix(lead)?.starts_with(": ").then_some(rest)
}

fn consequences(cause: &Cause<'_>) -> Option<String> {
    let follow = match cause.consequences.len() {
        0 => return None,
        1 => "1 further finding follows".to_owned(),
        many => format!("{many} further findings follow"),
    };
    Some(format!("  {follow} from this problem; use -w json to list all findings"))
}
