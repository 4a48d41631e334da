#![no_main]

etcdsnap_fuzz::target!(kube::object, mutate::message, seeds::objects);
