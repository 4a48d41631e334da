//! Extended attributes of files. Only those of Linux are supported.

use std::{io, path::Path};

/// The value of an attribute, or `None` if it is missing, cannot be read, or is longer than 256
/// bytes.
#[cfg(target_os = "linux")]
pub(crate) fn short_attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = [0; 256];
    let len = rustix::fs::getxattr(path, name, &mut value[..]).ok()?;
    value.get(..len).map(<[u8]>::to_vec)
}

#[cfg(target_os = "linux")]
pub(crate) fn set_attribute(path: &Path, name: &str, value: &[u8]) -> io::Result<()> {
    Ok(rustix::fs::setxattr(path, name, value, rustix::fs::XattrFlags::empty())?)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn short_attribute(_: &Path, _: &str) -> Option<Vec<u8>> {
    None
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn set_attribute(_: &Path, _: &str, _: &[u8]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
