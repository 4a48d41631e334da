//! Takes the place of `salvage` without the feature of that name.

use std::path::Path;

use crate::{
    base::progress::Progress,
    error::Error,
    input::member::{Opened, Options},
};

pub(super) fn open_or_salvage(_: &Path, _: &Options, _: &dyn Progress) -> Result<Opened, Error> {
    let message = "this build cannot salvage a db: enable the feature `salvage` of etcdsnap-engine";
    Err(Error::refusal(message))
}
