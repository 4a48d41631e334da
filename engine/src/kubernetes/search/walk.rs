//! Goes through the fields of a value, and through each layer of packing.

use std::{fmt::Write as _, mem, ops::Range};

use base64::Engine as _;
use memchr::memmem;
use serde_json::{Map, Value};

use super::{
    Hit, Pattern, Searched,
    encoded::{self, BASE64},
    hit::excerpt,
    packed::{Packing, TOO_LARGE, certificate, gunzip},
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

/// A certificate in a kubeconfig in a Secret of a Helm release has seven layers.
const LAYERS: usize = 10;
/// What all layers of one value may unpack to.
const MOST_BYTES: usize = 32 << 20;
/// The same for each byte of the value. One layer of gzip stays below it.
const EXPANSION: usize = 1100;
/// The objects and items of all JSON within one value. Each can take hundreds of bytes of memory.
const MOST_ITEMS: usize = 200_000;
const ITEMS_PER_BYTE: usize = 6;
const MOST_HITS: usize = 1000;
const FIELD_BYTES: usize = 400;
/// In base64 of this length, a match of fewer bytes than [`NO_CHANCE`] is chance.
const LONG_RUN: usize = 128;
const NO_CHANCE: usize = 8;

/// What a search may see and show.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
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
    walk.step("key", |walk| walk.lines(key, &[]));
    walk.scope.is_secret =
        object.map_or_else(|| memmem::find(key, b"/secrets/").is_some(), |it| it.is_secret());
    let resource = object.map(|it| (it.group, it.resource)).unwrap_or_default();
    match (Encrypted::parse(value), access.configuration) {
        (None, _) => walk.stored(value),
        (Some(encrypted), None) => walk.encrypted(kube::Error::from(encrypted)),
        (Some(encrypted), Some(keys)) => match keys.decrypt(resource, key, &encrypted) {
            Ok(plain) => walk.stored(&plain),
            Err(refused) => walk.encrypted(refused),
        },
    }
    walk.searched
}

/// Searches bytes that belong to no known record. They may be those of a Secret.
pub(crate) fn search_remains(pattern: &Pattern, access: Access<'_>, bytes: &[u8]) -> Searched {
    let mut walk = Walk::new(pattern, access, bytes);
    walk.scope.is_secret = true;
    walk.text(bytes);
    if memmem::find(bytes, b"k8s:enc:").is_some() {
        walk.encrypted("encrypted data that is no longer part of a complete record");
    }
    walk.searched
}

/// What holds for a field and everything in it.
#[derive(Clone, Copy, Default)]
struct Scope {
    layers: usize,
    /// Whether its text is only shown on request.
    is_secret: bool,
    /// Whether it lies in an object of the kind Secret.
    in_secret: bool,
    /// Whether the names of its fields are secret too, because they are part of a secret text.
    has_secret_names: bool,
    in_helm_release: bool,
    in_object: bool,
    /// Whether its texts are how JSON shows bytes.
    is_binary: bool,
    offset: Option<usize>,
}

struct Walk<'w> {
    pattern: &'w Pattern,
    shows_secrets: bool,
    path: String,
    scope: Scope,
    bytes_left: usize,
    items_left: usize,
    /// Also those that repeat a hit.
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
            bytes_left: value.len().saturating_mul(EXPANSION).min(MOST_BYTES),
            items_left: value.len().saturating_mul(ITEMS_PER_BYTE).min(MOST_ITEMS),
            matches: 0,
            searched: Searched::default(),
        }
    }

    /// Runs `inner`, and takes back what it did to the path and the scope.
    fn within(&mut self, inner: impl FnOnce(&mut Self)) {
        let (len, scope) = (self.path.len(), self.scope);
        inner(self);
        self.path.truncate(len);
        self.scope = scope;
    }

    fn step(&mut self, name: &str, inner: impl FnOnce(&mut Self)) {
        self.within(|walk| {
            walk.path.extend([if walk.path.is_empty() { "" } else { " > " }, name]);
            inner(walk);
        });
    }

    /// Enters a layer that has unpacked to `len` bytes.
    fn layer(&mut self, name: &str, len: usize, inner: impl FnOnce(&mut Self)) {
        if self.scope.layers == LAYERS {
            return self.unopened(format_args!("encoded or compressed more than {LAYERS} times"));
        }
        let left = self.bytes_left;
        self.bytes_left = left.saturating_sub(len);
        if self.bytes_left == 0 {
            self.unopened(TOO_LARGE);
        }
        if left > 0 {
            self.step(name, |walk| {
                walk.scope.layers += 1;
                inner(walk);
            });
        }
    }

    fn stored(&mut self, value: &[u8]) {
        match Object::decode(value) {
            Ok(object) => {
                self.scope.in_object = true;
                self.value(object.json());
            }
            // A damaged object still has its texts.
            Err(_) => self.step("value", |walk| {
                let is_object = !matches!(Stored::of(value), Stored::Other(_));
                let head = value.get(..40).unwrap_or(value);
                walk.scope.is_secret |= is_object && memmem::find(head, b"Secret").is_some();
                walk.content(value);
            }),
        }
    }

    fn value(&mut self, value: &Value) {
        let is_outermost = self.scope.in_object && self.scope.layers == 0;
        if is_outermost && self.scope.is_secret && value.is_string() {
            self.scope.is_secret = is_hidden(&self.path, value);
        }
        match value {
            Value::Null => {}
            _ if is_outermost && !self.pattern.spells_number && is_numeric(value) => {}
            Value::Bool(_) | Value::Number(_) => self.lines(value.to_string().as_bytes(), &[]),
            Value::String(text) => self.string(text.as_bytes()),
            Value::Array(items) => items.iter().enumerate().for_each(|(at, item)| {
                self.within(|walk| {
                    if !walk.scope.has_secret_names {
                        // Writing to a string cannot fail.
                        let _ = write!(walk.path, "[{at}]");
                    }
                    let before = walk.matches;
                    walk.value(item);
                    walk.printed(None, item, before);
                });
            }),
            Value::Object(fields) => self.fields(fields),
        }
    }

    fn fields(&mut self, fields: &Map<String, Value>) {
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
            self.within(|walk| {
                if !walk.scope.has_secret_names {
                    push_field(&mut walk.path, name);
                }
                walk.scope.is_binary |= name == if is_secret { "data" } else { "binaryData" };
                let before = walk.matches;
                walk.step("name", |walk| {
                    walk.scope.is_secret = walk.scope.has_secret_names;
                    walk.lines(name.as_bytes(), &[]);
                });
                walk.value(value);
                walk.printed(Some(name), value, before);
            });
        }
    }

    /// Searches a field of an object as kubectl prints it, unless there are more matches than `before` it.
    fn printed(&mut self, name: Option<&str>, value: &Value, before: usize) {
        let is_due = self.scope.in_object && self.scope.layers == 0 && self.matches == before;
        let Some(pattern) = self.pattern.pasted.as_ref().filter(|_| is_due) else { return };
        let found = pasted::lines(name, value)
            .iter()
            .map(String::as_bytes)
            .find_map(|line| Some(excerpt(line, pattern.find(line)?.range())));
        let Some((text, _)) = found else { return };
        if self.matches == MOST_HITS {
            return self.unopened(format_args!("more than {MOST_HITS} matches"));
        }
        // The text may be the manifest of a Secret.
        self.scope.is_secret |= value.as_str().is_some_and(|it| it.contains("\"Secret\""));
        self.add(text, 0);
    }

    fn string(&mut self, text: &[u8]) {
        let bytes = mem::take(&mut self.scope.is_binary).then(|| BASE64.decode(text));
        let Some(Ok(bytes)) = bytes else { return self.content(text) };
        let before = self.matches;
        self.content(&bytes);
        // People also search for what kubectl has shown them.
        if self.matches == before {
            self.lines(text, std::slice::from_ref(&(0..text.len())));
        }
    }

    fn content(&mut self, bytes: &[u8]) {
        match Packing::of(bytes) {
            Some(Packing::Gzip) => {
                let (plain, stop) = gunzip(bytes, self.bytes_left);
                if let Some(reason) = stop {
                    self.unopened(reason);
                }
                self.layer("gzip", plain.len(), |walk| walk.content(&plain));
                // A value can hold any number of bombs.
                if stop == Some(TOO_LARGE) {
                    self.bytes_left = 0;
                }
            }
            Some(Packing::Der) => self.certificates(bytes),
            Some(Packing::Other(name)) => {
                self.unopened(format_args!("compressed with {name}"));
                self.lines(bytes, &[]);
            }
            None => match self.parsed(bytes) {
                Some(json) => self.json(&json, bytes),
                None => self.text(bytes),
            },
        }
    }

    fn certificates(&mut self, mut bytes: &[u8]) {
        while let Some((names, rest)) = certificate(bytes) {
            for (role, name) in names {
                self.step(role, |walk| walk.lines(name.as_bytes(), &[]));
            }
            bytes = rest;
        }
        // A request for a certificate has most of its names as text.
        if !bytes.is_empty() {
            self.lines(bytes, &[]);
        }
    }

    fn parsed(&mut self, bytes: &[u8]) -> Option<Value> {
        if !matches!(bytes.trim_ascii(), [b'{', .., b'}'] | [b'[', .., b']']) {
            return None;
        }
        let items = memchr::memchr3_iter(b'{', b'[', b',', bytes).count();
        let Some(left) = self.items_left.checked_sub(items) else {
            if bytes.contains(&b'\\') {
                self.unopened("JSON with too many fields (escape sequences were not decoded)");
            }
            return None;
        };
        let json = serde_json::from_slice(bytes).ok()?;
        self.items_left = left;
        Some(json)
    }

    fn json(&mut self, json: &Value, text: &[u8]) {
        let before = self.matches;
        self.layer("json", text.len(), |walk| {
            walk.scope.has_secret_names = walk.hides() && !walk.scope.in_helm_release;
            // Only the release itself has harmless names.
            walk.scope.in_helm_release = false;
            walk.value(json);
        });
        // The pattern may span a name and its value.
        if self.matches == before {
            self.within(|walk| {
                walk.scope.is_secret |= memmem::find(text, b"\"Secret\"").is_some();
                let runs = encoded::runs(text, encoded::USUAL).map(|(run, _)| run);
                walk.lines(text, &Vec::from_iter(runs.filter(|run| run.len() >= LONG_RUN)));
            });
        }
    }

    fn text(&mut self, bytes: &[u8]) {
        let least = if self.scope.in_secret { encoded::SHORT } else { encoded::USUAL };
        let mut long = Vec::new();
        for (run, plain) in encoded::runs(bytes, least) {
            self.layer("base64", plain.len(), |walk| {
                walk.scope.offset.get_or_insert(run.start);
                walk.content(&plain);
            });
            long.extend((run.len() >= LONG_RUN).then_some(run));
        }
        self.lines(bytes, &long);
    }

    /// Records the matches in `bytes`, except short ones within the sorted ranges of `base64`.
    fn lines(&mut self, bytes: &[u8], base64: &[Range<usize>]) {
        let mut shown_to = None;
        for found in self.pattern.exact.find_iter(bytes) {
            let run = base64.get(base64.partition_point(|run| run.end < found.end()));
            let is_chance =
                found.len() < NO_CHANCE && run.is_some_and(|run| run.start <= found.start());
            if is_chance || shown_to.is_some_and(|end| found.end() <= end) {
                continue;
            }
            if self.matches == MOST_HITS {
                return self.unopened(format_args!("more than {MOST_HITS} matches"));
            }
            let (text, end) = excerpt(bytes, found.range());
            shown_to = Some(end);
            self.add(text, found.start());
        }
    }

    fn add(&mut self, text: String, offset: usize) {
        let path = self.path.as_bytes();
        let field = visible(path.get(..FIELD_BYTES).unwrap_or(path));
        let text = (!self.hides()).then_some(text);
        let hits = &mut self.searched.hits;
        if hits.last().is_none_or(|last| (&last.field, &last.text) != (&field, &text)) {
            hits.push(Hit { field, text, offset: self.scope.offset.unwrap_or(offset) });
        }
        self.matches += 1;
    }

    fn hides(&self) -> bool {
        self.scope.is_secret && !self.shows_secrets
    }

    fn unopened(&mut self, reason: impl ToString) {
        self.searched.unopened.get_or_insert_with(|| reason.to_string());
    }

    /// Records that a part was not searched, because an API server encrypted it.
    fn encrypted(&mut self, reason: impl ToString) {
        if self.searched.unopened.is_none() {
            self.searched.is_encrypted = true;
            self.unopened(reason);
        }
    }
}

/// Whether protobuf would store this as an integer.
fn is_numeric(value: &Value) -> bool {
    value.is_i64()
        || value.as_str().is_some_and(|it| it.ends_with('Z') && Time::parse(it).is_some())
}
