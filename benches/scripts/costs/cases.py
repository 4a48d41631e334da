"""Lists what is measured on each store."""

from costs.case import Case
from costs.companions import (
    ENDPOINTS,
    KUBERNETES,
    SERVE_ADDRESS,
    empty_etcd,
    etcd_log,
    few_backups,
    list_with_etcdctl,
    list_with_kubectl,
    many_backups,
    restored_etcd,
    stopped_member,
    wait_for_base,
)

# These take no file as their input. `bench` measures itself.
WITHOUT_INPUT = ["bench", "completion", "demo", "help", "man", "node", "version"]
# These are other names of `save`, `status` and `restore`.
ALIASES = ["snapshot"]

REVISION = r"\b{revision}\b"
KEYS = r"\b{keys}\b"
ROW_FOR_EACH_BACKUP = r"(.*etcd-snapshot-.*\n){{{backups}}}"
DECRYPT = "--encryption-config encryption.json"
POD_YAML = "kube get plain.db pods -A -o yaml"

HISTORY = [
    Case("status plain.db", REVISION),
    Case("status compressed.db.zst", REVISION),
    Case("info plain.db", KEYS),
    Case("check plain.db", "OK"),
    Case("hashkv plain.db", REVISION),
    Case("top plain.db", REVISION),
    Case("keys plain.db"),
    Case("get plain.db /registry/pods/ns-000/object-0000000", "object-0000000"),
    Case(
        "get compressed.db.zst /registry/pods/ns-000/object-0000000", "object-0000000"
    ),
    Case("get plain.db /registry/pods/ --prefix -w json"),
    Case("history plain.db /registry/pods/ --prefix"),
    Case("log plain.db"),
    Case("diff plain.db compressed.db.zst", "{keys} equal"),
    Case("carve plain.db"),
    Case("buckets plain.db", "members_removed"),
    Case("pages plain.db"),
    Case("page plain.db 0", "meta"),
    Case("members plain.db", "default"),
    Case("alarms plain.db -w json", "alarms"),
    Case("auth plain.db", "auth disabled"),
    Case("doctor plain.db", REVISION),
    Case("save plain.db out/saved.db"),
    Case("convert plain.db out/converted.db.zst"),
    Case("convert compressed.db.zst out/converted.db"),
    Case("compact plain.db out/compacted.db"),
    Case("restore plain.db --data-dir out/data", "RESTORED: {keys} keys"),
    Case("restore compressed.db.zst --data-dir out/data", "RESTORED: {keys} keys"),
    Case("report plain.db -o out/report.html", "report.html", has_wall_limit=True),
    Case("salvage plain.db --output out/salvaged.db", has_wall_limit=True),
    Case("redact plain.db out/redacted.db", has_wall_limit=True),
    Case("Kv open plain.db", "^[1-9]"),
    Case("Kv get plain.db"),
    Case("Kv prefix plain.db"),
    Case("Kv pages plain.db"),
    Case("Kv open compressed.db.zst", "^[1-9]"),
    Case("Kv get compressed.db.zst"),
    Case("Kv pages compressed.db.zst"),
]

MEMBER = [
    Case("info data", REVISION),
    Case("leases data", "attached keys"),
    Case("export-v2 data", REVISION),
    Case("wal data"),
    Case("log data --past"),
    Case("what-happened data", "in the namespace shop were created"),
    Case("history data /registry/pods/shop/web-7 --past", "/0 .* put version"),
    Case("find data probe --past -l"),
    Case("doctor data", REVISION),
    Case("doctor data compressed.db.zst", REVISION),
    Case("save data out/saved.db"),
    Case("restore data --data-dir out/data", "RESTORED: {keys} keys"),
    Case("recover data compressed.db.zst --output out/recovered.db"),
    Case("salvage data --output out/salvaged.db"),
    Case("repair-membership data out/data", "already matches"),
    Case("defrag --data-dir scratch/data", "defragmented", setup=stopped_member),
    Case("report data -o out/report.html", "report.html"),
    Case("kube history data pod/web-7 -n shop --past", "probe"),
    Case("kube audit data"),
    Case("kube deleted data events"),
    Case("kube top data", REVISION),
]

PODS = [
    Case("kube get plain.db pods -A"),
    Case(POD_YAML),
    Case("kube get plain.db pods -A -o json"),
    *(
        Case(
            f"kube get plain.db pods -A {flags}",
            most_cpu=(1.5, POD_YAML),
            most_megabytes=300,
        )
        for flags in [
            "-o jsonpath={.items[*].metadata.name}",
            "--sort-by .metadata.creationTimestamp",
        ]
    ),
    Case("find plain.db app0"),
    Case("find scratch/backups app0 -l", setup=few_backups),
    Case(
        "history scratch/backups /registry/namespaces/n000",
        "etcd-snapshot",
        setup=few_backups,
    ),
    Case("verify scratch/backups", "5 backups are intact", setup=few_backups),
    Case("recover scratch/backups --output out/recovered.db", setup=few_backups),
    Case("list scratch/backups", ROW_FOR_EACH_BACKUP, setup=many_backups),
    Case(
        "prune scratch/backups --keep-last 3 --dry-run",
        ROW_FOR_EACH_BACKUP,
        setup=many_backups,
    ),
    Case("explain scratch/etcd.log", "crc mismatch", setup=etcd_log),
    Case(
        f"put-back plain.db --prefix /registry/pods/ {ENDPOINTS} --bypass-api-server --dry-run",
        setup=empty_etcd,
    ),
    Case(
        f"archive scratch/data out/archive {ENDPOINTS}",
        "stored a base snapshot",
        setup=restored_etcd,
        client=wait_for_base,
    ),
    Case(f"serve plain.db --listen {SERVE_ADDRESS}", client=list_with_etcdctl),
    Case(
        f"kube up plain.db --scratch --apiserver {KUBERNETES}/kube-apiserver {DECRYPT}",
        client=list_with_kubectl,
    ),
]

CRDS = [
    Case(f"kube {words}", shows, most_cpu=(3, "verify plain.db"))
    for words, shows in [
        ("get plain.db pods -A", "shop-app0"),
        ("history plain.db pods -n shop", "shop-app0"),
        ("deleted plain.db pods", "no deleted objects"),
        (f"check plain.db -n shop {DECRYPT}", " 0 broken"),
        ("who-can plain.db get pods -n shop", "system:masters"),
        ("can-i plain.db system:kube-scheduler get pods -n shop", "yes"),
    ]
] + [
    Case("kube get plain.db crds"),
    Case(f"kube check plain.db {DECRYPT}", " 0 broken"),
]

CLUSTER = [
    Case("kube get plain.db all -A"),
    Case("kube top plain.db", REVISION),
    Case(f"kube export plain.db out/objects {DECRYPT}"),
    Case(f"kube check plain.db {DECRYPT}", " 0 broken"),
    Case(f"kube history plain.db -A {DECRYPT}"),
    Case(f"kube audit plain.db {DECRYPT}"),
    Case(f"kube certs plain.db {DECRYPT}", "signed by"),
    Case("kube encryption plain.db", "aescbc"),
    Case("kube who-can plain.db get secrets -A", "system:masters"),
    Case("kube deleted plain.db"),
    Case("kube deleted compressed.db.zst"),
    Case("kube diff plain.db --from 25", exit_code=1),
    Case("kube diff compressed.db.zst --from 25", exit_code=1),
    Case("kube get compressed.db.zst pods -A"),
    Case("find plain.db app0 -l"),
    Case("report plain.db -o out/report.html", "report.html"),
]

CHURN = [
    Case("kube deleted plain.db -n shop"),
    Case("kube deleted plain.db -n db", "no deleted objects", exit_code=1),
    Case("kube deleted data -n shop"),
    Case("kube history plain.db configmaps -n shop"),
    Case(f"kube audit plain.db {DECRYPT}"),
    Case("kube top plain.db", REVISION),
    Case("history plain.db /registry/configmaps/shop/shop-app0-tmp"),
    Case("log plain.db"),
    Case("diff plain.db --from 2", "configmaps", exit_code=1),
    Case("report plain.db -o out/report.html", "report.html"),
]

CASES = {
    "history": HISTORY,
    "member": MEMBER,
    "pods": PODS,
    "crds": CRDS,
    "cluster": CLUSTER,
    "churn": CHURN,
}
