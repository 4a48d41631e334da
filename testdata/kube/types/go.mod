module etcdsnap.test/kube/types

go 1.27.0
