//! Finds the key prefixes below which API servers store objects.
//!
//! A store can have several. OpenShift has two, an aggregated API server has its own, and clusters
//! can share an etcd.

use std::collections::BTreeMap;

use super::{
    Fields, Object, ObjectKey, Stored,
    key::{is_built_in, plural},
    openshift,
};

/// Maximum number of path segments between a prefix and the name of an object, such as group,
/// resource and namespace.
const MAX_MIDDLE_SEGMENTS: usize = 3;

/// The known prefixes of a store. A key belongs to the longest one that can be its prefix.
#[derive(Clone, Debug, Default)]
pub(crate) struct Prefixes {
    /// Each prefix, and whether its objects are read.
    known: BTreeMap<String, bool>,
    /// Whether the caller chose the prefix to read.
    is_chosen: bool,
}

impl Prefixes {
    /// Creates a set in which only the `chosen` prefix is read, or else every prefix that is added.
    pub(crate) fn new(chosen: Option<&str>) -> Self {
        let given = chosen.map(|prefix| prefix.trim_end_matches('/'));
        // An API server puts a slash in front of its prefix if there is none.
        let rooted = given.filter(|prefix| !prefix.is_empty() && !prefix.starts_with('/'));
        let forms =
            given.map(str::to_owned).into_iter().chain(rooted.map(|prefix| format!("/{prefix}")));
        Self { known: forms.map(|prefix| (prefix, true)).collect(), is_chosen: chosen.is_some() }
    }

    /// Adds a prefix.
    pub(crate) fn add(&mut self, prefix: &str) {
        self.known.entry(prefix.to_owned()).or_insert(!self.is_chosen);
        // OpenShift has a second prefix, which no key shows once its last object is deleted.
        if prefix == openshift::KUBERNETES_PREFIX {
            self.add(openshift::PREFIX);
        }
    }

    /// Adds the prefixes of `other`.
    pub(crate) fn join(&mut self, other: &Self) {
        other.known.keys().for_each(|prefix| self.add(prefix));
    }

    /// Adds the prefix of each key of a namespace `default`, and returns these prefixes.
    pub(crate) fn add_clusters<'k>(
        &mut self,
        keys: impl IntoIterator<Item = &'k [u8]>,
    ) -> Vec<&'k str> {
        let mut found = ObjectKey::prefixes(keys);
        found.sort_unstable();
        found.retain(|prefix| {
            // A ConfigMap `default` in a namespace called `namespaces` has such a key, too.
            let key = format!("{prefix}/namespaces/default");
            let is_prefix = self.find(key.as_bytes()).is_none_or(|(owner, _)| owner == *prefix);
            if is_prefix {
                self.add(prefix);
            }
            is_prefix
        });
        found
    }

    /// Decides whether the `content` of `key` belongs to an API server. A lookalike does if it lies
    /// under the default prefix or a known one. The result is never a lookalike.
    pub(crate) fn owner<'k>(&self, key: &[u8], content: KeyContent<'k>) -> KeyContent<'k> {
        let KeyContent::Lookalike(prefix) = content else { return content };
        let has_key =
            |known: &str| key.strip_prefix(known.as_bytes()).is_some_and(|it| it.starts_with(b"/"));
        if has_key(super::PREFIX) || self.known.keys().any(|known| has_key(known)) {
            prefix.map_or(KeyContent::Stray, KeyContent::Below)
        } else {
            KeyContent::Other
        }
    }

    /// Stops reading the objects below `prefix`.
    pub(crate) fn skip(&mut self, prefix: &str) {
        self.known.insert(prefix.to_owned(), false);
    }

    /// Returns whether the objects below `prefix` are read.
    pub(crate) fn reads(&self, prefix: &str) -> bool {
        self.known.get(prefix) == Some(&true)
    }

    /// Returns the prefix of a key and the object that it names, whether that prefix is read or
    /// not.
    pub(crate) fn find<'k>(&self, key: &'k [u8]) -> Option<(&'k str, ObjectKey<'k>)> {
        let prefix = candidate_prefixes(key).find(|prefix| self.known.contains_key(*prefix))?;
        Some((prefix, ObjectKey::parse(prefix, key)?))
    }

    /// Returns the object that a key names, if its prefix is read.
    pub(crate) fn parse<'k>(&self, key: &'k [u8]) -> Option<ObjectKey<'k>> {
        self.find(key).filter(|(prefix, _)| self.reads(prefix)).map(|(_, object)| object)
    }
}

/// Iterates over the beginnings of `key` that can be its prefix, the longest first.
fn candidate_prefixes(key: &[u8]) -> impl Iterator<Item = &str> {
    let key = std::str::from_utf8(key).unwrap_or_default();
    key.rmatch_indices('/').skip(1).take(MAX_MIDDLE_SEGMENTS).filter_map(|(end, _)| key.get(..end))
}

/// Classifies the value of a key that is below no known prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyContent<'k> {
    /// An object of the API server with this prefix.
    Below(&'k str),
    /// An object whose key shows no prefix.
    Stray,
    /// JSON in the form of an object, with the prefix that its key shows. Other programs, such as
    /// Calico, store that too, so [`Prefixes::owner`] decides.
    Lookalike(Option<&'k str>),
    /// Something that is not an object.
    Other,
}

impl<'k> KeyContent<'k> {
    /// Classifies a key and its value. The prefix is derived from the type and the namespace of the
    /// object, or from the key alone if the value cannot be decoded, for example because it is
    /// encrypted.
    pub(crate) fn of(key: &'k [u8], value: &[u8]) -> Self {
        let is_kubernetes_format = match Stored::of(value) {
            Stored::Protobuf(_) | Stored::Encrypted(_) => true,
            // Other programs store JSON and CBOR, too. Most of it need not be parsed.
            Stored::Json(_) | Stored::Cbor(_) if mentions_api_version(value) => false,
            _ => return Self::Other,
        };

        let fields = Fields::only(["metadata.name", "metadata.namespace"]);
        let object = Object::decode_fields(value, &fields).ok();
        let prefix = match object.filter(|object| !object.name().is_empty()) {
            Some(object) => prefix_of(key, &object),
            // The shortest prefix wins, because a namespace can have the name of a resource.
            None if is_kubernetes_format => {
                candidate_prefixes(key).filter(|prefix| is_built_in(prefix, key)).last()
            }
            None => return Self::Other,
        };
        // An API server ends its JSON with a newline.
        let is_from_api_server = is_kubernetes_format
            || prefix.is_some_and(|prefix| {
                is_built_in(prefix, key) || !value.starts_with(b"{") || value.ends_with(b"\n")
            });
        match prefix {
            _ if !is_from_api_server => Self::Lookalike(prefix),
            Some(prefix) => Self::Below(prefix),
            None => Self::Stray,
        }
    }
}

#[cfg(feature = "search")]
impl<'k> ObjectKey<'k> {
    /// Parses the key of one record without knowing the prefixes of the store. If the record shows
    /// no prefix, this assumes the default one.
    pub(crate) fn of_record(key: &'k [u8], value: &[u8]) -> Option<Self> {
        match KeyContent::of(key, value) {
            KeyContent::Below(prefix) | KeyContent::Lookalike(Some(prefix)) => {
                Self::parse(prefix, key)
            }
            KeyContent::Other if !is_built_in(super::PREFIX, key) => None,
            _ => Self::parse(super::PREFIX, key),
        }
    }
}

fn mentions_api_version(value: &[u8]) -> bool {
    memchr::memmem::find(value, b"apiVersion").is_some()
}

/// Returns the prefix below which `key` names `object`. The namespace must match, and so must the
/// group or the resource. A matching group counts more than a matching resource.
fn prefix_of<'k>(key: &'k [u8], object: &Object) -> Option<&'k str> {
    let group = object.api_version().split_once('/').unwrap_or_default().0;
    let resource = plural(object.kind());
    let matching = candidate_prefixes(key).filter_map(|prefix| {
        let parsed = ObjectKey::parse(prefix, key)?;
        // The definition of a custom resource may choose any plural.
        let score = (!group.is_empty() && parsed.group == group, parsed.resource == resource);
        (parsed.namespace == object.namespace() && score != (false, false))
            .then_some((score, prefix))
    });
    matching.max_by_key(|(score, _)| *score).map(|(_, prefix)| prefix)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_object_shows_the_prefix_of_its_key() {
        let object = |api_version: &str, kind: &str, namespace: &str| {
            let metadata = json!({"name": "x", "namespace": namespace});
            json!({"apiVersion": api_version, "kind": kind, "metadata": metadata}).to_string()
                + "\n"
        };
        let encrypted = || "k8s:enc:aescbc:v1:1:…".to_owned();
        for (key, value, held) in [
            ("/b/pods/n/x", object("v1", "Pod", "n"), KeyContent::Below("/b")),
            ("/b/minions/x", object("v1", "Node", ""), KeyContent::Below("/b")),
            ("/b/services/specs/n/x", object("v1", "Service", "n"), KeyContent::Below("/b")),
            (
                "/r/a.io/a.io/mice/n/x",
                object("a.io/v1", "Mouse", "n"),
                KeyContent::Below("/r/a.io"),
            ),
            ("/b/a.io/cats/x", object("a.io/v1", "Cat", ""), KeyContent::Below("/b")),
            ("/b/cats/x", object("a.io/v1", "Cat", ""), KeyContent::Below("/b")),
            ("/b/secrets/pods/x", encrypted(), KeyContent::Below("/b")),
            ("/openshift.io/oauth/accesstokens/x", encrypted(), KeyContent::Below("/openshift.io")),
            ("/b/things/x", encrypted(), KeyContent::Stray),
            ("/copies/x", object("v1", "Pod", "n"), KeyContent::Lookalike(None)),
            (
                "/calico/projectcalico.org/ippools/x",
                object("projectcalico.org/v3", "IPPool", "").trim_end().to_owned(),
                KeyContent::Lookalike(Some("/calico")),
            ),
            (
                "/app/users/x",
                r#"{"kind": "User", "apiVersion": "1"}"#.to_owned(),
                KeyContent::Other,
            ),
            ("/app/pods/n/x", "text".to_owned(), KeyContent::Other),
        ] {
            assert_eq!(KeyContent::of(key.as_bytes(), value.as_bytes()), held, "{key}");
        }
    }

    #[test]
    fn an_object_that_is_called_like_the_default_namespace_is_no_cluster() {
        let keys = ["/r/configmaps/namespaces/default", "/r/namespaces/default"].map(str::as_bytes);
        let mut prefixes = Prefixes::new(None);
        assert_eq!(prefixes.add_clusters(keys), ["/r"]);
        assert_eq!(prefixes.parse(keys[0]).unwrap().resource, "configmaps");
    }
}
