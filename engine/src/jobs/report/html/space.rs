//! Renders how the file's bytes are used, and how much compaction and defragmentation would free.

use maud::{Html, html};

use super::{
    scope::Scope,
    shares::shares,
    text::{count_of, percent, revision},
    tiles,
};
use crate::{base::text::size, jobs::report::DbFacts};

/// Renders the section on space.
pub fn space(scope: &Scope, db: &DbFacts<'_>) -> Html {
    let shares = shares(db);
    let total = shares.iter().fold(0_u64, |sum, share| sum.saturating_add(share.bytes));
    html! {
        section id=(scope.id("space")) {
            h2 { "Space" }
            p.lead {
                @match &db.usage {
                    Ok(_) => { "Every byte of the database is counted once. Live records are the newest records of existing keys. Compaction removes the history, and defragmentation removes the free pages." }
                    Err(why) => { (why) ". This section shows the part that can be read." }
                }
            }
            div.bar {
                @for share in &shares {
                    @if share.bytes > 0 {
                        i class={ "b-" (share.class) } style={ "flex:" (share.bytes) } title={ (share.name) ": " (size(share.bytes)) } {}
                    }
                }
            }
            ul.legend {
                @for share in &shares {
                    @if share.bytes > 0 {
                        li {
                            i class={ "b-" (share.class) } {} (share.name) " "
                            span {
                                (size(share.bytes)) ", " (percent(share.bytes, total))
                                @if let Some(records) = share.records { ", " (count_of(records, "record", "records")) }
                            }
                        }
                    }
                }
            }
            @if let Ok(usage) = &db.usage {
                @let prediction = &usage.prediction;
                ul.plain {
                    @if let Some(newest) = prediction.compaction {
                        li {
                            "Compacting to revision " (revision(newest)) " would remove "
                            (count_of(prediction.removed.records, "record", "records")) " (" (size(prediction.removed.bytes))
                            "). After defragmentation, the size of the file would be " b { (size(prediction.compacted.defragmented)) } "."
                        }
                    } @else { li { "The history is already compacted." } }
                    @let freed = prediction.bytes.saturating_sub(prediction.rewritten.defragmented);
                    li {
                        @if freed > 0 {
                            "Defragmentation alone would shrink the file to " b { (size(prediction.rewritten.defragmented)) } " and free " (size(freed)) "."
                        } @else { "Defragmentation alone would free no space." }
                    }
                }
            }
            (tiles::tiles(db, &shares))
        }
    }
}
