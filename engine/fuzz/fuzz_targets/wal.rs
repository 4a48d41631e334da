#![no_main]

etcdsnap_fuzz::target!(raft::wal, mutate::segment, seeds::segments);
