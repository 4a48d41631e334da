//! Evaluates the RBAC roles and bindings that are stored in a cluster.

use std::{io, path::Path};

use serde::Serialize;

use super::{
    kube::{Options, decode},
    kube_read::{ClosedObjects, Stored, each_object, into_answer},
};
use crate::{
    base::progress::Progress,
    error::Error,
    jobs::{Answered, Closed, Sink},
    kubernetes::kube::{
        self, DEFINED_RESOURCE, Object, ObjectKey,
        encryption::Configuration,
        rbac::{Action, Grant, Policy, Request, Rule, User, list},
        view::{Resource, Resources},
    },
};

/// An action that RBAC may allow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Access {
    /// The verb, such as `get` or `create`; `*` for all verbs.
    pub verb: String,
    /// `RESOURCE` or `RESOURCE/NAME`, such as `secrets` or `deployments.apps/web`; or a
    /// non-resource URL, such as `/healthz`.
    pub resource: String,
    /// The subresource, such as `log` in `pods/log`; empty for the object itself.
    pub subresource: String,
    /// The namespace; empty for access to all namespaces.
    pub namespace: String,
}

/// An answer, and what may make it incomplete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Allowed<T> {
    /// The answer.
    #[serde(flatten)]
    pub answer: T,
    /// The resource in the request, if the cluster has no resource with this name. It may be
    /// misspelled.
    pub unknown_resource: Option<String>,
    /// Aggregated ClusterRoles whose rules are outdated: kube-controller-manager will update them
    /// from the roles that they aggregate.
    pub outdated_roles: Vec<String>,
    /// Roles and bindings that could not be read. They may allow more.
    pub closed: Vec<Closed>,
}

/// The subjects that may perform an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct WhoCan {
    /// Users, groups and service accounts, each with the binding that allows the action.
    pub subjects: Vec<Grant>,
}

/// Whether a user may perform an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CanI {
    /// Whether the action is allowed.
    pub allowed: bool,
    /// The grant that allows it; `None` if nothing does.
    pub by: Option<Grant>,
}

/// Everything that a user may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Rules {
    /// A rule for each resource or path.
    pub rules: Vec<Rule>,
}

/// Returns the users, groups and service accounts that may perform an action.
///
/// # Errors
/// If the input cannot be read or has no Kubernetes objects, or the revision is compacted or in the
/// future.
pub fn who_can(
    path: &Path,
    options: &Options,
    access: &Access,
    progress: &dyn Progress,
) -> Result<Answered<Allowed<WhoCan>>, Error> {
    ask_cluster(path, options, progress, Some(access), |cluster| {
        let subjects = cluster.request(access, |request| cluster.policy.who_can(request));
        WhoCan { subjects }
    })
}

/// Returns whether a user may perform an action. The user has this name and these groups, as with
/// `kubectl --as`.
///
/// # Errors
/// The same as [`who_can`].
pub fn can_i(
    path: &Path,
    options: &Options,
    (name, groups): (&str, &[String]),
    access: &Access,
    progress: &dyn Progress,
) -> Result<Answered<Allowed<CanI>>, Error> {
    let user = User::new(name, groups);
    ask_cluster(path, options, progress, Some(access), |cluster| {
        let by = cluster.request(access, |request| cluster.policy.can(&user, request));
        CanI { allowed: by.is_some(), by }
    })
}

/// Returns everything that a user may do in a namespace.
///
/// # Errors
/// The same as [`who_can`].
pub fn rules(
    path: &Path,
    options: &Options,
    (name, groups): (&str, &[String]),
    namespace: &str,
    progress: &dyn Progress,
) -> Result<Answered<Allowed<Rules>>, Error> {
    let user = User::new(name, groups);
    ask_cluster(path, options, progress, None, |cluster| Rules {
        rules: list(&cluster.policy, &user, namespace),
    })
}

/// Reads the roles and bindings of the cluster, and answers `question` about them. The result also
/// says if the cluster lacks the resource that `access` names.
fn ask_cluster<T>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    access: Option<&Access>,
    question: impl Fn(&Cluster) -> T,
) -> Result<Answered<Allowed<T>>, Error> {
    let gathered =
        each_object(path, options, progress, is_wanted, decode_object, |_| Cluster::default())?;
    into_answer(gathered, |mut cluster| {
        let custom = std::mem::take(&mut cluster.custom);
        cluster.resources = Resources::of_cluster(custom, std::iter::empty());
        let outdated = cluster.policy.outdated_roles().into_iter();
        Allowed {
            answer: question(&cluster),
            unknown_resource: access.and_then(|access| cluster.unknown_resource(access)),
            outdated_roles: outdated.map(str::to_owned).collect(),
            closed: cluster.closed.list(),
        }
    })
}

/// Selects roles, bindings, and the definitions of custom resources, which give their names.
fn is_wanted(key: &ObjectKey<'_>) -> bool {
    key.group == "rbac.authorization.k8s.io" || key.resource == "customresourcedefinitions"
}

/// An object; or its resource, and the reason why it could not be read.
type DecodedObject = Result<Object, (String, kube::Error)>;

/// Decodes a role or a binding in full, and only the fields of a definition that describe its
/// resource.
fn decode_object(
    stored: &Stored<'_>,
    configuration: Option<&Configuration>,
) -> Option<DecodedObject> {
    let fields = stored.key.is_definition().then_some(&*DEFINED_RESOURCE);
    let object = decode(stored, configuration, fields);
    Some(object.map_err(|reason| (stored.resource(), reason)))
}

/// The objects that determine the answer.
#[derive(Default)]
struct Cluster {
    policy: Policy,
    /// The custom resources, until all are known.
    custom: Vec<Resource>,
    resources: Resources,
    closed: ClosedObjects,
}

impl Sink<DecodedObject> for Cluster {
    fn push(&mut self, decoded: DecodedObject) -> io::Result<()> {
        match decoded {
            Ok(object) => {
                self.policy.add(&object);
                if object.kind() == "CustomResourceDefinition" {
                    self.custom.extend(Resource::custom(object.json()));
                }
            }
            Err((resource, reason)) => self.closed.count(resource, &reason),
        }
        Ok(())
    }
}

/// Resources that appear in roles, but are never stored.
const VIRTUAL_RESOURCES: [&str; 3] = ["*", "groups", "users"];

impl Cluster {
    /// Returns the resource that `access` names if it is unknown.
    fn unknown_resource(&self, access: &Access) -> Option<String> {
        let resource_name = access.resource.split('/').next().filter(|name| !name.is_empty())?;
        let is_known = VIRTUAL_RESOURCES.contains(&resource_name)
            || self.resources.named(resource_name).is_ok();
        (!is_known).then(|| resource_name.to_owned())
    }

    /// Converts `access` to a request, and passes it to `question`.
    fn request<T>(&self, access: &Access, question: impl Fn(&Request<'_>) -> T) -> T {
        let verb = access.verb.as_str();
        if access.resource.starts_with('/') {
            return question(&Request { verb, action: Action::Url(&access.resource) });
        }
        let (resource_name, name) =
            access.resource.split_once('/').unwrap_or((&access.resource, ""));
        let known = self.resources.named(resource_name).ok();
        // Resources that are never stored have no entry, such as
        // `tokenreviews.authentication.k8s.io`. Their name is taken literally.
        let (resource, group) = match &known {
            Some(known) => (&*known.resource.plural, known.group),
            None => resource_name.split_once('.').unwrap_or((resource_name, "")),
        };
        // Requests for cluster-scoped objects have no namespace, so that namespaced roles do not
        // apply.
        let is_cluster_scoped = known.is_some_and(|known| !known.resource.namespaced);
        let namespace = if is_cluster_scoped { "" } else { &access.namespace };
        let subresource = access.subresource.as_str();
        question(&Request {
            verb,
            action: Action::Resource { group, resource, subresource, namespace, name },
        })
    }
}
