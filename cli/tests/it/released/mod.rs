//! Checks the interfaces of the last release, and the stored files of every release. Guards against a script that breaks, and a
//! backup that no longer opens, after an upgrade. `testdata/released/README.md` describes the records, and how to add a release.

mod breaks;
mod cluster_ids;
mod commands;
mod desk;
mod fields;
mod files;
mod listing;
mod marks;
#[cfg(all(feature = "live", feature = "serve"))]
mod metrics;
mod node_files;
mod record;
mod runs;
#[cfg(all(feature = "live", feature = "serve"))]
mod served;
mod variables;
