//! Tells whether an API server can read a stored value. One that it cannot read fails every list of
//! its resource.
//!
//! The decoder shows as much of a value as it can, and this module refuses what Go refuses. It does
//! not validate objects: an API server only does that when it writes them. Start at [`find`].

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
    object::check_length,
    openshift,
    part::Part,
    types::{Message, Types},
    view::{Resource, is_version},
};
use crate::formats::protobuf::{Fault, Reader};

/// Maximum number of characters of a stored name in a reason. With a damaged length, a name
/// includes what follows it.
const MAX_NAME_CHARS: usize = 60;
/// The reason that is given for a missing field on which an API server relies.
const PANICS_IF_MISSING: &str = "missing, which causes the API server to panic";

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

/// The result of a check. A fatal flaw is the error, so it ends the check. Otherwise, this holds
/// the first non-fatal flaw, if any. The boxes keep the result of a sound field small.
type CheckResult = Result<Option<Box<Flaw>>, Box<Flaw>>;

impl Flaw {
    #[cold]
    pub(crate) fn fatal(reason: impl ToString) -> Box<Self> {
        let reason = reason.to_string();
        Box::new(Self { is_fatal: true, field: String::new(), reason, missing_version: None })
    }

    /// Returns a flaw on which an API server is not known to fail, such as an unknown field.
    #[cold]
    fn non_fatal(reason: impl ToString) -> Option<Box<Self>> {
        Some(Box::new(Self { is_fatal: false, ..*Self::fatal(reason) }))
    }
}

impl From<Fault> for Box<Flaw> {
    fn from(fault: Fault) -> Self {
        Flaw::fatal(Error::from(fault))
    }
}

/// Puts the field `name` in front of the path of the flaw in `result`, if there is one.
fn in_field(name: &str, mut result: CheckResult) -> CheckResult {
    if let Ok(Some(flaw)) | Err(flaw) = &mut result {
        let dot = if name.is_empty() || flaw.field.is_empty() { "" } else { "." };
        flaw.field = format!("{name}{dot}{}", flaw.field);
    }
    result
}

/// Returns the first fatal flaw among `results`, or else the first non-fatal one.
fn worst_flaw(mut results: impl Iterator<Item = CheckResult>) -> CheckResult {
    results.try_fold(None, |first, next| Ok(first.or(next?)))
}

/// Returns the worst flaw of the decrypted `value` at `key`. A custom resource is compared with the
/// definition of `resource`.
pub(crate) fn find(key: &ObjectKey<'_>, resource: Option<&Resource>, value: &[u8]) -> Option<Flaw> {
    let location =
        Location { key, custom: resource.filter(|resource| resource.versions().next().is_some()) };
    location.check_value(value).unwrap_or_else(Some).map(|flaw| *flaw)
}

/// Where a value is stored, which decides what an API server expects.
struct Location<'p> {
    key: &'p ObjectKey<'p>,
    /// The resource, if a CustomResourceDefinition defines it.
    custom: Option<&'p Resource>,
}

impl Location<'_> {
    /// Checks a value according to its format. A value that exceeds the limits of our own decoder
    /// gets a non-fatal flaw, because an API server may still read it.
    fn check_value(&self, value: &[u8]) -> CheckResult {
        match (Stored::of(value), check_length(value)) {
            (Stored::Other(_), _) if super::envelope::is_compressed(value) => {
                Ok(Flaw::non_fatal(format!("not checked: {}", Error::UnsupportedEncoding)))
            }
            (Stored::Encrypted(_) | Stored::Other(_), _) => self.check_non_object(),
            (Stored::Protobuf(message), _) => {
                self.check_protobuf(Reader::new(value, value.len() - message.len()))
            }
            (_, Err(limit)) => Ok(Flaw::non_fatal(format!("not checked: {limit}"))),
            (Stored::Cbor(item), _) => {
                self.check_document(&cbor::parse(item).map_err(Flaw::fatal)?)
            }
            // Go replaces bytes that are not UTF-8, and follows more levels.
            (Stored::Json(text), _) => {
                let utf8_text =
                    str::from_utf8(text).map_or_else(|_| String::from_utf8_lossy(text), Cow::from);
                let is_definition = self.key.is_definition();
                let checked = if is_definition { Part::some(&WITHOUT_SCHEMAS) } else { Part::ALL };
                match json::parse_part(&utf8_text, checked) {
                    Ok(object) => self.check_document(&object),
                    Err(limit) if is_json(text) => {
                        Ok(Flaw::non_fatal(format!("not checked: {limit}")))
                    }
                    Err(error) => Err(Flaw::fatal(error)),
                }
            }
        }
    }

    /// Judges a value that is not an object. That is only fatal below a known resource.
    fn check_non_object(&self) -> CheckResult {
        let Self { key, custom } = self;
        let is_served =
            key.is_built_in() || key.is_internal() || openshift::is_own_group(key.group);
        if is_served || custom.is_some() || typed::Extension::for_key(key).is_some() {
            return Err(Flaw::fatal(Error::NotObject));
        }
        Ok(Flaw::non_fatal("not a Kubernetes object, and not under the prefix of a known resource"))
    }

    /// Checks the envelope of a protobuf value, and the object against the type that the envelope
    /// names.
    fn check_protobuf(&self, stored: Reader<'_>) -> CheckResult {
        let envelope = wire::Envelope::read(stored)?;
        let [api_version, kind] =
            [envelope.api_version, envelope.kind].map(String::from_utf8_lossy);
        let found = self.check_with_type(&api_version, &kind, |message| {
            wire::check_message(message, envelope.object, 0)
        });
        Ok(found?.or(envelope.non_fatal))
    }

    /// Checks an object that is stored as JSON or CBOR.
    fn check_document(&self, object: &Value) -> CheckResult {
        let text = |name| object.get(name).and_then(Value::as_str).unwrap_or_default();
        let (api_version, kind) = (text("apiVersion"), text("kind"));
        if api_version.is_empty() || kind.is_empty() {
            return self.check_non_object();
        }
        match (typed::Extension::for_key(self.key), self.custom) {
            (Some(extension), _) if kind != extension.kind => Err(wrong_type(api_version, kind)),
            (Some(extension), _) => match self.version_in_group(api_version) {
                Some("v1" | "v1beta1") => extension.check(object),
                _ => self.check_unknown_version(api_version, kind),
            },
            (None, Some(_)) if object.get("metadata").is_none() => {
                in_field("metadata", Err(Flaw::fatal(PANICS_IF_MISSING)))
            }
            (None, Some(custom)) => self.check_custom(custom, api_version, kind),
            _ if self.key.is_built_in() => self.check_with_type(api_version, kind, |message| {
                typed::check_message(message, object)
            }),
            // The types of an aggregated API server are unknown, and nobody reads what a deleted
            // definition has left.
            _ => Ok(None),
        }
    }

    /// Runs `check` with the type that the value names, if that belongs here.
    fn check_with_type(
        &self,
        api_version: &str,
        kind: &str,
        check: impl Fn(&Message) -> CheckResult,
    ) -> CheckResult {
        let is_built_in = self.key.is_built_in();
        match Types::newest().kind(api_version, kind) {
            _ if is_built_in && plural(kind) != self.key.resource => {
                Err(wrong_type(api_version, kind))
            }
            Some(message) => check(message),
            None if is_built_in || self.key.is_internal() => {
                self.check_unknown_version(api_version, kind)
            }
            None => Ok(unknown_type(api_version, kind)),
        }
    }

    /// Judges a type that is not known. A newer release may store a resource in a new version, but
    /// not in another group.
    fn check_unknown_version(&self, api_version: &str, kind: &str) -> CheckResult {
        match self.version_in_group(api_version) {
            Some(version) if is_version(version) => Ok(unknown_type(api_version, kind)),
            _ => Err(wrong_type(api_version, kind)),
        }
    }

    /// Checks that the definition of a custom resource has the stored version. Another kind is not
    /// fatal.
    fn check_custom(&self, resource: &Resource, api_version: &str, kind: &str) -> CheckResult {
        let version =
            self.version_in_group(api_version).ok_or_else(|| wrong_type(api_version, kind))?;
        if resource.versions().all(|defined| defined != version) {
            let mut flaw = Flaw::fatal(format!(
                "stored as {}, a version that its CustomResourceDefinition does not define",
                quoted(api_version)
            ));
            flaw.missing_version = is_dns_label(version).then(|| version.to_owned());
            return Err(flaw);
        }
        if kind != resource.kind {
            return Ok(Flaw::non_fatal(wrong_type(api_version, kind).reason));
        }
        Ok(None)
    }

    /// Returns the version, if the group is that of the key.
    fn version_in_group<'v>(&self, api_version: &'v str) -> Option<&'v str> {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        (group == self.key.group).then_some(version)
    }
}

/// Returns the fatal flaw of an object whose type does not belong to the resource of its key.
fn wrong_type(api_version: &str, kind: &str) -> Box<Flaw> {
    let (api_version, kind) = (quoted(api_version), quoted(kind));
    Flaw::fatal(format!(
        "stored as kind {kind} in {api_version}, which does not match this resource"
    ))
}

/// Returns the non-fatal flaw of an object whose type is unknown, so that it cannot be checked.
fn unknown_type(api_version: &str, kind: &str) -> Option<Box<Flaw>> {
    Flaw::non_fatal(format!(
        "kind {} in {} is unknown and was not checked: the object is damaged, or comes from a newer release or another API server",
        quoted(kind),
        quoted(api_version)
    ))
}

fn quoted(name: &str) -> String {
    format!("{:?}", String::from_iter(name.chars().take(MAX_NAME_CHARS)))
}

/// Returns whether `name` is a DNS label (RFC 1035), which a definition requires of the name of a
/// version.
fn is_dns_label(name: &str) -> bool {
    name.len() < 64
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && !name.ends_with('-')
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

/// Returns whether `text` is valid JSON. Like Go, this checks only the syntax.
fn is_json(text: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(text).is_ok()
}
