#![no_main]

etcdsnap_fuzz::target!(kube::certs, mutate::bytes, seeds::certificates);
