//! Shows what takes the disk space of a data dir.

use etcdsnap_engine::{finding::counted, jobs::top::DiskUsage};

use crate::output::{Table, escape, size, wrapped};

const LARGE_WAL: &str = "The WAL takes most of the space. etcd keeps every segment since its last raft snapshot, and the newest --max-wals segments. \
    To keep fewer, restart etcd with lower values for --snapshot-count and --max-wals. Never delete segments by hand.";
const OTHER_FILES: &str = "Run `etcdsnap doctor` on the data dir before you remove any of the other files, because they may contain the only copy of some writes.";

struct UsageRow {
    bytes: u64,
    label: String,
}

pub fn simple(disk: &DiskUsage) -> String {
    let mut text = "\nDisk space of the member's files:\n".to_owned();
    text.extend(
        rows(disk).iter().map(|row| format!("{:>10}  {}\n", size(row.bytes), escape(&row.label))),
    );
    text + &advice(disk)
}

pub fn table(disk: &DiskUsage) -> String {
    let mut table = Table::new(&["DISK BYTES", "FILE"]);
    rows(disk).into_iter().for_each(|row| table.row(vec![row.bytes.to_string(), row.label]));
    table.render() + &advice(disk)
}

pub fn fields(disk: &DiskUsage) -> [(&'static str, String); 5] {
    [
        ("DiskTotal", disk.total.to_string()),
        ("DiskDb", disk.db.to_string()),
        ("DiskWal", disk.wal.to_string()),
        ("DiskRaftSnapshots", disk.raft_snapshots.to_string()),
        ("DiskOther", disk.other.to_string()),
    ]
}

/// Returns a row for each kind of file that takes space, followed by the listed other files.
fn rows(disk: &DiskUsage) -> Vec<UsageRow> {
    let row = |bytes, label: &str| UsageRow { bytes, label: label.to_owned() };
    let segments = counted(disk.wal_segments as u64, "segment", "segments");
    let mut rows = vec![
        row(disk.total, "total, including the directories"),
        row(disk.db, "db"),
        row(disk.wal, &format!("WAL ({segments})")),
        row(disk.raft_snapshots, "raft snapshots"),
        row(disk.other, "other files"),
    ];
    rows.retain(|row| row.bytes > 0);
    rows.extend(
        disk.other_files.iter().map(|it| row(it.bytes, &format!("- {}", it.path.display()))),
    );
    rows
}

/// Says how to shrink a WAL that takes most of the space, and warns against removing other files.
fn advice(disk: &DiskUsage) -> String {
    // No setting makes a WAL smaller than one segment.
    let is_wal_large = disk.wal > disk.total / 2 && disk.wal_segments > 1;
    let sentences = [is_wal_large.then_some(LARGE_WAL), (disk.other > 0).then_some(OTHER_FILES)];
    sentences.into_iter().flatten().map(|text| wrapped("", text)).collect()
}
