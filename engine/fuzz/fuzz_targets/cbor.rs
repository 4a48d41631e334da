#![no_main]

etcdsnap_fuzz::target!(kube::cbor, mutate::bytes, seeds::cbor);
