#![no_main]

etcdsnap_fuzz::target!(requests::requests, mutate::message, seeds::requests);
