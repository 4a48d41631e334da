#![no_main]

etcdsnap_fuzz::target!(peers::against_wal, mutate::segment, seeds::segments);
