//! What people install and apply: the files of `cli/dist/deploy`, and the image.

mod alerts;
mod installed;
mod kubelet;
mod node;
mod pods;
mod units;

use std::path::PathBuf;

use crate::support::{markdown::repository, suite::Suite};

pub fn trials(suite: &mut Suite) {
    pods::trials(suite);
    units::trials(suite);
    alerts::trials(suite);
    installed::trials(suite);
}

fn shipped(name: &str) -> PathBuf {
    repository().join("cli/dist/deploy").join(name)
}
