"""Takes a picture of the console for the manual. `check.sh --pictures` runs it as the command of `quorate dev`."""

import argparse
import json
import os
import shlex
import subprocess
import urllib.request
from pathlib import Path
from typing import Any

from browser import chromium
from console_tab import Console, console

ARTICLES = ["lamp", "desk", "chair", "shelf", "rug", "bulb", "lampshade", "stool", "mirror"]
ORDERS = 12_480
# The newest orders are sent one by one, so that they have different times.
SINGLE_ORDERS = 36


def quorate(arguments: str, stdin: str = "") -> None:
    program = Path(os.environ["QUORATE_BIN_DIR"]) / "quorate"
    subprocess.run([program, *shlex.split(arguments)], input=stdin, text=True, stdout=subprocess.DEVNULL, check=True)


def post(path: str, body: object) -> Any:
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(os.environ["QUORATE_URL"] + path, json.dumps(body).encode(), headers)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as answer:
        return json.load(answer)


def order(number: int) -> str:
    fields = {
        "order": 70_000 + number,
        "article": ARTICLES[number * 7 % len(ARTICLES)],
        "quantity": 1 + number % 4,
        "shop": f"shop-{number * 11 % 57}",
    }
    return json.dumps(fields) + "\n"


def show_topic(tab: Console) -> float:
    """Returns the height of the picture."""
    quorate("topic create orders --partitions 6 --max-age 7d")
    quorate("topic produce orders --key-field shop", "".join(order(number) for number in range(ORDERS - SINGLE_ORDERS)))
    for number in range(ORDERS - SINGLE_ORDERS, ORDERS):
        quorate("topic produce orders --key-field shop", order(number))
    tab.go("#/topics/orders?text=lamp")
    tab.shows("25 matches")
    tab.wait("document.querySelector('[aria-busy=false]') !== null")
    return tab.bottom_of(".records li:nth-child(8)")


def show_queue(tab: Console) -> float:
    """Returns the height of the picture."""
    quorate("log create {mail}/dead")
    quorate("append {mail}/invoices --create", "".join(order(number) for number in range(930)))
    quorate("consume {mail}/invoices --cursor mailers --shared --limit 880")
    cursor = "/v1/logs/%7Bmail%7D%2Finvoices/cursors/mailers"
    held = post(f"{cursor}/claims", {"worker": "mailer-1", "max_records": 9, "lease_ms": 600_000})
    offsets = [record["offset"] for record in held["records"]]
    for offset, error in zip(offsets, ["550 mailbox unavailable", "the order has no address"], strict=False):
        move = {"claim": held["claim"], "offset": offset, "log": "{mail}/dead", "attempts": 5, "error": error}
        post(f"{cursor}/dead-letters", move)
    post(f"{cursor}/acknowledgements", {"claim": held["claim"], "back": offsets[2:5], "delay_ms": 600_000})
    for number, delay in [(412, "45m"), (877, "80h")]:
        quorate(f"append {{mail}}/invoices --after {delay} --id remind-{70_000 + number}", order(number))
    tab.go("#/logs/%7Bmail%7D%2Finvoices/cursors")
    for text in ["550 mailbox", "remind-70877", "±0"]:
        tab.shows(text)
    return tab.bottom_of(".records") + 24


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--picture", type=Path, required=True, help="the file to write: topic.png or queue.png")
    picture = parser.parse_args().picture
    show = {"topic": show_topic, "queue": show_queue}[picture.stem]
    with chromium() as browser, console(browser, os.environ["QUORATE_URL"] + "/", zone="UTC") as tab:
        tab.run("document.body.style.fontFamily = 'Inter, Roboto, system-ui, sans-serif'")
        tab.picture(picture, show(tab))


if __name__ == "__main__":
    main()
