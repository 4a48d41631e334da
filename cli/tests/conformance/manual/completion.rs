//! Presses Tab in real shells on a terminal, with keys that a real server wrote.
//!
//! Guards against keys that a shell executes or a terminal obeys, and against a Tab that prompts, writes or hangs.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::pty::{Winsize, openpty};
use serde_json::json;

use crate::support::{
    declared,
    gateway::key,
    ours,
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

/// Each of these must reach the program unchanged. The first four bytes identify a key.
const HOSTILE: [&str; 9] = [
    "/h/a b  c",
    "/h/b$(touch executed)",
    "/h/c`touch executed`",
    "/h/d';touch executed;'",
    "/h/e\";touch executed;\"",
    "/h/f(touch executed)>executed&",
    "/h/g*?[a]{b,c}!!#~%s\\n\\",
    "/h/h한글",
    "/h/i:j=k@l/m",
];
/// Completion must offer none of these.
const HIDDEN: [&[u8]; 6] = [
    b"/x/\x1b]0;garbled\x07",
    b"/x/\ntouch executed\n",
    b"/x/\tgarbled",
    b"/x/\xffgarbled",
    "/x/\u{202e}garbled".as_bytes(),
    b"--wal-dir=garbled",
];
const PLAIN: [&str; 5] = ["/app/one/key", "/app/two", "/x/plain", "/y/ a", "/y/$b"];

/// What the user types after `etcdsnap`, and the last argument that results.
const TYPED: [(&str, &str); 27] = [
    ("histo\t", "history"),
    ("kube who\t", "who-can"),
    ("get in.db --print-v\t", "--print-value-only"),
    ("status -w js\t", "json"),
    ("status with\t", "with space.zst"),
    ("status --identity=with\t", "--identity=with space.zst"),
    ("get in.db /a\t", "/app/"),
    ("get in.db \ta\to\t\t", "/app/one/key"),
    ("get in.db /app/t\tnext", "next"),
    ("keys 'with space.zst' /app/t\t", "/app/two"),
    ("history -w json ~/data /app/t\t", "/app/two"),
    ("top with\\ space.zst --prefix /a\t", "/app/"),
    ("diff in.db data --prefix=/a\tt\t", "--prefix=/app/two"),
    ("snapshot restore in.db --drop-prefix /a\t", "/app/"),
    ("get in.db /h/i:j=\t\t", HOSTILE[8]),
    ("get in.db /h/a\\ \t", HOSTILE[0]),
    ("get in.db '/h/a \t", HOSTILE[0]),
    ("get in.db \"/h/a\t", HOSTILE[0]),
    ("get in.db '/h/b\t", HOSTILE[1]),
    ("get in.db /y/\\$\t", "/y/$b"),
    ("get in.db /h/h한\t", HOSTILE[7]),
    ("get in.db '/h/'b\t", HOSTILE[1]),
    ("get in.db /h/i:j=k@\t\t", HOSTILE[8]),
    ("top in.db --prefix='/h/a\t", "--prefix=/h/a b  c"),
    ("get in.db /x/\t", "/x/plain"),
    ("get in.db /us\t", "/us"),
    ("get missing.db /a\t", "/a"),
];

/// A busy machine must not make completion give up.
const PATIENT: (&str, &str) = ("ETCDSNAP_COMPLETION_TIMEOUT", "2min");

pub fn trials(suite: &mut Suite) {
    let needs = Needs::lines(&[Line::V34]);
    for tools in &[["bash", "setsid"], ["zsh", "setsid"], ["fish", "setsid"]] {
        let name = format!("completion::{}_inserts_keys_and_executes_none", tools[0]);
        suite.add(name, needs.clone().and_tools(tools), |dir| types(tools[0], dir));
    }
    suite.add("completion::gives_up_silently", needs.clone().and_tools(&["gzip"]), gives_up);
    suite.add("completion::a_long_list_keeps_its_last_key", needs, long_list);
}

/// Creates the data dir `data`, and two snapshots of it.
fn stored(dir: &Path) -> Result<Desk> {
    let member = Member::start(Spec::single(Line::V34, &dir.join("data"), &free_url()?))?;
    for name in PLAIN.into_iter().chain(HOSTILE).map(str::as_bytes).chain(HIDDEN) {
        member.gateway().call("kv/put", &json!({ "key": key(name) }))?;
    }
    for hundred in 0..11 {
        let names = (0..100).map(|at| key(format!("/many/{hundred:02}{at:02}").as_bytes()));
        let puts = Vec::from_iter(names.map(|name| json!({ "requestPut": { "key": name } })));
        member.gateway().call("kv/txn", &json!({ "success": puts }))?;
    }
    member.sigterm()?;
    let mut desk = Desk::new(dir);
    desk.variables.push((PATIENT.0, PATIENT.1.to_owned()));
    desk.ok("etcdsnap save data in.db; etcdsnap save data 'with space.zst'")?;
    Ok(desk)
}

fn types(name: &str, dir: &Path) -> Result<()> {
    let script = stored(dir)?.ok(&format!("etcdsnap completion {name}"))?;
    let program = ours::command().get_program().to_owned();
    ensure!(!script.contains(&*program.to_string_lossy()), "the script has the program's path");
    fs::create_dir(dir.join("bin"))?;
    fs::write(dir.join("bin/_etcdsnap"), script)?;
    symlink(program, dir.join("bin/etcdsnap"))?;
    let mut shell = Shell::start(name, dir)?;
    let hostile = HOSTILE[..8].iter().map(|key| (format!("get in.db {}\t", &key[..4]), *key));
    for (typed, wanted) in
        TYPED.map(|(typed, last)| (typed.to_owned(), last)).into_iter().chain(hostile)
    {
        let last = shell.last_argument(&typed)?;
        ensure!(last == wanted, "{typed:?} became {last:?}, not {wanted:?}");
    }
    // Inside a quote, a shell may decline a key. The comment ends the quote if it is still open.
    for (key, quote) in HOSTILE[1..7].iter().flat_map(|key| [(key, '\''), (key, '"')]) {
        let last = shell.last_argument(&format!("get in.db {quote}{}\t #{quote}", &key[..4]))?;
        ensure!(last == *key || last == format!("{} #", &key[..4]), "{key} became {last}");
    }
    ensure!(!dir.join("executed").exists(), "the shell executed a key");
    let screen = &shell.screen;
    ensure!(!screen.contains("garbled") && !screen.contains("error"), "{screen:?}");
    Ok(())
}

fn gives_up(dir: &Path) -> Result<()> {
    let desk = stored(dir)?;
    desk.ok("gzip -k in.db; mkfifo pipe; head -c 9000 in.db > cut.db
        ETCDSNAP_PASSPHRASE=secret etcdsnap save in.db in.age --passphrase
        etcdsnap bench --make large.db --size 16MiB --value-size 1-2")?;
    let ask = "etcdsnap completion bash -- etcdsnap get";
    ensure!(desk.ok(&format!("{ask} in.db /app/"))? == "/app/one/\n/app/two\n");
    ensure!(desk.ok(&format!("{ask} in.db --rev 2 /app/"))? == "/app/one/\n");
    let inputs = ["in.db.gz", "in.age", "pipe", "cut.db", "-", "s3://bucket/in.db", "."];
    let scripts = inputs.map(|input| format!("ETCDSNAP_PASSPHRASE=secret {ask} {input} / < in.db"));
    for script in scripts.into_iter().chain([format!("{}=0s {ask} large.db /", PATIENT.0)]) {
        let ran = desk.run(&script)?;
        ensure!(ran.code == Some(0) && ran.stdout.is_empty() && ran.stderr.is_empty(), "{ran}");
    }
    Ok(())
}

fn long_list(dir: &Path) -> Result<()> {
    let words = stored(dir)?.ok("etcdsnap completion bash -- etcdsnap keys in.db /many/")?;
    ensure!(words.lines().count() == 1000 && words.ends_with("/many/1099\n"), "{words}");
    Ok(())
}

/// An interactive shell in which `etcdsnap` is a function that records its arguments.
struct Shell<'d> {
    dir: &'d Path,
    child: Child,
    keyboard: File,
    output: Receiver<Vec<u8>>,
    screen: String,
}

impl<'d> Shell<'d> {
    fn start(name: &str, dir: &'d Path) -> Result<Self> {
        let record = r"printf '%s\n' ARGS > arguments; printf 'ready%s\n' .";
        let function = format!("etcdsnap() {{ {}; }}", record.replace("ARGS", "\"$@\""));
        let (flag, setup) = match name {
            "bash" => ("--norc", format!("set -u; source bin/_etcdsnap; {function}")),
            "zsh" => {
                let load = "fpath=(~/bin $fpath); autoload compinit; compinit -uD";
                ("-f", format!("setopt interactivecomments; {load}; {function}"))
            }
            _ => {
                let body = record.replace("ARGS", "$argv");
                ("--no-config", format!("source bin/_etcdsnap; function etcdsnap; {body}; end"))
            }
        };
        let pty = openpty(&Winsize { ws_row: 50, ws_col: 200, ws_xpixel: 0, ws_ypixel: 0 }, None)?;
        let child = Command::new("setsid")
            .args(["--ctty", name, flag, "-i"])
            .current_dir(dir)
            .env_clear()
            .envs([PATIENT, ("TERM", "dumb"), ("LANG", "C.UTF-8")])
            .env("HOME", dir)
            .env("PATH", format!("{}/bin:{}", dir.display(), declared::path()))
            .stdin(pty.slave.try_clone()?)
            .stdout(pty.slave.try_clone()?)
            .stderr(pty.slave)
            .spawn()?;
        let keyboard = File::from(pty.master);
        let ((sender, output), mut terminal) = (channel(), keyboard.try_clone()?);
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(len @ 1..) = terminal.read(&mut buffer) {
                let _ = sender.send(buffer[..len].to_vec());
            }
        });
        let mut shell = Self { dir, child, keyboard, output, screen: String::new() };
        shell.enter(&format!("{setup}; etcdsnap"))?;
        Ok(shell)
    }

    /// Types a line, and waits until the function has run.
    fn enter(&mut self, line: &str) -> Result<()> {
        let start = self.screen.len();
        self.keyboard.write_all(format!("{line}\n").as_bytes())?;
        while !self.screen[start..].contains("ready.") {
            let more = self.output.recv_timeout(Duration::from_secs(60));
            let more =
                more.with_context(|| format!("{line:?} shows {:?}", &self.screen[start..]))?;
            self.screen += &String::from_utf8_lossy(&more);
        }
        Ok(())
    }

    fn last_argument(&mut self, typed: &str) -> Result<String> {
        self.enter(&format!("etcdsnap {typed}"))?;
        let arguments = fs::read_to_string(self.dir.join("arguments"))?;
        Ok(arguments.lines().last().unwrap_or_default().to_owned())
    }
}

impl Drop for Shell<'_> {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
