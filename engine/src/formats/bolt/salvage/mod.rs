//! Reads pages without the tree, to find what a damaged file still contains. This module knows
//! nothing about etcd.
//!
//! Start at [`Pages`]. It accepts any bytes, determines the page size even if both metas are lost,
//! and recognises leaf and branch pages by their content, whatever their headers say. `walk`
//! follows a tree as far as it is intact and reports the missing ranges of keys. `scan` finds the
//! leaf pages that no tree reaches. A leaf ([`Found`]) returns its elements one by one: complete,
//! cut off, or lost.
//!
//! Every page is read a limited number of times, and no byte belongs to more than one leaf, so
//! hostile files take no longer than others of the same size.

mod found;
mod page_size;
mod pages;
mod scan;
mod walk;

pub use found::{Found, Piece, Pieces};
pub use pages::{Branches, NodeAt, Pages, Sizing};
pub use scan::{Candidate, scan};
pub use walk::{Budget, Gap, Tree, Why, walk};
