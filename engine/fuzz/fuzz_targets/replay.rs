#![no_main]

etcdsnap_fuzz::target!(raft::replay, mutate::message, seeds::members);
