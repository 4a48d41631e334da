//! Finds out what the kernel and the processor permit. No installation provides these, so a test that lacks one is
//! ignored in CI too.

use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Result, ensure};

use crate::{
    faults::real_disks::{EXT4, FORMAT, TMPFS},
    support::run::run,
};

/// Something that only some machines can do.
#[derive(Clone, Copy, Debug)]
pub enum Ability {
    /// Runs the tracer, which injects faults.
    Tracing,
    /// Mounts a tmpfs.
    Mounting,
    /// Mounts an image of ext4 through a loop device.
    LoopDevices,
    /// Counts the bytes that a process reads from the disk of the target directory.
    CountingReads,
    /// Gives a process a loopback network and mounts of its own.
    OwnNetwork,
    /// Gives files to other users, and runs programs as them.
    OtherUsers,
    /// Has the loopback address of IPv6.
    Ipv6,
    /// Mounts a FUSE file system.
    Fuse,
}

impl Ability {
    /// Returns why this machine lacks the ability, or `None`.
    pub fn missing(self) -> Option<String> {
        static PROBED: [OnceLock<Option<String>>; 8] = [const { OnceLock::new() }; 8];
        let probe = || self.probe().err().map(|error| format!("no {self:?} here: {error:#}"));
        PROBED[self as usize].get_or_init(probe).clone()
    }

    /// The programs that the probe has found to work, besides those that every test gets.
    pub fn programs(self) -> &'static [&'static str] {
        if matches!(self, Ability::LoopDevices) { &["mkfs.ext4"] } else { &[] }
    }

    fn probe(self) -> Result<()> {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        // The kernel removes the mounts when their namespace ends.
        let private = ["unshare", "--mount", "--propagation", "private"];
        match self {
            Ability::Tracing => {
                ensure!(cfg!(target_arch = "x86_64"), "the tracer needs x86-64");
                Ok(())
            }
            Ability::Mounting => succeeds(dir.path(), &private, &format!("mkdir out; {TMPFS}")),
            Ability::OwnNetwork => succeeds(dir.path(), &["unshare", "--net", "--mount"], "true"),
            Ability::OtherUsers => succeeds(dir.path(), &[], "chown 54321:54321 ."),
            Ability::Fuse => succeeds(
                dir.path(),
                &private,
                "mkdir out; mount -t fuse -i -o fd=3,rootmode=40000,user_id=0,group_id=0 none out 3<> /dev/fuse",
            ),
            Ability::Ipv6 => Ok(std::net::TcpListener::bind("[::1]:0").map(drop)?),
            Ability::LoopDevices => {
                let script = format!(
                    "mkdir -p work/out; cd work; {FORMAT}; {EXT4}; ls /sys/dev/block/$(mountpoint -d out)/loop"
                );
                succeeds(dir.path(), &private, &script)
            }
            Ability::CountingReads => {
                let script = "head -c 1M /dev/zero > in; dd if=in of=copy iflag=direct bs=1M
                    grep '^read_bytes: [1-9]' /proc/$$/io";
                succeeds(dir.path(), &[], script)
            }
        }
    }
}

fn succeeds(dir: &Path, launcher: &[&str], script: &str) -> Result<()> {
    let ran = run(Command::new("env").args(launcher).args(["sh", "-ec", script]).current_dir(dir))?;
    ensure!(ran.code == Some(0), "`{script}` failed: {}", ran.stderr_text().trim());
    Ok(())
}
