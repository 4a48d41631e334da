"""Checks that today's crates offer every public item of a release, with its signature.

    api_signatures.py RELEASE TODAY [CONFLICTS]

RELEASE and TODAY are directories with rustdoc's JSON and `cargo-metadata.txt`. CONFLICTS
lists the facts that need not hold. `.ci/api` provides all three.

Each side becomes a set of facts, such as "`mvcc::View::get` is `fn(&View, &[u8])`". A type
of the release is spelled as whatever its public path leads to today, so a type may move
or get a new name if a re-export or an alias stays behind. Names of parameters do not count.
"""

import json
import sys
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

Json = Any
# What the generic parameters in scope, and `Self`, are spelled as.
Scope = dict[str, str]
Facts = Iterator[tuple[str, str]]

FORMAT_VERSION = 57
TYPES = ("struct", "enum", "union", "trait", "type_alias")
# No program on stable Rust can name these.
UNSTABLE_TRAITS = ("Freeze", "UnsafeUnpin", "StructuralPartialEq", "TrivialClone")


@dataclass(frozen=True)
class Item:
    """An entry in the index of a crate."""

    crate: str
    id: int
    crate_json: Json = field(compare=False, repr=False)

    @property
    def json(self) -> Json:
        return self.crate_json["index"][str(self.id)]

    @property
    def name(self) -> str:
        return str(self.json["name"])

    @property
    def kind(self) -> str:
        return str(next(iter(self.json["inner"])))

    @property
    def inner(self) -> Json:
        return self.json["inner"][self.kind]

    @property
    def exhaustive(self) -> bool:
        return "non_exhaustive" not in self.json["attrs"]

    def others(self, ids: list[int | None]) -> list["Item"]:
        """The public items among `ids`, which belong to the same crate."""
        index = self.crate_json["index"]
        known = (id for id in ids if id is not None and str(id) in index)
        return [Item(self.crate, id, self.crate_json) for id in known]


def tagged(value: Json) -> tuple[str, Json]:
    """The variant and the payload of one of rustdoc's enums."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(words: list[str]) -> str:
    return f"<{', '.join(words)}>" if words else ""


def numbered(generics: Json, prefix: str) -> Scope:
    """Names parameters by position. Lifetimes count apart, and `impl Trait` not at all."""
    names = [p["name"] for p in generics["params"] if not p["name"].startswith("impl ")]
    lifetimes = [name for name in names if name.startswith("'")]
    rest = [name for name in names if name not in lifetimes]
    scope = {name: f"'{prefix.lower()}{at}" for at, name in enumerate(lifetimes)}
    return scope | {name: f"{prefix}{at}" for at, name in enumerate(rest)}


class Api:
    """The library crates of one commit. That of a release spells its types as `today` does."""

    def __init__(self, directory: Path, today: "Api | None" = None) -> None:
        self.today = today
        self.metadata = json.loads((directory / "cargo-metadata.txt").read_bytes())
        self.defined: dict[str, Item] = {}
        # By path and by whether it is in the namespace of types.
        self.public: dict[tuple[str, bool], Item] = {}
        roots = []
        for file in sorted(directory.glob("*.json")):
            crate = json.loads(file.read_bytes())
            if crate["format_version"] != FORMAT_VERSION:
                sys.exit(
                    f"{file} has format {crate['format_version']}, not {FORMAT_VERSION}: "
                    f"adapt {__file__} and the version of cargo-semver-checks in .ci/api"
                )
            roots.append(Item(file.stem, crate["root"], crate))
            for item in roots[-1].others([int(id) for id in crate["paths"]]):
                if item.kind in TYPES:
                    self.defined["::".join(crate["paths"][str(item.id)]["path"])] = item
        self.walk(roots)
        self.path_of: dict[Item, str] = {}
        for (path, _), item in self.public.items():
            self.path_of.setdefault(item, path)
        self.mentioned: list[Item] = []

    def walk(self, roots: list[Item]) -> None:
        """Finds all public paths, the shortest first."""
        queue = deque((root.name, [root]) for root in roots)
        while queue:
            prefix, modules = queue.popleft()
            for name, item in self.children(modules[-1], set()):
                key = (f"{prefix}::{name}", item.kind in (*TYPES, "module"))
                if self.public.setdefault(key, item) != item:
                    continue
                if item.kind == "module" and item not in modules:
                    queue.append((key[0], [*modules, item]))

    def children(self, parent: Item, seen: set[Item]) -> Iterator[tuple[str, Item]]:
        """The names in a module. Those from globs come last, since others shadow them."""
        globs = []
        ids = parent.inner["variants" if parent.kind == "enum" else "items"]
        for item in parent.others(ids):
            if item.kind != "use":
                if item.kind != "impl":
                    yield item.name, item
            elif item.inner["is_glob"]:
                globs += item.others([item.inner["id"]])
            else:
                target = self.find(item, item.inner["id"])
                yield item.inner["name"], target if isinstance(target, Item) else item
        for glob in globs:
            if glob not in seen:
                yield from self.children(glob, seen | {glob})

    def find(self, at: Item, id: int) -> Item | str:
        """What `id` means in the crate of `at`: one of our items, or a foreign path."""
        for item in at.others([id]):
            if item.json["crate_id"] == 0:
                return item
        path = "::".join(at.crate_json["paths"].get(str(id), {"path": ["?"]})["path"])
        return self.defined.get(path, path)

    def successor(self, old: Item, release: "Api") -> Item | None:
        """Today's item for a type of a release. One without a public path goes by its name."""
        if old in release.path_of:
            return self.public.get((release.path_of[old], True))
        place = "::".join(old.crate_json["paths"][str(old.id)]["path"])
        if place in self.defined:
            return self.defined[place]
        # Its module may have moved into a folder.
        tail = place.removeprefix(old.crate)
        moved = [item for path, item in self.defined.items() if path.endswith(tail)]
        if len(moved) == 1:
            return moved[0]
        namesakes = [item for item in self.defined.values() if item.name == old.name]
        return namesakes[0] if len(namesakes) == 1 else None

    def label(self, item: Item) -> str:
        if item in self.path_of:
            return self.path_of[item]
        return "::".join(item.crate_json["paths"][str(item.id)]["path"])

    # Spelling of types.

    def named(self, item: Item, args: list[str]) -> str:
        """Spells one of our types, with aliases expanded and default arguments filled in."""
        if self.today and item.kind != "type_alias":
            if item not in self.path_of and item not in self.mentioned:
                self.mentioned.append(item)
            if successor := self.today.successor(item, self):
                return self.today.named(successor, args)
        lifetimes = deque(arg for arg in args if arg.startswith("'"))
        rest = deque(arg for arg in args if not arg.startswith("'"))
        scope: Scope = {}
        for param in item.inner["generics"]["params"]:
            kind, about = tagged(param["kind"])
            if kind == "lifetime":
                scope[param["name"]] = lifetimes.popleft() if lifetimes else "'_"
            elif rest:
                scope[param["name"]] = rest.popleft()
            elif kind == "type" and about["default"]:
                scope[param["name"]] = self.type(item, about["default"], scope)
            else:
                scope[param["name"]] = about["default"] or "?"
        if item.kind == "type_alias":
            return self.type(item, item.inner["type"], scope)
        return self.label(item) + angled([*scope.values(), *lifetimes, *rest])

    def path(self, at: Item, path: Json, scope: Scope) -> str:
        target = self.find(at, path["id"])
        kind, given = tagged(path["args"] or "none")
        if kind == "parenthesized":
            inputs = ", ".join(self.type(at, t, scope) for t in given["inputs"])
            return f"{target}({inputs}){self.output(at, given['output'], scope)}"
        given = given or {"args": [], "constraints": []}
        args = [self.argument(at, arg, scope) for arg in given["args"]]
        bindings = []
        for constraint in given["constraints"]:
            kind, binding = tagged(constraint["binding"])
            if kind == "equality":
                bindings.append(
                    f"{constraint['name']} = {self.argument(at, binding, scope)}"
                )
            else:
                bindings.append(
                    f"{constraint['name']}: {self.bounds(at, binding, scope)}"
                )
        if isinstance(target, Item):
            return self.named(target, args) + angled(sorted(bindings))
        if target == "std::io::error::Result":
            target, args = "core::result::Result", [*args, "std::io::error::Error"]
        return target + angled([arg for arg in args if arg != "'_"] + sorted(bindings))

    def argument(self, at: Item, argument: Json, scope: Scope) -> str:
        kind, value = tagged(argument)
        if kind == "type":
            return self.type(at, value, scope)
        word = value["expr"] if kind in ("const", "constant") else value or "_"
        return scope.get(word, word)

    def type(self, at: Item, type: Json, scope: Scope) -> str:
        kind, it = tagged(type)
        match kind:
            case "resolved_path":
                return self.path(at, it, scope)
            case "generic" | "primitive":
                return scope.get(it, str(it))
            case "tuple":
                return f"({', '.join(self.type(at, t, scope) for t in it)})"
            case "slice":
                return f"[{self.type(at, it, scope)}]"
            case "array":
                return f"[{self.type(at, it['type'], scope)}; {scope.get(it['len'], it['len'])}]"
            case "borrowed_ref" | "raw_pointer":
                lifetime = scope.get(it.get("lifetime"), it.get("lifetime") or "'_")
                words = [lifetime] * (lifetime != "'_") + ["mut"] * it["is_mutable"]
                sign = "&" if kind == "borrowed_ref" else "*"
                return sign + " ".join([*words, self.type(at, it["type"], scope)])
            case "impl_trait":
                return f"impl {self.bounds(at, it, scope)}"
            case "dyn_trait":
                words = sorted(self.path(at, t["trait"], scope) for t in it["traits"])
                words += (
                    [scope.get(it["lifetime"], it["lifetime"])]
                    if it["lifetime"]
                    else []
                )
                return f"dyn {' + '.join(words)}"
            case "function_pointer":
                return self.call(at, it, scope)
            case "qualified_path":
                return f"<{self.type(at, it['self_type'], scope)}>::{it['name']}"
        sys.exit(
            f"{at.name} has a type of the unknown kind {kind}: teach it to {__file__}"
        )

    def bounds(self, at: Item, bounds: Json, scope: Scope) -> str:
        words = []
        for kind, it in map(tagged, bounds):
            if kind == "trait_bound":
                words.append(
                    "?" * (it["modifier"] == "maybe")
                    + self.path(at, it["trait"], scope)
                )
            elif kind == "outlives":
                words.append(scope.get(it, it))
            else:
                names = (str(name) for _, name in map(tagged, it))
                words.append(f"use{angled([scope.get(name, name) for name in names])}")
        return " + ".join(sorted(words))

    def where(self, at: Item, generics: Json, scope: Scope) -> str:
        """All bounds as one clause, whether they stand at the parameter or after `where`."""
        clauses = set()
        for param in generics["params"]:
            kind, it = tagged(param["kind"])
            name = scope.get(param["name"])
            if kind == "lifetime":
                clauses |= {
                    f"{name}: {scope.get(other, other)}" for other in it["outlives"]
                }
            elif kind == "const":
                clauses.add(f"const {name}: {self.type(at, it['type'], scope)}")
            elif not it["is_synthetic"]:
                clauses |= {
                    f"{name}: {self.bounds(at, [b], scope)}" for b in it["bounds"]
                }
        for kind, it in map(tagged, generics["where_predicates"]):
            if kind == "lifetime_predicate":
                name = scope.get(it["lifetime"])
                clauses |= {
                    f"{name}: {scope.get(other, other)}" for other in it["outlives"]
                }
            else:
                name = self.type(at, it["type"], scope)
                clauses |= {
                    f"{name}: {self.bounds(at, [b], scope)}" for b in it["bounds"]
                }
        return f" where {', '.join(sorted(clauses))}" if clauses else ""

    def output(self, at: Item, type: Json, scope: Scope) -> str:
        spelled = self.type(at, type, scope) if type else "()"
        return "" if spelled == "()" else f" -> {spelled}"

    def call(self, at: Item, function: Json, scope: Scope, params: str = "") -> str:
        inputs = function["sig"]["inputs"]
        words = (
            "self: " * (name == "self") + self.type(at, t, scope) for name, t in inputs
        )
        marks = "".join(
            f"{m} " for m in ("async", "unsafe") if function["header"][f"is_{m}"]
        )
        output = self.output(at, function["sig"]["output"], scope)
        return f"{marks}fn{params}({', '.join(words)}){output}"

    # Facts.

    def value(self, key: str, item: Item, scope: Scope, within: str = "") -> Facts:
        """The facts of anything but a type. `within` tells which impl has the item."""
        it = item.inner
        if item.kind == "function":
            own = numbered(it["generics"], "F")
            scope = scope | own
            params = angled([name for name in own.values() if not name.startswith("'")])
            where = self.where(item, it["generics"], scope)
            yield key, self.call(item, it, scope, params) + where + within
            if it["header"]["is_const"]:
                yield f"{key} (const)", "callable in constants"
        elif item.kind in ("constant", "assoc_const", "static"):
            kind = item.kind.removeprefix("assoc_").removesuffix("ant")
            yield key, f"{kind} {self.type(item, it['type'], scope)}{within}"
        elif item.kind == "assoc_type":
            given = self.type(item, it["type"], scope) if it["type"] else ""
            yield key, f"type {given}{self.bounds(item, it['bounds'], scope)}"
        elif item.kind == "use":
            yield key, f"use {self.find(item, it['id'])}"
        else:
            yield key, item.kind

    def fields(self, key: str, item: Item, scope: Scope) -> Facts:
        """The fields of a struct or a variant, and whether an expression can build it."""
        shape, it = tagged(item.inner["kind"])
        ids = it["fields"] if isinstance(it, dict) else it or []
        fields = item.others(ids)
        for one in fields:
            yield f"{key}.{one.name}", self.type(one, one.inner, scope)
        private = (
            it["has_stripped_fields"]
            if isinstance(it, dict)
            else len(fields) < len(ids)
        )
        if item.exhaustive and not private:
            names = ", ".join(sorted(one.name for one in fields))
            form = (
                "{%s}"
                if isinstance(it, dict)
                else "(%s)"
                if shape == "tuple"
                else "unit%s"
            )
            yield f"{key} (literal)", form % names

    def implementation(self, key: str, impl: Item, owner: Item, whole: str) -> Facts:
        it = impl.inner
        scope = numbered(it["generics"], "I")
        kind, target = tagged(it["for"])
        own = kind == "resolved_path" and self.find(impl, target["id"]) == owner
        if own and target["args"]:
            # `impl<'a> T<'a>` and `impl T<'_>` are the same: both get the names of the type.
            names = numbered(owner.inner["generics"], "T").values()
            args = []
            for name, arg in zip(
                names, target["args"]["angle_bracketed"]["args"], strict=False
            ):
                word = arg.get("lifetime") or arg.get("type", {}).get("generic")
                if word in scope:
                    scope[word] = name
                args.append({"lifetime": name} if word == "'_" else arg)
            target = target | {
                "args": {"angle_bracketed": {"args": args, "constraints": []}}
            }
        scope["Self"] = self.type(impl, {kind: target}, scope)
        within = "" if scope["Self"] == whole else f" for {scope['Self']}"
        where = self.where(impl, it["generics"], scope)
        if not it["trait"]:
            for member in impl.others(it["items"]):
                yield from self.value(
                    f"{key}::{member.name}", member, scope, within + where
                )
            return
        trait = self.path(impl, it["trait"], scope)
        if it["is_negative"] or trait.endswith(UNSTABLE_TRAITS):
            return
        key = f"{key} (impl {trait}{within})"
        yield key, "implemented" + where
        for member in impl.others(it["items"]):
            if member.kind == "assoc_type":
                yield from self.value(f"{key}::{member.name}", member, scope)

    def members(self, key: str, item: Item) -> Facts:
        """The facts of what a type or a trait contains. An alias has those of its target."""
        while item.kind == "type_alias":
            kind, path = tagged(item.inner["type"])
            target = self.find(item, path["id"]) if kind == "resolved_path" else None
            if not isinstance(target, Item):
                return
            item = target
        it = item.inner
        scope = numbered(it["generics"], "T")
        whole = self.named(item, list(scope.values()))
        yield f"{key} (kind)", item.kind + self.where(item, it["generics"], scope)
        if item.kind == "trait":
            members = item.others(it["items"])
            for member in members:
                yield from self.value(f"{key}::{member.name}", member, scope)
            provided = {
                "function": "has_body",
                "assoc_const": "value",
                "assoc_type": "type",
            }
            required = sorted(m.name for m in members if not m.inner[provided[m.kind]])
            yield (
                f"{key} (required)",
                ", ".join([self.bounds(item, it["bounds"], scope), *required]),
            )
            if it["is_dyn_compatible"]:
                yield f"{key} (dyn)", "usable as an object"
        scope["Self"] = whole
        if item.kind == "struct":
            yield from self.fields(key, item, scope)
        if item.kind == "enum":
            variants = item.others(it["variants"])
            for variant in variants:
                yield f"{key}::{variant.name}", "variant"
                yield from self.fields(f"{key}::{variant.name}", variant, scope)
            if item.exhaustive:
                yield (
                    f"{key} (match)",
                    ", ".join(sorted(variant.name for variant in variants)),
                )
        for impl in item.others(
            it["implementations" if item.kind == "trait" else "impls"]
        ):
            if not impl.inner["blanket_impl"]:
                yield from self.implementation(key, impl, item, whole)

    def features(self) -> Facts:
        for package in self.metadata["packages"]:
            features = package["features"]
            for name in features:
                key = f"{package['name']} (feature {name})"
                yield key, "offered"
                implied = [name]
                for feature in implied:
                    implied += [
                        f
                        for f in features[feature]
                        if f in features and f not in implied
                    ]
                yield from ((f"{key} enables {other}", "yes") for other in implied[1:])


def differences(release: Api, today: Api) -> Iterator[tuple[str, str, str]]:
    """The key, the released and today's value of each fact that no longer holds."""

    def compare(old: Facts, new: Facts) -> Iterator[tuple[str, str, str]]:
        now: dict[str, list[str]] = {}
        for key, value in new:
            now.setdefault(key, []).append(value)
        gone: list[str] = []
        for key, value in old:
            if value in now.get(key, []) or key.startswith(tuple(gone)):
                continue
            yield key, value, " or ".join(now.get(key, ["missing"]))
            if key not in now:
                gone += [f"{key}.", f"{key} ", f"{key}::"]

    yield from compare(release.features(), today.features())
    for (path, is_type), old in release.public.items():
        new = today.public.get((path, is_type))
        if not new:
            yield path, old.kind, "missing"
        elif old.kind in TYPES and new.kind in TYPES:
            args = list(numbered(old.inner["generics"], "T").values())
            was, now = release.named(old, args), today.named(new, args)
            if was != now or "?" in now or now.count("'_") > was.count("'_"):
                yield path, was, now
            elif old.kind != "type_alias" and release.path_of[old] == path:
                yield from compare(release.members(path, old), today.members(path, new))
        else:
            yield from compare(release.value(path, old, {}), today.value(path, new, {}))
    # A program cannot name these types, but it can use what a function returns.
    for old in release.mentioned:
        if new := today.successor(old, release):
            path = release.label(old)
            yield from compare(release.members(path, old), today.members(path, new))


def main(release_dir: str, today_dir: str, conflicts_file: str | None = None) -> int:
    today = Api(Path(today_dir))
    release = Api(Path(release_dir), today)
    lines = Path(conflicts_file).read_text().splitlines() if conflicts_file else []
    conflicts = {line for line in lines if line and not line.startswith("#")}
    found = {
        key.replace("etcdsnap_engine::", ""): f"  released: {was}\n  today:    {now}"
        for key, was, now in differences(release, today)
    }
    broken = sorted(found.keys() - conflicts)
    for key in broken:
        print(key, found[key].replace("etcdsnap_engine::", ""), sep="\n")
    stale = sorted(conflicts - found.keys())
    for key in stale:
        print(f"{key}\n  is no conflict: remove it from {conflicts_file}")
    print(
        f"{len(release.public)} public paths: {len(broken)} breaking changes, "
        f"{len(conflicts)} recorded conflicts"
    )
    return 1 if broken or stale else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
