//! Parses the arguments of `kubectl get`: `TYPE`, `TYPE,TYPE`, `TYPE NAME…`, `TYPE/NAME…`.

use std::{collections::HashSet, sync::Arc};

use super::{
    Error, events,
    resources::{Resource, Resources},
};

/// A request from the command line, for all objects of a resource or for a single one.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ResourceRequest {
    /// The resource.
    pub resource: Arc<Resource>,
    /// Whether Events are requested in their second API group, `events.k8s.io`.
    pub is_second_view: bool,
    /// The API version in which the objects must be stored; `None` for any.
    pub version: Option<String>,
    /// The name of a single object; `None` for all.
    pub name: Option<String>,
    /// Whether only `all`, or the lack of arguments, requests these objects.
    pub(crate) is_implied: bool,
}

impl ResourceRequest {
    /// Parses the arguments, in their order. No arguments, and `all`, request every resource.
    ///
    /// Like kubectl, treats an argument after a type as a name, unless it is also a type.
    ///
    /// # Errors
    /// If there is no such resource, or an argument is invalid.
    pub fn parse(arguments: &[String], resources: &Resources) -> Result<Vec<Self>, Error> {
        let mut asked: Vec<Self> = Vec::new();
        let mut last_types: Vec<Self> = Vec::new();
        for argument in arguments {
            if let Some((type_name, name)) = argument.split_once('/') {
                if name.is_empty() || name.contains('/') || type_name.contains(',') {
                    return Err(Error::Argument(argument.clone()));
                }
                last_types.clear();
                asked.extend(with_name(&parse_types(type_name, resources)?, name));
                continue;
            }
            match parse_types(argument, resources) {
                Ok(found) => {
                    asked.extend(found.iter().cloned());
                    last_types = found;
                }
                Err(error) if last_types.is_empty() => return Err(error),
                Err(_) => {
                    // With names, the previous types no longer request all objects.
                    let whole_types: HashSet<_> = last_types.iter().map(Self::identity).collect();
                    asked.retain(|request| {
                        request.name.is_some() || !whole_types.contains(&request.identity())
                    });
                    asked.extend(with_name(&last_types, argument));
                }
            }
        }

        if arguments.is_empty() {
            asked = parse_types("all", resources)?;
        }

        // Remove duplicates. A request is only implied if no argument makes it explicitly.
        let explicit = asked.iter().filter(|request| !request.is_implied);
        let explicit: HashSet<_> = explicit.map(Self::identity).collect();
        let mut seen = HashSet::new();
        asked.retain_mut(|request| {
            request.is_implied &= !explicit.contains(&request.identity());
            seen.insert(request.identity())
        });
        Ok(asked)
    }

    /// Returns the resource in the requested group.
    pub(crate) fn served(&self) -> Arc<Resource> {
        let mut resource = self.resource.clone();
        if self.is_second_view {
            Arc::make_mut(&mut resource).group = events::GROUP.into();
        }
        resource
    }

    /// Returns everything that distinguishes this from other requests for the same list of
    /// resources.
    fn identity(&self) -> (*const Resource, bool, Option<String>, Option<String>) {
        (Arc::as_ptr(&self.resource), self.is_second_view, self.version.clone(), self.name.clone())
    }
}

/// Parses a list of types, separated by commas.
fn parse_types(types: &str, resources: &Resources) -> Result<Vec<ResourceRequest>, Error> {
    let mut found = Vec::new();
    for name in types.split(',') {
        if name == "all" {
            let all = resources.iter().cloned();
            found.extend(all.map(|resource| ResourceRequest {
                resource,
                is_second_view: false,
                version: None,
                name: None,
                is_implied: true,
            }));
        } else {
            let named = resources.named(name)?;
            let (resource, version) = (named.resource.clone(), named.version);
            let is_second_view = named.group != resource.group;
            found.push(ResourceRequest {
                resource,
                is_second_view,
                version,
                name: None,
                is_implied: false,
            });
        }
    }
    Ok(found)
}

/// Returns a request for the object called `name` of each of the `types`.
fn with_name(types: &[ResourceRequest], name: &str) -> Vec<ResourceRequest> {
    types
        .iter()
        .map(|request| ResourceRequest {
            name: Some(name.to_owned()),
            is_implied: false,
            ..request.clone()
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(line: &str) -> Result<Vec<String>, Error> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let asked = ResourceRequest::parse(&words, &Resources::default())?;
        let shown = asked.iter().map(|one| match &one.name {
            Some(name) => format!("{}/{name}", one.resource.plural),
            None => one.resource.plural.to_string(),
        });
        Ok(shown.collect())
    }

    #[test]
    fn arguments_ask_for_types_and_for_names() {
        for (line, objects) in [
            ("po,svc", &["pods", "services"][..]),
            ("po svc po", &["pods", "services"]),
            ("po web-0 web-1", &["pods/web-0", "pods/web-1"]),
            ("po,svc web", &["pods/web", "services/web"]),
            ("po/web svc/db", &["pods/web", "services/db"]),
            ("ns po/web", &["namespaces", "pods/web"]),
        ] {
            assert_eq!(asked(line).unwrap(), objects, "{line}");
        }
        assert_eq!(asked("").unwrap(), asked("all").unwrap());
        for line in ["web", "po/", "po/a/b", "po,svc/a", "/a", "po/a web"] {
            assert!(asked(line).is_err(), "{line}");
        }
    }
}
