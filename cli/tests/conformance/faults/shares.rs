//! Writes to imitations of shares and mounted buckets, and to other unusual places. `testdata/shares/run` uses the real
//! mounts.
//!
//! Guards against a backup that cannot be saved where etcdctl can save one, and against an upload whose failure is lost.

use std::{fs, path::Path};

use anyhow::{Result, ensure};

use crate::{
    faults::writing_commands::{ALL, Writing},
    support::{
        machine::Ability, markdown::repository, peers::Needs, serving::Serving, suite::Suite,
        tracer::Fault, workdir::Desk,
    },
};

/// The trace of the commands stays apart from the messages that a script examines.
const PREAMBLE: &str =
    r#"program=$1; etcdsnap() { "$program" "$@"; }; exec 3>&2; BASH_XTRACEFD=3; set -x"#;
/// Commands that write one file, with the name that follows them. `$URL` is a running member.
const FILE_WRITERS: &str = r#"file_writers=(
    "snapshot save --endpoints $URL" "save --endpoints $URL --compress" "save data" "save data --compact"
    "convert s.db --compress" "compact s.db" "compact data/member/snap/db" "redact s.db" "salvage data --output"
    "recover data --output" "bench --size 100KiB --make"
)"#;
/// Each command creates a file, and then replaces it.
const WRITE_FILES: &str = r#"
    for words in "${file_writers[@]}"; do
        etcdsnap $words out/new.db; etcdsnap $words out/new.db; etcdsnap verify out/new.db; rm out/new.db
    done
    etcdsnap save --endpoints $URL out/ --metrics out/metrics.prom; etcdsnap verify out/etcd-*
    etcdsnap report s.db -o out/report.html; grep -q '</html>' out/report.html"#;
const RESTORES: &str = r#"
    for words in s.db s.zst "s.db --compact"; do
        etcdsnap restore $words --data-dir out/data; etcdsnap verify out/data; rm -r out/data
    done"#;
const REFUSED_RESTORE: &str = r#"
    said=$(etcdsnap restore s.db --data-dir out/data 2>&1) && exit 1
    [[ $? == 2 && $said == *out/data*"--vfs-cache-mode writes"* && ! -e out/data ]]"#;
const FAILED_CLOSES: &str = r#"
    cp s.db out/old.db; mv out/old.db out/backup.db
    fails() { said=$(etcdsnap "$@" 2>&1) && exit 1; [[ $? == 2 && $said == *out/*"Input/output error"* ]]; }
    for words in "${file_writers[@]}"; do fails $words out/new.db; done
    fails save s.db out/backup.db --compact
    fails report s.db -o out/report.html
    fails restore s.db --data-dir out/data
    cmp s.db out/backup.db; [[ $(ls out) == backup.db ]]"#;

pub fn trials(suite: &mut Suite) {
    let habits: [(&str, &str, &[&str]); 6] = [
        ("mandatory_locks_stop_no_command", "smb", &[WRITE_FILES, RESTORES]),
        ("no_file_is_opened_again_before_it_is_stored", "s3fs", &[WRITE_FILES, RESTORES]),
        ("files_can_be_written_by_appending_alone", "rclone", &[WRITE_FILES, REFUSED_RESTORE]),
        ("a_failed_close_keeps_the_old_file", "failing-close", &[FAILED_CLOSES]),
        ("a_directory_need_not_support_fsync", "no-dir-sync", &[WRITE_FILES, RESTORES]),
        ("unknown_free_space_is_not_zero", "no-size", &[WRITE_FILES, RESTORES]),
    ];
    for (name, habit, scripts) in habits {
        let needs =
            Needs::default().and_tools(&["python3", "zstd"]).and_abilities(&[Ability::Fuse]);
        let script = scripts.concat();
        suite.add(format!("shares::{name}"), needs, move |dir| on_imitation(habit, &script, dir));
    }
    let needs = Needs::default().and_tools(&["zstd"]).and_abilities(&[Ability::OtherUsers]);
    suite.add("shares::a_directory_need_not_be_readable", needs, write_only_directory);
    suite.add("shares::a_refused_map_names_the_way_out", Writing::needs(), refused_map);
}

/// Creates the data dir `data`, and its snapshots `s.db` and `s.zst`.
fn desk_with_inputs(dir: &Path) -> Result<Desk> {
    let mut desk = Desk::new(dir);
    desk.variables.push(("TESTDATA", repository().join("testdata").display().to_string()));
    desk.ok(r#"tar xf "$TESTDATA/members/clean-36.tar.zst" ./data; mkdir out
        etcdsnap save data s.db; etcdsnap convert s.db s.zst"#)?;
    Ok(desk)
}

fn on_imitation(habit: &str, script: &str, dir: &Path) -> Result<()> {
    let mut desk = desk_with_inputs(dir)?;
    let member = Serving::start(&dir.join("s.db"), &[])?;
    desk.variables.push(("URL", member.url.clone()));
    let no_leftovers = "[[ -z $(find out -name '*.tmp-*') ]]";
    fs::write(dir.join("script"), [PREAMBLE, FILE_WRITERS, script, no_leftovers].join("\n"))?;
    desk.ok(&format!(
        r#"unshare --mount --propagation private \
            python3 -B "$TESTDATA/shares/imitation.py" {habit} out bash -e script "$PROGRAM""#
    ))
    .map(drop)
}

fn write_only_directory(dir: &Path) -> Result<()> {
    // The other user may be unable to reach the directory of the build.
    let script = r#"cp "$PROGRAM" program; chmod 755 . program; chmod 644 s.db; chmod 333 out
        as_user() { setpriv --reuid 54321 --regid 54321 --clear-groups ./program "$@"; }
        as_user save s.db out/s.db; as_user save s.db out/s.db; cmp s.db out/s.db
        for data_dir in out/data out/new/parents/data; do
            as_user restore s.db --data-dir $data_dir; etcdsnap verify $data_dir
        done"#;
    let public = tempfile::tempdir_in("/tmp")?;
    let desk = desk_with_inputs(dir)?;
    desk.ok(&format!("cp -r s.db out {0}; cd {0}; {script}", public.path().display())).map(drop)
}

fn refused_map(dir: &Path) -> Result<()> {
    let tracer = ALL[0].prepare(dir)?.tracer;
    for effect in ["EINVAL", "EACCES"] {
        let fault = Fault { kinds: "map", effect };
        let ran = tracer.run("verify in/s.db", fault, 1)?;
        ensure!(ran.code == 2 && ran.said.contains("--no-mmap"), "{effect}: {}", ran.said);
        let ran = tracer.run("verify in/s.db --no-mmap", fault, 1)?;
        ensure!(ran.code == 0, "{effect}: {}", ran.said);
    }
    Ok(())
}
