//! A user, and a request to check.

/// A user as an API server sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub(super) name: String,
    pub(super) groups: Vec<String>,
}

/// The request to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// The verb, such as `get`, `list` or `create`; `*` for all verbs.
    pub verb: &'a str,
    /// The target of the request.
    pub action: Action<'a>,
}

/// The target of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action<'a> {
    /// The objects of a resource.
    Resource {
        /// The API group; empty for the core group.
        group: &'a str,
        /// The plural name: `pods`.
        resource: &'a str,
        /// The subresource, such as `log` for `pods/log`; empty for the object itself.
        subresource: &'a str,
        /// The namespace; empty for cluster-scoped objects and for all namespaces.
        namespace: &'a str,
        /// The name of the object; empty for any.
        name: &'a str,
    },
    /// A path that is not a resource: `/healthz`.
    Url(&'a str),
}

impl Action<'_> {
    /// Returns the namespace whose bindings apply, or an empty text for none.
    pub(super) fn namespace(&self) -> &str {
        match self {
            Action::Resource { namespace, .. } => namespace,
            Action::Url(_) => "",
        }
    }
}

const SERVICE_ACCOUNT_PREFIX: &str = "system:serviceaccount:";
const AUTHENTICATED: &str = "system:authenticated";
const UNAUTHENTICATED: &str = "system:unauthenticated";

impl User {
    /// Creates a user with the groups that `kubectl --as NAME --as-group GROUP…` gives it. A
    /// service account has its default groups unless others are given, and every user is either in
    /// the group for authenticated or for unauthenticated users.
    pub fn new(name: &str, groups: &[String]) -> Self {
        let mut groups = groups.to_vec();
        if let (true, Some((namespace, _))) = (groups.is_empty(), service_account(name)) {
            groups.push("system:serviceaccounts".to_owned());
            groups.push(format!("system:serviceaccounts:{namespace}"));
        }

        let has = |wanted: &str| groups.iter().any(|group| group == wanted);
        if name == "system:anonymous" {
            if !has(UNAUTHENTICATED) {
                groups.push(UNAUTHENTICATED.to_owned());
            }
        } else if !has(AUTHENTICATED) && !has(UNAUTHENTICATED) {
            groups.push(AUTHENTICATED.to_owned());
        }
        Self { name: name.to_owned(), groups }
    }

    pub(super) fn is_in(&self, wanted: &str) -> bool {
        self.groups.iter().any(|group| group == wanted)
    }

    /// Returns whether this is the user of a service account.
    pub(super) fn is_service_account(&self, namespace: &str, name: &str) -> bool {
        service_account(&self.name) == Some((namespace, name))
    }
}

/// Splits the user name of a service account into its namespace and name.
fn service_account(user: &str) -> Option<(&str, &str)> {
    user.strip_prefix(SERVICE_ACCOUNT_PREFIX)?.split_once(':')
}
