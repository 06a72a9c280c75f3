"""The API server accepts the chart's manifests."""

import pathlib

from containers import run

from ..release import NAME, Release

ALL_VALUES = pathlib.Path(__file__).parents[2] / "values.yaml"


def accepted(release: Release) -> None:
    for name, options in (("the default values", []), ("all optional values", [f"--values={ALL_VALUES}"])):
        manifest = run("helm", "template", NAME, str(release.chart), "--namespace", release.namespace, *options)
        strictly = ("--validate=strict", "--warnings-as-errors")
        created = release.kubectl("create", "--dry-run=server", *strictly, "--filename=-", input=manifest)
        count = sum(line.startswith("kind: ") for line in manifest.splitlines())
        assert len(created.splitlines()) == count > 0, created
        print(f"  - the API server accepts the {count} objects of {name}, without a warning", flush=True)
