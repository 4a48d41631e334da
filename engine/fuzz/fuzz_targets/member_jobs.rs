#![no_main]

etcdsnap_fuzz::target!(jobs::member_jobs, mutate::message, seeds::members);
