//! Renders the part of one input: first the key figures, then a section for each topic.

use std::time::SystemTime;

use maud::{Html, html};

#[cfg(feature = "kube")]
use super::kube;
use super::{
    checks, findings, head, history, keys, map::Picture, marks, member, pages, saved, scope::Scope,
    space, text::path, verdict::Judgement,
};
use crate::{
    base::finding::Severity,
    jobs::{
        Input,
        report::{Facts, Part},
    },
};

/// The page's part of one input.
#[derive(Clone, Debug)]
pub struct Section {
    judgement: Judgement,
    /// Everything except the name and the verdict.
    pub(super) content: Html,
}

impl Section {
    /// Renders the part of `input`. `now` is the time of the page's creation.
    pub(super) fn new(scope: &Scope, input: &Input, facts: &Facts<'_>, now: SystemTime) -> Self {
        let parts = topic_sections(scope, input, facts, now);
        let content = html! {
            @if let Some(rebuilt) = input.rebuilt() { (head::rebuilt(&rebuilt)) }
            @if let Some(db) = &facts.db {
                (head::precautions(input, db))
                (head::key_figures(db))
            }
            nav {
                @for (id, name, _) in &parts {
                    a href={ "#" (scope.id(id)) } { (name) }
                }
            }
            @for (_, _, part) in &parts { (part) }
        };
        Self { judgement: Judgement::new(input, facts), content }
    }
}

/// Returns the verdict on one of the inputs.
pub fn judgement(part: &Part<Section>) -> Judgement {
    match &part.read {
        Ok(read) => read.shown.judgement.clone(),
        Err(why) => Judgement::unreadable(why),
    }
}

/// Renders the name of one of the inputs, and the verdict on it.
pub fn heading(part: &Part<Section>) -> Html {
    html! {
        h1 { (path(&part.path)) }
        (judgement(part).render())
    }
}

/// Renders the sections, and returns them with their anchors and names. Leaves out empty sections.
fn topic_sections(
    scope: &Scope,
    input: &Input,
    facts: &Facts<'_>,
    now: SystemTime,
) -> Vec<(&'static str, &'static str, Html)> {
    let picture =
        facts.file_pages.as_ref().map(|file| Picture::new(&file.map, file.meta.high_water_mark.0));
    let marks = picture.as_ref().map(|picture| marks::marks(facts, picture)).unwrap_or_default();
    // Findings come first, unless all of them are notes.
    let has_problems = facts.findings.iter().any(|(finding, _)| finding.severity != Severity::Note);
    let findings_if = |belongs_here: bool| {
        if belongs_here && !facts.findings.is_empty() {
            findings::findings(
                scope,
                facts,
                picture.as_ref().map(|picture| (picture, marks.as_slice())),
            )
        } else {
            html! {}
        }
    };

    let mut parts = vec![("findings", "Findings", findings_if(has_problems))];
    if let Some(saved) = &facts.saved {
        parts.push(("saved", "Salvage", saved::section(scope, saved.as_ref())));
    }
    #[cfg(feature = "kube")]
    if let Some(kube_facts) = &facts.kube {
        parts.extend([
            ("objects", "Objects", kube::objects(scope, kube_facts)),
            ("deleted", "Deleted", kube::deleted(scope, &kube_facts.history)),
            ("certificates", "Certificates", kube::certificates(scope, kube_facts, now)),
            ("writers", "Writers", kube::writers(scope, &kube_facts.history)),
        ]);
    }
    if let Some(db) = &facts.db {
        let map = match (&facts.file_pages, &picture) {
            (Some(file), Some(picture)) => pages::section(scope, file, picture, &marks),
            _ => html! {},
        };
        // The layout of an intact file rarely matters to the reader.
        let folded = |title: &str, part: Html| match unless_empty(part) {
            Some(part) if !has_problems => html! { details.folded { summary { (title) } (part) } },
            part => part.unwrap_or_default(),
        };
        parts.extend([
            ("space", "Space", space::space(scope, db)),
            ("map", "Page map", folded("Page map", map)),
            ("history", "History", history::history(scope, db, &facts.clock)),
            ("keys", "Keys", keys::keys(scope, db)),
            ("member", "Members", member::member(scope, input, db)),
            ("buckets", "Buckets", folded("Buckets", keys::buckets(scope, db))),
        ]);
    }
    parts.extend([
        ("findings", "Findings", findings_if(!has_problems)),
        ("checks", "Checks", checks::section(scope, input, facts)),
        ("evidence", "Evidence", findings::evidence(scope, input, facts, now)),
    ]);

    let parts = parts.into_iter();
    parts.filter_map(|(anchor, name, part)| Some((anchor, name, unless_empty(part)?))).collect()
}

fn unless_empty(part: Html) -> Option<Html> {
    let text = part.into_string();
    (!text.is_empty()).then(|| Html::from_already_escaped(text))
}
