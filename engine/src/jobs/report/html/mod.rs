//! Renders the report as an HTML page.
//!
//! ```no_run
//! use std::{path::PathBuf, time::SystemTime};
//!
//! use etcdsnap_engine::{
//!     Error,
//!     jobs::{Words, doctor::Task, report::html},
//!     member::Options,
//!     progress::Silent,
//! };
//!
//! struct Plain;
//!
//! impl Words for Plain {
//!     fn sentence(&self, error: &Error) -> String {
//!         error.to_string()
//!     }
//!
//!     fn command(&self, task: &Task) -> String {
//!         format!("{task:?}")
//!     }
//! }
//!
//! let paths = [PathBuf::from("/var/lib/etcd")];
//! let report = html::read(&paths, &Options::default(), None, SystemTime::now(), &Silent, &Plain)?;
//! std::fs::write("report.html", html::page(&report, &|_| None))?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The page is a single file that loads nothing. Its short script only describes the db pages under
//! the pointer. Text from the files is untrusted and escaped twice: control characters and
//! invisible characters become visible, and maud escapes the result for HTML.
//!
//! Start reading at [`page()`]. `section` renders the part of one input, `several` the page of
//! several inputs.

mod checks;
mod events;
mod findings;
mod head;
mod history;
mod keys;
#[cfg(feature = "kube")]
mod kube;
mod map;
mod marks;
mod member;
mod page;
mod pages;
mod saved;
mod scope;
mod section;
mod several;
mod shares;
mod space;
mod text;
mod tiles;
mod treemap;
mod verdict;

pub use page::{page, read};
pub use section::Section;
