module etcdsnap.test/peers/gofail

go 1.27.0

require go.etcd.io/gofail v0.2.0 // indirect

tool go.etcd.io/gofail
