"""Runs the steps."""

import argparse
import pathlib
import signal
import threading
import time
import traceback
from collections.abc import Callable
from types import FrameType

from containers import network

from .platform import Kubernetes, kubernetes
from .release import ADMIN_VALUES, Release
from .scenario import PLAINTEXT_TOKENS, Scenario
from .steps import applications, manifests, nodes, services, upgrades

STEPS: dict[str, Callable[[Scenario], None]] = {
    "admin": services.administer,
    "archiver": services.archive,
    "tokens": services.rotate_tokens,
    "to-logins": services.change_to_logins,
    "pod-down": upgrades.with_a_pod_down,
    "zones": nodes.zones,
    "scale": nodes.grow_and_shrink,
    "rollback": upgrades.restart_and_roll_back,
    "volumes": nodes.grow_volumes,
    "mirror": services.mirror,
}
ALL_STEPS = ["manifests", "applications", "upgrade", *STEPS]
BEGAN = time.monotonic()


def title(text: str) -> None:
    print(f"{text} (at {time.monotonic() - BEGAN:.0f} s)", flush=True)


def run_steps(cluster: Kubernetes, options: argparse.Namespace) -> None:
    steps = set(options.steps or ALL_STEPS)
    if "manifests" in steps:
        title("manifests")
        manifests.accepted(Release(cluster, "dry-run", options.chart))
    if "applications" in steps:
        title("applications")
        applications.connect(Release(cluster, "logs", options.chart))
    if steps <= {"manifests", "applications"}:
        return

    title("install")
    scenario = Scenario(cluster, options.chart)
    if "upgrade" in steps:
        scenario.install({}, options.released_chart)
        scenario.check_health()
        title("upgrade")
        upgrades.from_last_release(scenario)
    else:
        scenario.install(ADMIN_VALUES | {"gateway": PLAINTEXT_TOKENS}, options.chart)
    scenario.add_kafka()
    scenario.check_health()
    for name, step in STEPS.items():
        if name in steps:
            title(name)
            step(scenario)
            scenario.check_health()
    title("records")
    scenario.finish()


def fail_with_any_thread() -> None:
    """The first exception in any thread, or a request to stop, unwinds the main thread."""
    main_thread = threading.get_ident()

    def interrupt(number: int, frame: FrameType | None) -> None:
        ignore_failures()
        raise SystemExit("the test was stopped, or another thread has failed")

    def report(failure: threading.ExceptHookArgs) -> None:
        traceback.print_exception(failure.exc_value)
        signal.pthread_kill(main_thread, signal.SIGTERM)

    signal.signal(signal.SIGTERM, interrupt)
    threading.excepthook = report


def ignore_failures() -> None:
    """Threads fail while the cluster is being removed, and must not interrupt that."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    threading.excepthook = lambda failure: None


def main() -> None:
    parser = argparse.ArgumentParser(prog="kubernetes.sh")
    parser.add_argument("--images", type=pathlib.Path, required=True)
    parser.add_argument("--chart", type=pathlib.Path, required=True)
    parser.add_argument("--released-chart", type=pathlib.Path, required=True)
    parser.add_argument("steps", nargs="*")
    options = parser.parse_args()
    if unknown := set(options.steps) - set(ALL_STEPS):
        parser.error(f"there is no step {', '.join(unknown)}; the steps are {', '.join(ALL_STEPS)}")

    fail_with_any_thread()
    # Each pod names its own image, so the network's bundle only locates its folder.
    with network(options.images) as net, kubernetes(net, options.images) as cluster:
        try:
            run_steps(cluster, options)
        finally:
            ignore_failures()


main()
