#![no_main]

etcdsnap_fuzz::target!(kube::jsonpath, mutate::bytes, seeds::templates);
