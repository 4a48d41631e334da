//! Gives new data the SELinux label of the data that it replaces. A renamed file keeps the label of
//! the directory in which it was created, and a confined etcd may not open it.

use std::{fs::File, io, path::Path};

use rustix::{
    fs::{CWD, Dir, FileType, Mode, OFlags, XattrFlags, fgetxattr, fsetxattr, getxattr, openat},
    io::Errno,
};

use super::IoError;
use crate::base::os::MetadataExt as _;

const ATTRIBUTE: &str = "security.selinux";
const MAX_LABEL_BYTES: usize = 4096;
/// etcd's user may own the directories, so no link is followed, and no named pipe can block us.
const OPEN_FLAGS: OFlags =
    OFlags::NOFOLLOW.union(OFlags::NONBLOCK).union(OFlags::NOCTTY).union(OFlags::CLOEXEC);

/// Gives `new` and everything below it the SELinux label of `old`. Does nothing if `old` has no
/// label or does not exist.
///
/// # Errors
/// If a label cannot be read or set.
pub fn copy_selinux_label(old: &Path, new: &Path) -> Result<(), IoError> {
    let mut buffer = [0; MAX_LABEL_BYTES];
    let label = match getxattr(old, ATTRIBUTE, &mut buffer[..]) {
        Ok(len) => buffer.get(..len).unwrap_or_default(),
        Err(Errno::NODATA | Errno::NOTSUP | Errno::NOENT) => return Ok(()),
        Err(error) => return Err(IoError::at("read the SELinux label of", old)(error.into())),
    };
    let labelled = match openat(CWD, new, OPEN_FLAGS, Mode::empty()) {
        Err(Errno::NOENT | Errno::LOOP) => Ok(()),
        opened => opened.map_err(io::Error::from).and_then(|it| label_tree(&it.into(), label)),
    };
    labelled.map_err(IoError::at("set the SELinux label of", new))
}

/// Sets `label` on `file` and, if it is a directory, on everything below it. Skips symbolic links,
/// and files that have several hard links.
fn label_tree(file: &File, label: &[u8]) -> io::Result<()> {
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        for entry in Dir::read_from(file)? {
            let entry = entry?;
            let is_self_or_parent = matches!(entry.file_name().to_bytes(), b"." | b"..");
            if !is_self_or_parent && entry.file_type() != FileType::Symlink {
                label_tree(
                    &openat(file, entry.file_name(), OPEN_FLAGS, Mode::empty())?.into(),
                    label,
                )?;
            }
        }
    } else if metadata.nlink() > 1 {
        // A hard link could refer to any file on this file system.
        return Ok(());
    }

    // Skip a file that has the label already: a container may be forbidden to set even the same
    // one.
    let mut current_label = [0; MAX_LABEL_BYTES];
    if fgetxattr(file, ATTRIBUTE, &mut current_label[..])
        .is_ok_and(|len| current_label.get(..len) == Some(label))
    {
        return Ok(());
    }
    match fsetxattr(file, ATTRIBUTE, label, XattrFlags::empty()) {
        // A mount option gives all files of this disk one label.
        Err(Errno::NOTSUP) => Ok(()),
        set => set.map_err(io::Error::from).and_then(|()| file.sync_all()),
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;
    use crate::base::os::{set_attribute, short_attribute};

    #[test]
    #[ignore = "needs root"]
    fn the_label_reaches_every_new_file_and_nothing_behind_a_link() {
        const LABEL: &[u8] = b"system_u:object_r:etcd_var_lib_t:s0\0";
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for name in ["old", "new/snap"] {
            fs::create_dir_all(at(name)).unwrap();
        }
        for name in ["new/snap/db", "other", "linked"] {
            fs::write(at(name), "").unwrap();
        }
        symlink(at("other"), at("new/link")).unwrap();
        fs::hard_link(at("linked"), at("new/hard")).unwrap();
        let has_label = |name| short_attribute(&at(name), ATTRIBUTE).as_deref() == Some(LABEL);

        copy_selinux_label(&at("missing"), &at("new")).unwrap();
        set_attribute(&at("old"), ATTRIBUTE, LABEL).unwrap();
        copy_selinux_label(&at("old"), &at("new")).unwrap();

        assert_eq!(["new", "new/snap", "new/snap/db"].map(has_label), [true; 3]);
        assert_eq!(["other", "linked"].map(has_label), [false; 2]);
    }
}
