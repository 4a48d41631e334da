#![no_main]

etcdsnap_fuzz::target!(archives::age, mutate::bytes, seeds::encrypted);
