//! What the other tests share.

#[path = "../../../../engine/tests/it/answers.rs"]
pub mod answers;
pub mod golden;
#[path = "../../../../engine/tests/it/holes.rs"]
pub mod holes;
pub mod html;
#[path = "../../../../engine/tests/it/paths.rs"]
pub mod paths;
#[path = "../../../../engine/tests/it/sweep.rs"]
#[expect(dead_code, reason = "no test here tries every byte")]
pub mod sweep;
