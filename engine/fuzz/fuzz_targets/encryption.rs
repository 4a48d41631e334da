#![no_main]

etcdsnap_fuzz::target!(kube::encryption, mutate::bytes, seeds::configurations);
