//! Runs another program in a private directory. Neither outlives this process, however that ends.
//!
//! This program runs again under two other names. The *tether* asks the kernel to kill it with its
//! parent, and then executes the other program. The *guard* waits for its parent to exit, removes
//! the directory, and kills what that program may have started.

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
const DIR_PREFIX: &str = "etcdsnap-rehearsal-";
/// This program, also if an upgrade has replaced its file.
const OWN_EXECUTABLE: &str = "/proc/self/exe";
const REMOVAL_ATTEMPTS: u32 = 10;

/// A private temporary directory, and the guard process that cleans it up.
pub struct Enclosure {
    guard: Child,
    dir: TempDir,
}

impl Enclosure {
    /// Creates the directory below `parent`, and starts the guard in a new process group.
    pub fn new(parent: &Path) -> Result<Self> {
        let dir = tempfile::Builder::new()
            .prefix(DIR_PREFIX)
            .permissions(fs::Permissions::from_mode(0o700))
            .tempdir_in(parent);
        let dir = dir.with_context(|| {
            format!(
                "cannot create a directory in {} (set TMPDIR to use another directory)",
                parent.display()
            )
        })?;

        let mut guard = Command::new(OWN_EXECUTABLE);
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

    /// Returns the command that runs `program` in the directory, through the tether. The program is
    /// killed when the thread that spawns it ends.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(OWN_EXECUTABLE);
        command.arg0(TETHER).arg(std::process::id().to_string()).arg(program);
        command.current_dir(&self.dir).process_group(self.guard.id().cast_signed());
        command
    }
}

impl Drop for Enclosure {
    fn drop(&mut self) {
        // An error means that the processes have already exited.
        let _ = kill_process_group(Pid::from_child(&self.guard), Signal::KILL);
        let _ = self.guard.wait();
    }
}

/// Does the work of the guard or the tether, if this process is one.
pub fn take_role() -> Option<ExitCode> {
    let result = match env::args_os().next()?.to_str()? {
        GUARD => guard(),
        TETHER => tether(),
        _ => return None,
    };
    // Both only return if they fail.
    result.unwrap_or_else(|error| crate::exit::say(&format!("{error:#}")));
    Some(ExitCode::FAILURE)
}

/// Waits until the parent exits, which closes stdin. Then it removes the current directory, and
/// kills its own process group, which includes the server.
fn guard() -> Result<()> {
    let dir = env::current_dir()?;
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    ensure!(name.starts_with(DIR_PREFIX), "the current directory is not a test restore directory");
    io::copy(&mut io::stdin(), &mut io::sink())?;

    // The server may still create files until it is killed, so the removal is repeated.
    let _is_removed = (0..REMOVAL_ATTEMPTS).any(|_| fs::remove_dir_all(&dir).is_ok());
    Ok(kill_process_group(getpid(), Signal::KILL)?)
}

/// Asks the kernel to kill this process when its parent exits, and executes the program. The first
/// argument is the parent's ID, which shows whether the parent had exited before that request.
fn tether() -> Result<()> {
    let mut args = env::args_os().skip(1);
    set_parent_process_death_signal(Some(Signal::KILL))?;
    ensure!(args.next() == Some(parent_id().to_string().into()), "the parent process has exited");
    let program = args.next().context("no program")?;
    Err(Command::new(&program).args(args).exec())
        .with_context(|| format!("run {}", program.display()))
}
