#![no_main]

etcdsnap_fuzz::target!(jobs::kube_jobs, mutate::message, seeds::clusters);
