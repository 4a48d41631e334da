//! Tables like those of `kubectl get`: the columns of each kind, their cells, and the layout.
//!
//! The columns of built-in kinds equal those of `pkg/printers/internalversion` in Kubernetes 1.36.
//! Start reading at [`Rows`].
//!
//! In the functions that compute cells, `o` is the object of the row.

mod access;
mod cluster;
mod custom;
mod devices;
mod labels;
mod layout;
mod network;
mod pods;
mod routes;
mod rows;
mod scaler;
mod storage;
mod workloads;

pub use layout::Layout;
pub(crate) use pods::Scout;
pub use rows::{Options, Rows};

use rows::{Kind, name};
