#![no_main]

etcdsnap_fuzz::target!(bolt::db, mutate::file, seeds::dbs);
