//! Defines the answer of a report, which has a summary of each input, and its JSON form.

use std::path::PathBuf;

use serde::{Serialize, Serializer};

use super::facts::Facts;
use crate::{
    base::finding::Severity,
    input::member::Options,
    input::member::{Committed, Rebuilt},
    jobs::{Input, StateRead, reading::json, what_happened},
    recovery::diagnose::{Verdict, cluster::Answer},
};

/// The answer about all inputs, with the result of rendering each of them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report<T> {
    /// The diagnosis of all inputs together.
    pub answer: Answer,
    /// The inputs, in the order of their paths.
    pub parts: Vec<Part<T>>,
    /// What happened in the history of the inputs, or a sentence about why that cannot be read.
    pub events: Result<what_happened::Answer, String>,
}

/// One of the inputs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Part<T> {
    /// The path that was given.
    pub path: PathBuf,
    /// The summary, or a sentence about why the input could not be read.
    pub read: Result<Summary<T>, String>,
}

/// Summary of an input that was read.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Summary<T> {
    /// The value that the caller's `show` returned for the input.
    pub shown: T,
    /// The verdict on a member's files, or `sound` or `damaged` if there is none.
    pub verdict: &'static str,
    /// Whether the input is usable as it is and nothing is damaged.
    pub sound: bool,
    /// Number of findings.
    pub findings: usize,
    /// Number of findings that are damage.
    pub damage: u64,
    /// SHA-256 of the db file or snapshot, in hex.
    pub sha256: String,
    /// How much of the state is known to be committed.
    pub committed: Committed,
    /// The state that was read.
    pub state: StateRead,
}

impl<T> Report<T> {
    /// Returns whether every input was read, nothing is damaged, and the members do not differ.
    pub fn is_sound(&self) -> bool {
        self.answer.sound && self.parts.iter().all(Part::is_sound)
    }
}

impl<T> Part<T> {
    /// Returns whether the input was read, is usable as it is, and nothing is damaged.
    pub fn is_sound(&self) -> bool {
        self.read.as_ref().is_ok_and(|read| read.sound)
    }
}

impl<T> Summary<T> {
    pub(super) fn new(input: &Input, reading: &Options, facts: &Facts<'_>, shown: T) -> Self {
        let damage = facts.count(Severity::Damage);
        let state = StateRead::of(input, reading);
        let file_verdict = if damage > 0 { "damaged" } else { "sound" };
        Self {
            shown,
            verdict: facts.verdict.map_or(file_verdict, Verdict::as_str),
            sound: facts.is_sound() && state.integrity().is_intact(),
            findings: facts.findings.len(),
            damage,
            sha256: facts.files.first().map(|file| file.sha256.to_string()).unwrap_or_default(),
            committed: input.committed(),
            state,
        }
    }
}

/// JSON for a single input.
#[derive(Serialize)]
struct SingleInputJson<'a> {
    sound: bool,
    findings: usize,
    sha256: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    rebuilt: Option<&'a Rebuilt>,
    #[serde(flatten)]
    committed: Committed,
}

/// JSON for several inputs.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SeveralInputsJson<'a> {
    sound: bool,
    verdict: &'a str,
    recover_from: Option<&'a str>,
    /// How much of the state of the member to recover from is known to be committed.
    #[serde(flatten)]
    committed: Committed,
    members: Vec<MemberJson<'a>>,
}

#[derive(Serialize)]
struct MemberJson<'a> {
    #[serde(serialize_with = "json::path")]
    path: &'a std::path::Path,
    verdict: &'a str,
    sound: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    findings: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sha256: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rebuilt: Option<&'a Rebuilt>,
    #[serde(flatten)]
    committed: Option<Committed>,
    /// Why the input could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

impl<'a, T> From<&'a Part<T>> for MemberJson<'a> {
    fn from(part: &'a Part<T>) -> Self {
        let summary = part.read.as_ref().ok();
        Self {
            path: &part.path,
            verdict: summary.map_or("unreadable", |summary| summary.verdict),
            sound: part.is_sound(),
            findings: summary.map(|summary| summary.findings),
            sha256: summary.map(|summary| summary.sha256.as_str()),
            rebuilt: summary.and_then(|summary| summary.state.rebuilt.as_ref()),
            committed: summary.map(|summary| summary.committed),
            error: part.read.as_ref().err().map(String::as_str),
        }
    }
}

impl<T> Serialize for Report<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let [Part { read: Ok(summary), .. }] = self.parts.as_slice() {
            let Summary { findings, sha256, committed, state, .. } = summary;
            let (sound, rebuilt) = (self.is_sound(), state.rebuilt.as_ref());
            return SingleInputJson {
                sound,
                findings: *findings,
                sha256,
                rebuilt,
                committed: *committed,
            }
            .serialize(serializer);
        }

        let Answer { entries_uncommitted, revision_committed, .. } = self.answer;
        SeveralInputsJson {
            sound: self.is_sound(),
            verdict: self.answer.verdict.as_str(),
            recover_from: self.answer.recover_from.as_deref(),
            committed: Committed { entries_uncommitted, revision_committed },
            members: self.parts.iter().map(MemberJson::from).collect(),
        }
        .serialize(serializer)
    }
}
