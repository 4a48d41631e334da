//! Points in time, and bringing data back.

pub mod dumps;
pub mod moments;
pub mod periods;
pub mod times;
pub mod undoing;
