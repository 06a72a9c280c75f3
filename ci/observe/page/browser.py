"""Drives a headless Chromium, for the tests of the status page and of the console."""

import base64
import json
import os
import select
import subprocess
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

TIMEOUT_S = 40
ZONE = "America/New_York"
CHROMIUM = Path(__file__).resolve().parents[3] / "cluster/chromium.sh"
WIDTHS = {"phone": 320, "tablet": 600, "window": 800, "desk": 1100}
TOO_WIDE = """[...document.querySelectorAll('body *')]
    .filter(element => !element.closest('.box') && element.getBoundingClientRect().right > innerWidth + 1)
    .map(element => element.outerHTML.slice(0, 100)).slice(-3)"""
TEXT = "document.body.innerText"
H1 = "document.querySelector('h1')?.textContent"


class Browser:
    """Speaks the DevTools protocol over two pipes, which Chromium expects as its descriptors 3 and 4."""

    def __init__(self, profile: str) -> None:
        reads, self.writes = os.pipe()
        self.reads, writes = os.pipe()
        self.process = subprocess.Popen(
            ["bash", "-c", f'exec "$@" 3<&{reads} 4>&{writes}', "bash", CHROMIUM, profile, "about:blank"],
            pass_fds=(reads, writes),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        os.close(reads)
        os.close(writes)
        self.buffer = b""
        self.count = 0
        self.events: list[dict[str, Any]] = []

    def message(self, end: float) -> dict[str, Any]:
        while b"\0" not in self.buffer:
            if not select.select([self.reads], [], [], max(end - time.monotonic(), 0))[0]:
                raise TimeoutError("Chromium does not answer")
            piece = os.read(self.reads, 1 << 20)
            if not piece:
                raise ConnectionError("Chromium has ended")
            self.buffer += piece
        message, self.buffer = self.buffer.split(b"\0", 1)
        decoded: dict[str, Any] = json.loads(message)
        return decoded

    def call(self, method: str, session: str | None = None, **parameters: object) -> dict[str, Any]:
        self.count += 1
        request: dict[str, object] = {"id": self.count, "method": method, "params": parameters}
        if session:
            request["sessionId"] = session
        data = json.dumps(request).encode() + b"\0"
        while data:
            data = data[os.write(self.writes, data) :]
        end = time.monotonic() + 60
        while True:
            message = self.message(end)
            if message.get("id") == self.count:
                if "error" in message:
                    raise RuntimeError(f"{method}: {message['error']['message']}")
                result: dict[str, Any] = message["result"]
                return result
            if "method" in message:
                self.events.append(message)

    def close(self) -> None:
        try:
            self.call("Browser.close")
        except (OSError, TimeoutError):
            self.process.terminate()
        self.process.wait(20)


class Tab:
    def __init__(self, browser: Browser, zone: str = ZONE) -> None:
        self.browser = browser
        self.target: str = browser.call("Target.createTarget", url="about:blank")["targetId"]
        self.session: str = browser.call("Target.attachToTarget", targetId=self.target, flatten=True)["sessionId"]
        for domain in ["Page", "Runtime", "Log", "Network"]:
            self.call(f"{domain}.enable")
        self.call("Emulation.setTimezoneOverride", timezoneId=zone)
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)

    def call(self, method: str, **parameters: object) -> dict[str, Any]:
        return self.browser.call(method, self.session, **parameters)

    def look(self, width: int, scheme: str = "light") -> None:
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=800, deviceScaleFactor=1, mobile=False)
        self.call(
            "Emulation.setEmulatedMedia",
            features=[
                {"name": "prefers-color-scheme", "value": scheme},
                {"name": "prefers-reduced-motion", "value": "reduce"},
            ],
        )

    def run(self, script: str) -> Any:
        answer = self.call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        if "exceptionDetails" in answer:
            raise RuntimeError(f"{script}: {answer['exceptionDetails']}")
        return answer["result"].get("value")

    def wait(self, script: str) -> Any:
        """For the first value of `script` that is true."""
        end = time.monotonic() + TIMEOUT_S
        while not (value := self.run(script)):
            if time.monotonic() > end:
                raise AssertionError(f"never true: {script}; the page says {self.run(TEXT)[:400]!r}")
            time.sleep(0.05)
        return value

    def press(self, key: str) -> None:
        code = {"Tab": 9, "Enter": 13, "ArrowLeft": 37, "Home": 36}[key]
        text = "\r" if key == "Enter" else ""
        for kind in ["keyDown", "keyUp"]:
            self.call("Input.dispatchKeyEvent", type=kind, key=key, code=key, windowsVirtualKeyCode=code, text=text)

    def texts(self, selector: str) -> list[str]:
        found: list[str] = self.run(f"[...document.querySelectorAll({json.dumps(selector)})].map(e => e.textContent)")
        return found

    def check_layout(self, pictures: Path, name: str) -> None:
        """Checks that the page fits each width, and takes pictures of it."""
        for width in WIDTHS.values():
            self.look(width)
            wide = self.run("document.documentElement.scrollWidth")
            assert wide <= width, f"{wide} px wide in a window of {width} px: {self.run(TOO_WIDE)}"
        for place in ["phone", "window", "desk"]:
            for scheme in ["dark", "light"]:
                self.look(WIDTHS[place], scheme)
                self.picture(pictures / f"{name}-{place}-{scheme}.png")

    def picture(self, path: Path, height: float | None = None) -> None:
        size = self.call("Page.getLayoutMetrics")["cssContentSize"]
        clip = {"x": 0, "y": 0, "width": size["width"], "height": height or min(size["height"], 4000), "scale": 1}
        data = self.call("Page.captureScreenshot", clip=clip, captureBeyondViewport=True)["data"]
        path.write_bytes(base64.b64decode(data))

    def mine(self, method: str) -> list[dict[str, Any]]:
        return [
            event["params"]
            for event in self.browser.events
            if event["method"] == method and event.get("sessionId") == self.session
        ]

    def errors(self) -> list[dict[str, Any]]:
        """What a reader would see in the console; a node that doesn't answer is no mistake of the page."""
        thrown = [event["exceptionDetails"] for event in self.mine("Runtime.exceptionThrown")]
        said = [event for event in self.mine("Runtime.consoleAPICalled") if event["type"] in ("error", "warning")]
        logged = [event["entry"] for event in self.mine("Log.entryAdded")]
        failed = [entry for entry in logged if entry["level"] == "error"]
        return thrown + said + [entry for entry in failed if "ERR_CONNECTION_REFUSED" not in entry["text"]]

    def strangers(self, home: str) -> list[str]:
        urls = [event["request"]["url"] for event in self.mine("Network.requestWillBeSent")]
        return [url for url in urls if not url.startswith((home, "data:"))]

    def close(self) -> None:
        self.browser.call("Target.closeTarget", targetId=self.target)


@contextmanager
def chromium() -> Iterator[Browser]:
    with tempfile.TemporaryDirectory(prefix="quorate-chromium-", ignore_cleanup_errors=True) as profile:
        browser = Browser(profile)
        try:
            yield browser
        finally:
            browser.close()


def run_tests(tests: Mapping[str, Callable[[Path], None]], only: str) -> int:
    """Runs the tests with `only` in their titles, each with the folder for pictures. Returns the exit code."""
    pictures = Path(tempfile.mkdtemp(prefix="quorate-page-"))
    failed = 0
    for title, test in tests.items():
        if only not in title:
            continue
        try:
            test(pictures)
            print(f"  ✓ {title}", flush=True)
        except (AssertionError, RuntimeError) as error:
            failed += 1
            print(f"  ✗ {title}: {traceback.extract_tb(error.__traceback__)[-1].line}: {error}", flush=True)
    print(f"  pictures to look at: {pictures}")
    return 1 if failed else 0
