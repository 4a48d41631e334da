//! The names, types and labels of the released metrics. An alert on a series that is gone never fires.

use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    process::Stdio,
    thread::sleep,
    time::{Duration, Instant},
};

use super::{
    breaks::promised,
    desk::Desk,
    record::{LAST, Program},
    served::{Server, serve_input},
};

/// A data dir whose WAL ends where `serve` says that it is, so that no etcd is needed.
const MEMBER: &str = "checkpoints/lease-36/data";

/// Returns a line for each series in `text`, with its labels and its type.
fn series(group: &str, text: &str) -> Vec<String> {
    let describe = |line: &str| {
        let (series, value) = line.rsplit_once(' ').unwrap();
        assert!(value.parse::<f64>().is_ok(), "{line}");
        let start = format!("# TYPE {} ", series.split('{').next().unwrap());
        let kind = text.lines().find_map(|line| line.strip_prefix(&start));
        format!("{group}: {series} {}", kind.unwrap_or("untyped"))
    };
    text.lines().filter(|line| !line.starts_with('#')).map(describe).collect()
}

fn of_backups(program: &Program, found: &mut BTreeSet<String>) {
    let desk = Desk::new();
    fs::create_dir(desk.path().join("nightly")).unwrap();
    for (group, code, words) in [
        ("save", 0, "save released/35720b8/files/plain.db s.db.zst"),
        ("save that fails later", 2, "save missing.db s.db.zst"),
        ("save with a label", 0, "save s.db.zst s.db --metrics-label a=b"),
        (
            "save to a folder",
            0,
            "save released/35720b8/files/member.db.zst nightly/ --keep-daily 7",
        ),
        ("verify", 0, "verify s.db.zst"),
        ("verify of jobs", 1, "verify s.db.zst --max-age 1h --rehearse true --metrics-label a=b"),
    ] {
        words.split(' ').for_each(|word| desk.provide(word));
        let file = desk.path().join(words.split(' ').next().unwrap()).with_extension("prom");
        let mut command = program.command(desk.path());
        let ran = command.args(words.split(' ')).arg("--metrics").arg(&file).output().unwrap();
        assert_eq!(ran.status.code(), Some(code), "{words}: {ran:?}");
        found.extend(series(group, &fs::read_to_string(file).unwrap()));
    }
}

/// Returns the body of the answer, if its status is 200.
fn get(address: &str, path: &str) -> Option<String> {
    let (mut stream, mut answer) = (TcpStream::connect(address).unwrap(), String::new());
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n").unwrap();
    stream.read_to_string(&mut answer).unwrap();
    Some(answer.strip_prefix("HTTP/1.1 200")?.split_once("\r\n\r\n")?.1.to_owned())
}

fn wait_for<T>(what: &str, attempt: impl Fn() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = attempt() {
            return found;
        }
        assert!(start.elapsed() < Duration::from_secs(120), "no {what}");
        sleep(Duration::from_millis(100));
    }
}

fn of_archivers(program: &Program, found: &mut BTreeSet<String>) {
    let desk = Desk::new();
    serve_input(program, &desk, MEMBER, &[], |url| {
        let _running = ["writer", "standby"].map(|role| {
            let (mut command, file) = (program.command(desk.path()), desk.path().join(role));
            command.args(["archive", MEMBER, "a", "--standby", "--endpoints", url]);
            command.args(["--listen-metrics=0", "--metrics-label=a=b", "--metrics"]).arg(&file);
            let mut archiver = Server(command.stderr(Stdio::piped()).spawn().unwrap());
            let said = BufReader::new(archiver.0.stderr.as_mut().unwrap()).lines().next();
            let said = said.unwrap().unwrap();
            let address = said.split_once("http://").expect(&said).1;
            wait_for(role, || get(address, "/health").filter(|body| body.trim() == role));
            // The oldest moment is the last that a writer learns, and a standby has no lag once it knows its role.
            let is_settled = |text: &String| match role {
                "writer" => text.contains("oldest_timestamp") && text.contains("newest_timestamp"),
                _ => !text.contains("lag_seconds"),
            };
            let served = wait_for("/metrics", || get(address, "/metrics").filter(is_settled));
            let written = wait_for("file", || fs::read_to_string(&file).ok().filter(is_settled));
            found.extend(series(&format!("archive as {role}, /metrics"), &served));
            found.extend(series(&format!("archive as {role}"), &written));
            archiver
        });
    });
}

fn metrics(program: &Program) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    of_backups(program, &mut found);
    of_archivers(program, &mut found);
    found
}

#[test]
#[ignore = "slow: runs in the gate"]
fn every_released_metric_keeps_its_name_type_and_labels() {
    LAST.record("metrics.txt", |program| Vec::from_iter(metrics(program)));
    let today = metrics(&Program::today());
    let gone = promised("metrics.txt").into_iter().filter(|line| !today.contains(line));
    LAST.assert_kept(&Vec::from_iter(gone.map(|line| format!("gone: {line}"))));
}
