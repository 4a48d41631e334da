//! Tells whether an API server can read a stored value. One that it cannot read fails every list of its resource.
//!
//! The decoder shows as much of a value as it can, and this module refuses what Go refuses. It does not validate objects: an API
//! server only does that when it writes them. Start at [`find`].

mod quantity;
mod typed;
mod wire;

use std::borrow::Cow;

use serde::de::IgnoredAny;
use serde_json::Value;

use super::{
    Error, ObjectKey, Stored, cbor,
    crd::WITHOUT_SCHEMAS,
    json,
    key::plural,
    object::not_too_long,
    openshift,
    part::Part,
    types::{Message, Types},
    view::{Resource, is_version},
};
use crate::formats::protobuf::{Fault, Reader};

/// Maximum number of characters of a stored name in a reason. With a damaged length, a name includes what follows it.
const LONGEST_NAME: usize = 60;
/// The reason for a field that an API server takes for granted.
const CRASHES: &str = "missing, which causes the API server to panic";

/// What is wrong with a value, or unknown in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Flaw {
    /// Whether an API server fails on it.
    pub(crate) is_fatal: bool,
    /// The path of the field; empty for the whole value.
    pub(crate) field: String,
    pub(crate) reason: String,
    /// The stored version of a custom resource, if its definition lacks it.
    pub(crate) missing_version: Option<String>,
}

/// A fatal flaw ends the search. Of the others, the first is kept. The boxes keep the result of a sound field small.
type Search = Result<Option<Box<Flaw>>, Box<Flaw>>;

impl Flaw {
    #[cold]
    pub(crate) fn fatal(reason: impl ToString) -> Box<Self> {
        let reason = reason.to_string();
        Box::new(Self { is_fatal: true, field: String::new(), reason, missing_version: None })
    }

    #[cold]
    fn doubt(reason: impl ToString) -> Option<Box<Self>> {
        Some(Box::new(Self { is_fatal: false, ..*Self::fatal(reason) }))
    }
}

impl From<Fault> for Box<Flaw> {
    fn from(fault: Fault) -> Self {
        Flaw::fatal(Error::from(fault))
    }
}

/// Puts `name` in front of the path of what was found.
fn below(name: &str, mut search: Search) -> Search {
    if let Ok(Some(flaw)) | Err(flaw) = &mut search {
        let dot = if name.is_empty() || flaw.field.is_empty() { "" } else { "." };
        flaw.field = format!("{name}{dot}{}", flaw.field);
    }
    search
}

fn all(mut searches: impl Iterator<Item = Search>) -> Search {
    searches.try_fold(None, |first, next| Ok(first.or(next?)))
}

/// Returns the worst flaw of the decrypted `value` at `key`. A custom resource is compared with the definition of `resource`.
pub(crate) fn find(key: &ObjectKey<'_>, resource: Option<&Resource>, value: &[u8]) -> Option<Flaw> {
    let place = Place { key, custom: resource.filter(|one| one.versions().next().is_some()) };
    place.value(value).unwrap_or_else(Some).map(|flaw| *flaw)
}

/// Where a value is stored, which decides what an API server expects.
struct Place<'p> {
    key: &'p ObjectKey<'p>,
    custom: Option<&'p Resource>,
}

impl Place<'_> {
    fn value(&self, value: &[u8]) -> Search {
        match (Stored::of(value), not_too_long(value)) {
            (Stored::Other(_), _) if super::envelope::is_compressed(value) => {
                Ok(Flaw::doubt(format!("not checked: {}", Error::UnsupportedEncoding)))
            }
            (Stored::Encrypted(_) | Stored::Other(_), _) => self.no_object(),
            (Stored::Protobuf(message), _) => {
                self.protobuf(Reader::new(value, value.len() - message.len()))
            }
            (_, Err(limit)) => Ok(Flaw::doubt(format!("not checked: {limit}"))),
            (Stored::Cbor(item), _) => self.document(&cbor::parse(item).map_err(Flaw::fatal)?),
            // Go replaces bytes that are not UTF-8, and follows more levels.
            (Stored::Json(text), _) => {
                let valid =
                    str::from_utf8(text).map_or_else(|_| String::from_utf8_lossy(text), Cow::from);
                let is_definition = self.key.is_definition();
                let checked = if is_definition { Part::some(&WITHOUT_SCHEMAS) } else { Part::ALL };
                match json::parse_part(&valid, checked) {
                    Ok(object) => self.document(&object),
                    Err(limit) if is_json(text) => Ok(Flaw::doubt(format!("not checked: {limit}"))),
                    Err(error) => Err(Flaw::fatal(error)),
                }
            }
        }
    }

    fn no_object(&self) -> Search {
        let Self { key, custom } = self;
        let is_served = key.is_built_in() || key.is_internal() || openshift::is_own(key.group);
        if is_served || custom.is_some() || typed::Extension::at(key).is_some() {
            return Err(Flaw::fatal(Error::NotObject));
        }
        Ok(Flaw::doubt("not a Kubernetes object, and not under the prefix of a known resource"))
    }

    fn protobuf(&self, stored: Reader<'_>) -> Search {
        let envelope = wire::Envelope::read(stored)?;
        let [api_version, kind] =
            [envelope.api_version, envelope.kind].map(String::from_utf8_lossy);
        let found = self.with_type(&api_version, &kind, |of| wire::message(of, envelope.object, 0));
        Ok(found?.or(envelope.doubt))
    }

    fn document(&self, object: &Value) -> Search {
        let text = |name| object.get(name).and_then(Value::as_str).unwrap_or_default();
        let (api_version, kind) = (text("apiVersion"), text("kind"));
        if api_version.is_empty() || kind.is_empty() {
            return self.no_object();
        }
        match (typed::Extension::at(self.key), self.custom) {
            (Some(own), _) if kind != own.kind => Err(stranger(api_version, kind)),
            (Some(own), _) => match self.version(api_version) {
                Some("v1" | "v1beta1") => own.check(object),
                _ => self.newer(api_version, kind),
            },
            (None, Some(_)) if object.get("metadata").is_none() => {
                below("metadata", Err(Flaw::fatal(CRASHES)))
            }
            (None, Some(custom)) => self.custom(custom, api_version, kind),
            _ if self.key.is_built_in() => {
                self.with_type(api_version, kind, |of| typed::message(of, object))
            }
            // The types of an aggregated API server are unknown, and nobody reads what a deleted definition has left.
            _ => Ok(None),
        }
    }

    /// Runs `check` with the type that the value names, if that belongs here.
    fn with_type(
        &self,
        api_version: &str,
        kind: &str,
        check: impl Fn(&Message) -> Search,
    ) -> Search {
        let is_built_in = self.key.is_built_in();
        match Types::newest().kind(api_version, kind) {
            _ if is_built_in && plural(kind) != self.key.resource => {
                Err(stranger(api_version, kind))
            }
            Some(message) => check(message),
            None if is_built_in || self.key.is_internal() => self.newer(api_version, kind),
            None => Ok(unknown(api_version, kind)),
        }
    }

    /// A newer release may store a resource in a new version, but not in another group.
    fn newer(&self, api_version: &str, kind: &str) -> Search {
        match self.version(api_version) {
            Some(version) if is_version(version) => Ok(unknown(api_version, kind)),
            _ => Err(stranger(api_version, kind)),
        }
    }

    fn custom(&self, resource: &Resource, api_version: &str, kind: &str) -> Search {
        let version = self.version(api_version).ok_or_else(|| stranger(api_version, kind))?;
        if resource.versions().all(|defined| defined != version) {
            let mut flaw = Flaw::fatal(format!(
                "stored as {}, a version that its CustomResourceDefinition does not define",
                quoted(api_version)
            ));
            flaw.missing_version = is_label(version).then(|| version.to_owned());
            return Err(flaw);
        }
        if kind != resource.kind {
            return Ok(Flaw::doubt(stranger(api_version, kind).reason));
        }
        Ok(None)
    }

    /// Returns the version, if the group is that of the key.
    fn version<'v>(&self, api_version: &'v str) -> Option<&'v str> {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        (group == self.key.group).then_some(version)
    }
}

fn stranger(api_version: &str, kind: &str) -> Box<Flaw> {
    let (api_version, kind) = (quoted(api_version), quoted(kind));
    Flaw::fatal(format!(
        "stored as kind {kind} in {api_version}, which does not match this resource"
    ))
}

fn unknown(api_version: &str, kind: &str) -> Option<Box<Flaw>> {
    Flaw::doubt(format!(
        "kind {} in {} is unknown and was not checked: the object is damaged, or comes from a newer release or another API server",
        quoted(kind),
        quoted(api_version)
    ))
}

fn quoted(name: &str) -> String {
    format!("{:?}", String::from_iter(name.chars().take(LONGEST_NAME)))
}

/// Whether a definition accepts this name for a version.
fn is_label(name: &str) -> bool {
    name.len() < 64
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && !name.ends_with('-')
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

/// Checks only the syntax, as Go does.
fn is_json(text: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(text).is_ok()
}
