//! kubectl's JSONPath: templates such as `{range .items[*]}{.metadata.name}{"\n"}{end}`.
//!
//! This language is older than RFC 9535 and has braces, escaped dots, `range`, quoted texts, and
//! filters with a single comparison. The implementation follows `util/jsonpath` of k8s.io/client-go
//! 0.36. Start reading at [`Template`].

mod eval;
mod needs;
mod parse;
mod quoted;
mod template;

pub(super) use eval::Budget;
pub(super) use parse::Path;
pub use template::Template;
pub(super) use template::format_value;
