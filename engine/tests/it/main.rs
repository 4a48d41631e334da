//! Integration tests of the engine.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod acceptance;
mod bombs;
mod broken;
mod buckets;
mod causes;
#[cfg(feature = "kube")]
mod certificates;
mod clock;
mod codes;
mod compressed_reads;
mod container;
mod costly;
mod cpu_time;
mod cut;
mod damage;
mod damaged_logs;
#[cfg(feature = "kube")]
mod defaults;
mod digest_states;
mod encryption;
mod examples;
mod foreign;
mod fuzzed;
mod holes;
mod hostile;
mod inside;
mod jobs;
mod kin;
mod kube_hostile;
mod kube_objects;
mod kube_view;
mod kubectl;
mod kv;
mod layering;
mod mapped;
mod members;
mod missing_data;
mod named;
mod overlapped;
mod patch;
mod paths;
#[cfg(feature = "kube")]
mod progress;
mod rbac;
mod readable;
mod reader;
mod redact;
mod released_programs;
mod replacing;
mod replay;
mod report;
mod restored;
mod rules;
mod salvage;
mod salvage_proofs;
mod served;
mod short_of_memory;
mod source;
mod stepwise;
mod streams;
mod wal;
mod write;
mod write_bbolt;
mod writing;

use etcdsnap_engine::testkit::sweep;
