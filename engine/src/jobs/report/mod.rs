//! Collects the facts for a report about one or several inputs.
//!
//! Start reading at [`report`], which opens and diagnoses the inputs. `facts` collects the facts
//! about one of them, `kube` reads its Kubernetes objects, and `saved` does a dry run of salvage.
//! With the feature `html`, `html` renders the page.

mod answer;
mod facts;
#[cfg(feature = "html")]
pub mod html;
#[cfg(feature = "kube")]
mod kube;
mod look;
mod saved;
mod stamps;

pub use super::reading::files::FileFact;
pub use answer::{Part, Report, Summary};
pub use facts::{AuthFacts, DbFacts, Facts, FilePages};
#[cfg(feature = "kube")]
pub use kube::{Deleted, History, KubeFacts};
pub use look::report;
