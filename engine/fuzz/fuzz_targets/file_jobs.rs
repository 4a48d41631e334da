#![no_main]

etcdsnap_fuzz::target!(jobs::file_jobs, mutate::file, seeds::files);
