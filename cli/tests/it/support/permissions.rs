//! Lets a test run into missing permissions, even if the tests are run as root.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

pub fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// The words that make a command run without root privileges. An ordinary user needs none.
pub fn unprivileged_prefix() -> &'static [&'static str] {
    if rustix::process::geteuid().is_root() {
        &["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
    } else {
        &[]
    }
}
