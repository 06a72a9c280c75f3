#!/usr/bin/env python3
"""A node that only serves its status page, with the overview of one of the files in verdicts/.

    ci/observe/page/page_server.py warning      # then open the address that it prints

In those files, "-12m" stands for the moment 12 minutes before the start, and {-12m} in a text for its time in
UTC. A series of the history is a list of [moment, value]: straight lines between them, with some noise; null
starts a gap. A node's groups may be {"count": 64, "every": 5, "first": 0}: so many, of which it leads every
fifth.
"""

import argparse
import contextlib
import json
import math
import re
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

from ports import reserve

HERE = Path(__file__).resolve().parent
PAGE = HERE.parents[2] / "raft-node/src/observe/http/page/index.html"
VERDICTS = HERE / "verdicts"
# As the node sends it.
POLICY = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'; img-src data:"
MOMENT = r"[+-]\d+(?:\.\d+)?[smhd]"
SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400}
Series = list[tuple[str, float | None]]


def seconds(moment: str) -> float:
    return float(moment[:-1]) * SECONDS[moment[-1]]


def noise(at: float, salt: int) -> float:
    """Between 0 and 1, and the same whenever it is asked for."""
    return math.modf(abs(math.sin(at * 12.9898 + salt * 78.233)) * 43758.5453)[0]


class Overview:
    def __init__(self, name: str) -> None:
        self.began = int(time.time())
        self.answer: dict[str, Any] = self.resolve(json.loads((VERDICTS / f"{name}.json").read_text()))
        self.history: dict[str, Series] | None = self.answer.pop("history", None)

    def resolve(self, value: Any) -> Any:
        """Turns moments into Unix milliseconds, except within the history."""
        if isinstance(value, dict):
            if set(value) == {"count", "every", "first"}:
                return self.groups(**value)
            return {key: item if key == "history" else self.resolve(item) for key, item in value.items()}
        if isinstance(value, list):
            return [self.resolve(item) for item in value]
        if isinstance(value, str) and re.fullmatch(MOMENT, value):
            return int((self.began + seconds(value)) * 1000)
        if isinstance(value, str):
            return re.sub(
                r"\{(" + MOMENT + r")\}",
                lambda found: time.strftime("%H:%M", time.gmtime(self.began + seconds(found[1]))),
                value,
            )
        return value

    @staticmethod
    def groups(count: int, every: int, first: int) -> list[dict[str, str | int]]:
        return [
            {
                "group": group,
                "role": "leader" if group % every == first else "follower",
                "term": 3 + group % 4,
                "age_ms": 0 if group % every == first else 5 + group % 30,
                "behind": 0,
            }
            for group in range(count)
        ]

    def value(self, series: Series, salt: int, at: int) -> float | None:
        points = [(self.began + seconds(moment), value) for moment, value in series]
        if not points or at < points[0][0]:
            return None
        before = max(index for index, (start, _) in enumerate(points) if start <= at)
        (start, value), after = points[before], points[before + 1 : before + 2]
        if value is None:
            return None
        if after and after[0][1] is not None:
            value += (after[0][1] - value) * (at - start) / (after[0][0] - start)
        swing = 0.06 * math.sin(at / 41 + salt) + 0.05 * math.sin(at / 9.7) + 0.16 * (noise(at, salt) - 0.5)
        return round(value * (1 + swing), 2)

    def json(self, since: int) -> dict[str, Any]:
        now = int(time.time())
        answer = {**self.answer, "now_ms": int(time.time() * 1000)}
        if self.history is not None:
            first = max(now - 899, since // 1000 + 1)
            answer["history"] = {
                "until_ms": now * 1000,
                "step_ms": 1000,
                "series": {
                    name: [self.value(series, salt, at) for at in range(first, now + 1)]
                    for salt, (name, series) in enumerate(self.history.items())
                },
            }
        return answer


class Mock(ThreadingHTTPServer):
    """`asked` has the path of every request."""

    daemon_threads = True

    def __init__(self, overview: Overview, port: int | None = None) -> None:
        self.overview = overview
        self.asked: list[str] = []
        # Each port is used once, because a tab that is closing may still send a request.
        super().__init__(("127.0.0.1", port or reserve(1)), Answer)
        self.url = f"http://127.0.0.1:{self.server_port}/"

    def start(self) -> "Mock":
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()
        return self

    def stop(self) -> None:
        self.shutdown()
        self.server_close()


class Answer(BaseHTTPRequestHandler):
    server: Mock

    def do_GET(self) -> None:
        self.server.asked.append(self.path)
        url = urlsplit(self.path)
        if url.path == "/":
            self.send(200, "text/html; charset=utf-8", PAGE.read_bytes())
        elif url.path == "/overview":
            since = int(parse_qs(url.query).get("since", ["0"])[0])
            self.send(200, "application/json", json.dumps(self.server.overview.json(since)).encode())
        else:
            self.send(404, "text/plain", b"there is no such page\n")

    def send(self, status: int, kind: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Content-Security-Policy", POLICY)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


def main() -> None:
    names = sorted(path.stem for path in VERDICTS.glob("*.json"))
    parser = argparse.ArgumentParser(description="Serves the status page with made-up data.")
    parser.add_argument("verdict", choices=names)
    mock = Mock(Overview(parser.parse_args().verdict))
    print(f"{mock.url}   (Ctrl-C ends it)", flush=True)
    with contextlib.suppress(KeyboardInterrupt):
        mock.serve_forever()


if __name__ == "__main__":
    main()
