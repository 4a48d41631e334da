//! The stored roles and bindings.

use std::collections::{BTreeMap, HashMap};

use serde::Serialize;
use serde_json::Value;

use super::{Request, Rule, User, aggregate::Aggregation, rule::Verdict};
use crate::kubernetes::kube::Object;

/// The group whose members may do everything, regardless of roles.
const MASTERS: &str = "system:masters";

/// Maximum number of aggregated ClusterRoles to check. Kubernetes has three, and operators add a
/// few.
const MAX_AGGREGATED_ROLES: usize = 100;

/// All roles and bindings of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// Roles by namespace and name. The namespace of a ClusterRole is empty.
    roles: BTreeMap<(String, String), Role>,
    /// Bindings by namespace. That of a ClusterRoleBinding is empty.
    bindings: BTreeMap<String, Vec<Binding>>,
}

#[derive(Clone, Debug)]
pub(super) struct Role {
    pub(super) rules: Vec<Rule>,
    pub(super) labels: Value,
    pub(super) aggregation: Option<Aggregation>,
}

#[derive(Clone, Debug)]
struct Binding {
    name: String,
    role: RoleRef,
    subjects: Vec<Subject>,
}

/// A reference to the role of a binding.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct RoleRef {
    kind: String,
    name: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Subject {
    kind: String,
    namespace: String,
    name: String,
}

/// Names a subject that may do something, and the binding and role that allow it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Grant {
    /// The kind of the subject: `User`, `Group` or `ServiceAccount`.
    pub kind: String,
    /// The namespace of a service account.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// The name of the subject.
    pub name: String,
    /// The objects to which the grant is limited; empty for all objects.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resource_names: Vec<String>,
    /// The binding, as `ClusterRoleBinding/NAME` or `RoleBinding/NAMESPACE/NAME`; `None` for
    /// `system:masters`.
    pub binding: Option<String>,
    /// The granted role, as `ClusterRole/NAME` or `Role/NAME`; `None` for `system:masters`.
    pub role: Option<String>,
}

impl Policy {
    /// Adds a role or a binding. Ignores other objects.
    pub fn add(&mut self, object: &Object) {
        if !object.api_version().starts_with("rbac.authorization.k8s.io/") {
            return;
        }
        let (namespace, name) = (object.namespace().to_owned(), object.name().to_owned());
        match object.kind() {
            "Role" | "ClusterRole" => {
                let role = Role {
                    rules: Rule::parse_all(object.json()),
                    labels: object.json().pointer("/metadata/labels").cloned().unwrap_or_default(),
                    aggregation: Aggregation::from_role(object.json()),
                };
                self.roles.insert((namespace, name), role);
            }
            "RoleBinding" | "ClusterRoleBinding" => {
                let role = object.json().get("roleRef").unwrap_or(&Value::Null);
                let role = RoleRef { kind: text(role, "kind"), name: text(role, "name") };
                let subjects = object.json().get("subjects").and_then(Value::as_array);
                let subjects = subjects.into_iter().flatten();
                let subjects = subjects.filter_map(|subject| Subject::parse(subject, &namespace));
                let binding = Binding { name, role, subjects: subjects.collect() };
                self.bindings.entry(namespace).or_default().push(binding);
            }
            _ => {}
        }
    }

    /// Returns everyone whom the policy allows to do this. If the request has no object name, this
    /// includes those who may only do it with some objects.
    pub fn who_can(&self, request: &Request<'_>) -> Vec<Grant> {
        let mut grants = vec![Grant::masters()];
        self.for_each_allowing(request, |namespace, binding, names| {
            let subjects = binding.subjects.iter();
            grants.extend(subjects.map(|subject| Grant::new(subject, namespace, binding, names)));
            false
        });
        grants.sort_unstable();
        grants.dedup();
        grants
    }

    /// Returns the grant that allows `user` to do this, or `None`. A grant for specific objects
    /// does not allow a request without an object name.
    pub fn can(&self, user: &User, request: &Request<'_>) -> Option<Grant> {
        if user.is_in(MASTERS) {
            return Some(Grant::masters());
        }
        let mut grant = None;
        self.for_each_allowing(request, |namespace, binding, names| {
            if names.is_empty()
                && let Some(subject) = binding.matching_subject(user)
            {
                grant = Some(Grant::new(subject, namespace, binding, names));
            }
            grant.is_some()
        });
        grant
    }

    /// Returns the rules that apply to `user` in `namespace`. The rules of a role appear once, even
    /// if several bindings grant it.
    pub(super) fn rules_for(&self, user: &User, namespace: &str) -> impl Iterator<Item = &Rule> {
        let bindings = self.bindings_in(namespace);
        let granted = bindings.filter(|(_, binding)| binding.matching_subject(user).is_some());
        let roles: BTreeMap<_, _> = granted
            .filter_map(|(namespace, binding)| self.role(namespace, &binding.role))
            .map(|role| (std::ptr::from_ref(role), role))
            .collect();
        roles.into_values().flat_map(|role| &role.rules)
    }

    /// Returns aggregated ClusterRoles whose stored rules differ from those of the selected roles.
    /// A kube-controller-manager will update them. If there are very many, checks only the
    /// first 100.
    pub fn outdated_roles(&self) -> Vec<&str> {
        let cluster = || self.roles.iter().filter(|((namespace, _), _)| namespace.is_empty());
        let cluster_roles: Vec<_> =
            cluster().map(|((_, name), role)| (name.as_str(), role)).collect();
        let aggregated = cluster_roles.iter().filter_map(|(name, role)| {
            role.aggregation.as_ref().map(|aggregation| (*name, *role, aggregation))
        });
        let aggregated = aggregated.take(MAX_AGGREGATED_ROLES);
        let outdated = aggregated.filter(|(name, role, aggregation)| {
            !aggregation.is_up_to_date(name, role, &cluster_roles)
        });
        outdated.map(|(name, ..)| name).collect()
    }

    /// Calls `visit` for each binding whose role allows the request, until that returns true.
    /// `visit` gets the namespace, the binding, and the names of the objects to which the role is
    /// limited, which are empty for all. Evaluates each role only once.
    fn for_each_allowing<'p>(
        &'p self,
        request: &Request<'_>,
        mut visit: impl FnMut(&'p str, &'p Binding, &[String]) -> bool,
    ) {
        let mut verdicts = HashMap::new();
        for (namespace, binding) in self.bindings_in(request.action.namespace()) {
            let Some(role) = self.role(namespace, &binding.role) else { continue };
            let verdict = verdicts
                .entry(std::ptr::from_ref(role))
                .or_insert_with(|| Verdict::evaluate(&role.rules, request));
            let names = match verdict {
                Verdict::Denied => continue,
                Verdict::Allowed => &[][..],
                Verdict::AllowedForNames(names) => names,
            };
            if visit(namespace, binding, names) {
                break;
            }
        }
    }

    /// Returns the bindings that apply in a namespace: those of the cluster, then those of the
    /// namespace.
    fn bindings_in(&self, namespace: &str) -> impl Iterator<Item = (&str, &Binding)> {
        let own_namespace = (!namespace.is_empty()).then_some(namespace);
        let scopes = [Some(""), own_namespace].into_iter().flatten();
        scopes.filter_map(|namespace| self.bindings.get_key_value(namespace)).flat_map(
            |(namespace, bindings)| bindings.iter().map(|binding| (namespace.as_str(), binding)),
        )
    }

    /// Returns the role of a binding in `namespace`, or `None` if it does not exist.
    fn role(&self, namespace: &str, role: &RoleRef) -> Option<&Role> {
        let namespace = match role.kind.as_str() {
            "ClusterRole" => "",
            "Role" if !namespace.is_empty() => namespace,
            _ => return None,
        };
        self.roles.get(&(namespace.to_owned(), role.name.clone()))
    }
}

impl Binding {
    /// Returns the first subject that matches `user` or one of its groups.
    fn matching_subject(&self, user: &User) -> Option<&Subject> {
        self.subjects.iter().find(|subject| match subject.kind.as_str() {
            "User" => user.name == subject.name,
            "Group" => user.is_in(&subject.name),
            _ => user.is_service_account(&subject.namespace, &subject.name),
        })
    }
}

impl Subject {
    /// Parses a subject of a binding in `namespace`, which is the default namespace for service
    /// accounts. Returns `None` for a subject that cannot exist, and for the group that may do
    /// everything without a binding.
    fn parse(subject: &Value, namespace: &str) -> Option<Self> {
        let (kind, name) = (text(subject, "kind"), text(subject, "name"));
        let namespace = match kind.as_str() {
            "Group" if name == MASTERS => return None,
            "User" | "Group" => String::new(),
            "ServiceAccount" => {
                let explicit = text(subject, "namespace");
                if explicit.is_empty() { namespace.to_owned() } else { explicit }
            }
            _ => return None,
        };
        (kind != "ServiceAccount" || !namespace.is_empty()).then_some(Self {
            kind,
            namespace,
            name,
        })
    }
}

impl Grant {
    /// Returns the grant of `system:masters`, which needs no binding.
    fn masters() -> Self {
        Self {
            kind: "Group".to_owned(),
            namespace: String::new(),
            name: MASTERS.to_owned(),
            resource_names: Vec::new(),
            binding: None,
            role: None,
        }
    }

    fn new(subject: &Subject, namespace: &str, binding: &Binding, names: &[String]) -> Self {
        let Subject { kind, namespace: subject_namespace, name } = subject.clone();
        let RoleRef { kind: role_kind, name: role } = &binding.role;
        let binding_name = match namespace {
            "" => format!("ClusterRoleBinding/{}", binding.name),
            _ => format!("RoleBinding/{namespace}/{}", binding.name),
        };
        Self {
            kind,
            namespace: subject_namespace,
            name,
            resource_names: names.to_vec(),
            binding: Some(binding_name),
            role: Some(format!("{role_kind}/{role}")),
        }
    }
}

fn text(value: &Value, name: &str) -> String {
    value.get(name).and_then(Value::as_str).unwrap_or_default().to_owned()
}
