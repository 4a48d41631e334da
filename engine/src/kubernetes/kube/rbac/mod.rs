//! Evaluates who may do what, from the stored roles and bindings.
//!
//! The answers equal those of the API server's RBAC authorizer (`plugin/pkg/auth/authorizer/rbac`
//! of k8s.io/kubernetes), which includes that the group `system:masters` may do everything. Other
//! authorizers, such as the one for nodes, may allow more. Start reading at [`Policy`].

mod aggregate;
mod list;
mod policy;
mod request;
mod rule;

pub use list::list;
pub use policy::{Grant, Policy};
pub use request::{Action, Request, User};
pub use rule::Rule;
