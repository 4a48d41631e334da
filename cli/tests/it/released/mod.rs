//! Holds today's program to what each release offered and wrote. Guards against a script that breaks, and a backup that
//! no longer opens, after an upgrade. `testdata/released/README.md` describes the records, and how to add a release.

mod cluster_ids;
mod commands;
mod desk;
mod fields;
mod files;
mod listing;
#[cfg(all(feature = "live", feature = "serve"))]
mod metrics;
mod node_files;
mod record;
mod runs;
#[cfg(all(feature = "live", feature = "serve"))]
mod served;
mod variables;
