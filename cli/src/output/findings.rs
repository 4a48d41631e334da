//! Formats findings for people.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use etcdsnap_engine::finding::{self, Cause, Code, Finding, Place};

use super::{Message, escape, is_verbose};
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

/// Rewords bbolt's message. `--verbose` also quotes it, because etcd's log may contain it.
pub fn plain_message(finding: &Finding) -> String {
    match finding.plain_message().filter(|plain| *plain != finding.message) {
        Some(plain) if is_verbose() => format!("{plain} (bbolt reports: {})", finding.message),
        Some(plain) => plain,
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

fn consequences(cause: &Cause<'_>) -> Option<String> {
    let follow = match cause.consequences.len() {
        0 => return None,
        1 => "1 further finding follows".to_owned(),
        many => format!("{many} further findings follow"),
    };
    Some(format!("  {follow} from this problem; use -w json to list all findings"))
}
