//! The answer, as a few lines or as JSON.

use std::path::Path;

use etcdsnap_engine::{
    finding::{Code, Severity, counted},
    ids::ClusterId,
    jobs::doctor as files,
};
use serde::Serialize;

use super::{Advice, Seen};
use crate::{
    live::Silence,
    node::{Journal, Serving, reason},
    output::{self, Tone, for_terminal, wrapped},
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Json<'j> {
    #[serde(flatten)]
    advice: &'j Advice,
    name: &'j str,
    data_dir: &'j Path,
    wal_dir: &'j Path,
    client_url: Option<&'j String>,
    has_data: bool,
    has_leader: bool,
    cluster_id: Option<ClusterId>,
    revision: Option<i64>,
    voters: Option<usize>,
    unidentified_callers: &'j [String],
    last_exchange: Option<&'j Journal>,
    files: Option<&'j files::Answer>,
}

impl Seen<'_> {
    pub(super) fn text(&self, advice: &Advice) -> String {
        const MOST_WARNINGS: usize = 2;
        let tone = if advice.command.is_none() { Tone::Good } else { Tone::Bad };
        let mut text = wrapped(
            &format!("{}: ", output::coloured(&advice.state.to_uppercase(), tone)),
            &short(&advice.cause),
        );
        text += &format!("next: {}\n", advice.command.as_deref().unwrap_or("nothing"));
        let etcd = match &self.own {
            Ok(own) => format!(
                "cluster {}, revision {}, {} leader",
                own.cluster,
                own.revision,
                if own.has_leader { "with a" } else { "no" }
            ),
            Err(Silence::Closed) => "does not listen".to_owned(),
            Err(_) => "listens, but gives no answer".to_owned(),
        };
        let files = self.files.as_ref().map_or_else(String::clone, |files| {
            let own = files.members.first();
            let keys = own
                .and_then(|it| it.keys)
                .map(|keys| format!(", {}", counted(keys, "key", "keys")));
            let verdict = match own.map_or(files.verdict, |it| it.verdict) {
                "salvage-only" => "damaged, and incomplete without a backup or another member",
                other => other,
            };
            verdict.to_owned() + &keys.unwrap_or_default()
        });
        let others = match self.asked.len() {
            0 => "none known".to_owned(),
            asked => format!("{} of {asked} answer with a leader", self.led.len()),
        };
        let mut facts = vec![
            ("node: ", self.host.describe()),
            ("etcd: ", etcd),
            ("files: ", files),
            ("others: ", others),
        ];
        if !self.own.as_ref().is_ok_and(|own| own.has_leader) && !self.host.is_held() {
            facts.push((
                "etcd's output: ",
                self.log
                    .as_ref()
                    .map_or_else(|error| format!("unknown: {error:#}"), |log| reason(log)),
            ));
        }
        if let Some(url) = self.unidentified.first() {
            facts.push(("warning: ", format!("another etcd calls this node, and hides its members. If it is this node's cluster, add --endpoints {url}")));
        }
        let warnings = self
            .findings()
            .filter(|it| it.severity == Severity::Warning && it.code != Code::Running);
        facts.extend(
            warnings
                .filter(|it| advice.command.is_none() || it.code == Code::StrayData)
                .take(MOST_WARNINGS - usize::from(!self.unidentified.is_empty()))
                .map(|it| ("warning: ", it.message.clone())),
        );
        text + &String::from_iter(facts.iter().map(|(lead, fact)| wrapped(lead, &short(fact))))
    }

    pub(super) fn json<'j>(&'j self, advice: &'j Advice) -> serde_json::Value {
        let (node, own) = (&self.host.node, self.own.as_ref().ok());
        serde_json::json!(Json {
            advice,
            name: &node.name,
            data_dir: &node.data_dir,
            wal_dir: &node.log_dir(),
            client_url: self.host.advertised_url(),
            has_data: self.data.has_db || self.data.has_log,
            has_leader: own.is_some_and(|own| own.has_leader),
            cluster_id: own.map(|own| own.cluster).or(self.data.cluster),
            revision: self.revision(),
            voters: own.and_then(Serving::voters).map(|all| all.len()).or(self
                .data
                .others
                .as_ref()
                .map(|it| it.len() + 1)),
            unidentified_callers: &self.unidentified,
            last_exchange: self.journal.as_ref(),
            files: self.files.as_ref().ok(),
        })
    }
}

/// The beginning of a text, for a line of at most 200 characters. `--verbose` and the JSON have all of it.
pub(super) fn short(text: &str) -> String {
    const LONGEST: usize = 180;
    let text = for_terminal(text.as_bytes());
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}
