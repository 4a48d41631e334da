//! Prints the notes for Kubernetes objects that are in another namespace, or have another name.

use std::{collections::BTreeSet, io};

use etcdsnap_engine::{internal::kube::view::Resources, jobs::Sink, kube::ObjectKey};

use super::{
    NoMatch,
    guesses::{REGISTRY, is_similar},
};
use crate::{exit::say_command, output::escape, request::Request};

/// The maximum number of names that a note lists.
const MAX_LISTED: usize = 5;

/// A scan of all keys that collects the namespaces of the requested objects, and similar names.
#[derive(Clone, Default)]
struct Search<'s> {
    prefix: &'s str,
    /// The plural name of the resource, or `all`.
    resource: &'s str,
    name: Option<&'s str>,
    /// Whether there is an object of any resource below `prefix`.
    has_objects: bool,
    namespaces: BTreeSet<String>,
    similar_names: Vec<String>,
}

impl Sink<Vec<u8>> for Search<'_> {
    fn push(&mut self, key: Vec<u8>) -> io::Result<()> {
        let Some(object) = ObjectKey::parse(self.prefix, &key) else { return Ok(()) };
        self.has_objects = true;
        let is_singular = object.resource.strip_suffix('s') == Some(self.resource);
        if !is_singular && !["all", object.resource].contains(&self.resource) {
            return Ok(());
        }

        let ObjectKey { name, namespace, .. } = object;
        if let Some(typed) = self.name.filter(|typed| *typed != name) {
            let is_close = name.starts_with(typed.trim_end_matches('*')) || is_similar(typed, name);
            if is_close && self.similar_names.len() <= MAX_LISTED {
                self.similar_names.push(match namespace {
                    "" => name.to_owned(),
                    _ => format!("{name} (-n {namespace})"),
                });
            }
        } else if !namespace.is_empty() && !self.namespaces.contains(namespace) {
            self.namespaces.insert(namespace.to_owned());
        }
        Ok(())
    }
}

impl NoMatch<'_> {
    /// Suggests another namespace or name for the objects that `operands` select in kubectl's
    /// syntax. `namespace` is `None` if the command has searched all namespaces.
    pub fn suggest_objects(&self, operands: &[String], namespace: Option<&str>) {
        let words = Vec::from_iter(operands.iter().flat_map(|word| word.split('/')));
        let (resource, name) = match words[..] {
            [] => ("all", None),
            [resource] => (resource, None),
            [resource, name] => (resource, Some(name)),
            _ => return,
        };

        let resources = Resources::default();
        let resource = resources.named(resource).map_or(resource, |it| &*it.resource.plural);
        let prefix = self.state.kube.clusters.first().map_or(REGISTRY, String::as_str);
        let search = Search { prefix, resource, name, ..Search::default() };
        let Some(found) = self.scan(|| search.clone()) else { return };

        let namespaces = Vec::from_iter(found.namespaces);
        if !found.has_objects {
            self.note(&format!("no Kubernetes objects were found under {}; use `etcdsnap keys` to list the keys in this input", escape(prefix)));
        } else if namespaces.is_empty() {
            if !found.similar_names.is_empty() {
                self.note(&format!(
                    "similar names were found: {}",
                    short_list(&found.similar_names)
                ));
            } else if name.is_some() {
                self.note(
                    "to list the existing names, run `etcdsnap kube get` with only the type and -A",
                );
            }
        } else if let Some(typed) =
            namespace.filter(|typed| namespaces.iter().all(|it| it != typed))
        {
            let subject = match (resource, name) {
                (_, Some(name)) => format!("{resource}/{name} exists"),
                ("all", None) => "there are objects".to_owned(),
                (_, None) => format!("there are {resource}"),
            };
            let plural = if namespaces.len() > 1 { "s" } else { "" };
            self.note(&format!(
                "{} in the namespace{plural} {}; specify the namespace with -n",
                escape(&subject),
                short_list(&namespaces)
            ));
            if let Some(likely_namespace) =
                namespaces.iter().find(|it| namespaces.len() == 1 || is_similar(typed, it))
            {
                say_command(
                    "next: ",
                    &Request::of_process().with("--namespace", likely_namespace).to_string(),
                );
            }
        }
    }
}

/// Joins the first [`MAX_LISTED`] names, and says if there are others.
fn short_list(names: &[String]) -> String {
    let first = Vec::from_iter(names.iter().take(MAX_LISTED).map(|name| escape(name))).join(", ");
    if names.len() > MAX_LISTED { first + " and others" } else { first }
}
