//! Renders the verdict at the top of a page, with the reason for it.

use maud::{Html, html};

use super::text::{MAX_PATH_BYTES, count_of, truncated, untrusted_plain};
use crate::{
    base::finding::{Code, Severity},
    jobs::{Input, report::Facts},
    keyspace::snapshot::Trailer,
    recovery::diagnose::{
        StartOutcome, Verdict,
        cluster::{Answer, MemberRole},
    },
};

/// How serious a verdict is, which decides its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerdictLevel {
    Good,
    Warning,
    Bad,
}

impl VerdictLevel {
    pub fn css_class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warning => "warn",
            Self::Bad => "bad",
        }
    }
}

/// A verdict in the words of the page.
#[derive(Clone, Debug)]
pub struct Judgement {
    pub level: VerdictLevel,
    /// The verdict in a few words.
    pub word: String,
    /// The meaning of the verdict.
    pub sentence: String,
}

impl Judgement {
    /// Returns the verdict on an input that was read.
    pub fn new(input: &Input, facts: &Facts<'_>) -> Self {
        match facts.verdict {
            Some(verdict) => judge_member(verdict, facts),
            None => judge_file(input, facts),
        }
    }

    /// Returns the verdict on an input that could not be read.
    pub fn unreadable(why: &str) -> Self {
        Self {
            level: VerdictLevel::Bad,
            word: "Not read".to_owned(),
            sentence: untrusted_plain(why.as_bytes()),
        }
    }

    /// Returns the verdict on several inputs together. Its sentence names the input to recover
    /// from, but first advises starting the intact members if they form a quorum.
    pub fn together(answer: &Answer) -> Self {
        let level = match answer.verdict {
            Verdict::Healthy if answer.sound => VerdictLevel::Good,
            Verdict::Healthy | Verdict::Recoverable | Verdict::Empty => VerdictLevel::Warning,
            _ => VerdictLevel::Bad,
        };

        let mut sentence = match (&answer.recover_from, &answer.reason) {
            (Some(path), Some(reason)) => format!("Recover from {path}: {reason}."),
            (Some(path), None) => format!("Recover from {path}."),
            (None, _) => "None of these inputs is a suitable recovery source.".to_owned(),
        };
        if let Some(quorum) = answer.quorum.as_ref().filter(|quorum| quorum.majority)
            && answer.recover_from.is_some()
        {
            let voters = count_of(quorum.voters as u64, "voting member", "voting members");
            let (intact, verb) = (quorum.intact, if quorum.intact == 1 { "is" } else { "are" });
            let advice = match quorum.damaged {
                0 => {
                    format!(
                        "{intact} of {voters} {verb} intact, which is enough for quorum. Start the intact members."
                    )
                }
                _ => format!("{}. Follow the steps below.", capitalized(&answer.summary)),
            };
            sentence = match is_healthy(answer) {
                true => advice,
                false => {
                    format!(
                        "{advice} Use the following fallback only if that is not possible. {sentence}"
                    )
                }
            };
        }

        let lacks_majority = lacks_majority(answer);
        if lacks_majority
            || answer.recovery.as_ref().is_none_or(|recovery| !recovery.is_complete_and_intact())
        {
            sentence = format!("{}. {sentence}", capitalized(&answer.summary));
        }
        let level = if lacks_majority && level == VerdictLevel::Good {
            VerdictLevel::Warning
        } else {
            level
        };

        let damage = answer.findings.iter().find(|finding| finding.severity == Severity::Damage);
        if let Some(damage) = damage {
            sentence += &format!(" But {}.", damage.message_for_people());
        }
        let sentence = truncated(sentence.as_bytes(), MAX_PATH_BYTES);
        Self { level, word: verdict_words(answer.verdict.as_str()), sentence }
    }

    /// Renders the verdict.
    pub fn render(&self) -> Html {
        html! {
            div class={ "verdict " (self.level.css_class()) } {
                span.dot {}
                div {
                    b { (self.word) }
                    p { (self.sentence) }
                }
            }
        }
    }
}

/// Returns the number of findings with the worst severity as text, and quotes the first of them.
fn worst_findings(facts: &Facts<'_>) -> String {
    for (severity, singular, plural) in [
        (Severity::Damage, "damage finding", "damage findings"),
        (Severity::Warning, "warning", "warnings"),
    ] {
        let findings = || {
            let of_severity = move |finding: &_| severity == *finding;
            facts.findings.iter().filter(move |found| of_severity(&found.0.severity))
        };
        let fallback = findings().next();
        // A wrong digest only shows that something is wrong. Other findings show what it is.
        if let Some((first, _)) = findings().find(|found| found.0.code != Code::Digest).or(fallback)
        {
            let count = count_of(facts.count(severity), singular, plural);
            let lead = if facts.count(severity) == 1 { ":" } else { ". The first:" };
            return format!(
                "{count}{lead} {}",
                untrusted_plain(first.message_for_people().as_bytes())
            );
        }
    }
    String::new()
}

/// Puts the verdict on a member's files into words, and quotes the worst finding.
fn judge_member(verdict: Verdict, facts: &Facts<'_>) -> Judgement {
    let (level, meaning) = match verdict {
        Verdict::Healthy => match facts.start.as_ref().map(|start| start.outcome) {
            Some(StartOutcome::Starts) => {
                (VerdictLevel::Good, "etcd can start from these files without data loss.")
            }
            None => (VerdictLevel::Good, "No damage was found."),
            Some(_) => (
                VerdictLevel::Warning,
                "No damage was found, but it is unknown whether etcd can start without data loss.",
            ),
        },
        Verdict::Recoverable => (
            VerdictLevel::Warning,
            "All data is present, but extra steps are required before or after you start etcd with these files.",
        ),
        Verdict::RecoverableWithLoss => (
            VerdictLevel::Bad,
            "A snapshot can be created, but it may be missing writes that this member acknowledged.",
        ),
        Verdict::SalvageOnly => {
            (VerdictLevel::Bad, "The db is damaged: only parts of it can be read.")
        }
        Verdict::Empty => (VerdictLevel::Warning, "No data was ever stored in this member."),
    };
    let word = verdict_words(verdict.as_str());
    let sentence = format!("{meaning} {}", worst_findings(facts)).trim().to_owned();
    Judgement { level, word, sentence }
}

/// Converts an identifier such as `salvage-only` to words.
fn verdict_words(identifier: &str) -> String {
    capitalized(&identifier.replace('-', " "))
}

/// Returns whether each input is a healthy member or an intact snapshot, and they agree.
pub(super) fn is_healthy(answer: &Answer) -> bool {
    answer.sound
        && answer.members.iter().all(|member| {
            member.verdict == Some(Verdict::Healthy) || member.role == MemberRole::Snapshot
        })
}

/// Returns whether a cluster of several voters has no intact majority among the inputs.
pub(super) fn lacks_majority(answer: &Answer) -> bool {
    answer.quorum.as_ref().is_some_and(|quorum| !quorum.majority && quorum.voters > 1)
}

/// Returns `sentence` with its first letter in upper case, if that letter is ASCII.
pub(super) fn capitalized(sentence: &str) -> String {
    let mut text = sentence.to_owned();
    text.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
    text
}

/// Judges a snapshot or db file by the severity of its findings.
fn judge_file(input: &Input, facts: &Facts<'_>) -> Judgement {
    let (level, word) = if facts.count(Severity::Damage) > 0 {
        (VerdictLevel::Bad, "Damaged")
    } else if facts.count(Severity::Warning) > 0 {
        (VerdictLevel::Warning, "OK, with warnings")
    } else {
        (VerdictLevel::Good, "OK")
    };
    let sentence = match input.image().trailer() {
        _ if level != VerdictLevel::Good => worst_findings(facts),
        Trailer::Present(_) => "The SHA-256 checksum matches, so no byte has changed since the snapshot was taken. The pages, records, history and member list are valid.".to_owned(),
        _ => "The pages, records, history and member list are valid. A db file has no SHA-256 checksum, so a changed value cannot be detected.".to_owned(),
    };
    Judgement { level, word: word.to_owned(), sentence }
}
