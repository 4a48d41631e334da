//! What the other tests share.

#[path = "../../../../engine/tests/it/answers.rs"]
pub mod answers;
pub mod golden;
#[path = "../../../../engine/tests/it/holes.rs"]
pub mod holes;
pub mod host_guard;
pub mod html;
#[path = "../../../../engine/tests/it/paths.rs"]
pub mod paths;
pub mod permissions;
pub mod program;

pub use etcdsnap_engine::testkit::sweep;
