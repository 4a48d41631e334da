//! The resources of a cluster and their names.

use std::{
    borrow::Cow,
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
};

use serde_json::Value;

use super::{Error, events, lookup::Lookup};
use crate::kubernetes::kube::{openshift, with_group};

/// Built-in resources, one per line: group, kind, plural, `namespaced` or `cluster`, short names.
/// As in an API server, the first match for a name wins.
const BUILT_IN: &str = include_str!("resources.txt");

/// Describes a resource, with its kind and names.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Resource {
    /// The API group; empty for the core group.
    pub group: Cow<'static, str>,
    /// The kind, such as `Deployment`.
    pub kind: Cow<'static, str>,
    /// The name of the resource, such as `deployments`.
    pub plural: Cow<'static, str>,
    /// The singular name.
    pub singular: Cow<'static, str>,
    /// The abbreviations, such as `deploy`.
    pub short_names: Vec<Cow<'static, str>>,
    /// Whether objects belong to namespaces.
    pub namespaced: bool,
    /// The versions in the definition of a custom resource.
    pub(super) defined_versions: Option<Vec<Value>>,
}

impl Resource {
    /// Creates a resource of which only the keys are known.
    pub fn unknown(group: &str, plural: &str, kind: &str, namespaced: bool) -> Self {
        Self {
            group: group.to_owned().into(),
            kind: kind.to_owned().into(),
            plural: plural.to_owned().into(),
            singular: kind.to_lowercase().into(),
            short_names: Vec::new(),
            namespaced,
            defined_versions: None,
        }
    }

    /// Creates the resource of a CustomResourceDefinition. Returns `None` if the definition has no
    /// names.
    pub fn custom(definition: &Value) -> Option<Self> {
        let names = definition.at("spec.names");
        let [group, kind, plural] =
            [definition.text("spec.group"), names.text("kind"), names.text("plural")];
        if [group, kind, plural].contains(&"") {
            return None;
        }
        let short_names = names.items("shortNames").iter().filter_map(Value::as_str);
        let singular = Some(names.text("singular")).filter(|singular| !singular.is_empty());
        let mut resource =
            Self::unknown(group, plural, kind, definition.text("spec.scope") != "Cluster");
        resource.singular =
            singular.map_or(resource.singular, |singular| singular.to_owned().into());
        resource.short_names = short_names.map(|name| name.to_owned().into()).collect();
        resource.defined_versions = Some(definition.items("spec.versions").to_vec());
        Some(resource)
    }

    /// Parses a line in the format of [`BUILT_IN`], in which `-` is the core group.
    fn parse_built_in(line: &'static str) -> Option<Self> {
        let mut fields = line.split(' ');
        let (group, kind, plural, scope) =
            (fields.next()?, fields.next()?, fields.next()?, fields.next()?);
        Some(Self {
            group: if group == "-" { "" } else { group }.into(),
            kind: kind.into(),
            plural: plural.into(),
            singular: kind.to_lowercase().into(),
            short_names: fields.map(Cow::Borrowed).collect(),
            namespaced: scope == "namespaced",
            defined_versions: None,
        })
    }

    /// Returns the kind as kubectl prints it before names: `deployment.apps`.
    pub(crate) fn short_kind(&self) -> String {
        with_group(&self.kind.to_lowercase(), &self.group)
    }

    /// Returns the resource with its group, such as `deployments.apps`.
    pub(crate) fn full_name(&self) -> String {
        with_group(&self.plural, &self.group)
    }

    /// Returns the version of a custom resource that API servers prefer: the newest stable one that
    /// is served, then beta, then alpha.
    pub(super) fn preferred_version(&self) -> Option<&Value> {
        let versions = self.defined_versions.as_ref()?.iter();
        versions
            .max_by_key(|version| (version.is_true("served"), version_rank(version.text("name"))))
    }

    /// Iterates over the versions in the definition of a custom resource.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &str> {
        self.defined_versions.iter().flatten().map(|version| version.text("name"))
    }

    /// Returns whether the resource belongs to a group that begins with `group`. Events also belong
    /// to `events.k8s.io`.
    fn matches_group_prefix(&self, group: &str) -> bool {
        let is_event = self.group.is_empty() && self.plural == "events" && !group.is_empty();
        self.group.starts_with(group) || (is_event && events::GROUP.starts_with(group))
    }

    fn is_called(&self, name: &str) -> bool {
        self.plural == name || self.singular == name
    }
}

/// Holds all known resources, and finds them by name.
#[derive(Clone, Debug)]
pub struct Resources {
    known: Vec<Arc<Resource>>,
    /// The indexes in `known`, by group and plural name. Hostile files can have a resource for each
    /// key.
    indexes: HashMap<(Cow<'static, str>, Cow<'static, str>), usize>,
}

impl Default for Resources {
    /// Returns the built-in resources.
    fn default() -> Self {
        let mut resources = Self { known: Vec::new(), indexes: HashMap::new() };
        BUILT_IN
            .lines()
            .filter_map(Resource::parse_built_in)
            .for_each(|resource| resources.add(resource));
        resources
    }
}

impl Resources {
    /// Returns the built-in resources and `custom` ones. If one of `groups` or a custom resource
    /// shows that the cluster is OpenShift, the resources of its API servers come between them, as
    /// they do there.
    pub(crate) fn of_cluster<'g>(
        custom: Vec<Resource>,
        mut groups: impl Iterator<Item = &'g str>,
    ) -> Self {
        let mut resources = Self::default();
        if groups.any(openshift::is_own_group)
            || custom.iter().any(|resource| openshift::is_own_group(&resource.group))
        {
            // Some of them became custom resources in OpenShift 4.
            let is_custom = |built_in: &Resource| {
                custom.iter().any(|resource| {
                    (&resource.group, &resource.plural) == (&built_in.group, &built_in.plural)
                })
            };
            let built_in =
                openshift::resources().filter_map(|(_, line)| Resource::parse_built_in(line));
            built_in
                .filter(|built_in| !is_custom(built_in))
                .for_each(|built_in| resources.add(built_in));
        }
        custom.into_iter().for_each(|resource| resources.add(resource));
        resources
    }

    /// Adds a resource, unless it is already known.
    pub fn add(&mut self, resource: Resource) {
        let name = (resource.group.clone(), resource.plural.clone());
        if let Entry::Vacant(entry) = self.indexes.entry(name) {
            entry.insert(self.known.len());
            self.known.push(Arc::new(resource));
        }
    }

    /// Returns the resource with this group and name.
    pub fn of(&self, group: &str, plural: &str) -> Option<&Arc<Resource>> {
        let indexes: &HashMap<(Cow<'_, str>, Cow<'_, str>), usize> = &self.indexes;
        self.known.get(*indexes.get(&(group.into(), plural.into()))?)
    }

    /// Iterates over all resources.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Resource>> {
        self.known.iter()
    }

    /// Finds a resource by its singular, plural or short name. A group, or a version and a group,
    /// may follow the name. A prefix of the group is sufficient.
    ///
    /// # Errors
    /// If there is no such resource.
    pub fn named(&self, name: &str) -> Result<Named<'_>, Error> {
        let lower = name.to_lowercase();
        let with_version = || {
            let (resource, rest) = lower.split_once('.')?;
            let (version, group) = rest.split_once('.').unwrap_or((rest, ""));
            let named =
                self.find_in_group(resource, Some(group)).filter(|found| found.group == group)?;
            version_rank(version).map(|_| Named { version: Some(version.to_owned()), ..named })
        };

        let (resource, group) = lower
            .split_once('.')
            .map_or((lower.as_str(), None), |(resource, group)| (resource, Some(group)));
        let without_version = || self.find_in_group(resource, group);
        with_version().or_else(without_version).ok_or_else(|| Error::NoResource(name.to_owned()))
    }

    /// Like [`Resources::find`], but also returns the group in which the resource was requested.
    fn find_in_group(&self, name: &str, group: Option<&str>) -> Option<Named<'_>> {
        let resource = self.find(name, group)?;
        let is_stored_group = group.is_none_or(|group| resource.group.starts_with(group));
        let group = if is_stored_group { &resource.group } else { events::GROUP };
        Some(Named { resource, group, version: None })
    }

    /// Returns the first resource with this name. An exact group is preferred to a prefix of a
    /// group, and then a singular or plural name to a short name.
    fn find(&self, name: &str, group: Option<&str>) -> Option<&Arc<Resource>> {
        let is_named = |resource: &&Arc<Resource>| resource.is_called(name);
        let is_short =
            |resource: &&Arc<Resource>| resource.short_names.iter().any(|short| short == name);
        let has_group =
            |resource: &&Arc<Resource>| group.is_none_or(|group| resource.group == group);
        let has_group_prefix = |resource: &&Arc<Resource>| {
            group.is_none_or(|group| resource.matches_group_prefix(group))
        };
        let all = || self.known.iter();
        all()
            .find(|resource| has_group(resource) && is_named(resource))
            .or_else(|| all().find(|resource| has_group(resource) && is_short(resource)))
            .or_else(|| all().find(|resource| has_group_prefix(resource) && is_named(resource)))
            .or_else(|| all().find(|resource| has_group_prefix(resource) && is_short(resource)))
    }
}

/// A resource that was found by name.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Named<'a> {
    /// The resource.
    pub resource: &'a Arc<Resource>,
    /// The requested group. It is that of the resource, except for Events that are requested in
    /// `events.k8s.io`.
    pub group: &'a str,
    /// The requested version, if any.
    pub version: Option<String>,
}

/// Ranks versions: `v2` before `v1` before `v2beta1` before `v1alpha1`. Returns `None` if the text
/// is not a version.
fn version_rank(word: &str) -> Option<(u8, u32, u32)> {
    let rest = word.strip_prefix('v')?;
    let (stability, major, minor) = match (rest.split_once("alpha"), rest.split_once("beta")) {
        (Some((major, minor)), _) => (0, major, minor),
        (None, Some((major, minor))) => (1, major, minor),
        (None, None) => (2, rest, "0"),
    };
    Some((stability, major.parse().ok()?, minor.parse().ok()?))
}

/// Returns whether Kubernetes could give this name to a version of its own.
pub(crate) fn is_version(word: &str) -> bool {
    version_rank(word).is_some_and(|(_, major, _)| major > 0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn resources() -> Resources {
        let mut resources = Resources::default();
        let definition = |plural: &str, kind: &str, short: &str, scope: &str| {
            let names = json!({"plural": plural, "kind": kind, "shortNames": [short]});
            json!({"spec": {"group": "example.com", "names": names, "scope": scope, "versions": []}})
        };
        for one in [
            definition("widgets", "Widget", "wd", "Namespaced"),
            definition("services", "Service", "po", "Cluster"),
        ] {
            resources.add(Resource::custom(&one).unwrap());
        }
        resources
    }

    #[test]
    fn a_resource_has_all_the_names_that_kubectl_takes() {
        let resources = resources();
        for (name, resource) in [
            ("pods", "pods"),
            ("pod", "pods"),
            ("Pod", "pods"),
            ("po", "pods"),
            ("deploy", "deployments.apps"),
            ("deployments.apps", "deployments.apps"),
            ("deployment.v1.apps", "deployments.apps"),
            ("endpoints.v1.", "endpoints"),
            ("events.events.k8s.io", "events"),
            ("hpa.autosc", "horizontalpodautoscalers.autoscaling"),
            ("ing.networking", "ingresses.networking.k8s.io"),
            ("wd", "widgets.example.com"),
            ("widget", "widgets.example.com"),
            // Built-in resources come first. Others with the same name need their group.
            ("svc", "services"),
            ("services", "services"),
            ("services.example.com", "services.example.com"),
            ("services.example", "services.example.com"),
        ] {
            assert_eq!(resources.named(name).unwrap().resource.full_name(), resource, "{name}");
        }
        for name in ["", "podz", "pods.apps", "deployments.v1", "x.y.z"] {
            assert!(resources.named(name).is_err(), "{name}");
        }
        assert_eq!(resources.named("pods.v1.").unwrap().version.as_deref(), Some("v1"));
    }

    #[test]
    fn the_newest_stable_version_that_is_served_is_preferred() {
        let version = |name: &str, served: bool| json!({"name": name, "served": served});
        let versions = [
            version("v3", false),
            version("v2beta1", true),
            version("v1", true),
            version("v10", true),
            version("v2", true),
            version("v11alpha1", true),
        ];
        let definition = json!({"spec": {
            "group": "a.b", "names": {"plural": "cs", "kind": "C"}, "versions": versions,
        }});
        let resource = Resource::custom(&definition).unwrap();
        assert_eq!(resource.preferred_version().unwrap()["name"], "v10");
    }
}
