#![no_main]

etcdsnap_fuzz::target!(archives::archive, mutate::tar, seeds::archives);
