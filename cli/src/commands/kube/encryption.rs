//! `kube encryption`: how objects are stored.

use anyhow::Result;
use etcdsnap_engine::{
    jobs::kube_encryption::{StoredAlike, encryption},
    kube::encryption::State,
};

use super::{Context, objects};
use crate::{
    args::{Format, kube},
    exit::{Answer, Exit},
    output::{self, Table, escape},
};

/// Maximum number of object names in text output. JSON has all of them.
const SHOWN: usize = 5;

/// Lists how the objects of each resource are stored.
pub fn run(context: &Context, args: &kube::Survey) -> Result<Answer> {
    let options = objects::surveyed(context, args)?;
    let answered = objects::told(context, encryption(&args.input.path, &options, &context.ui)?);
    let storage = &answered.answer.storage;
    let text = match objects::format(context, args.form) {
        Format::Simple => storage.iter().map(line).collect(),
        Format::Table => table(storage),
        Format::Fields => storage.iter().map(|alike| fields(alike) + "\n").collect(),
        Format::Json => output::json(&answered)?,
    };
    let exit = if answered.answer.is_current() { Exit::Success } else { Exit::Damage };
    Ok(Answer::new(text, exit))
}

/// Describes the provider and the key.
fn stored(alike: &StoredAlike) -> String {
    let storage = &alike.storage;
    let key = storage.key.as_deref().map(escape).unwrap_or_default();
    match (storage.provider.as_str(), &storage.key_id) {
        ("identity", _) => "plain".to_owned(),
        ("kms", Some(id)) => format!("KMS plugin {key}, key id {}", escape(id)),
        ("kms", None) => format!("KMS plugin {key}"),
        (provider, _) => format!("{}, key {key}", escape(provider)),
    }
}

/// Describes how the objects deviate from the configuration. Returns an empty text if they do not, or if this is
/// unknown.
fn state(alike: &StoredAlike) -> String {
    match (alike.storage.state, &alike.storage.reason) {
        (Some(State::Outdated), _) => "these objects are not stored with the key or provider that the API server now uses for writes".to_owned(),
        (Some(State::Closed), Some(reason)) => {
            format!("the API server cannot read them: {}", escape(reason))
        }
        (Some(State::Closed), None) => {
            "the API server cannot read these objects because they are unencrypted and the configuration has no identity provider"
                .to_owned()
        }
        _ => String::new(),
    }
}

fn line(alike: &StoredAlike) -> String {
    let mut line = format!("{}: {}, {}", escape(&alike.resource), alike.objects, stored(alike));
    let state = state(alike);
    if !state.is_empty() {
        line += &format!("; {state}");
    }
    if !alike.names.is_empty() {
        line += &format!(" ({})", objects::some(&alike.names, SHOWN));
    }
    line + "\n"
}

fn fields(alike: &StoredAlike) -> String {
    output::fields(&[
        ("resource", escape(&alike.resource)),
        ("objects", alike.objects.to_string()),
        ("stored", stored(alike)),
        ("state", state(alike)),
    ])
}

fn table(storage: &[StoredAlike]) -> String {
    let mut table = Table::new(&["RESOURCE", "OBJECTS", "STORED", "STATE"])
        .left_aligned()
        .with_essential_columns(&["STATE"]);
    for alike in storage {
        let objects = alike.objects.to_string();
        table.row(vec![escape(&alike.resource), objects, stored(alike), state(alike)]);
    }
    table.render()
}
