"""A client that is wrong on purpose. After a lost answer, it sends the append again as if it were a new one."""

from __future__ import annotations

import http.client
import json
import os
import sys
from typing import Any
from urllib.parse import quote, urlsplit

_GATEWAY = urlsplit(os.environ["QUORATE_URL"]).netloc


def send(method: str, path: str, body: object = None) -> Any:
    """Sends a request until it is answered."""
    while True:
        connection = http.client.HTTPConnection(_GATEWAY, timeout=60)
        try:
            connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
            answer = json.loads(connection.getresponse().read())
            if "kind" not in answer:
                return answer
        except (OSError, http.client.HTTPException):
            pass
        finally:
            connection.close()


def run(command: dict[str, Any]) -> dict[str, Any]:
    """Carries out a command."""
    log = f"/v1/logs/{quote(command['log'], safe='')}"
    match command["do"]:
        case "create":
            send("PUT", log, {})
            return {}
        case "append":
            return {"offset": send("POST", f"{log}/records", command["records"])["first_offset"]}
        case "read":
            records = send("GET", f"{log}/records?max_staleness=0")
            return {"records": [record["value"] for record in records]}
        case other:
            raise ValueError(f"unknown command {other}")


for line in sys.stdin:
    print(json.dumps(run(json.loads(line))), flush=True)
