//! A private directory with a program in it. Neither outlives this process, however that ends.
//!
//! This program runs again under two other names. The *tether* asks the kernel to kill it with its parent, and becomes the other
//! program. The *guard* waits for its parent's end, removes the directory, and kills what that program may have started.

use std::{
    env, fs, io,
    os::unix::{
        fs::PermissionsExt as _,
        process::{CommandExt as _, parent_id},
    },
    path::Path,
    process::{Child, Command, ExitCode, Stdio},
};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, getpid, kill_process_group, set_parent_process_death_signal};
use tempfile::TempDir;

const GUARD: &str = "etcdsnap-guard";
const TETHER: &str = "etcdsnap-tether";
const PREFIX: &str = "etcdsnap-rehearsal-";
/// This program, also if an upgrade has replaced its file.
const OWN: &str = "/proc/self/exe";

/// The directory and its guard.
pub struct Enclosure {
    guard: Child,
    dir: TempDir,
}

impl Enclosure {
    pub fn new(parent: &Path) -> Result<Self> {
        let dir = tempfile::Builder::new()
            .prefix(PREFIX)
            .permissions(fs::Permissions::from_mode(0o700))
            .tempdir_in(parent);
        let dir = dir.with_context(|| {
            format!(
                "cannot create a directory in {} (set TMPDIR to use another directory)",
                parent.display()
            )
        })?;
        let mut guard = Command::new(OWN);
        guard.arg0(GUARD).current_dir(&dir).process_group(0);
        guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Self {
            guard: guard.spawn().context("cannot start the cleanup process for the server")?,
            dir,
        })
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// The command that runs `program` in the directory. It ends with the thread that spawns it.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(OWN);
        command.arg0(TETHER).arg(std::process::id().to_string()).arg(program);
        command.current_dir(&self.dir).process_group(self.guard.id().cast_signed());
        command
    }
}

impl Drop for Enclosure {
    fn drop(&mut self) {
        // An error means that they have already ended.
        let _ = kill_process_group(Pid::from_child(&self.guard), Signal::KILL);
        let _ = self.guard.wait();
    }
}

/// Does the work of the guard or the tether, if this process is one.
pub fn take_role() -> Option<ExitCode> {
    let done = match env::args_os().next()?.to_str()? {
        GUARD => guard(),
        TETHER => tether(),
        _ => return None,
    };
    // Both only return if they fail.
    done.unwrap_or_else(|error| crate::exit::say(&format!("{error:#}")));
    Some(ExitCode::FAILURE)
}

fn guard() -> Result<()> {
    let dir = env::current_dir()?;
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    ensure!(name.starts_with(PREFIX), "the current directory is not a test restore directory");
    io::copy(&mut io::stdin(), &mut io::sink())?;
    // The server may create a file until it is dead.
    let _is_removed = (0..10).any(|_| fs::remove_dir_all(&dir).is_ok());
    Ok(kill_process_group(getpid(), Signal::KILL)?)
}

fn tether() -> Result<()> {
    let mut args = env::args_os().skip(1);
    set_parent_process_death_signal(Some(Signal::KILL))?;
    ensure!(args.next() == Some(parent_id().to_string().into()), "the parent process has exited");
    let program = args.next().context("no program")?;
    Err(Command::new(&program).args(args).exec())
        .with_context(|| format!("run {}", program.display()))
}
