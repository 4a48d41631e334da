#![no_main]

etcdsnap_fuzz::target!(bolt::salvage, mutate::file, seeds::dbs);
