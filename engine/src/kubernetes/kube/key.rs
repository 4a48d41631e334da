//! Parses the etcd keys of objects.
//!
//! A key has the form `PREFIX/RESOURCE_PATH/[NAMESPACE/]NAME`. The *resource path* is usually the
//! plural name of a built-in resource, or `GROUP/PLURAL` for a custom resource.

use std::{collections::HashMap, sync::LazyLock};

use super::{openshift, types::Types};

/// The default of the API server's `--etcd-prefix`.
pub(crate) const PREFIX: &str = "/registry";

/// The resource paths that differ from the name of their resource, each with that name.
const RENAMED: [(&str, &str); 6] = [
    ("minions", "nodes"),
    ("services/specs", "services"),
    ("services/endpoints", "endpoints"),
    ("controllers", "replicationcontrollers"),
    ("ingress", "ingresses"),
    ("podsecuritypolicy", "podsecuritypolicies"),
];

/// Resources that API servers store but do not serve.
const INTERNAL: [&str; 3] = ["masterleases", "peerserverleases", "ranges"];

/// The groups of the built-in resources, which are not part of their keys.
static GROUPS: LazyLock<HashMap<String, &'static str>> = LazyLock::new(|| {
    let mut groups: HashMap<String, &'static str> = HashMap::new();
    for (group, kind) in
        Types::newest().kinds().filter(|(group, _)| !openshift::is_own_group(group))
    {
        let known = groups.entry(plural(kind)).or_insert(group);
        // Some resources moved from `extensions` to their own group, so the latter wins.
        if group.is_empty() || *known == "extensions" {
            *known = group;
        }
    }
    groups
});

/// Identifies the object to which an etcd key belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct ObjectKey<'k> {
    /// The API group; empty for the core group.
    pub group: &'k str,
    /// The resource, such as `deployments`. A few, such as `ranges` and `masterleases`, are only
    /// stored and not part of the API.
    pub resource: &'k str,
    /// The namespace; empty for a cluster-scoped object.
    pub namespace: &'k str,
    /// The name of the object.
    pub name: &'k str,
}

impl<'k> ObjectKey<'k> {
    /// Parses a key below the API server's prefix, which is `/registry` by default. Returns `None`
    /// if the key has another prefix or names no object.
    pub fn parse(prefix: &str, key: &'k [u8]) -> Option<Self> {
        let path = strip_key_prefix(prefix, key)?;
        let (group, resource, rest) = match (split_built_in(prefix, path), path.split_once('/')?) {
            (Some(found), _) => found,
            // The group of a custom resource contains a dot, but the name of a built-in resource
            // does not.
            (None, (group, rest)) if group.contains('.') => {
                let (resource, rest) = rest.split_once('/')?;
                (group, resource, rest)
            }
            (None, (resource, rest)) => ("", resource, rest),
        };
        let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
        let is_valid_name = !name.is_empty() && !name.contains('/');
        is_valid_name.then_some(Self { group, resource, namespace, name })
    }

    /// Parses a key whose name is empty or contains a slash. Such a key names no object, but an API
    /// server still reads it when it lists the built-in resource.
    pub(crate) fn misplaced(prefix: &str, key: &'k [u8]) -> Option<Self> {
        let (group, resource, rest) = split_built_in(prefix, strip_key_prefix(prefix, key)?)?;
        let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
        (name.is_empty() || name.contains('/')).then_some(Self { group, resource, namespace, name })
    }

    /// Parses `key` if it only differs in the name from `own_key`, the key of this object. This is
    /// faster than [`ObjectKey::parse`].
    pub(crate) fn neighbour(&self, own_key: &[u8], key: &'k [u8]) -> Option<Self> {
        let name = key.strip_prefix(own_key.get(..own_key.len().checked_sub(self.name.len())?)?)?;
        let is_valid_name = !name.is_empty() && memchr::memchr(b'/', name).is_none();
        Some(Self { name: std::str::from_utf8(name).ok().filter(|_| is_valid_name)?, ..*self })
    }

    /// Divides sorted keys below an API server's prefix into runs, each with its first object. All
    /// objects of a run have the same resource. Reads only a few keys of each run, so some of the
    /// others may not be objects.
    pub fn runs<'v>(
        prefix: &str,
        mut keys: &'v [&'k [u8]],
    ) -> impl Iterator<Item = (Self, &'v [&'k [u8]])> {
        std::iter::from_fn(move || {
            loop {
                let first = *keys.first()?;
                let object = Self::parse(prefix, first);
                let end = object
                    .and_then(|object| object.resource_prefix(first))
                    .map_or(1, |resource_prefix| {
                        keys.partition_point(|key| key.starts_with(resource_prefix))
                    });
                let (run, rest) = keys.split_at_checked(end.max(1))?;
                keys = rest;
                if let Some(object) = object {
                    return Some((object, run));
                }
            }
        })
    }

    /// Returns the beginning of `key`, the object's key, that all keys of its resource have in
    /// common. Returns `None` if keys of other resources begin like this, too.
    fn resource_prefix(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let namespace_len = if self.namespace.is_empty() { 0 } else { self.namespace.len() + 1 };
        let resource_prefix = key.get(..key.len().checked_sub(namespace_len + self.name.len())?)?;
        let is_shared = ["services", "oauth", "registry"].contains(&self.resource)
            && resource_prefix.strip_suffix(b"/")?.ends_with(self.resource.as_bytes());
        (resource_prefix.ends_with(b"/") && !is_shared).then_some(resource_prefix)
    }

    /// Returns whether only API servers use this object. Clients can neither get nor create it.
    pub(crate) fn is_internal(&self) -> bool {
        self.group.is_empty() && INTERNAL.contains(&self.resource)
    }

    /// Returns whether this is a Secret, or a custom resource of the same name, which may be as
    /// confidential. In OpenShift, Routes have private keys, and OAuth objects have tokens.
    pub(crate) fn is_secret(&self) -> bool {
        self.resource == "secrets"
            || matches!(self.group, "route.openshift.io" | "oauth.openshift.io")
    }

    /// Returns whether this is a Namespace.
    pub(crate) fn is_namespace(&self) -> bool {
        (self.group, self.resource, self.namespace) == ("", "namespaces", "")
    }

    /// Returns whether this is the definition of a custom resource.
    pub(crate) fn is_definition(&self) -> bool {
        (self.group, self.resource) == ("apiextensions.k8s.io", "customresourcedefinitions")
    }

    /// Returns whether Kubernetes itself has this resource.
    pub(super) fn is_built_in(&self) -> bool {
        GROUPS.get(self.resource) == Some(&self.group)
    }

    /// Returns whether this is `namespace` or an object in it.
    pub(crate) fn belongs_to(&self, namespace: &str) -> bool {
        namespace == if self.is_namespace() { self.name } else { self.namespace }
    }

    /// Returns whether this is an Event, which API servers delete after an hour by default.
    pub(crate) fn is_event(&self) -> bool {
        (self.group, self.resource) == ("", "events")
    }

    /// Finds the prefixes below which API servers store objects, in a list of all keys. Every such
    /// prefix has the namespace `default`.
    pub fn prefixes<'a>(keys: impl IntoIterator<Item = &'a [u8]>) -> Vec<&'a str> {
        let prefix =
            |key: &'a [u8]| std::str::from_utf8(key.strip_suffix(b"/namespaces/default")?).ok();
        keys.into_iter().filter_map(prefix).collect()
    }
}

/// Returns the API server's default prefix if `key` belongs to a built-in resource below it. This
/// helps if [`ObjectKey::prefixes`] finds nothing: a salvaged or filtered store can lack the
/// namespace `default`.
pub(crate) fn default_prefix(key: &[u8]) -> Option<String> {
    is_built_in(PREFIX, key).then(|| PREFIX.to_owned())
}

/// Returns whether `key` belongs to a built-in resource of the API server with this prefix.
pub(super) fn is_built_in(prefix: &str, key: &[u8]) -> bool {
    strip_key_prefix(prefix, key).is_some_and(|path| split_built_in(prefix, path).is_some())
}

/// Returns the rest of `key` after the prefix and a slash.
fn strip_key_prefix<'k>(prefix: &str, key: &'k [u8]) -> Option<&'k str> {
    std::str::from_utf8(key.strip_prefix(prefix.as_bytes())?).ok()?.strip_prefix('/')
}

/// Splits the resource path of a built-in resource off `path`. Returns the group and the name of
/// the resource, and the rest of `path`.
fn split_built_in<'k>(prefix: &str, path: &'k str) -> Option<(&'static str, &'k str, &'k str)> {
    if prefix.ends_with(openshift::PREFIX)
        && let Some(found) = openshift::split_resource(path)
    {
        return Some(found);
    }

    let renamed = RENAMED.iter().find_map(|(resource_path, resource)| {
        Some((*resource, path.strip_prefix(resource_path)?.strip_prefix('/')?))
    });
    let (resource, rest) = renamed.or_else(|| path.split_once('/'))?;
    Some((GROUPS.get(resource)?, resource, rest))
}

/// Formats a resource or kind with its group, such as `deployments.apps`. Omits the core group.
pub(crate) fn with_group(name: &str, group: &str) -> String {
    if group.is_empty() { name.to_owned() } else { format!("{name}.{group}") }
}

/// Derives the resource from a kind, with the rule that Kubernetes' own names follow.
pub(super) fn plural(kind: &str) -> String {
    let kind = kind.to_lowercase();
    match kind.as_bytes().last() {
        _ if kind == "endpoints" => kind,
        Some(b's') => kind + "es",
        Some(b'y') => kind.trim_end_matches('y').to_owned() + "ies",
        _ => kind + "s",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(key: &str) -> Option<[&str; 4]> {
        let key = ObjectKey::parse("/registry", key.as_bytes())?;
        Some([key.group, key.resource, key.namespace, key.name])
    }

    #[test]
    fn a_neighbour_is_the_object_that_its_key_names() {
        let keys = [
            "pods/a/b",
            "pods/a/c",
            "pods/a/",
            "pods/a",
            "pods/a/b/c",
            "services/specs",
            "services/specs/a",
        ];
        let keys = keys.map(|key| format!("/registry/{key}").into_bytes());
        let parse = |key| ObjectKey::parse("/registry", key);
        let mut found = 0;
        for (own, key) in keys.iter().flat_map(|own| keys.iter().map(move |key| (own, key))) {
            if let Some(neighbour) = parse(own).and_then(|object| object.neighbour(own, key)) {
                assert_eq!(Some(neighbour), parse(key));
                found += 1;
            }
        }
        assert_eq!(found, 7);
    }

    #[test]
    fn a_key_names_its_object_wherever_the_resource_is_stored() {
        for (key, object) in [
            ("/registry/pods/shop/web-0", ["", "pods", "shop", "web-0"]),
            ("/registry/minions/node1", ["", "nodes", "", "node1"]),
            ("/registry/services/specs/shop/web", ["", "services", "shop", "web"]),
            ("/registry/services/endpoints/shop/web", ["", "endpoints", "shop", "web"]),
            ("/registry/controllers/shop/old", ["", "replicationcontrollers", "shop", "old"]),
            ("/registry/ingress/shop/web", ["networking.k8s.io", "ingresses", "shop", "web"]),
            ("/registry/podsecuritypolicy/all", ["policy", "podsecuritypolicies", "", "all"]),
            ("/registry/deployments/shop/web", ["apps", "deployments", "shop", "web"]),
            ("/registry/events/shop/web.18", ["", "events", "shop", "web.18"]),
            (
                "/registry/leases/kube-system/a",
                ["coordination.k8s.io", "leases", "kube-system", "a"],
            ),
            ("/registry/masterleases/10.0.0.1", ["", "masterleases", "", "10.0.0.1"]),
            ("/registry/ranges/serviceips", ["", "ranges", "", "serviceips"]),
            ("/registry/example.com/widgets/shop/w", ["example.com", "widgets", "shop", "w"]),
            ("/registry/example.com/plants/p", ["example.com", "plants", "", "p"]),
            (
                "/registry/apiregistration.k8s.io/apiservices/v1.",
                ["apiregistration.k8s.io", "apiservices", "", "v1."],
            ),
        ] {
            assert_eq!(parsed(key), Some(object), "{key}");
        }
        for key in
            ["/registry/health", "compact_rev_key", "/registry/pods/a/b/c", "/registry/pods/"]
        {
            assert_eq!(parsed(key), None, "{key}");
        }
    }

    #[test]
    fn the_resources_of_openshift_are_only_below_its_prefix() {
        for (prefix, path, object) in [
            ("/openshift.io", "routes/shop/web", ["route.openshift.io", "routes", "shop", "web"]),
            ("/openshift.io", "oauth/clients/c", ["oauth.openshift.io", "oauthclients", "", "c"]),
            ("/openshift.io", "useridentities/a:b", ["user.openshift.io", "identities", "", "a:b"]),
            ("/other", "users/ann", ["", "users", "", "ann"]),
        ] {
            let key = format!("{prefix}/{path}");
            let key = ObjectKey::parse(prefix, key.as_bytes()).unwrap();
            assert_eq!([key.group, key.resource, key.namespace, key.name], object);
        }
    }

    #[test]
    fn a_run_has_all_keys_of_a_resource() {
        let mut keys: Vec<String> = ["a", "b"]
            .into_iter()
            .flat_map(|name| {
                [
                    "pods/x/",
                    "pods/y/",
                    "pods/",
                    "pods//",
                    "minions/",
                    "services/",
                    "services/specs/x/",
                    "services/endpoints/x/",
                    "services/z/",
                    "a.b/cs/x/",
                    "a.b/cs/",
                    "a.b/ds/",
                    "a.b/",
                    "",
                    "ingress/x/",
                    "ingresses/x/",
                    "pods/x/y/",
                ]
                .map(|place| format!("/registry/{place}{name}"))
            })
            .collect();
        keys.sort_unstable();
        let keys: Vec<&[u8]> = keys.iter().map(String::as_bytes).collect();
        let expected = keys.iter().filter_map(|key| ObjectKey::parse("/registry", key));
        let mut found = Vec::new();
        for (first, run) in ObjectKey::runs("/registry", &keys) {
            let objects = run.iter().filter_map(|key| ObjectKey::parse("/registry", key));
            let objects: Vec<_> = objects.collect();
            assert_eq!(objects.first(), Some(&first));
            let resource = |one: &ObjectKey<'_>| (one.group.to_owned(), one.resource.to_owned());
            assert!(objects.iter().all(|one| resource(one) == resource(&first)), "{objects:?}");
            found.extend(objects);
        }
        assert_eq!(found, expected.collect::<Vec<_>>());
    }

    #[test]
    fn prefixes_are_found_by_the_namespace_that_every_cluster_has() {
        let keys: [&[u8]; 3] =
            [b"/kubernetes.io/namespaces/default", b"/x", b"a/namespaces/default"];
        assert_eq!(ObjectKey::prefixes(keys), ["/kubernetes.io", "a"]);
        let key = b"/kubernetes.io/pods/shop/web-0";
        assert_eq!(ObjectKey::parse("/kubernetes.io", key).unwrap().name, "web-0");
    }
}
