#![no_main]

etcdsnap_fuzz::target!(archives::delta, mutate::bytes, seeds::deltas);
