//! Tests the program with real data, as people and scripts use it. They need no other tools.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod accounted;
mod advice;
mod backup_folders;
mod benching;
mod beside;
mod bridged;
mod clock;
mod crashed;
mod dependencies;
mod doctor;
mod downgrade;
mod edited;
mod explain;
mod explain_errors;
mod facts;
mod few_records;
mod foreign;
mod golden;
mod health;
mod help;
mod histories;
#[path = "../../../engine/tests/it/holes.rs"]
mod holes;
mod hostile;
mod hostile_logs;
mod html;
mod inside;
mod inventory;
mod joining;
mod judged;
mod kube;
mod kube_changes;
mod kube_report;
mod kubeadm;
mod layering;
mod lent;
mod limits;
mod looks;
mod mending;
mod moments;
mod nightly;
mod node_files;
mod node_steps;
mod odd_dirs;
mod outputs;
mod packed;
mod parts;
#[path = "../../../engine/tests/it/paths.rs"]
mod paths;
mod periods;
mod placed;
mod places;
mod recover;
mod redacting;
mod released;
mod report_checks;
mod reporting;
mod restored_logs;
mod salvage;
mod salvage_ends;
mod searching;
mod services;
mod shell;
mod spelling;
mod strays;
#[path = "../../../engine/tests/it/sweep.rs"]
#[expect(dead_code, reason = "no test here tries every byte")]
mod sweep;
mod terminal;
mod times;
mod two_ways;
mod undoing;
mod v2_data;
mod voters;
mod wal;
