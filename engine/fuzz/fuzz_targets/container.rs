#![no_main]

etcdsnap_fuzz::target!(archives::container, mutate::file, seeds::containers);
