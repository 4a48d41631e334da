//! Builds the command lines that start members.
//!
//! etcd must accept these command lines: it listens only on IP addresses, and two members on one
//! host need different ports. So host names are replaced by addresses to listen on, certificates
//! are placeholders below `/path/to`, and a database above etcd's default quota gets a larger
//! quota.
//!
//! Start reading at [`Start`]. This module does not know where the data comes from.

mod line;
mod urls;

pub use line::{Node, Start};

pub(crate) use line::{DEFAULT_QUOTA, fits_quota};
