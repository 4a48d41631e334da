#![no_main]

etcdsnap_fuzz::target!(raft::snapfile, mutate::message, seeds::snapfiles);
