//! `demo`: recovers a small real member. Start reading at [`run`](run()).

mod recovery;
mod run;
mod tour;

pub use run::run;
