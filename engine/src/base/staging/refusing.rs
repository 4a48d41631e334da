//! Refuses every output on systems other than Linux. The promise that an output is complete or
//! absent rests on Linux's system calls. No [`Target`] and no [`Stage`] can exist here, so no job
//! gets as far as writing.
#![expect(missing_docs, reason = "the files for Linux document these items")]

use std::{
    convert::Infallible,
    fs::File,
    path::{Path, PathBuf},
};

use super::{FileStamp, IoError, TargetError};
use crate::base::os;

fn refused<T, E: From<IoError>>(path: &Path) -> Result<T, E> {
    Err(IoError::at("write", path)(os::unsupported()).into())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target(Infallible);

impl Target {
    pub fn find(given: &Path) -> Result<Self, TargetError> {
        refused(given)
    }

    pub fn given(&self) -> &Path {
        match self.0 {}
    }

    pub fn file(&self) -> Option<&Path> {
        match self.0 {}
    }

    pub fn require_file(&self) -> Result<&Path, TargetError> {
        match self.0 {}
    }

    pub fn replaces(&self) -> bool {
        match self.0 {}
    }

    pub(crate) fn stopping_at_link_to_other_name(self) -> Result<Self, TargetError> {
        match self.0 {}
    }

    pub fn is_standard_output(&self) -> bool {
        match self.0 {}
    }

    pub fn check_writable(&self) -> Result<(), TargetError> {
        match self.0 {}
    }

    pub fn open(&self, _: &dyn Fn() -> bool) -> Result<Option<File>, TargetError> {
        match self.0 {}
    }
}

#[derive(Debug)]
pub struct Stage(Infallible);

impl Stage {
    pub fn file(target: &Path) -> Result<Self, TargetError> {
        refused(target)
    }

    pub fn of(target: &Target) -> Result<Self, TargetError> {
        match target.0 {}
    }

    pub fn directory(target: &Path) -> Result<Self, IoError> {
        refused(target)
    }

    pub fn path(&self) -> &Path {
        match self.0 {}
    }

    pub(crate) fn target(&self) -> &Path {
        match self.0 {}
    }

    pub fn handle(&self) -> &File {
        match self.0 {}
    }

    pub fn replaces(&self) -> bool {
        match self.0 {}
    }

    pub fn is_append_only(&self) -> Result<bool, IoError> {
        match self.0 {}
    }

    pub fn finish(self) -> Result<Self, IoError> {
        match self.0 {}
    }

    pub fn commit(self) -> Result<(), TargetError> {
        match self.0 {}
    }

    pub(crate) fn commit_over(self, _: Option<FileStamp>) -> Result<(), TargetError> {
        match self.0 {}
    }

    pub fn commit_new(self) -> Result<(), IoError> {
        match self.0 {}
    }
}

pub fn followed(target: &Path) -> Result<PathBuf, TargetError> {
    refused(target)
}

pub fn check_parent(target: &Path) -> Result<(), IoError> {
    refused(target)
}

pub fn sync_directory(directory: &Path) -> Result<(), IoError> {
    refused(directory)
}

pub fn is_mount_point(_: &Path) -> bool {
    false
}

pub fn remains(_: &Path) -> Vec<PathBuf> {
    Vec::new()
}

pub fn copy_selinux_label(_: &Path, _: &Path) -> Result<(), IoError> {
    Ok(())
}

pub(crate) fn is_abandoned(_: &Path) -> bool {
    true
}

pub(crate) fn in_use(_: &Path) -> bool {
    false
}
