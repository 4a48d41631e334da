//! Remembers that `--apply` has refused its inputs, so that `doctor` does not advise the same
//! command again. The planner cannot foresee such a refusal, because it does not read the inputs.

use std::path::Path;

use etcdsnap_engine::internal::{edited, node::Voter};
use serde::{Deserialize, Serialize};

use super::{Host, Observation, files, observation::Alternative, plan::RESCUED_SNAPSHOT};
use crate::request::Request;

const FILE: &str = "/run/etcdsnap-refusal.json";
/// A refusal expires, because the user may have fixed the cause in a way that no observation shows.
const REMEMBERED_SECONDS: i64 = 600;

/// The refusal of the last `--apply`, as it is stored in `/run`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LastRefusal {
    /// The command, its inputs, and the flags that select the data.
    #[serde(rename = "words")]
    pub command_words: Vec<String>,
    pub message: String,
    /// A command that makes progress and needs no decision.
    #[serde(rename = "next")]
    pub suggested_command: Option<String>,
    /// The commands among which only the user can choose.
    #[serde(default)]
    pub choices: Vec<Alternative>,
    /// The other voters of this node's cluster, which only the refused input has revealed.
    #[serde(default)]
    pub other_voters: Vec<Voter>,
    /// When the command was refused, in Unix seconds.
    pub time: i64,
    /// A summary of the node's data and the inputs. The refusal holds only while it stays the same.
    pub situation: String,
}

impl LastRefusal {
    /// Records this as the refusal of the request of `host`, unless that is a dry run.
    pub fn store(self, host: &Host<'_>, observation: &Observation) {
        if host.request.is_dry_run {
            return;
        }

        let command_words = host.request.command_line.identity();
        let situation = describe_situation(observation, &command_words);
        let refusal = Self { command_words, time: observation.now, situation, ..self };

        // A failed write is ignored, because `doctor` then only repeats its advice.
        let text = serde_json::json!(refusal).to_string();
        let _unstored = files::write(FILE.as_ref(), text.as_bytes(), 0o600);
    }

    /// Returns the stored refusal if the situation is unchanged. One that offers choices does not
    /// expire.
    pub(super) fn load(observation: &Observation) -> Option<Self> {
        let last: Self = serde_json::from_slice(&edited::read_bytes(FILE).ok()?).ok()?;
        let may_hold = observation.now - last.time < REMEMBERED_SECONDS || !last.choices.is_empty();
        (may_hold && last.situation == describe_situation(observation, &last.command_words))
            .then_some(last)
    }

    /// Returns whether `advised` is the refused command. Its placeholder BACKUP stands for any
    /// path.
    pub fn is_of(&self, advised: &Request) -> bool {
        let matches = |(advised, typed): (&String, &String)| match advised.as_str() {
            "BACKUP" => !typed.starts_with("--"),
            RESCUED_SNAPSHOT => Path::new(typed).ends_with(RESCUED_SNAPSHOT),
            _ => advised == typed,
        };
        let advised = advised.identity();
        advised.len() == self.command_words.len()
            && advised.iter().zip(&self.command_words).all(matches)
    }
}

/// Describes the node's data, and the input files among `words`.
fn describe_situation(observation: &Observation, words: &[String]) -> String {
    let paths = words.iter().map(Path::new).filter(|path| path.is_absolute());
    let input_times =
        Vec::from_iter(paths.filter_map(|path| path.metadata().ok()?.modified().ok()));
    let old_dirs = Vec::from_iter(observation.relevant_old_dirs().map(|dir| &dir.path));

    // The revision of a serving member grows all the time.
    let revision =
        observation.data.revision.filter(|_| observation.local_etcd.status_if_serving().is_none());
    let data_dir = observation.settings.data_dir.display();
    let cluster = observation.data.cluster;

    // The user may have deleted the keys whose loss was the reason for the refusal.
    let has_writes_since_bootstrap = observation.bootstrap_with_client_writes().is_some();

    format!(
        "{data_dir} {cluster:?} {revision:?} {has_writes_since_bootstrap} {old_dirs:?} {input_times:?}"
    )
}
