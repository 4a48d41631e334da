//! Renders the section on what happened: the events in order, each with its place in time.

use std::time::Duration;

use maud::{Html, html};

use super::text::{count_of, path};
use crate::{
    base::{text::visible, time::Time},
    jobs::what_happened::{Answer, Event},
};

/// Maximum number of events to list, the most important ones.
const MAX_EVENTS: usize = 40;
/// The least width of a bar, as a share of the axis.
const MIN_BAR: f64 = 0.006;

/// Renders the events. `commands` has the command line for each of them.
pub fn section(answer: &Answer, commands: &[Option<String>]) -> Html {
    let all = answer.events.iter().zip(commands);
    let (mut unusual, routine): (Vec<_>, Vec<_>) = all.partition(|(event, _)| event.stands_out);
    let count = unusual.len();
    let mut weights = Vec::from_iter(unusual.iter().map(|(event, _)| event.weight));
    weights.sort_unstable_by(|a, b| b.cmp(a));
    unusual.retain(|(event, _)| weights.get(MAX_EVENTS).is_none_or(|next| event.weight >= *next));
    unusual.truncate(MAX_EVENTS);

    // Bars that all fill the axis would show nothing.
    let axis = Axis::of(answer).filter(|axis| {
        unusual.iter().any(|(event, _)| axis.extent(event).is_some_and(|(_, width)| width < 0.9))
    });
    let has_several = answer.inputs.len() > 1;
    let list = |events: &[(&Event, &Option<String>)]| {
        html! { ol.events { @for (event, command) in events { (item(event, command.as_deref(), axis)) } } }
    };
    html! {
        section #events {
            h2 { "What happened" }
            p.lead {
                @if count == 0 { "Nothing stands out" } @else { (count_of(count as u64, "event stands", "events stand")) " out" }
                @for (number, input) in answer.inputs.iter().enumerate() {
                    @if number > 0 { ", and" }
                    " in " bdi { (input) } @if has_several { " of " (path(&input.path)) }
                }
                ". "
                @if count > unusual.len() { "These are the " (unusual.len()) " most important ones. " }
                @if axis.is_some() && count > 0 { "Each bar shows the period within which its event happened." }
            }
            @if count > 0 {
                @if let Some(Axis { start, end }) = axis {
                    div.axis { span { (format!("{start:.0}")) } span { (format!("{:.0}", end.plus(Duration::from_nanos(999_999_999)))) } }
                }
                (list(&unusual))
            }
            @if !routine.is_empty() {
                details {
                    summary { (count_of(routine.len() as u64, "routine event", "routine events")) }
                    (list(routine.get(..MAX_EVENTS).unwrap_or(&routine)))
                }
            }
        }
    }
}

fn item(event: &Event, command: Option<&str>, axis: Option<Axis>) -> Html {
    let circumstances = event.circumstances();
    html! {
        li {
            @if let Some((left, width)) = axis.and_then(|axis| axis.extent(event)) {
                div.when { i style=(format!("margin-left:{:.2}%;width:{:.2}%", 100.0 * left, 100.0 * width)) {} }
            }
            p { @if let Some(place) = event.place() { b { (place) ": " } } bdi { (event) } }
            @if !circumstances.is_empty() { p.soft { bdi { (circumstances) } } }
            @if let Some(command) = command { code.key { (visible(command.as_bytes())) } }
        }
    }
}

/// A linear axis of time. It spans all times that the files show.
#[derive(Clone, Copy)]
struct Axis {
    start: Time,
    end: Time,
}

impl Axis {
    fn of(answer: &Answer) -> Option<Self> {
        let times = answer.inputs.iter().flat_map(|it| [it.first_written, it.last_written]);
        let times = times.chain(answer.events.iter().map(|event| event.span.time));
        let times = times.flat_map(|it| [it.not_before, it.not_after]).flatten().map(|it| it.time);
        let (start, end) = (times.clone().min()?, times.max()?);
        (start < end).then_some(Self { start, end })
    }

    /// Returns the start and the width of the bar of `event` as shares of the axis, or `None` unless
    /// its time has both bounds.
    fn extent(self, event: &Event) -> Option<(f64, f64)> {
        let share =
            |time: Time| time.since(self.start).div_duration_f64(self.end.since(self.start));
        let (from, to) = event.span.time.not_before.zip(event.span.time.not_after)?;
        let width = (share(to.time) - share(from.time)).clamp(MIN_BAR, 1.0);
        Some((share(from.time).min(1.0 - width), width))
    }
}
