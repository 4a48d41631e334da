//! Times as people paste them. Guards against a time that is taken for another one, and against a restore that includes
//! the accident. The tests need the system's time zone database.

use std::{
    path::Path,
    time::{Duration, SystemTime},
};

use etcdsnap_engine::time::Time;
use serde_json::Value;

use crate::{
    inspect::facts::{case, etcdsnap, json, text, unpack},
    support::program::etcdsnap_command,
};

/// Returns the exit code and the standard error of `hashkv --at`, for the local `zone`.
fn at(path: &Path, zone: &str, time: &str) -> (Option<i32>, String) {
    let mut command = etcdsnap_command();
    let ran = command.args(["hashkv", text(path), "--at", time]).env("TZ", zone).output().unwrap();
    (ran.status.code(), String::from_utf8(ran.stderr).unwrap())
}

#[test]
#[ignore = "slow: runs in the gate"]
fn pasted_forms_mean_the_same_moment() {
    let dir = unpack("kube-36");
    let path = dir.path().join("snapshot.db");
    for time in [
        "2026-11-28 04:44:20 +0000 UTC",
        "2026-11-28 13:44:20 +0900 KST m=+3.000000001",
        "2026-11-28 07:44:20 +0300 +03",
        "2026-11-27 22:44:20 -0600 CST",
        "2026-11-28T13:44:20+0900",
        "2026-11-28T10:14:20.000+05:30[Asia/Kolkata]",
        "2026-11-28 04:44:20,000 UTC",
        "2026/11/28 13:44:20 UTC+9",
        "20261128T044420Z",
        "Sat, 28 Nov 2026 04:44:20 +0000",
        "Sat, 28 Nov 2026 04:44:20 GMT",
        "Sat 2026-11-28 04:44:20 UTC",
        "Sat Nov 28 04:44:20 AM UTC 2026",
        "Fri Nov 27 20:44:20 2026 -0800",
        "Sat Nov 28 2026 13:44:20 GMT+0900 (Japan Standard Time)",
        "November 28, 2026 1:44:20\u{202f}PM +09:00",
        " \"2026-11-28T04:44:20Z\"\n",
        "@1795841060",
    ] {
        let (code, said) = at(&path, "America/New_York", time);
        let is_right = said.starts_with("at 2026-11-28T04:44:20Z: revision 792");
        assert!(code == Some(0) && is_right, "{time}: {said}");
    }
}

#[test]
fn a_time_without_an_offset_is_printed_as_it_was_understood() {
    let dir = unpack("kube-36");
    let path = dir.path().join("snapshot.db");
    for (zone, time, understood) in [
        ("Asia/Seoul", "2026-11-28 13:44", "13:44:00 as local time (Asia/Seoul), UTC+09:00"),
        ("EST5EDT,M3.2.0,M11.1.0", "2026-11-27T23:44", "23:44:00 as local time, UTC-05:00"),
        ("UTC", "2026-11-28 05:44 Europe/Berlin", "05:44:00 as time in Europe/Berlin, UTC+01:00"),
        ("UTC", "Sat Nov 28 13:44:00 JST 2026", "13:44:00 as JST, UTC+09:00"),
    ] {
        let (code, said) = at(&path, zone, time);
        let lines = format!("{understood}: 2026-11-28T04:44:00Z\nat 2026-11-28T04:44:00Z: ");
        assert!(code == Some(0) && said.contains(&lines), "{time}: {said}");
    }
    // The offset is that of the given day, and it is printed even if no revision is found.
    let (code, said) = at(&path, "Europe/Berlin", "2026-07-01");
    assert!(code == Some(2) && said.contains("UTC+02:00: 2026-06-30T22:00:00Z\n"), "{said}");
}

#[test]
fn a_time_ago_counts_from_now() {
    let dir = unpack("kube-36");
    for (time, seconds) in
        [("10 minutes ago", 600), ("an hour and 5 min ago", 3900), ("-1.5h", 5400)]
    {
        let then = || Time::from(SystemTime::now()).minus(Duration::from_secs(seconds)).whole();
        let (first, (_, said), last) =
            (then(), at(&dir.path().join("snapshot.db"), "UTC", time), then());
        let printed = said.split(' ').find_map(|word| Time::parse(word.trim_end_matches(':')));
        assert!(printed.is_some_and(|it| (first..=last).contains(&it)), "{time}: {said}");
    }
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn impossible_and_ambiguous_times_are_refused_with_the_reason() {
    for (zone, time, reason) in [
        (
            "UTC",
            "2026-11-31T04:44:20Z",
            "day 31 is out of range for November 2026, which has 30 days",
        ),
        ("UTC", "2026-02-29 04:44", "day 29 is out of range for February 2026"),
        ("UTC", "2026-28-11 04:44", "no month 28"),
        ("UTC", "2026-11-28T25:61:00Z", "25:61:00 is not a valid time"),
        ("UTC", "2026-11-28T04:44:60Z", "04:44:60 is not a valid time"),
        ("UTC", "2026-11-28 13:44 PM", "between 1 and 12"),
        ("UTC", "2026-11-28T04:44:20+09:75", "cannot understand"),
        ("UTC", "2026-11-28 04:44:20 +0900 UTC", "cannot understand \"UTC\""),
        ("UTC", "2026-11-28 04:44:20 +0900 yesterday", "not a time zone"),
        ("UTC", "Mon, 28 Nov 2026 04:44:20 +0000", "is a Saturday, not a Monday"),
        ("UTC", "Nov 28 04:44:20", "the year is missing"),
        ("UTC", "04:44", "the date is missing"),
        ("UTC", "03/04/2026 04:44", "order of day and month"),
        ("UTC", "1795841060", "write @1795841060"),
        ("UTC", "@1795841060000", "a smaller unit"),
        ("UTC", "2026-11-28 04:44 CST", "CST is ambiguous: it means -06:00 in America/"),
        ("Asia/Kolkata", "2026-11-28 04:44 IST", "+05:30 in Asia/"),
        ("UTC", "2026-07-28 04:44 PST", "PST is ambiguous"),
        ("UTC", "2026-07-28 04:44 BST", "+06:00 in Bangladesh"),
        ("UTC", "2026-11-28 04:44 Mars/Olympus", "time zone \"Mars/Olympus\" is not recognised"),
        ("Mars/Olympus", "2026-11-28 04:44", "the variable TZ"),
        ("Europe/Berlin", "2026-03-29 02:30", "skipped 2026-03-29 02:30:00"),
        ("Europe/Berlin", "2026-10-25 02:30", "specify the UTC offset (+02:00 or +01:00)"),
    ] {
        let (code, said) = at(Path::new("unread.db"), zone, time);
        assert!(code == Some(2) && said.contains(reason), "{time}: {said}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn before_leaves_out_what_happened_at_that_time() {
    let dir = unpack("kube-36");
    let data = dir.path().join("data");
    let data = text(&data);
    // A Pod was created in this very second.
    let created_since = |flag| {
        let time = "2026-11-23T21:25:17Z";
        let pods = json(&["kube", "get", data, "pods", "-A", flag, time, "-o", "json"]);
        let created = |pod: &Value| pod["metadata"]["creationTimestamp"].as_str().unwrap() >= time;
        pods["items"].as_array().unwrap().iter().any(created)
    };
    assert!(created_since("--at") && !created_since("--before"));
    let log = String::from_utf8(etcdsnap(&["log", data, "-w", "json"]).stdout).unwrap();
    let changes = Vec::from_iter(log.lines().map(|it| serde_json::from_str::<Value>(it).unwrap()));
    for time in ["2026-11-23T21:25:10Z", "2026-11-23T21:25:30.5Z", "2100-01-01T00:00:00Z"] {
        let end = |change: &Value| Time::parse(change["notAfter"].as_str()?);
        let certain =
            changes.iter().rfind(|it| end(it).is_some_and(|end| Some(end) <= Time::parse(time)));
        let chosen = json(&["hashkv", data, "--before", time, "-w", "json"]);
        assert_eq!(chosen["hashRevision"], certain.unwrap()["revision"], "{time}");
    }
    let target = dir.path().join("restored");
    for command in [&["restore", "--bump-revision", "0"], &["recover", "--bump-revision", "0"]] {
        let flags = [data, "--data-dir", text(&target), "--orphan-leases", "detach", "--dry-run"];
        let time = ["--before", "2026-11-23T21:25:10Z", "-w", "json"];
        let ran = etcdsnap(&[&command[..], &flags, &time].concat());
        let said = String::from_utf8(ran.stderr).unwrap();
        assert!(said.contains("before 2026-11-23T21:25:10Z: revision 560, written"), "{said}");
        assert!(said.contains("left out: revisions 561 to 565 may also have been"), "{said}");
        assert_eq!(serde_json::from_slice::<Value>(&ran.stdout).unwrap()["revision"], 560);
    }
}

#[test]
fn before_refuses_where_nothing_is_certain() {
    let (dir, plain) = (unpack("kube-36"), case("flag-before-command"));
    let (data, plain) = (dir.path().join("data"), plain.path().join("backup.db"));
    let time = "2026-11-23T21:24:55Z";
    for (path, more, reason) in [
        (
            &data,
            &[][..],
            "known to have been written before 2026-11-23T21:24:55Z: revisions 1 to 2 may",
        ),
        (&plain, &[], "not contain enough timing information"),
        (&data, &["--at", time], "cannot be used with"),
        (&data, &["--rev", "5"], "cannot be used with"),
    ] {
        let ran = etcdsnap(&[&["hashkv", text(path), "--before", time], more].concat());
        let said = String::from_utf8(ran.stderr).unwrap();
        assert!(ran.status.code() == Some(2) && said.contains(reason), "{said}");
    }
}
