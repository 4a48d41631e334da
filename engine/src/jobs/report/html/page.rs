//! Renders the whole page with its content security policy.

use std::{
    path::{Path, PathBuf},
    time::SystemTime,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use maud::{DOCTYPE, Html, html};
use sha2::{Digest as _, Sha256};

use super::{
    events, head,
    scope::Scope,
    section::{Section, heading},
    several, text,
};
use crate::{
    base::progress::Progress,
    error::Error,
    input::member::Options,
    jobs::what_happened::Event,
    jobs::{
        Words,
        report::{Report, report},
    },
};

const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");

/// Reads every input like [`report`], and renders its part of the [`page`]. The page shows `now` as
/// the time of its creation.
///
/// # Errors
/// If [`report`] fails.
pub fn read(
    paths: &[PathBuf],
    reading: &Options,
    encryption_config: Option<&Path>,
    now: SystemTime,
    progress: &dyn Progress,
    words: &dyn Words,
) -> Result<Report<Section>, Error> {
    report(paths, reading, encryption_config, progress, words, |index, input, facts| {
        let scope = match paths {
            [_] => Scope::only(),
            _ => Scope::of(index.saturating_add(1)),
        };
        Section::new(&scope, input, facts, now)
    })
}

/// Returns the HTML page about all inputs of `report`. It is a single file that loads nothing and
/// sends nothing. `details` writes the command line that shows the [details](Event::details) of an
/// event.
pub fn page(report: &Report<Section>, details: &dyn Fn(&Event) -> Option<String>) -> String {
    let Report { answer, parts, events } = report;
    let events = match events {
        Ok(answer) => events::section(answer, &Vec::from_iter(answer.events.iter().map(details))),
        Err(why) => {
            html! { p.lead { "The history cannot be read: " (text::untrusted(why.as_bytes())) } }
        }
    };
    match parts.as_slice() {
        [only] => {
            let title = text::untrusted_plain(only.path.display().to_string().as_bytes());
            let content = only.read.as_ref().map(|read| &read.shown.content).ok();
            let body = html! {
                (heading(only))
                @if super::verdict::lacks_majority(answer) {
                    p { b { "Cluster status: " (text::untrusted_plain(answer.summary.as_bytes())) "." } }
                }
                (events)
                (head::next_steps(answer))
                @if let Some(content) = content { (content) }
            };
            document(&title, &body)
        }
        parts => document(&several::title(answer, parts), &several::body(answer, parts, &events)),
    }
}

/// Returns the document around `body`. `title` must be safe to show.
fn document(title: &str, body: &Html) -> String {
    let script_hash = STANDARD.encode(Sha256::digest(SCRIPT.as_bytes()));
    // Forbids the page to load or send anything, and to run any script except the one below.
    let policy = format!(
        "default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-{script_hash}'; base-uri 'none'; form-action 'none'"
    );
    let markup = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta http-equiv="Content-Security-Policy" content=(policy);
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="referrer" content="no-referrer";
                meta name="robots" content="noindex";
                title { "etcd report: " (title) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body {
                main {
                    div.brand { "etcdsnap report" }
                    (body)
                }
                footer {
                    "Created by etcdsnap " (env!("CARGO_PKG_VERSION"))
                    ". This page is self-contained and makes no network requests."
                }
                script { (Html::from_already_escaped_const(SCRIPT)) }
            }
        }
    };
    markup.into_string() + "\n"
}
