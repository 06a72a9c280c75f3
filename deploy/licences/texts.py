#!/usr/bin/env python3
"""Prints the licence texts of everything that is linked into some of our crates.

They are taken from the sources that Cargo.lock names, including the C and C++ libraries that crates bundle, and from
the Rust toolchain. It fails if it finds no text for a crate, or finds one of the GPL that nobody has ruled out.

Example:
  deploy/licences/texts.py Cargo.toml quorate-raft-node quorate-cluster
"""

import argparse
import dataclasses
import html
import json
import pathlib
import re
import subprocess
import sys

# Our own licence is the unchanged text of Apache-2.0.
APACHE = pathlib.Path(__file__).resolve().parents[2] / "LICENSE"
LICENCE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense|patents)", re.IGNORECASE)
SOURCE_SUFFIXES = (".rs", ".c", ".cc", ".h", ".py", ".sh")
GPL = re.compile(r"GNU (\w+ )?GENERAL PUBLIC LICENSE\s+Version")
RANGE_TREE = "rocksdb/utilities/transactions/lock/range/range_tree/lib"

# Files and folders whose licences don't apply to our programs.
NOT_APPLICABLE = {
    # RocksDB and its range locks offer a choice, and we use them under Apache-2.0. Snappy is not compiled.
    "librocksdb-sys": ["rocksdb/COPYING", f"{RANGE_TREE}/COPYING.AGPLv3", f"{RANGE_TREE}/COPYING.GPLv2", "snappy"],
    # Only liblz4/lib is compiled.
    "lz4-sys": ["liblz4/contrib", "liblz4/examples", "liblz4/programs", "liblz4/tests"],
    # Used under Apache-2.0.
    "self_cell": ["LICENSE-GPLv2"],
    # Used under the BSD licence.
    "zstd-sys": ["zstd/COPYING"],
}

# Bundled code whose licence is only in a comment of its source.
IN_COMMENTS = {
    "librocksdb-sys": ["rocksdb/util/xxhash.h", "rocksdb/util/xxph3.h", f"{RANGE_TREE}/locktree/locktree.cc"],
    "lz4-sys": ["liblz4/lib/xxhash.c"],
    "zstd-sys": ["zstd/lib/dictBuilder/divsufsort.c"],
}

INTRODUCTION = """\
Quorate is licensed under Apache-2.0. It contains the Rust standard library and the crates below, some of which bundle
libraries in C, C++ or assembly. Where a licence offers a choice that includes the GPL, Quorate uses the other option.
Parts of GCC's runtime libraries may be linked in under the GCC Runtime Library Exception.
"""


class LicenceError(Exception):
    """The texts would be incomplete or wrong."""


@dataclasses.dataclass(frozen=True)
class Crate:
    name: str
    version: str
    licence: str
    repository: str | None
    folder: pathlib.Path

    def __str__(self) -> str:
        return f"{self.name} {self.version}"


@dataclasses.dataclass(frozen=True)
class Text:
    origin: str
    content: str


def output_of(*command: str) -> str:
    return subprocess.run(command, check=True, text=True, stdout=subprocess.PIPE).stdout


def read(file: pathlib.Path) -> str:
    return file.read_text(encoding="utf-8", errors="replace")


def linked_crates(manifest: str, packages: list[str], target: str) -> list[Crate]:
    """Leaves out our own crates, and those that run only during the build."""
    workspace = ["--locked", "--quiet", "--manifest-path", manifest]
    selection = [f"--package={package}" for package in packages]
    form = ["--edges=normal,no-proc-macro", "--prefix=none", "--color=never"]
    tree = output_of("cargo", "tree", *workspace, *selection, *form, "--target", target)
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    metadata = json.loads(output_of("cargo", "metadata", *workspace, "--format-version=1", "--filter-platform", target))
    crates = []
    for package in metadata["packages"]:
        label = f"{package['name']} v{package['version']}"
        if label not in linked:
            continue
        linked.remove(label)
        if package["source"] is not None:
            folder = pathlib.Path(package["manifest_path"]).parent
            licence = package["license"] or "see its text"
            crates.append(Crate(package["name"], package["version"], licence, package["repository"], folder))
    if unknown := sorted(linked - {""}):
        raise LicenceError(f"cargo metadata doesn't describe {', '.join(unknown)}")
    return sorted(crates, key=str)


def licence_files(crate: Crate) -> list[pathlib.Path]:
    excluded = [crate.folder / path for path in NOT_APPLICABLE.get(crate.name, [])]
    return sorted(
        file
        for file in crate.folder.rglob("*")
        if (LICENCE_FILE.match(file.name) or file.parent.name == "LICENSES")
        and file.suffix not in SOURCE_SUFFIXES
        and file.is_file()
        and not any(file.is_relative_to(path) for path in excluded)
    )


def own_files(crate: Crate) -> list[pathlib.Path]:
    """The files that cover the crate itself, as opposed to code that it bundles."""
    return [file for file in licence_files(crate) if file.parent in (crate.folder, crate.folder / "LICENSES")]


def substitutes(crate: Crate, crates: list[Crate]) -> list[Text]:
    """For a crate that was published without its licence text."""
    for other in crates:
        is_sibling = crate.repository and other.repository == crate.repository and other.licence == crate.licence
        if is_sibling and (files := own_files(other)):
            return [Text(f"{crate}: {file.name} of {other.name}, in the same project", read(file)) for file in files]
    # Unlike the others, this licence has no copyright line that would have to be filled in.
    if "Apache-2.0" in re.split(r" OR |\s*/\s*", crate.licence) and " AND " not in crate.licence:
        return [Text(f"{crate}: used under Apache-2.0", read(APACHE))]
    raise LicenceError(f"{crate} ({crate.licence}) has no licence text in {crate.folder}; ask its authors to add one")


def licence_comment(crate: Crate, path: str) -> Text:
    file = crate.folder / path
    comments = re.findall(r"/\*.*?\*/", read(file), re.DOTALL) if file.is_file() else []
    for comment in comments:
        if "Copyright" in comment and re.search("Redistribution and use|Permission is hereby|Apache License", comment):
            return Text(f"{crate}: {path}", comment)
    raise LicenceError(f"{crate} has no comment with a licence in {path}; update IN_COMMENTS in {__file__}")


def texts_of(crate: Crate, crates: list[Crate]) -> list[Text]:
    texts = [Text(f"{crate}: {file.relative_to(crate.folder)}", read(file)) for file in licence_files(crate)]
    for text in texts:
        if GPL.search(text.content):
            raise LicenceError(
                f"{text.origin} is a GPL. If it covers no linked code, or the code has another licence too, "
                f"add it to NOT_APPLICABLE in {__file__}"
            )
    if not own_files(crate):
        texts += substitutes(crate, crates)
    return texts + [licence_comment(crate, path) for path in IN_COMMENTS.get(crate.name, [])]


def standard_library() -> Text:
    sysroot = pathlib.Path(output_of("rustc", "--print", "sysroot").strip())
    page = sysroot / "share/doc/rust/COPYRIGHT-library.html"
    if not page.is_file():
        raise LicenceError(f"the Rust toolchain lacks {page}; use one from rustup")
    plain = html.unescape(re.sub(r"<[^>]*>", "", read(page)))
    return Text("The Rust standard library", re.sub(r"\n\s*\n", "\n\n", plain))


def render(crates: list[Crate], texts: list[Text]) -> str:
    """Prints each text once, after everything that it covers."""
    same_texts: dict[str, list[Text]] = {}
    for text in texts:
        same_texts.setdefault(" ".join(text.content.split()), []).append(text)
    lines = [INTRODUCTION, *(f"  {crate} ({crate.licence})" for crate in crates)]
    for group in same_texts.values():
        lines += ["", "=" * 100, *(text.origin for text in group), "-" * 100, group[0].content.strip("\n")]
    return "\n".join(lines) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("manifest", help="the workspace's Cargo.toml")
    parser.add_argument("packages", nargs="+", help="the crates of the programs or the library")
    parser.add_argument("--target", help="the target triple [default: this machine's]")
    arguments = parser.parse_args()
    try:
        target = arguments.target or output_of("rustc", "--print", "host-tuple").strip()
        crates = linked_crates(arguments.manifest, arguments.packages, target)
        texts = [text for crate in crates for text in texts_of(crate, crates)]
        texts.append(standard_library())
    except (LicenceError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
    sys.stdout.buffer.write(render(crates, texts).encode())


main()
