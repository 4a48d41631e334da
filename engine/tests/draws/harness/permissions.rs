//! Makes paths unreadable, also for root.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

#[cfg(target_os = "linux")]
use caps::{CapSet::Effective, Capability};

/// While it lives, this thread and those that it starts cannot read some paths.
pub struct Denied {
    paths: Vec<PathBuf>,
    #[cfg(target_os = "linux")]
    capabilities: caps::CapsHashSet,
}

impl Denied {
    pub fn new(modes: &[(PathBuf, u32)]) -> Self {
        let denied = Self {
            paths: modes.iter().map(|(path, _)| path.clone()).collect(),
            #[cfg(target_os = "linux")]
            capabilities: caps::read(None, Effective).unwrap(),
        };
        for (path, mode) in modes {
            chmod(path, *mode);
            #[cfg(target_os = "linux")]
            for capability in [Capability::CAP_DAC_OVERRIDE, Capability::CAP_DAC_READ_SEARCH] {
                caps::drop(None, Effective, capability).unwrap();
            }
            assert!(mode & 0o400 != 0 || File::open(path).is_err(), "{path:?} is still readable");
        }
        denied
    }
}

impl Drop for Denied {
    fn drop(&mut self) {
        // Otherwise only root could remove them.
        self.paths.iter().for_each(|path| chmod(path, 0o700));
        #[cfg(target_os = "linux")]
        caps::set(None, Effective, &self.capabilities).unwrap();
    }
}

#[cfg(unix)]
pub fn chmod(path: &Path, mode: u32) {
    std::fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
}

#[cfg(not(unix))]
pub fn chmod(_: &Path, _: u32) {
    unreachable!("only Unix draws unreadable parts");
}
