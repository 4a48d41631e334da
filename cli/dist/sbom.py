"""Lists what a release binary is made of: sbom.py TARGET FEATURES PROGRAM.

Writes PROGRAM.cdx.json (CycloneDX 1.6) and PROGRAM.licenses.txt. Neither contains a time or a path of this machine, so
both are reproducible. `cargo tree` names the crates, because `cargo metadata` includes those of tests and unused features.
"""

import hashlib
import json
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def url(name, version, **_):
    return f"pkg:cargo/{name}@{version.replace('+', '%2B')}"


def dependencies(target, features):
    """Maps the package URL of each linked crate to those of its dependencies. The program comes first."""
    tree = output("cargo", "tree", "--locked", "-p", "etcdsnap", "--target", target, "--features", features,
                  "--edges", "normal,no-proc-macro", "--prefix", "depth")
    graph, path = {}, []
    for depth, name, version in re.findall(r"^(\d+)(\S+) v(\S+)", tree, re.MULTILINE):
        path[int(depth):] = [url(name, version)]
        graph.setdefault(path[-1], set())
        if len(path) > 1:
            graph[path[-2]].add(path[-1])
    return graph


def component(kind, name, version, license, purl, sha256=None):
    described = {"type": kind, "bom-ref": purl, "name": name, "version": version, "purl": purl,
                 "licenses": [{"expression": re.sub(" ?/ ?", " OR ", license)}],
                 "hashes": sha256 and [{"alg": "SHA-256", "content": sha256}]}
    return {field: value for field, value in described.items() if value}


def licenses(packages):
    """Returns each license text once, with the crates that contain it."""
    users = {}
    for package in packages:
        files = sorted(Path(package["manifest_path"]).parent.rglob("*"))
        texts = [file.read_text(errors="replace") for file in files
                 if file.is_file() and re.match("LICEN[CS]E|COPYING|COPYRIGHT|NOTICE", file.name.upper())]
        for text in texts or [f"License: {package['license']}"]:
            users.setdefault(text.strip(), []).append(f"{package['name']} {package['version']}")
    return "".join(f"\n==== {', '.join(names)}\n\n{text}\n" for text, names in users.items())


def main(target, features, program):
    graph = dependencies(target, features)
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version", "1", "--all-features"))
    packages = {url(**package): package for package in metadata["packages"]}
    sums = {url(**package): package.get("checksum") for package in tomllib.loads(Path("Cargo.lock").read_text())["package"]}
    root, *crates = graph
    sums[root] = hashlib.sha256(Path(program).read_bytes()).hexdigest()

    def crate(kind, purl):
        return component(kind, *(packages[purl][field] for field in ("name", "version", "license")), purl, sums[purl])

    # Rust links its own copy of musl, and does not tell its version.
    rust = output("rustc", "--version").split()[1]
    runtime = [component("library", "rust-std", rust, "MIT OR Apache-2.0", f"pkg:generic/rust-std@{rust}"),
               component("library", "musl", None, "MIT", "pkg:generic/musl")]
    graph[root].update(one["purl"] for one in runtime)
    facts = {"commit": os.environ["ETCDSNAP_COMMIT"], "target": target, "features": features}
    sbom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": crate("application", root),
                     "properties": [{"name": f"etcdsnap:{name}", "value": value} for name, value in facts.items()]},
        "components": [crate("library", purl) for purl in sorted(crates)] + runtime,
        "dependencies": [{"ref": purl, "dependsOn": sorted(graph[purl])} for purl in sorted(graph)],
    }
    Path(f"{program}.cdx.json").write_text(json.dumps(sbom, indent=1) + "\n")
    notices = licenses(packages[purl] for purl in sorted(crates) if packages[purl]["source"])
    musl = Path("/usr/share/doc/musl/copyright").read_text()
    Path(f"{program}.licenses.txt").write_text(f"==== etcdsnap, rust-std\n\n{Path('LICENSE').read_text()}{notices}\n==== musl\n\n{musl}")


if __name__ == "__main__":
    main(*sys.argv[1:])
