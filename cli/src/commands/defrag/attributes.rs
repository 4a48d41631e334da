//! Gives the new db the owner, the mode and the extended attributes of the old one.

use std::{
    collections::BTreeSet,
    fs::File,
    os::unix::fs::{MetadataExt as _, fchown},
};

use anyhow::{Context as _, Result};
use rustix::{
    fs::{XattrFlags, fgetxattr, flistxattr, fremovexattr, fsetxattr},
    io::Errno,
};

/// Linux's limit for the value of an attribute, and for the list of their names.
const MAX_BYTES: usize = 64 << 10;
/// The attribute that stores a file's access control list.
const ACL: &[u8] = b"system.posix_acl_access";
/// Checksums of the content, which the kernel computes for each file.
const CHECKSUMS: [&[u8]; 2] = [b"security.ima", b"security.evm"];

/// Copies everything that decides who may use the file. The extended attributes include its SELinux
/// label and its ACL.
pub fn copy(old: &File, new: &File) -> Result<()> {
    let (old_metadata, new_metadata) = (old.metadata()?, new.metadata()?);
    let (uid, gid) = (old_metadata.uid(), old_metadata.gid());
    if uid != new_metadata.uid() || gid != new_metadata.gid() {
        fchown(new, Some(uid), Some(gid)).with_context(|| {
            format!(
                "cannot change the owner of the new file to {uid}:{gid} (run as that user and group, or as root)"
            )
        })?;
    }

    let old_names = attribute_names(old)?;
    let new_names = attribute_names(new)?;
    // A new file inherits the default ACL of its directory.
    if new_names.contains(ACL) && !old_names.contains(ACL) {
        fremovexattr(new, ACL).context("cannot remove the inherited ACL from the new file")?;
    }
    for name in old_names.iter().filter(|name| !CHECKSUMS.contains(&name.as_slice())) {
        let failure = || format!("cannot copy the extended attribute {}", name.escape_ascii());
        let value = attribute(old, name).with_context(failure)?;
        // Skip equal values, because a container may not set a label, not even the one that the
        // file already has.
        if !new_names.contains(name) || attribute(new, name).with_context(failure)? != value {
            fsetxattr(new, name.as_slice(), &value, XattrFlags::empty()).with_context(failure)?;
        }
    }

    new.set_permissions(old_metadata.permissions()).context("cannot set the mode of the new file")
}

/// Lists the extended attributes of `file`. The list is empty if the file system does not support
/// them.
fn attribute_names(file: &File) -> Result<BTreeSet<Vec<u8>>> {
    let mut list = vec![0; MAX_BYTES];
    let len_bytes = match flistxattr(file, list.as_mut_slice()) {
        Err(Errno::NOTSUP) => 0,
        listed => listed.context("list the extended attributes")?,
    };
    list.truncate(len_bytes);
    Ok(list.split(|byte| *byte == 0).filter(|name| !name.is_empty()).map(Vec::from).collect())
}

fn attribute(file: &File, name: &[u8]) -> Result<Vec<u8>, Errno> {
    let mut value = vec![0; MAX_BYTES];
    let len_bytes = fgetxattr(file, name, value.as_mut_slice())?;
    value.truncate(len_bytes);
    Ok(value)
}
