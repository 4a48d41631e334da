//! Clients of `serve` that speak HTTP/2 by hand. Guards against memory that grows with what a client does not read.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;

use crate::support::{
    dataset::{copy_to, loaded},
    peers::{Line, Needs},
    serving::{Serving, ask},
    suite::{Suite, is_long},
};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
/// A request for all keys.
const ALL: &[u8] = b"\x0a\x01\0\x12\x01\0";
/// The flag of the last frame of a call.
const END_STREAM: u8 = 1;

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]);
    suite.add("wire::clients_that_never_read_cost_little_memory", needs(), never_reading);
    suite.add("wire::stalled_clients_harm_only_themselves", needs(), stalled);
    suite.add("wire::health_and_refusals_are_in_the_access_log", needs(), logged);
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload]
        .concat()
}

/// Connects, and sends `calls` times the same `request` for `path`.
fn client(serving: &Serving, path: &str, request: &[u8], calls: u32) -> Result<TcpStream> {
    let mut client = TcpStream::connect(serving.url.trim_start_matches("http://"))?;
    client.set_read_timeout(Some(Duration::from_secs(180)))?;
    client.write_all(
        &[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(SETTINGS, 0, 0, &[])].concat(),
    )?;
    let headers = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "x"),
        ("content-type", "application/grpc"),
    ];
    let headers = headers.map(|(name, value)| {
        [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
    });
    let message = [&[0, 0, 0, 0, request.len() as u8], request].concat();
    for stream in (0..calls).map(|call| 2 * call + 1) {
        client.write_all(
            &[
                frame(HEADERS, 4, stream, &headers.concat()),
                frame(DATA, END_STREAM, stream, &message),
            ]
            .concat(),
        )?;
    }
    Ok(client)
}

/// Reads frames up to the first with data, and returns that data.
fn first_data(client: &mut TcpStream) -> Result<Vec<u8>> {
    loop {
        let mut head = [0; 9];
        client.read_exact(&mut head)?;
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        client.read_exact(&mut payload)?;
        if head[3] == DATA {
            return Ok(payload);
        }
    }
}

fn never_reading(dir: &Path) -> Result<()> {
    let file = dir.join("s.db");
    crate::support::ours::succeed(&crate::support::ours::words(
        &["bench", "--make"],
        &file,
        &["--size", "3MiB"],
    ))?;
    let serving = Serving::start(&file, &[])?;
    let mut ranges = client(&serving, "/etcdserverpb.KV/Range", ALL, 300)?;
    let mut snapshots = client(&serving, "/etcdserverpb.Maintenance/Snapshot", b"", 300)?;
    // These are half-open: they have begun, and never answer again.
    let silent: Vec<_> = (0..300).map(|_| client(&serving, "", b"", 0)).collect::<Result<_>>()?;
    first_data(&mut ranges).and(first_data(&mut snapshots))?;
    std::thread::sleep(Duration::from_secs(3));
    let memory = serving.memory();
    eprintln!(
        "conformance: {} MB for 600 unread answers and 300 half-open connections",
        memory >> 20
    );
    ensure!((1..64 << 20).contains(&memory), "{memory} bytes of memory");
    drop(snapshots);
    let ran = ask(Line::V36, &serving.url, &["get", "", "--prefix", "--keys-only"])?;
    ensure!(ran.code == Some(0), "{ran}");
    // The server drops them after two minutes.
    for mut client in silent.into_iter().filter(|_| is_long()) {
        client.read_to_end(&mut Vec::new())?;
    }
    serving.stop(Signal::TERM)
}

/// A request to watch all keys from `revision`.
fn watch_request(revision: u64) -> Vec<u8> {
    let mut create = [ALL, b"\x18"].concat();
    prost::encoding::encode_varint(revision, &mut create);
    [&[0x0a, create.len() as u8], &create[..]].concat()
}

/// Whether the server has closed this connection without ending its call. Fails if the call has ended.
fn is_cut_off(client: &mut TcpStream) -> Result<bool> {
    client.set_nonblocking(true)?;
    let mut received = Vec::new();
    let is_open =
        client.read_to_end(&mut received).is_err_and(|it| it.kind() == ErrorKind::WouldBlock);

    let mut rest = &received[..];
    while let [high, middle, low, kind, flags, ..] = *rest {
        let has_ended = [DATA, HEADERS].contains(&kind) && flags & END_STREAM != 0;
        ensure!(is_open || !has_ended, "a dropped call looks complete");
        rest = rest.get(9 + u32::from_be_bytes([0, high, middle, low]) as usize..).unwrap_or(&[]);
    }
    Ok(!is_open)
}

fn stalled(dir: &Path) -> Result<()> {
    use crate::support::ours::{succeed, words};

    let file = dir.join("s.db");
    succeed(&words(&["bench", "--make"], &file, &["--size", "24MiB"]))?;
    let serving = Serving::start(&file, &[])?;
    let list = |flags: &[&str]| {
        let words = ["get", "", "--prefix", "--command-timeout", "25s"];
        let ran = ask(Line::V36, &serving.url, &[&words, flags].concat())?;
        ensure!(ran.code == Some(0), "{ran}");
        Ok(ran.stdout)
    };
    let expected = list(&[])?;
    let first: serde_json::Value = serde_json::from_slice(&list(&["--limit", "1", "-w", "json"])?)?;
    // Two fifths of the generated history are not compacted.
    let from = first["header"]["revision"].as_u64().context("no revision")? * 2 / 3;

    let mut clients = Vec::new();
    for _ in 0..95 {
        clients.push(client(&serving, "/etcdserverpb.KV/Range", ALL, 1)?);
        clients.push(client(&serving, "/etcdserverpb.Watch/Watch", &watch_request(from), 1)?);
    }
    let (mut memory, mut slowest) = (0, Duration::ZERO);
    for _ in 0..4 {
        let start = Instant::now();
        ensure!(list(&[])? == expected, "the list differs beside stalled clients");
        slowest = slowest.max(start.elapsed());
        std::thread::sleep(Duration::from_secs(1));
        memory = memory.max(serving.memory());
    }
    eprintln!(
        "conformance: {} MB and {slowest:.1?} for a list beside 190 stalled clients",
        memory / 1_000_000
    );
    ensure!((1..300_000_000).contains(&memory), "{memory} bytes of memory");

    let cut_off = clients.iter_mut().map(is_cut_off).collect::<Result<Vec<_>>>()?;
    ensure!(cut_off.contains(&true), "no stalled client was dropped");
    serving.stop(Signal::TERM)
}

fn logged(dir: &Path) -> Result<()> {
    let set = loaded(Line::V36)?;
    let file = copy_to(&set.snapshot, dir, "s.db")?;
    let [log, link] = ["log", "link"].map(|name| dir.join(name).display().to_string());
    std::fs::hard_link(&file, &link)?;
    ensure!(Serving::start(&file, &["--access-log", &link]).is_err(), "it logs into its input");
    let serving = Serving::start(&file, &["--access-log", &log])?;
    let health = first_data(&mut client(&serving, "/grpc.health.v1.Health/Check", b"", 1)?)?;
    ensure!(health == b"\0\0\0\0\x02\x08\x01", "not SERVING: {health:?}");
    ask(Line::V36, &serving.url, &["put", "a", "b", "--user", "eve:secret"])?;
    serving.stop(Signal::TERM)?;
    let log = std::fs::read_to_string(log)?;
    for method in ["KV/Put", "Auth/Authenticate"] {
        let wanted = format!("{method}\",\"revision\":{},\"refused\"", set.content.revision);
        ensure!(log.contains(&wanted) && log.contains("eve") && !log.contains("secret"), "{log}");
    }
    Ok(())
}
