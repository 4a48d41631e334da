//! Guards against commands that ignore the first Ctrl-C.

use std::{
    fs,
    io::{Read as _, Write as _},
    path::Path,
    process::Stdio,
    sync::atomic::{AtomicBool, Ordering},
};

use etcdsnap_engine::{
    ErrorKind,
    jobs::kube::{self, GetOptions},
    progress::{Progress, Step},
    time::Time,
};
use rustix::process::{Pid, Signal, kill_process};

use crate::{inspect::facts::case, recovery::recover::shown, support::program::etcdsnap_command};

#[test]
fn the_first_signal_ends_the_printing_of_an_answer() {
    let dir = tempfile::tempdir().unwrap();
    shown(dir.path(), "bench --size 1MiB --make made.db", 0);
    let mut command = etcdsnap_command();
    command.args(["log", "made.db", "-w", "json"]).current_dir(dir.path());
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

    // The answer does not fit into the pipe, which stays open and full.
    let mut stdout = child.stdout.take().unwrap();
    stdout.read_exact(&mut [0]).unwrap();
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();

    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(said.matches("error: interrupted\n").count(), 1, "{said}");
}

#[test]
fn an_interrupted_explain_prints_what_it_has_found() {
    let mut command = etcdsnap_command();
    command.args(["explain", "-"]).env_remove("COLUMNS");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut pipe = child.stdin.take().unwrap();
    pipe.write_all(b"walpb: crc mismatch\n").unwrap();
    // This is more than all buffers hold, so the first line has been searched afterwards.
    pipe.write_all(&vec![0; 4 << 20]).unwrap();

    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("message: crc mismatch"));
    assert!(String::from_utf8_lossy(&output.stderr).contains("interrupted before the end"));
}

/// Interrupts a job on request, or when it syncs its output.
#[derive(Default)]
struct Switch(AtomicBool);

impl Switch {
    fn interrupt(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Progress for Switch {
    fn begin(&self, _: &'static str, _: u64) {}
    fn advance(&self, _: u64) {}

    fn step(&self, step: Step, _: &Path) {
        if step == Step::Sync {
            self.interrupt();
        }
    }

    fn interrupted(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[test]
fn the_jobs_for_objects_stop_after_they_have_opened_their_input() {
    let dir = case("find-pasted-line");
    let backup = dir.path().join("backup.db");
    let mut options = GetOptions::new(Time::from(std::time::UNIX_EPOCH));
    // The check of the hash would notice the interruption by itself.
    options.objects.reading.skip_hash_check = true;

    let switch = Switch::default();
    let got = kube::get(&backup, &options, &switch, || {
        switch.interrupt();
        Vec::<Vec<u8>>::new()
    });
    assert_eq!(got.unwrap_err().kind(), ErrorKind::Interrupted);

    let switch = Switch::default();
    let begin = |_: &kube::Head| {
        switch.interrupt();
        Vec::<()>::new()
    };
    let listed = kube::objects(&backup, &options.objects, &switch, |_| true, |_| (), begin);
    assert_eq!(listed.unwrap_err().kind(), ErrorKind::Interrupted);

    let out = tempfile::tempdir().unwrap();
    let tree = out.path().join("tree");
    let exported = kube::export(&backup, &tree, &options.objects, false, false, &Switch::default());
    assert_eq!(exported.unwrap_err().kind(), ErrorKind::Interrupted);
    assert_eq!(fs::read_dir(out.path()).unwrap().count(), 0);
}
