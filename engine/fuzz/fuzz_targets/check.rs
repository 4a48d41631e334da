#![no_main]

etcdsnap_fuzz::target!(bolt::check, mutate::file, seeds::dbs);
