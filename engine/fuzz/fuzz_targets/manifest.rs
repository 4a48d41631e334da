#![no_main]

etcdsnap_fuzz::target!(kube::manifest, mutate::bytes, seeds::manifests);
