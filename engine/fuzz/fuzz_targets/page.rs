#![no_main]

etcdsnap_fuzz::target!(bolt::page, mutate::bytes, seeds::pages);
