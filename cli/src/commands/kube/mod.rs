//! `kube`: commands about Kubernetes objects, each in its own file.

mod access;
mod audit;
mod certs;
mod check;
mod deleted;
mod diff;
mod encryption;
mod export;
mod fields;
mod get;
mod history;
mod objects;
mod restoring;
mod top;
#[cfg(feature = "serve")]
mod up;

use anyhow::Result;

use super::Context;
use crate::{args::kube::Kube, exit::Answer};

/// Runs a command about Kubernetes objects.
pub fn run(context: &Context, command: &Kube) -> Result<Answer> {
    match command {
        Kube::Get(args) => get::run(context, args),
        Kube::Deleted(args) => deleted::run(context, args),
        Kube::Check(args) => check::run(context, args),
        Kube::Top(args) => top::run(context, args),
        Kube::Export(args) => export::run(context, args),
        Kube::History(args) => history::run(context, args),
        Kube::Audit(args) => audit::run(context, args),
        Kube::Diff(args) => diff::run(context, args),
        Kube::Certs(args) => certs::run(context, args),
        Kube::WhoCan(args) => access::who_can(context, args),
        Kube::CanI(args) => access::can_i(context, args),
        Kube::Encryption(args) => encryption::run(context, args),
        #[cfg(feature = "serve")]
        Kube::Up(args) => up::run(context, args),
    }
}
