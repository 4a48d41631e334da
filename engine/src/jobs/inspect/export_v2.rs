//! Exports the keys of the v2 API, which neither a db nor a snapshot contains.

use std::path::Path;

use serde::{Serialize, Serializer};

use crate::{
    base::{progress::Progress, time::Time},
    error::{Cause, Error, Hint},
    formats::wal::LogEnd,
    input::{member::Options, v2store::V2Key},
    jobs::{
        Answered, Input, Long, Sink, ask_about_few,
        reading::{json::base64, sink::sink_error},
    },
};

/// Facts about the v2 store besides its keys.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Head {
    /// The store's index, which counts its changes.
    pub index: u64,
    /// Number of users and roles of the v2 API, which are not exported.
    #[serde(skip)]
    pub auth: u64,
    /// How the WAL ends. Changes after damage are missing from the export.
    #[serde(skip)]
    pub end: Option<LogEnd>,
}

/// A key or directory of the v2 API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct V2Entry {
    /// The path. In JSON `path`, or `pathBase64` if it is not UTF-8.
    #[serde(flatten, serialize_with = "path_json")]
    pub path: Vec<u8>,
    /// Whether it is a directory.
    pub dir: bool,
    /// The value; `None` for a directory. In JSON `value`, or `valueBase64` if it is not UTF-8.
    #[serde(flatten, serialize_with = "value_json")]
    pub value: Option<Vec<u8>>,
    /// The store's index at the creation of this entry.
    pub created_index: u64,
    /// The store's index at the last change of this entry.
    pub modified_index: u64,
    /// The expiration time in RFC 3339; `None` if the entry never expires.
    pub expiration: Option<String>,
}

/// Serializes UTF-8 as text, and other bytes as base64.
#[derive(Serialize)]
#[serde(untagged)]
enum Bytes<'b> {
    Text(&'b str),
    #[serde(serialize_with = "base64")]
    Other(&'b [u8]),
}

fn path_json<S: Serializer>(path: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    text_or_base64_field(["path", "pathBase64"], path, serializer)
}

fn value_json<S: Serializer>(value: &Option<Vec<u8>>, serializer: S) -> Result<S::Ok, S::Error> {
    match value {
        Some(value) => text_or_base64_field(["value", "valueBase64"], value, serializer),
        None => serializer.serialize_none(),
    }
}

/// Serializes one field, with the first name for UTF-8 and the second for other bytes.
fn text_or_base64_field<S: Serializer>(
    [text_name, base64_name]: [&'static str; 2],
    bytes: &[u8],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let field = match std::str::from_utf8(bytes) {
        Ok(value) => (text_name, Bytes::Text(value)),
        Err(_) => (base64_name, Bytes::Other(bytes)),
    };
    serializer.collect_map([field])
}

/// Lists every key and directory in the v2 store of the member at `path`. Calls `begin` to create a
/// sink, and `render` to convert each entry for it.
///
/// # Errors
/// If the input cannot be read, is not a member with its WAL, or the sink fails.
pub fn export_v2<T, S: Sink<T>>(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
    render: impl Fn(V2Entry) -> T,
    begin: impl Fn(&Head) -> S,
) -> Result<Answered<Long<Head, S>>, Error> {
    let question = |input: &Input| export_entries(input, &render, &begin);
    ask_about_few(path, reading, progress, question, |_| false)
}

/// Passes each entry of the member's v2 store to a new sink.
fn export_entries<T, S: Sink<T>>(
    input: &Input,
    render: impl Fn(V2Entry) -> T,
    begin: impl Fn(&Head) -> S,
) -> Result<Long<Head, S>, Error> {
    let path = &input.located().path;
    let store = input.v2_store().ok_or_else(|| {
        let message = "v2 API keys are stored only in a member's .snap files and WAL";
        Error::new(Cause::Option(message.into())).at(path).hint(Hint::MemberWithLog)
    })?;
    let store = store.map_err(|error| Error::new(error).at(path))?;

    let end = input.wal().and_then(|wal| wal.end.clone());
    let head = Head { index: store.index(), auth: store.summary().auth, end };
    let mut sink = begin(&head);
    store.for_each(|key| sink.push(render(V2Entry::of(&key)))).map_err(sink_error)?;
    Ok(Long { head, sink })
}

impl V2Entry {
    fn of(key: &V2Key<'_>) -> Self {
        Self {
            path: key.path.to_vec(),
            dir: key.value.is_none(),
            value: key.value.map(<[u8]>::to_vec),
            created_index: key.created_index,
            modified_index: key.modified_index,
            expiration: key.expires.map(|nanos| Time::from_nanos(nanos).to_string()),
        }
    }
}
