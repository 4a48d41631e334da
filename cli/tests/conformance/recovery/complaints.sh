# shellcheck shell=bash disable=SC2034
# The scenes of complaints.rs. A function that is named like a message makes a real program print it.
# Each runs in a network of its own, in a directory with the case explain-backup-errors. The member's data dir is `data`.

URL=http://127.0.0.1:2379
TLS_URL=https://127.0.0.1:2379
OTHER=http://127.0.0.1:2480
FILE=good.db
ETCD=(etcd --data-dir data --unsafe-no-fsync --bcrypt-cost 4 --heartbeat-interval 10 --election-timeout 100)
trap 'kill -9 $(jobs -p) 2>&- || true; wait' EXIT

etcdctl() { command etcdctl --endpoints "$URL" "$@"; }
restore() { etcdutl snapshot restore --data-dir data "$@"; }
quietly() { "$@" >> quiet.log 2>&1; }
soon() {
    until quietly "$@"; do
        ((SECONDS < 60)) || return 1
        sleep 0.05
    done
}
logged() { soon grep "$1" etcd.log; cat etcd.log; }
start() { "${ETCD[@]}" "$@" > etcd.log 2>&1 & }
serve() { start "$@"; soon grep 'serving.* client' etcd.log; }
# Starts a member that is expected to end, under the command in the arguments.
doomed() { timeout 60 "$@" "${ETCD[@]}"; }
restored() { quietly restore good.db; }
add_learner() { soon etcdctl member add other --learner --peer-urls $OTHER; }
serve_tls() {
    FILE=tls.crt
    quietly openssl req -x509 -subj /CN=etcd -addext "subjectAltName=IP:$1" -nodes \
        -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -keyout tls.key -out new.crt
    quietly openssl x509 -in new.crt -signkey tls.key -days "$2" -out tls.crt
    serve --cert-file tls.crt --key-file tls.key --listen-client-urls $TLS_URL --advertise-client-urls $TLS_URL
}
# On a busy machine, the time may run out before the handshake.
save_tls() {
    for limit in 300ms 2s 10s; do
        URL=$TLS_URL etcdctl --command-timeout $limit snapshot save new.db "$@" 2>&1 | tee tls.log
        grep -q x509 tls.log && break
    done
}

backup-no-hash() { restore cut.db; }
backup-hash() { restore flip.db; }
backup-empty() { : > empty.db; restore empty.db; }
backup-damaged() { base64 good.db > text.db; etcdutl snapshot status text.db; }
backup-unwritable() { serve; etcdctl snapshot save missing/new.db; }
backup-endpoints() { serve; URL=$URL,$OTHER etcdctl snapshot save new.db; }
restore-tool() { etcdctl snapshot restore good.db --data-dir x; }
tool-api() { serve; ETCDCTL_API=2 etcdctl snapshot save new.db; }
tool-arguments() { restore good.db --name= first; }
flag-and-variable() { export ETCDCTL_ENDPOINTS=$URL; etcdctl snapshot save new.db; }
restore-dir() { restored; restore good.db; }
restore-bump() { restore good.db --bump-revision 1000; }
file-missing() { restore missing.db; }
file-forbidden() {
    chmod 0 flip.db
    setpriv --bounding-set=-dac_override,-dac_read_search --inh-caps=-all etcdutl snapshot status flip.db
}

read-only() { restored; mount --bind -o ro data data; doomed; umount data; }
failing() { doomed "$TRACER" calls.log data/member/snap "$1" 1 "$2"; }
disk-error() { restored; failing write EIO; }
file-system() { restored; failing map EINVAL; }
no-memory() { restored; doomed prlimit --as=8000000000; }
open-files() { restored; failing open,create EMFILE; }
address-in-use() { serve; doomed; }
address-foreign() { ip address del ::1/128 dev lo; doomed env 'ETCD_LISTEN_PEER_URLS=http://[::1]:2380'; }

db-history() {
    restored; serve
    perl -0777 -pe 's/(\0{7}\x05_\0{7})\0/$1\x01/g' data/member/snap/db > changed.db
    quietly dd if=changed.db of=data/member/snap/db conv=notrunc
    quietly etcdctl get --prefix '' --command-timeout 1s
    logged fatal
}
# Page 12 is the branch of the keys, and loses its count.
page-index() { restored; quietly dd if=/dev/zero of=data/member/snap/db bs=1 seek=$((12 * 4096 + 10)) count=2 conv=notrunc; doomed; }
db-crash() { mkdir -p data/member/snap/db; doomed; rm -r data; restored; }
snapfile() { restored; truncate -s 0 data/member/snap/*.snap; start; logged 'broken snap'; }
files-gone() {
    serve --snapshot-count 10
    mv data moved
    while quietly etcdctl put key value --command-timeout 1s; do :; done
    logged 'no such file'
    mv moved data
}
wal-repaired() {
    restored
    perl -0777 -pi -e 's/\0+\z//; chop' data/member/wal/*.wal
    start; logged wal.broken
}
dir-mode() { mkdir -m 755 data; start; logged recommended; }

name-unlisted() { restore good.db --initial-cluster other=$OTHER; }
peer-url-unlisted() { restore good.db --initial-cluster default=$OTHER,default=$URL; }
no-voters() {
    restored; serve --strict-reconfig-check=false
    quietly etcdctl member remove "$(etcdctl member list | cut -d, -f1)"
    logged 'all voters'; wait
}
peer-url-taken() { serve; etcdctl member add other --learner --peer-urls http://localhost:2380; }
member-not-found() { serve; etcdctl member remove 1234; }
change-refused() { serve; etcdctl member remove "$(etcdctl member list | cut -d, -f1)"; }
learner-behind() { serve; add_learner; etcdctl member promote "$(etcdctl member list | grep unstarted | cut -d, -f1)"; }
learner-asked() {
    local learner=http://127.0.0.1:2479
    serve; add_learner
    mv etcd.log first.log
    serve --name other --data-dir other --listen-client-urls $learner --advertise-client-urls $learner \
        --listen-peer-urls $OTHER --initial-advertise-peer-urls $OTHER \
        --initial-cluster default=http://localhost:2380,other=$OTHER --initial-cluster-state existing
    URL=$learner etcdctl put key value
}
peer-down() { serve; add_learner; logged 'failed to reach'; }
no-leader() { serve; quietly etcdctl member add other --peer-urls $OTHER; logged 'stepped down' | grep raft; }
read-index() {
    serve
    quietly etcdctl member add other --peer-urls $OTHER
    quietly etcdctl get key --command-timeout 1s
    logged ReadIndex | grep 'took too long'
}
elections() {
    quietly restore good.db --initial-cluster default=http://localhost:2380,other=$OTHER
    start; logged 'new election' | grep '"logger":"raft"' | grep -v 'no leader'
}

certificate-expired() { serve_tls 127.0.0.1 0; save_tls --cacert tls.crt; }
certificate-address() { serve_tls 127.0.0.2 1; save_tls --cacert tls.crt; }
certificate-refused() { serve_tls 127.0.0.1 1; save_tls; }
tls-mismatch() { serve_tls 127.0.0.1 1; quietly etcdctl get key --command-timeout 1s; logged 'first record'; }
not-authorised() {
    serve
    quietly etcdctl user add root:secret
    quietly etcdctl auth enable
    etcdctl snapshot save new.db
    etcdctl get key
}
# Sends the JSON $2 to the path $1 of the gateway, with the token $3. etcdctl would renew an old token.
post() {
    {
        printf 'POST /v3/%s HTTP/1.0\r\n%sContent-Length: %s\r\n\r\n%s' "$1" "${3:+Authorization: $3$'\r\n'}" ${#2} "$2" >&0
        cat
    } <> /dev/tcp/127.0.0.1/2379
}
auth-revision-old() {
    local token
    echo secret > jwt.key
    serve --auth-token jwt,priv-key=jwt.key,sign-method=HS256
    quietly etcdctl user add root:secret
    quietly etcdctl auth enable
    token=$(post auth/authenticate '{"name":"root","password":"secret"}' | grep -o '"token":"[^"]*' | cut -d'"' -f4)
    quietly etcdctl --user root:secret role add other
    post kv/put '{"key":"a2V5"}' "$token"
    logged 'header is old'
}
revision-ahead() { restored; serve; etcdctl get key --rev 100000; }
revision-compacted() { quietly restore good.db --bump-revision 1000 --mark-compacted; serve; etcdctl get key --rev 2; }
slow() { serve --warning-apply-duration 1ns; quietly etcdctl put key value; logged 'too long'; }
no-answer() { etcdctl snapshot save new.db --command-timeout 100ms; serve; }
