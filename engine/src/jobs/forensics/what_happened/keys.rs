//! Describes the keys that an event is about.

use serde::{Serialize, Serializer, ser::SerializeMap as _};

use crate::{input::replay::kv::Interval, jobs::reading::json::to_base64};

/// The bytes that divide a key into its parts.
const SEPARATORS: [u8; 2] = *b"/:";

/// A set of keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Keys {
    /// One key.
    Key(Vec<u8>),
    /// The keys with this prefix.
    Prefix(Vec<u8>),
    /// A range, as in etcd's API.
    Range {
        /// The first key.
        key: Vec<u8>,
        /// The first key after the range, or a zero byte if it has no end.
        range_end: Vec<u8>,
    },
    /// Kubernetes objects, where `None` stands for all. Events, Leases and the API server's own
    /// keys only belong to it if it names their resource.
    Objects {
        /// The namespace. A Namespace belongs to itself.
        namespace: Option<String>,
        /// The resource with its group, such as `deployments.apps`.
        resource: Option<String>,
        /// The name of one object.
        name: Option<String>,
    },
}

/// What the key of a Kubernetes object says about it.
#[derive(Clone, Copy, Debug, Eq, Hash)]
pub(super) struct ObjectName<'a> {
    pub group: &'a str,
    pub resource: &'a str,
    /// Empty for a cluster-scoped object, except that a Namespace has its own name here.
    pub namespace: &'a str,
    pub name: &'a str,
}

impl PartialEq for ObjectName<'_> {
    fn eq(&self, other: &Self) -> bool {
        is_same(self.namespace, other.namespace)
            && is_same(self.resource, other.resource)
            && is_same(self.group, other.group)
            && is_same(self.name, other.name)
    }
}

/// Avoids `memcmp` for an empty string. An empty literal points to unmapped memory, which makes
/// glibc's version for AVX-512 about 90 times slower.
fn is_same(one: &str, other: &str) -> bool {
    if one.is_empty() { other.is_empty() } else { one == other }
}

impl ObjectName<'_> {
    /// Whether a running cluster writes such objects all the time, whatever else happens.
    pub fn is_background(&self) -> bool {
        matches!(
            self.resource,
            "events" | "leases" | "masterleases" | "peerserverleases" | "ranges"
        ) && matches!(self.group, "" | "coordination.k8s.io")
    }

    /// Whether controllers create and delete such objects on behalf of others.
    pub fn is_generated(&self) -> bool {
        matches!(
            self.resource,
            "pods"
                | "replicasets"
                | "controllerrevisions"
                | "jobs"
                | "endpoints"
                | "endpointslices"
                | "ciliumendpoints"
                | "ipaddresses"
        )
    }

    pub fn full_resource(&self) -> String {
        let dot = if self.group.is_empty() { "" } else { "." };
        [self.resource, dot, self.group].concat()
    }

    fn has_resource(&self, full: &str) -> bool {
        let rest = full.strip_prefix(self.resource);
        rest.and_then(|rest| rest.strip_prefix('.').or(rest.is_empty().then_some("")))
            .is_some_and(|group| is_same(group, self.group))
    }

    pub fn own_namespace(&self) -> Option<String> {
        (!self.namespace.is_empty()).then(|| self.namespace.to_owned())
    }
}

impl Keys {
    pub(super) const ALL: Self = Self::Prefix(Vec::new());
    pub(super) const ALL_OBJECTS: Self = Self::objects(None, None);

    pub(super) const fn objects(namespace: Option<String>, resource: Option<String>) -> Self {
        Self::Objects { namespace, resource, name: None }
    }

    /// Returns the one `key`, in the terms of Kubernetes if it names an `object`.
    pub(super) fn one(key: &[u8], object: Option<ObjectName<'_>>) -> Self {
        object.map_or_else(
            || Self::Key(key.to_vec()),
            |object| Self::Objects {
                namespace: object.own_namespace(),
                resource: Some(object.full_resource()),
                name: Some(object.name.to_owned()),
            },
        )
    }

    /// Returns the simplest form of a range in etcd's API.
    pub(super) fn of_range(key: &[u8], range_end: &[u8]) -> Self {
        match (key, range_end) {
            (_, []) => Self::Key(key.to_vec()),
            ([] | [0], [0]) => Self::ALL,
            ([start @ .., last], [end @ .., next])
                if start == end && last.checked_add(1) == Some(*next) =>
            {
                Self::Prefix(key.to_vec())
            }
            _ => Self::Range { key: key.to_vec(), range_end: range_end.to_vec() },
        }
    }

    pub(super) fn contains(&self, key: &[u8], object: Option<ObjectName<'_>>) -> bool {
        match self {
            Self::Key(own) => own == key,
            Self::Prefix(prefix) => crate::keyspace::mvcc::has_prefix(key, prefix),
            Self::Range { key: first, range_end } => Interval::new(first, range_end).contains(key),
            Self::Objects { namespace, resource, name } => object.is_some_and(|object| {
                namespace.as_ref().is_none_or(|it| it == object.namespace)
                    && name.as_ref().is_none_or(|it| it == object.name)
                    && resource
                        .as_ref()
                        .map_or_else(|| !object.is_background(), |it| object.has_resource(it))
            }),
        }
    }

    /// Grows the set just enough to contain `key`, up to the end of a part of the key.
    pub(super) fn extend_to(&mut self, key: &[u8], object: Option<ObjectName<'_>>) {
        if let (Self::Objects { namespace, resource, name }, Some(object)) = (&mut *self, object) {
            let is_moved = namespace.take_if(|it| it != object.namespace).is_some();
            resource.take_if(|it| !object.has_resource(it));
            name.take_if(|it| it != object.name || is_moved || resource.is_none());
        } else if !self.contains(key, object) {
            *self = Self::Prefix(common_prefix(self.prefix(), key).to_vec());
        }
    }

    /// Returns a prefix that all of these keys have.
    pub(super) fn prefix(&self) -> &[u8] {
        match self {
            Self::Key(prefix) | Self::Prefix(prefix) => prefix,
            Self::Range { key, range_end } => common_prefix(key, range_end),
            Self::Objects { .. } => &[],
        }
    }

    /// Whether both sets may have a key in common.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let agree = |a: &Option<String>, b: &Option<String>| a.is_none() || b.is_none() || a == b;
        match (self, other) {
            (
                Self::Objects { namespace, resource, name },
                Self::Objects { namespace: namespace_2, resource: resource_2, name: name_2 },
            ) => {
                agree(namespace, namespace_2) && agree(resource, resource_2) && agree(name, name_2)
            }
            (Self::Objects { .. }, _) | (_, Self::Objects { .. }) => false,
            (Self::Key(key), keys) | (keys, Self::Key(key)) => keys.contains(key, None),
            _ => {
                let (own, other) = (self.prefix(), other.prefix());
                own.starts_with(other) || other.starts_with(own)
            }
        }
    }

    /// Is higher for a set that lies within another one.
    pub(super) fn specificity(&self) -> usize {
        match self {
            Self::Key(_) | Self::Objects { name: Some(_), .. } => usize::MAX,
            Self::Objects { namespace, resource, .. } => {
                2 * usize::from(namespace.is_some()) + usize::from(resource.is_some())
            }
            _ => self.prefix().len(),
        }
    }

    /// Replaces each part that has a digit, so that `/jobs/7/` and `/jobs/8/` become equal.
    pub(super) fn pattern(&self) -> Self {
        let masked = |text: &[u8]| {
            let parts = text.split_inclusive(|byte| SEPARATORS.contains(byte));
            let parts = parts.map(|it| if it.iter().any(u8::is_ascii_digit) { b"*" } else { it });
            parts.flatten().copied().collect()
        };
        match self {
            Self::Objects { namespace, resource, .. } => {
                let without_number = |name: &String| match name.contains(char::is_numeric) {
                    true => name.split(|it: char| !it.is_alphabetic()).take(1).collect(),
                    false => name.clone(),
                };
                Self::objects(namespace.as_ref().map(without_number), resource.clone())
            }
            _ => Self::Prefix(masked(self.prefix())),
        }
    }
}

/// Iterates over the lengths of the prefixes by which `key` is grouped, the shortest first.
pub(super) fn prefix_lengths(key: &[u8]) -> impl Iterator<Item = usize> {
    const MAX_DEPTH: usize = 4;
    let ends = key.iter().enumerate().skip(1).filter(|(_, byte)| SEPARATORS.contains(byte));
    let mut ends = ends.map(|(position, _)| position + 1).take(MAX_DEPTH).peekable();
    // Keys such as `user-17` have no separator.
    let before_number =
        ends.peek().is_none().then(|| key.iter().position(u8::is_ascii_digit).unwrap_or_default());
    ends.chain(before_number)
}

/// Returns the parts with which both keys begin.
fn common_prefix<'k>(one: &'k [u8], other: &[u8]) -> &'k [u8] {
    let common = &one[..one.iter().zip(other).take_while(|(a, b)| a == b).count()];
    let end = common.iter().rposition(|byte| SEPARATORS.contains(byte)).map(|last| last + 1);
    let end = end.or_else(|| common.iter().position(u8::is_ascii_digit));
    &common[..end.unwrap_or(common.len())]
}

impl Serialize for Keys {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut json = serializer.serialize_map(None)?;
        let fields = match self {
            Self::Key(key) => vec![("key", key)],
            Self::Prefix(prefix) => vec![("prefix", prefix)],
            Self::Range { key, range_end } => vec![("key", key), ("rangeEnd", range_end)],
            Self::Objects { namespace, resource, name } => {
                json.serialize_entry("namespace", namespace)?;
                json.serialize_entry("resource", resource)?;
                json.serialize_entry("name", name)?;
                Vec::new()
            }
        };
        for (name, bytes) in fields {
            if let Ok(text) = str::from_utf8(bytes) {
                json.serialize_entry(name, text)?;
            }
            json.serialize_entry(&format!("{name}Base64"), &to_base64(bytes))?;
        }
        json.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_grows_to_the_common_parts_of_its_keys() {
        for (keys, expected) in [
            (&["/a/b/one", "/a/b/one"][..], Keys::Key("/a/b/one".into())),
            (&["/a/b/one", "/a/b/other"], Keys::Prefix("/a/b/".into())),
            (&["/a/b/one", "/a/b/two", "/a/bc"], Keys::Prefix("/a/".into())),
            (&["user-10", "user-11", "user-20"], Keys::Prefix("user-".into())),
            (&["a", "b"], Keys::ALL),
        ] {
            let mut set = Keys::Key(keys[0].into());
            keys.iter().for_each(|key| set.extend_to(key.as_bytes(), None));
            assert_eq!(set, expected);
        }
    }

    #[test]
    fn a_range_takes_its_simplest_form() {
        assert_eq!(Keys::of_range(b"/a/", b"/a0"), Keys::Prefix("/a/".into()));
        assert_eq!(Keys::of_range(b"\0", b"\0"), Keys::ALL);
        assert_eq!(Keys::of_range(b"/a/", b""), Keys::Key("/a/".into()));
        assert_eq!(Keys::of_range(b"/a/1", b"/a/5").prefix(), b"/a/");
    }
}
