#![no_main]

etcdsnap_fuzz::target!(bolt::carve, mutate::file, seeds::dbs);
