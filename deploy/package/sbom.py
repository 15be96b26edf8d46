"""Writes the CycloneDX SBOM and the third-party notices of `twinfeed` and `wsctl`.

The crates come from Cargo. It does not know the C libraries inside them, so C_LIBRARIES lists those.
"""

import argparse
import hashlib
import json
import os
import re
import subprocess
import sys
import time
import uuid
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

CHECKOUT = Path(__file__).resolve().parents[2]
PROGRAMS = {"twinfeed": "twinfeed-node", "wsctl": "twinfeed-ctl"}
NOTICE_FILE = re.compile(r"licen[cs]e|copying|copyright|notice", re.IGNORECASE)

Json = dict[str, Any]


@dataclass(frozen=True)
class CLibrary:
    """A library that `crate` links. Paths are relative to the crate with its sources: `sources`, or else `crate`."""

    name: str
    crate: str
    licence: str
    # The vendor and product under which vulnerability databases list it.
    cpe: str | None
    # The groups of `version` in the file `header` are the parts of the version.
    header: str
    version: str
    notices: str | None
    sources: str | None = None
    # The start of its name as a shared library, for libraries that a build may take from the system.
    shared: str | None = None


def defines(*names: str) -> str:
    return ".*?".join(rf"#define {name}\s+(\d+)" for name in names)


C_LIBRARIES = [
    CLibrary("librdkafka", "rdkafka-sys", "BSD-2-Clause", None, "Cargo.toml", r'version = "[\d.]+\+([\d.]+)"', "librdkafka/LICENSES.txt"),
    CLibrary("lz4", "rdkafka-sys", "BSD-2-Clause", "lz4_project:lz4", "librdkafka/src/lz4.h",
             defines("LZ4_VERSION_MAJOR", "LZ4_VERSION_MINOR", "LZ4_VERSION_RELEASE"), "librdkafka/LICENSE.lz4"),
    CLibrary("cjson", "rdkafka-sys", "MIT", "davegamble:cjson", "librdkafka/src/cJSON.h",
             defines("CJSON_VERSION_MAJOR", "CJSON_VERSION_MINOR", "CJSON_VERSION_PATCH"), "librdkafka/LICENSE.cjson"),
    CLibrary("openssl", "openssl-sys", "Apache-2.0", "openssl:openssl", "Cargo.toml", r'version = "[\d.]+\+([\d.]+)"',
             "openssl/LICENSE.txt", sources="openssl-src", shared="libcrypto.so"),
    CLibrary("curl", "curl-sys", "curl", "haxx:libcurl", "Cargo.toml", r'\+curl-([\d.]+)"', "curl/COPYING", shared="libcurl"),
    CLibrary("zlib", "libz-sys", "Zlib", "zlib:zlib", "src/zlib/zlib.h", r'#define ZLIB_VERSION "([\d.]+)"', "src/zlib/LICENSE",
             shared="libz.so"),
    CLibrary("zstd", "zstd-sys", "BSD-3-Clause OR GPL-2.0-only", "facebook:zstandard", "Cargo.toml", r'\+zstd\.([\d.]+)"', "zstd/LICENSE",
             shared="libzstd.so"),
    CLibrary("sqlite", "libsqlite3-sys", "blessing", "sqlite:sqlite", "sqlite3/sqlite3.h", r'#define SQLITE_VERSION\s+"([\d.]+)"', None,
             shared="libsqlite3.so"),
    CLibrary("aws-lc", "aws-lc-sys", "ISC AND Apache-2.0 AND MIT AND BSD-3-Clause", None, "aws-lc/include/openssl/base.h",
             r'#define AWSLC_VERSION_NUMBER_STRING "([\d.]+)"', "aws-lc/LICENSE"),
    CLibrary("mimalloc", "libmimalloc-sys", "MIT", None, "mimalloc/include/mimalloc.h",
             r"#define MI_MALLOC_VERSION (\d)(\d\d)(\d\d)\b", "mimalloc/LICENSE"),
]  # fmt: skip

# Crates that are named like bindings or declare `links`, but contain no C library.
WITHOUT_C = {"linux-raw-sys", "aws-lc-rs"}


def output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=CHECKOUT, check=True, stdout=subprocess.PIPE, text=True).stdout


def reference(crate: Json) -> str:
    return f"pkg:cargo/{crate['name']}@{quote(crate['version'])}"


def linked_crates(crates: list[Json]) -> dict[str, set[str]]:
    """Returns the dependencies of each linked crate. `cargo metadata` would add those that only tests enable."""
    known = {(crate["name"], "v" + crate["version"]): reference(crate) for crate in crates}
    packages = [f"--package={package}" for package in PROGRAMS.values()]
    graph: dict[str, set[str]] = {}
    path: list[str] = []
    for line in output("cargo", "tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=depth", *packages).splitlines():
        if found := re.match(r"(\d+)(\S+) (\S+)", line):
            path[int(found[1]) :] = [known[found[2], found[3]]]
            graph.setdefault(path[-1], set())
            if len(path) > 1:
                graph[path[-2]].add(path[-1])
    return graph


def crate_component(crate: Json, checksums: dict[str, str]) -> Json:
    purl = reference(crate)
    component = {"type": "library", "bom-ref": purl, "name": crate["name"], "version": crate["version"], "purl": purl}
    if crate["license"]:
        component["licenses"] = [{"expression": re.sub(r"\s*/\s*", " OR ", crate["license"])}]
    if purl in checksums:
        component["hashes"] = [{"alg": "SHA-256", "content": checksums[purl]}]
    return component


def library_component(library: CLibrary, sources: Path, program: bytes) -> Json:
    found = re.search(library.version, (sources / library.header).read_text(errors="replace"), re.DOTALL)
    if library.name == "openssl":
        # A development build links the system's OpenSSL instead of the crate's.
        found = re.search(r"OpenSSL (\d+\.\d+\.\d+) +\d+ \w{3} \d{4}", program.decode("latin-1"))
    if not found:
        sys.exit(f"sbom.py: cannot find the version of {library.name}; update C_LIBRARIES")
    version = re.sub(r"\b0(?=\d)", "", ".".join(found.groups()))
    purl = f"pkg:generic/{library.name}@{version}"
    component: Json = {"type": "library", "bom-ref": purl, "name": library.name, "version": version, "purl": purl}
    component["licenses"] = [{"expression": library.licence}]
    if library.cpe:
        component["cpe"] = f"cpe:2.3:a:{library.cpe}:{version}:*:*:*:*:*:*:*"
    return component


def notices_text(notices: list[tuple[Json, list[Path]]]) -> str:
    """Prints each distinct text once, after the components that it applies to."""
    users: dict[str, list[str]] = {}
    for component, files in notices:
        licence = component.get("licenses", [{"expression": "see the text"}])[0]["expression"]
        texts = [file.read_text(errors="replace").strip() for file in files] or ["The sources include no licence text."]
        for text in dict.fromkeys(texts):
            users.setdefault(text, []).append(f"{component['name']} {component['version']} ({licence})")
    rule = "=" * 79
    sections = ["\n".join([rule, *names, rule, "", text]) for text, names in users.items()]
    return "\n\n".join(["Twinfeed's programs contain this third-party software.", *sections]) + "\n"


def describe(binaries: Path, commit: str) -> tuple[Json, str]:
    host = output("rustc", "-vV").split("host: ")[1].split()[0]
    crates = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={host}"))["packages"]
    by_name = {crate["name"]: crate for crate in crates}
    locked = re.findall(r'name = "(.+)"\nversion = "(.+)"\nsource = .+\nchecksum = "(.+)"', (CHECKOUT / "Cargo.lock").read_text())
    checksums = {reference({"name": name, "version": version}): checksum for name, version, checksum in locked}
    graph = linked_crates(crates)
    components: list[Json] = []
    notices: list[tuple[Json, list[Path]]] = []

    explained = WITHOUT_C | {library.crate for library in C_LIBRARIES}
    for crate in (crate for crate in crates if reference(crate) in graph):
        if (crate["links"] or crate["name"].endswith("-sys")) and crate["name"] not in explained:
            sys.exit(f"sbom.py: {crate['name']} may contain a C library; add it to C_LIBRARIES or WITHOUT_C")
        components.append(crate_component(crate, checksums))
        if crate["source"]:
            files = sorted(Path(crate["manifest_path"]).parent.iterdir())
            notices.append((components[-1], [file for file in files if NOTICE_FILE.match(file.name) and file.is_file()]))

    node = (binaries / "twinfeed").read_bytes()
    shared = output("readelf", "--dynamic", binaries / "twinfeed")
    for library in C_LIBRARIES:
        if library.shared and f"[{library.shared}" in shared:
            continue
        sources = Path(by_name[library.sources or library.crate]["manifest_path"]).parent
        components.append(library_component(library, sources, node))
        notices.append((components[-1], [sources / library.notices] if library.notices else []))
        graph[reference(by_name[library.crate])].add(components[-1]["bom-ref"])
        graph[components[-1]["bom-ref"]] = set()

    version = by_name[PROGRAMS["twinfeed"]]["version"]
    for program, package in PROGRAMS.items():
        hashes = [{"alg": "SHA-256", "content": hashlib.sha256((binaries / program).read_bytes()).hexdigest()}]
        components.append({"type": "application", "bom-ref": program, "name": program, "version": version, "hashes": hashes})
        graph[program] = {reference(by_name[package])}
    graph["release"] = set(PROGRAMS)

    release = {"type": "application", "bom-ref": "release", "name": "twinfeed", "version": version}
    release["licenses"] = [{"expression": by_name[PROGRAMS["twinfeed"]]["license"]}]
    release["properties"] = [{"name": "twinfeed:commit", "value": commit}, {"name": "twinfeed:target", "value": host}]
    built = time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH", time.time())))
    content = {
        "metadata": {"timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", built), "component": release},
        "components": sorted(components, key=lambda component: component["bom-ref"]),
        "dependencies": [{"ref": name, "dependsOn": sorted(graph[name])} for name in sorted(graph)],
    }
    serial = uuid.uuid5(uuid.NAMESPACE_OID, json.dumps(content))
    return {"bomFormat": "CycloneDX", "specVersion": "1.5", "serialNumber": serial.urn, "version": 1, **content}, notices_text(notices)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binaries", type=Path, required=True, help="the directory with the two programs")
    parser.add_argument("--commit", required=True, help="the commit that they were built from")
    parser.add_argument("--sbom", type=Path, required=True, help="the SBOM to write")
    parser.add_argument("--notices", type=Path, required=True, help="the notices to write")
    arguments = parser.parse_args()
    sbom, notices = describe(arguments.binaries.resolve(), arguments.commit)
    arguments.sbom.write_text(json.dumps(sbom, indent=1) + "\n")
    arguments.notices.write_text(notices, encoding="utf-8")


if __name__ == "__main__":
    main()
