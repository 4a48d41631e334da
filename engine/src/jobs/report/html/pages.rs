//! Renders the section with the page map.

use maud::{Html, html};

use super::{
    map::{self, Picture},
    marks::Mark,
    scope::Scope,
    text::{count_of, grouped, percent, untrusted_plain},
};
use crate::{base::finding::Severity, jobs::report::FilePages};

/// Maximum width of a square on the screen.
const MAX_SQUARE_PIXELS: u64 = 20;
/// Distance from the corner of a cell to the centre of its square, whose side is 0.88 units.
const SQUARE_CENTRE: f64 = 0.44;

/// Renders the section with the page map.
pub fn section(scope: &Scope, file: &FilePages, picture: &Picture, marks: &[Mark<'_>]) -> Html {
    let names = serde_json::to_string(&map::kind_names()).unwrap_or_default();
    let page_size = super::text::page_size(file.meta.page_size.into());
    let max_width = picture.columns.saturating_mul(MAX_SQUARE_PIXELS);
    let style = if picture.has_strips { String::new() } else { format!("max-width:{max_width}px") };
    html! {
        section id=(scope.id("map")) {
            h2 { "Page map" }
            p.lead {
                @if picture.has_strips {
                    "The map shows all pages in file order, as " (picture.columns) " strips of " (count_of(picture.pages_per_cell, "page", "pages"))
                    " of " (page_size) ". In each strip, the colours show the proportion of each page type. Damage is enlarged so that it is visible."
                } @else { "Every square is a page of " (page_size) ", in file order." }
                @if !marks.is_empty() { " Findings are marked with frames. Click a frame for details." }
            }
            div.map style=(style) {
                svg.cells.strips[picture.has_strips] viewBox={ "0 0 " (picture.columns) " " (picture.height) }
                    preserveAspectRatio=(if picture.has_strips { "none" } else { "xMidYMid meet" })
                    role="img" aria-label="page map" data-shares=(if picture.has_strips { "yes" } else { "no" })
                    data-cols=(picture.columns) data-per=(picture.pages_per_cell) data-pages=(picture.pages)
                    data-names=(names) data-cells=(picture.cells) {
                    @for (kind, path, _) in &picture.layers {
                        path class={ "c-" (kind.class) } d=(path) { title { (kind.name) } }
                    }
                    @for mark in marks { (finding_frame(scope, mark, picture)) }
                }
            }
            @if picture.has_strips { div.axis { span { "page 0" } span { "page " (grouped(picture.pages.saturating_sub(1))) } } }
            div.read { "Point at a " @if picture.has_strips { "strip" } @else { "square" } " to see what it contains." }
            ul.legend {
                @for (kind, _, pages) in &picture.layers {
                    li { i class={ "b-" (kind.class) } {} (kind.name) " " span { (count_of(*pages, "page", "pages")) ", " (percent(*pages, picture.pages)) } }
                }
            }
        }
    }
}

/// Renders a frame around the cell of a finding, which links to the finding.
fn finding_frame(scope: &Scope, mark: &Mark<'_>, picture: &Picture) -> Html {
    let (x, y) = mark.cell;
    let class = match mark.finding.severity {
        Severity::Damage => "mark damage",
        Severity::Warning => "mark warning",
        Severity::Note => "mark note",
    };
    // If there are many squares, a frame as small as one of them would be too small to click.
    let frame_side = (picture.columns as f64 / 40.0).clamp(1.4, 3.0);
    let (x, y, width, height) = if picture.has_strips {
        (x as f64, 0.0, 1.0, picture.height as f64)
    } else {
        (
            x as f64 + SQUARE_CENTRE - frame_side / 2.0,
            y as f64 + SQUARE_CENTRE - frame_side / 2.0,
            frame_side,
            frame_side,
        )
    };
    html! {
        a href={ "#" (scope.id("finding-")) (mark.number) } id={ (scope.id("map-")) (mark.number) } {
            title { (untrusted_plain(mark.finding.message_for_people().as_bytes())) }
            rect class=(class) x=(format!("{x:.2}")) y=(format!("{y:.2}")) width=(format!("{width:.2}")) height=(format!("{height:.2}"))
                rx=[(!picture.has_strips).then_some("0.4")] pointer-events="all" {}
        }
    }
}
