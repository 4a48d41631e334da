#![no_main]

etcdsnap_fuzz::target!(peers::against_bbolt, mutate::file, seeds::dbs);
