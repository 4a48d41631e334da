//! Runs the main commands on a crashed member. Scripts rely on its files after `demo --keep`, and
//! on its answers in `demo -w json`.

use std::{fs, io, path::Path};

use crate::{
    args::{
        Doctor, Evidence, Input, InputAt, Inputs, PutBack, Reading, Restore, Save, Verify, When,
    },
    commands::{Context, doctor, info, put_back, restore, save, verify},
    exit::Answer,
};
use anyhow::Result;
use etcdsnap_engine::{
    jobs::{put_back::Target, serve},
    pb::{
        kvpb::{DeleteRangeRequest, PutRequest},
        rpcpb::{LeaseTimeToLiveRequest, StatusResponse, TxnResponse},
        txnpb::TxnRequest,
    },
    serve::Served,
};

/// A member of etcd 3.6 that was killed when its db lacked a third of the WAL entries; see
/// `testdata/README.md`.
pub const FILES: &[u8] = include_bytes!("tour.tar.zst");

/// Runs doctor, info, verify, save, put-back and restore on [`FILES`] in `work_dir`. Returns what
/// they print.
pub fn run(context: &Context, work_dir: &Path) -> Result<String> {
    let data_dir = work_dir.join("data");
    let (snapshot, restored) = (work_dir.join("backup.db"), work_dir.join("restored"));
    let mut text =
        "This is the data dir of an etcd 3.6 member that was killed under load.\n".to_owned();
    let (data, backup) = (data_dir.display(), snapshot.display());
    let default_reading = Reading::default;
    let input = || InputAt {
        input: Input {
            path: data_dir.clone(),
            reading: default_reading(),
            hashing: Default::default(),
        },
        when: When::default(),
    };
    let verify_args = |path: &Path| Verify {
        inputs: Inputs { paths: vec![path.to_path_buf()], reading: default_reading() },
        ..Verify::default()
    };
    let evidence = Evidence { paths: vec![data_dir.clone()], ..Evidence::default() };
    let doctor_args = Doctor { evidence, ..Doctor::default() };

    append_command(
        &mut text,
        &format!("etcdsnap doctor {data}"),
        &doctor::run(context, &doctor_args)?,
    );
    append_command(&mut text, &format!("etcdsnap info {data}"), &info::run(context, &input())?);
    append_command(
        &mut text,
        &format!("etcdsnap verify {data}"),
        &verify::run(context, &verify_args(&data_dir))?,
    );
    let save = Save { first: data_dir.clone(), second: Some(snapshot.clone()), ..Save::default() };
    append_command(
        &mut text,
        &format!("etcdsnap save {data} {backup}"),
        &save::run(context, &save, None)?,
    );
    let verified = verify::run(context, &verify_args(&snapshot))?;
    append_command(&mut text, &format!("etcdsnap verify {backup}"), &verified);
    show_put_back(context, &mut text, &snapshot)?;
    append_command(
        &mut text,
        &format!("etcdsnap restore {backup} --data-dir {}", restored.display()),
        &restore::run(context, &Restore::to(snapshot.clone(), restored.clone()))?,
    );

    text += "\nThe restored data dir contains:\n";
    append_file_list(&mut text, work_dir, &restored)?;
    Ok(text)
}

/// Serves the snapshot from memory, deletes some keys, recreates one of them, and puts the others
/// back.
fn show_put_back(context: &Context, text: &mut String, snapshot: &Path) -> Result<()> {
    let (prefix, range_end, recreated) = ("/shop/orders/2", "/shop/orders/3", "/shop/orders/21");
    let mut options = serve::Options::default();
    options.scratch = true;
    let store = serve::serve(snapshot, &options, &context.ui)?.answer;

    let deleted = store
        .delete(&DeleteRangeRequest {
            key: prefix.into(),
            range_end: range_end.into(),
            prev_kv: false,
        })?
        .deleted;
    store.put(&PutRequest {
        key: recreated.into(),
        value: b"newer".into(),
        ..PutRequest::default()
    })?;
    *text += &format!(
        "\nThe demo simulates an etcd server in memory. A user deletes all {deleted} keys with the prefix\n{prefix}, and then a client recreates {recreated}.\n"
    );

    let args = PutBack { path: snapshot.into(), prefix: prefix.into(), ..PutBack::default() };
    let command =
        format!("etcdsnap put-back {} --prefix {prefix} --endpoints URL", snapshot.display());
    append_command(text, &command, &put_back::run(context, &args, &InMemory(store))?);
    Ok(())
}

/// Lets `put-back` write to a store in memory instead of a running etcd.
struct InMemory(Served);

impl Target for InMemory {
    fn statuses(&self) -> io::Result<Vec<StatusResponse>> {
        // A negative quota means that there is no limit.
        Ok(vec![StatusResponse { db_size_quota: -1, ..StatusResponse::default() }])
    }

    fn txn(&self, request: &TxnRequest) -> io::Result<TxnResponse> {
        self.0.txn(request).map_err(io::Error::other)
    }

    fn has_lease(&self, id: i64) -> io::Result<bool> {
        Ok(self.0.lease(&LeaseTimeToLiveRequest { id, keys: false }).map_err(io::Error::other)?.ttl
            >= 0)
    }
}

/// Adds a command and its standard output to `text`.
fn append_command(text: &mut String, command: &str, answer: &Answer) {
    *text += &format!("\n$ {command}\n{}", String::from_utf8_lossy(&answer.text));
}

/// Adds a line for each file below `directory`, with its size and its path relative to `root`.
fn append_file_list(text: &mut String, root: &Path, directory: &Path) -> Result<()> {
    let mut entries: Vec<_> = fs::read_dir(directory)?.collect::<Result<_, _>>()?;
    entries.sort_by_key(fs::DirEntry::path);
    for entry in entries {
        let path = entry.path();
        if path.is_dir() {
            append_file_list(text, root, &path)?;
        } else {
            let shown = path.strip_prefix(root).unwrap_or(&path);
            *text += &format!(
                "{:>10}  {}\n",
                crate::output::size(entry.metadata()?.len()),
                shown.display()
            );
        }
    }
    Ok(())
}
