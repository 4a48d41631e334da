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
const MAX_NAMES: usize = 5;

/// Lists how the objects of each resource are stored.
pub fn run(context: &Context, args: &kube::Survey) -> Result<Answer> {
    let options = objects::survey_options(context, args)?;
    let answered =
        objects::with_notes_printed(context, encryption(&args.input.path, &options, &context.ui)?);
    let storage = &answered.answer.storage;
    let text = match objects::format(context, args.form) {
        Format::Simple => storage.iter().map(line).collect(),
        Format::Table => table(storage),
        Format::Fields => storage.iter().map(|group| fields(group) + "\n").collect(),
        Format::Json => output::json(&answered)?,
    };
    let exit = Exit::success_if(answered.answer.is_current());
    Ok(Answer::new(text, exit))
}

/// Describes the provider and the key with which a group of objects is encrypted.
fn provider_and_key(group: &StoredAlike) -> String {
    let storage = &group.storage;
    let key = storage.key.as_deref().map(escape).unwrap_or_default();
    match (storage.provider.as_str(), &storage.key_id) {
        ("identity", _) => "plain".to_owned(),
        ("kms", Some(id)) => format!("KMS plugin {key}, key id {}", escape(id)),
        ("kms", None) => format!("KMS plugin {key}"),
        (provider, _) => format!("{}, key {key}", escape(provider)),
    }
}

/// Describes how the objects deviate from the configuration. Returns an empty text if they do not,
/// or if this is unknown.
fn state(group: &StoredAlike) -> String {
    match (group.storage.state, &group.storage.reason) {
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

fn line(group: &StoredAlike) -> String {
    let mut line =
        format!("{}: {}, {}", escape(&group.resource), group.objects, provider_and_key(group));
    let state = state(group);
    if !state.is_empty() {
        line += &format!("; {state}");
    }
    if !group.names.is_empty() {
        line += &format!(" ({})", objects::short_list(&group.names, MAX_NAMES));
    }
    line + "\n"
}

fn fields(group: &StoredAlike) -> String {
    output::fields(&[
        ("resource", escape(&group.resource)),
        ("objects", group.objects.to_string()),
        ("stored", provider_and_key(group)),
        ("state", state(group)),
    ])
}

fn table(storage: &[StoredAlike]) -> String {
    let mut table = Table::new(&["RESOURCE", "OBJECTS", "STORED", "STATE"])
        .left_aligned()
        .with_essential_columns(&["STATE"]);
    for group in storage {
        let objects = group.objects.to_string();
        table.row(vec![escape(&group.resource), objects, provider_and_key(group), state(group)]);
    }
    table.render()
}
