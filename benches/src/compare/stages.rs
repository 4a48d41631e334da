//! The stages of a command of this program, as `--progress json` reports them.

use serde::{Deserialize, Serialize};

use super::measured::{Measured, median};

/// Makes a command report its stages on standard error.
pub const FLAG: &str = "--progress=json";
/// The time of a command outside all stages, such as its start and its connection.
const OTHER: &str = "other";

/// A line of `--progress json`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    event: String,
    stage: String,
    done_bytes: u64,
    seconds: f64,
}

impl Event {
    /// Returns `None` if `line` is a message.
    pub fn parse(line: &str) -> Option<Self> {
        serde_json::from_str(line).ok()
    }

    /// Whether it has the time of a whole stage.
    pub fn is_end(&self) -> bool {
        self.event == "end"
    }
}

/// The medians of one stage.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Stage {
    /// Its name in `--progress json`, or `other` for the time outside all stages.
    pub name: String,
    /// Its time.
    pub seconds: f64,
    /// The bytes that it processed, divided by its time; `None` if either is zero.
    pub bytes_per_second: Option<f64>,
}

/// Returns the stages in the order in which they began. A stage that ran several times in a round counts once.
pub fn summarize(measured: &Measured) -> Vec<Stage> {
    let mut names = Vec::new();
    for event in measured.stages.iter().flatten() {
        if !names.contains(&&event.stage) {
            names.push(&event.stage);
        }
    }
    if names.is_empty() {
        return Vec::new();
    }

    let stage = |name: &String| {
        let median_sum = |figure: fn(&Event) -> f64| {
            let sum = |round: &Vec<Event>| {
                round.iter().filter(|event| event.stage == *name).map(figure).sum()
            };
            median(&Vec::from_iter(measured.stages.iter().map(sum))).unwrap_or_default()
        };
        let (seconds, bytes) = (median_sum(|it| it.seconds), median_sum(|it| it.done_bytes as f64));
        let bytes_per_second = (seconds > 0.0 && bytes > 0.0).then(|| bytes / seconds);
        Stage { name: name.clone(), seconds, bytes_per_second }
    };
    let outside = measured.stages.iter().zip(&measured.seconds).map(|(round, whole)| {
        (whole - round.iter().map(|event| event.seconds).sum::<f64>()).max(0.0)
    });
    let other = Stage {
        name: OTHER.to_owned(),
        seconds: median(&Vec::from_iter(outside)).unwrap_or_default(),
        bytes_per_second: None,
    };
    names.into_iter().map(stage).chain([other]).collect()
}

/// The stages follow each other, so the longest one limits the command.
pub fn limiting(stages: &[Stage]) -> Option<&Stage> {
    stages.iter().max_by(|a, b| a.seconds.total_cmp(&b.seconds))
}
