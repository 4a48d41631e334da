//! The gRPC methods that `serve` answers, and the JSON that only a running `serve` brings about.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _},
    process::{Child, Stdio},
    time::Duration,
};

use http_body_util::Full;
use hyper::{Request, body::Bytes, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::{net::TcpStream, runtime, time::timeout};

use super::{
    breaks::promised,
    desk::Desk,
    fields::Fields,
    record::{LAST, Program},
};

const INPUT: &str = "members/authon-36/snapshot.db";
const PERMISSION_DENIED: &str = "7";
const UNIMPLEMENTED: &str = "12";
/// A request for all keys.
const ALL: &[u8] = b"\x0a\x01\0\x12\x01\0";

/// Ends the server if a test fails.
pub struct Server(pub Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Serves [`INPUT`] with the flags `more` while `work` runs with its URL. Returns what `serve` printed.
fn serve(program: &Program, desk: &Desk, more: &[&str], work: impl FnOnce(&str)) -> String {
    serve_input(program, desk, INPUT, more, work)
}

pub fn serve_input(
    program: &Program,
    desk: &Desk,
    input: &str,
    more: &[&str],
    work: impl FnOnce(&str),
) -> String {
    desk.provide(input);
    let mut command = program.command(desk.path());
    command.args(["serve", input, "--listen", "127.0.0.1:0", "-q", "-w", "json"]).args(more);
    let mut server = Server(command.stdout(Stdio::piped()).spawn().unwrap());
    let (mut out, mut printed) = (BufReader::new(server.0.stdout.take().unwrap()), String::new());
    out.read_line(&mut printed).unwrap();
    let first: Value = serde_json::from_str(&printed).unwrap();
    work(first["url"].as_str().expect("serve: $.url is gone"));
    kill_process(Pid::from_child(&server.0), Signal::TERM).unwrap();
    out.read_to_string(&mut printed).unwrap();
    assert_eq!(server.0.wait().unwrap().code(), Some(0));
    printed
}

/// Sends `message` to `method`, and returns whether the server has the method and lets this client use it.
fn is_answered(url: &str, method: &str, message: &[u8]) -> bool {
    let body = [&[0, 0, 0, 0, u8::try_from(message.len()).unwrap()], message].concat();
    let request =
        Request::post(format!("{url}/{method}")).header("content-type", "application/grpc");
    let request = request.body(Full::new(Bytes::from(body))).unwrap();
    let call = async {
        let stream = TcpStream::connect(url.trim_start_matches("http://")).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let (mut client, connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        client.send_request(request).await.unwrap()
    };
    let runtime = runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let response =
        runtime.block_on(async { timeout(Duration::from_secs(120), call).await }).unwrap();
    // Only a call that fails at once has its status among the headers.
    let status = response.headers().get("grpc-status");
    status.is_none_or(|status| status != PERMISSION_DENIED && status != UNIMPLEMENTED)
}

/// Returns the lines of `grpc.txt` that are not true of `program`.
fn unanswered(program: &Program) -> Vec<String> {
    let (desk, lines, mut gone) = (Desk::new(), promised("grpc.txt"), Vec::new());
    for flags in [&[][..], &["--scratch"]] {
        serve(program, &desk, flags, |url| {
            assert!(!is_answered(url, "etcdserverpb.KV/Invented", b""));
            assert_eq!(is_answered(url, "etcdserverpb.KV/Put", b""), !flags.is_empty());
            for line in &lines {
                let method = line.trim_end_matches(" --scratch");
                if (method == line || !flags.is_empty()) && !is_answered(url, method, b"") {
                    gone.push(format!("serve {flags:?} does not answer {method}"));
                }
            }
        });
    }
    gone
}

fn fields(program: &Program) -> Fields {
    let (desk, mut fields) = (Desk::new(), Fields::default());
    let flags = ["--auth", "--scratch", "--save", "saved.db", "--access-log", "log"];
    let printed = serve(program, &desk, &flags, |url| {
        // The log gets a refusal with keys from this client, and a user from the next.
        is_answered(url, "etcdserverpb.KV/Range", ALL);
        for (group, last) in [("", "--quiet"), ("", "--compress"), (" --dry-run", "--dry-run")] {
            let mut save = program.command(desk.path());
            save.args(["save", "live.db", "--user", "root:rootpw", "-w", "json", last]);
            let ran = save.args(["--endpoints", url]).output().unwrap();
            assert_eq!(ran.status.code(), Some(0), "{}", String::from_utf8_lossy(&ran.stderr));
            fields.add(&format!("save --endpoints{group}"), &ran.stdout).unwrap();
        }
    });
    serve(program, &desk, &["--scratch"], |url| {
        desk.provide("inputs/rare/data");
        let mut put_back = program.command(desk.path());
        put_back.args(["put-back", "inputs/rare/data", "--prefix", "", "--rev", "5", "-w", "json"]);
        let ran = put_back.args(["--endpoints", url]).output().unwrap();
        // The lease of one key has ended.
        assert_eq!(ran.status.code(), Some(1), "{}", String::from_utf8_lossy(&ran.stderr));
        fields.add("put-back", &ran.stdout).unwrap();
    });
    let (first, last) = printed.split_once('\n').unwrap();
    fields.add("serve", first.as_bytes()).unwrap();
    fields.add("serve --save", last.as_bytes()).unwrap();
    fields.add("serve --access-log", &fs::read(desk.path().join("log")).unwrap()).unwrap();
    fields
}

#[test]
fn every_released_grpc_method_is_answered() {
    LAST.assert_kept(&unanswered(&Program::today()));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn every_released_json_field_of_a_server_stays() {
    LAST.record("served-fields.txt", |program| {
        assert_eq!(unanswered(program), [""; 0], "grpc.txt does not describe the release");
        fields(program).lines()
    });
    LAST.assert_kept(&fields(&Program::today()).breaks(&promised("served-fields.txt")));
}
