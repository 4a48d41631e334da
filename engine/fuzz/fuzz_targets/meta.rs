#![no_main]

etcdsnap_fuzz::target!(bolt::meta, mutate::file, seeds::dbs);
