//! Goes through the fields of a value, and through each layer of packing.

use std::{fmt::Write as _, mem, ops::Range};

use base64::Engine as _;
use memchr::memmem;
use serde_json::{Map, Value};

use super::{
    Hit, Pattern, Searched,
    encoded::{self, BASE64},
    hit::excerpt,
    packed::{Packing, TOO_LARGE, certificate_names, gunzip},
    pasted,
};
use crate::{
    base::{text::visible, time::Time},
    kubernetes::kube::{
        self, Encrypted, Object, ObjectKey, Stored,
        changes::{is_hidden, push_field},
        encryption::Configuration,
    },
};

/// The maximum number of nested layers. A certificate in a kubeconfig in a Secret of a Helm release
/// has seven.
const MAX_LAYERS: usize = 10;
/// The maximum size to which all layers of one value may unpack.
const MAX_UNPACKED_BYTES: usize = 32 << 20;
/// The same limit for each byte of the value. One layer of gzip stays below it.
const MAX_EXPANSION: usize = 1100;
/// The maximum number of objects and items in all JSON within one value. Each can take hundreds of
/// bytes of memory.
const MAX_ITEMS: usize = 200_000;
/// The same limit for each byte of the value.
const ITEMS_PER_BYTE: usize = 6;
/// The maximum number of matches in one value.
const MAX_HITS: usize = 1000;
/// The path of a hit is cut to this length.
const MAX_PATH_BYTES: usize = 400;
/// In base64 of this length, a match of fewer bytes than [`MIN_MATCH_IN_RUN`] is taken for chance.
const LONG_RUN: usize = 128;
const MIN_MATCH_IN_RUN: usize = 8;
/// The kind of an object that cannot be decoded is looked for in this many bytes at its start.
const HEAD_BYTES: usize = 40;

/// What a search may see and show.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
    /// The API server's keys for encrypted values.
    pub configuration: Option<&'a Configuration>,
    pub shows_secrets: bool,
}

/// Searches a key and its value. `object` is what the key names.
pub(crate) fn search(
    pattern: &Pattern,
    access: Access<'_>,
    (key, value): (&[u8], &[u8]),
    object: Option<ObjectKey<'_>>,
) -> Searched {
    let mut walk = Walk::new(pattern, access, value);
    walk.in_step("key", |walk| walk.search_lines(key, &[]));
    walk.scope.is_secret =
        object.map_or_else(|| memmem::find(key, b"/secrets/").is_some(), |it| it.is_secret());
    let resource = object.map(|it| (it.group, it.resource)).unwrap_or_default();
    match (Encrypted::parse(value), access.configuration) {
        (None, _) => walk.search_stored(value),
        (Some(encrypted), None) => walk.note_encrypted(kube::Error::from(encrypted)),
        (Some(encrypted), Some(keys)) => match keys.decrypt(resource, key, &encrypted) {
            Ok(plain) => walk.search_stored(&plain),
            Err(refused) => walk.note_encrypted(refused),
        },
    }
    walk.searched
}

/// Searches bytes that belong to no known record. They may be those of a Secret.
pub(crate) fn search_remains(pattern: &Pattern, access: Access<'_>, bytes: &[u8]) -> Searched {
    let mut walk = Walk::new(pattern, access, bytes);
    walk.scope.is_secret = true;
    walk.search_text(bytes);
    if memmem::find(bytes, b"k8s:enc:").is_some() {
        walk.note_encrypted("encrypted data that is no longer part of a complete record");
    }
    walk.searched
}

/// What holds for a field and everything in it.
#[derive(Clone, Copy, Default)]
struct Scope {
    /// The number of layers around it.
    layers: usize,
    /// Whether its text is only shown on request.
    is_secret: bool,
    /// Whether it lies in an object of the kind Secret.
    in_secret: bool,
    /// Whether the names of its fields are secret too, because they are part of a secret text.
    has_secret_names: bool,
    in_helm_release: bool,
    /// Whether it lies in a decoded Kubernetes object.
    in_object: bool,
    /// Whether its strings are base64, which is how JSON shows bytes.
    is_binary: bool,
    /// The offset of the outermost base64 around it.
    offset: Option<usize>,
}

/// The state of the search through one value.
struct Walk<'w> {
    pattern: &'w Pattern,
    shows_secrets: bool,
    /// The path to the current text, for [`Hit::field`].
    path: String,
    scope: Scope,
    bytes_left: usize,
    items_left: usize,
    /// The number of matches, including those that only repeat a hit.
    matches: usize,
    searched: Searched,
}

impl<'w> Walk<'w> {
    fn new(pattern: &'w Pattern, access: Access<'_>, value: &[u8]) -> Self {
        Self {
            pattern,
            shows_secrets: access.shows_secrets,
            path: String::new(),
            scope: Scope::default(),
            bytes_left: value.len().saturating_mul(MAX_EXPANSION).min(MAX_UNPACKED_BYTES),
            items_left: value.len().saturating_mul(ITEMS_PER_BYTE).min(MAX_ITEMS),
            matches: 0,
            searched: Searched::default(),
        }
    }

    /// Runs `inner`, and takes back what it did to the path and the scope.
    fn scoped(&mut self, inner: impl FnOnce(&mut Self)) {
        let (len, scope) = (self.path.len(), self.scope);
        inner(self);
        self.path.truncate(len);
        self.scope = scope;
    }

    /// Runs `inner` with ` > name` appended to the path.
    fn in_step(&mut self, name: &str, inner: impl FnOnce(&mut Self)) {
        self.scoped(|walk| {
            walk.path.extend([if walk.path.is_empty() { "" } else { " > " }, name]);
            inner(walk);
        });
    }

    /// Runs `inner` in a layer that has unpacked to `len` bytes, unless the limit on layers or
    /// bytes was already reached.
    fn in_layer(&mut self, name: &str, len: usize, inner: impl FnOnce(&mut Self)) {
        if self.scope.layers == MAX_LAYERS {
            return self
                .note_unopened(format_args!("encoded or compressed more than {MAX_LAYERS} times"));
        }
        let left = self.bytes_left;
        self.bytes_left = left.saturating_sub(len);
        if self.bytes_left == 0 {
            self.note_unopened(TOO_LARGE);
        }
        if left > 0 {
            self.in_step(name, |walk| {
                walk.scope.layers += 1;
                inner(walk);
            });
        }
    }

    /// Searches an unencrypted value: by its fields if it is an object, and otherwise as bytes.
    fn search_stored(&mut self, value: &[u8]) {
        match Object::decode_without_field_sets(value) {
            Ok(object) => {
                self.scope.in_object = true;
                self.search_value(object.json());
            }
            // A damaged object still has its texts.
            Err(error) => self.in_step("value", |walk| {
                if kube::is_compressed(value) {
                    walk.note_unopened(error);
                }
                let is_object = !matches!(Stored::of(value), Stored::Other(_));
                let head = value.get(..HEAD_BYTES).unwrap_or(value);
                walk.scope.is_secret |= is_object && memmem::find(head, b"Secret").is_some();
                walk.search_content(value);
            }),
        }
    }

    /// Searches a JSON value and everything in it. The integers and times of an object are skipped
    /// unless the pattern looks like one.
    fn search_value(&mut self, value: &Value) {
        let is_outermost = self.scope.in_object && self.scope.layers == 0;
        if is_outermost && self.scope.is_secret && value.is_string() {
            self.scope.is_secret = is_hidden(&self.path, value);
        }
        match value {
            Value::Null => {}
            _ if is_outermost && !self.pattern.spells_number && is_numeric(value) => {}
            Value::Bool(_) | Value::Number(_) => {
                self.search_lines(value.to_string().as_bytes(), &[])
            }
            Value::String(text) => self.search_string(text.as_bytes()),
            Value::Array(items) => items.iter().enumerate().for_each(|(index, item)| {
                self.scoped(|walk| {
                    if !walk.scope.has_secret_names {
                        // Writing to a string cannot fail.
                        let _ = write!(walk.path, "[{index}]");
                    }
                    let matches_before = walk.matches;
                    walk.search_value(item);
                    walk.search_printed(None, item, matches_before);
                });
            }),
            Value::Object(fields) => self.search_fields(fields),
        }
    }

    /// Searches the names and values of a JSON object. If it is a Secret, its content is marked as
    /// secret.
    fn search_fields(&mut self, fields: &Map<String, Value>) {
        let text = |name| fields.get(name).and_then(Value::as_str);
        // A reference to a Secret has its kind too.
        let is_whole = ["data", "stringData", "metadata"].iter().any(|it| fields.contains_key(*it));
        let is_secret = text("kind") == Some("Secret") && is_whole;
        self.scope.is_secret |= is_secret;
        self.scope.in_secret |= is_secret;
        self.scope.in_helm_release |= is_secret && text("type") == Some("helm.sh/release.v1");

        // `fieldsV1` only repeats the names of the other fields.
        let is_managed = self.path.starts_with("metadata.managedFields[");
        for (name, value) in fields.iter().filter(|(name, _)| !is_managed || *name != "fieldsV1") {
            self.scoped(|walk| {
                if !walk.scope.has_secret_names {
                    push_field(&mut walk.path, name);
                }
                walk.scope.is_binary |= name == if is_secret { "data" } else { "binaryData" };
                let matches_before = walk.matches;
                walk.in_step("name", |walk| {
                    walk.scope.is_secret = walk.scope.has_secret_names;
                    walk.search_lines(name.as_bytes(), &[]);
                });
                walk.search_value(value);
                walk.search_printed(Some(name), value, matches_before);
            });
        }
    }

    /// Searches a field of an object as kubectl prints it, unless the field has already matched.
    /// `matches_before` is the number of matches before the field was searched.
    fn search_printed(&mut self, name: Option<&str>, value: &Value, matches_before: usize) {
        let is_due =
            self.scope.in_object && self.scope.layers == 0 && self.matches == matches_before;
        let Some(pattern) = self.pattern.pasted.as_ref().filter(|_| is_due) else { return };
        let found = pasted::lines(name, value)
            .iter()
            .map(String::as_bytes)
            .find_map(|line| Some(excerpt(line, pattern.find(line)?.range())));
        let Some((text, _)) = found else { return };
        if self.matches == MAX_HITS {
            return self.note_unopened(format_args!("more than {MAX_HITS} matches"));
        }
        // The text may be the manifest of a Secret.
        self.scope.is_secret |= value.as_str().is_some_and(|it| it.contains("\"Secret\""));
        self.add_hit(text, 0);
    }

    /// Searches a JSON string. In a binary field, it is decoded from base64 first.
    fn search_string(&mut self, text: &[u8]) {
        let bytes = mem::take(&mut self.scope.is_binary).then(|| BASE64.decode(text));
        let Some(Ok(bytes)) = bytes else { return self.search_content(text) };
        let matches_before = self.matches;
        self.search_content(&bytes);
        // People also search for what kubectl has shown them.
        if self.matches == matches_before {
            self.search_lines(text, std::slice::from_ref(&(0..text.len())));
        }
    }

    /// Recognises gzip, DER and JSON in `bytes`, and searches what they contain. Anything else is
    /// searched as text.
    fn search_content(&mut self, bytes: &[u8]) {
        match Packing::of(bytes) {
            Some(Packing::Gzip) => {
                let (plain, stop) = gunzip(bytes, self.bytes_left);
                if let Some(reason) = stop {
                    self.note_unopened(reason);
                }
                self.in_layer("gzip", plain.len(), |walk| walk.search_content(&plain));
                // A value can hold any number of gzip bombs, so unpack nothing after the first.
                if stop == Some(TOO_LARGE) {
                    self.bytes_left = 0;
                }
            }
            Some(Packing::Der) => self.search_certificates(bytes),
            Some(Packing::Other(name)) => {
                self.note_unopened(format_args!("compressed with {name}"));
                self.search_lines(bytes, &[]);
            }
            None => match self.parse_json(bytes) {
                Some(json) => self.search_json(&json, bytes),
                None => self.search_text(bytes),
            },
        }
    }

    /// Searches the names in consecutive DER certificates, and the remaining bytes as text.
    fn search_certificates(&mut self, mut bytes: &[u8]) {
        while let Some((names, rest)) = certificate_names(bytes) {
            for (role, name) in names {
                self.in_step(role, |walk| walk.search_lines(name.as_bytes(), &[]));
            }
            bytes = rest;
        }
        // A request for a certificate has most of its names as text.
        if !bytes.is_empty() {
            self.search_lines(bytes, &[]);
        }
    }

    /// Parses `bytes` if they are a JSON object or array that fits the remaining number of items.
    fn parse_json(&mut self, bytes: &[u8]) -> Option<Value> {
        if !matches!(bytes.trim_ascii(), [b'{', .., b'}'] | [b'[', .., b']']) {
            return None;
        }
        let items = memchr::memchr3_iter(b'{', b'[', b',', bytes).count();
        let Some(left) = self.items_left.checked_sub(items) else {
            if bytes.contains(&b'\\') {
                self.note_unopened("JSON with too many fields (escape sequences were not decoded)");
            }
            return None;
        };
        let json = serde_json::from_slice(bytes).ok()?;
        self.items_left = left;
        Some(json)
    }

    /// Searches JSON that is embedded in a value. If no field matches, its `text` is searched too.
    fn search_json(&mut self, json: &Value, text: &[u8]) {
        let matches_before = self.matches;
        self.in_layer("json", text.len(), |walk| {
            walk.scope.has_secret_names = walk.is_text_hidden() && !walk.scope.in_helm_release;
            // Only the release itself has harmless names.
            walk.scope.in_helm_release = false;
            walk.search_value(json);
        });
        // The pattern may span a name and its value.
        if self.matches == matches_before {
            self.scoped(|walk| {
                walk.scope.is_secret |= memmem::find(text, b"\"Secret\"").is_some();
                let runs = encoded::runs(text, encoded::MIN_RUN).map(|(run, _)| run);
                walk.search_lines(text, &Vec::from_iter(runs.filter(|run| run.len() >= LONG_RUN)));
            });
        }
    }

    /// Searches the base64 in `bytes` as further layers, and then the bytes themselves.
    fn search_text(&mut self, bytes: &[u8]) {
        let min_run = if self.scope.in_secret { encoded::MIN_SECRET_RUN } else { encoded::MIN_RUN };
        let mut long_runs = Vec::new();
        for (run, plain) in encoded::runs(bytes, min_run) {
            self.in_layer("base64", plain.len(), |walk| {
                walk.scope.offset.get_or_insert(run.start);
                walk.search_content(&plain);
            });
            long_runs.extend((run.len() >= LONG_RUN).then_some(run));
        }
        self.search_lines(bytes, &long_runs);
    }

    /// Records the matches in `bytes`, except short ones within the sorted ranges of `base64`.
    fn search_lines(&mut self, bytes: &[u8], base64: &[Range<usize>]) {
        let mut shown_end = None;
        for found in self.pattern.exact.find_iter(bytes) {
            let run = base64.get(base64.partition_point(|run| run.end < found.end()));
            let is_chance =
                found.len() < MIN_MATCH_IN_RUN && run.is_some_and(|run| run.start <= found.start());
            if is_chance || shown_end.is_some_and(|end| found.end() <= end) {
                continue;
            }
            if self.matches == MAX_HITS {
                return self.note_unopened(format_args!("more than {MAX_HITS} matches"));
            }
            let (text, end) = excerpt(bytes, found.range());
            shown_end = Some(end);
            self.add_hit(text, found.start());
        }
    }

    /// Records a match at the current path, without its text if that is secret. It becomes a hit
    /// unless it repeats the previous one.
    fn add_hit(&mut self, text: String, offset: usize) {
        let path = self.path.as_bytes();
        let field = visible(path.get(..MAX_PATH_BYTES).unwrap_or(path));
        let text = (!self.is_text_hidden()).then_some(text);
        let hits = &mut self.searched.hits;
        if hits.last().is_none_or(|last| (&last.field, &last.text) != (&field, &text)) {
            hits.push(Hit { field, text, offset: self.scope.offset.unwrap_or(offset) });
        }
        self.matches += 1;
    }

    fn is_text_hidden(&self) -> bool {
        self.scope.is_secret && !self.shows_secrets
    }

    /// Records why a part was not searched. Only the first reason is kept.
    fn note_unopened(&mut self, reason: impl ToString) {
        self.searched.unopened.get_or_insert_with(|| reason.to_string());
    }

    /// Records that a part was not searched, because an API server encrypted it.
    fn note_encrypted(&mut self, reason: impl ToString) {
        if self.searched.unopened.is_none() {
            self.searched.is_encrypted = true;
            self.note_unopened(reason);
        }
    }
}

/// Whether protobuf would store this as an integer.
fn is_numeric(value: &Value) -> bool {
    value.is_i64()
        || value.as_str().is_some_and(|it| it.ends_with('Z') && Time::parse(it).is_some())
}
