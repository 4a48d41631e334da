#![no_main]

etcdsnap_fuzz::target!(archives::continuous, mutate::bytes, seeds::blocks);
