#![no_main]

etcdsnap_fuzz::target!(bolt::freelist, mutate::file, seeds::dbs);
