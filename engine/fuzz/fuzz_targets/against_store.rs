#![no_main]

etcdsnap_fuzz::target!(peers::against_store, mutate::message, seeds::stores);
