"""Takes the README's picture of the console. `check.sh --pictures` runs it as the command of `quorate dev`."""

import argparse
import json
import os
import subprocess
from pathlib import Path

from browser import chromium
from check_console import console

ARTICLES = 240
ORDERS = 12_480


def quorate(arguments: str, stdin: str = "") -> None:
    program = Path(os.environ["QUORATE_BIN_DIR"]) / "quorate"
    subprocess.run([program, *arguments.split()], input=stdin, text=True, stdout=subprocess.DEVNULL, check=True)


def order(number: int) -> str:
    fields = {
        "order": 70_000 + number,
        "shop": f"shop-{number % 57}",
        "article": f"article-{number * 7 % ARTICLES}",
        "quantity": 1 + number % 4,
    }
    return json.dumps(fields) + "\n"


def fill_cluster() -> None:
    """Creates a topic with one worker that has finished and one that lags, a table, and a queue."""
    quorate("topic create orders --partitions 6 --max-age 7d")
    quorate("topic produce orders --key-field shop", "".join(order(number) for number in range(ORDERS)))
    quorate(f"topic consume orders --cursor shipping --limit {ORDERS}")
    quorate("topic consume orders --cursor billing --limit 9300")

    quorate("log create stock --table --max-age 7d")
    counts = "".join(f"article-{number % ARTICLES}:{number * 13 % 90}\n" for number in range(3_150))
    quorate("append stock --key-separator :", counts)

    quorate("append invoices --create", "".join(order(number) for number in range(930)))
    quorate("consume invoices --cursor mailers --shared --limit 918")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--picture", type=Path, required=True, help="the PNG file to write")
    options = parser.parse_args()
    fill_cluster()
    with chromium() as browser, console(browser, os.environ["QUORATE_URL"] + "/") as tab:
        tab.shows("billing: 3,180")
        tab.shows("mailers: 12")
        tab.picture(options.picture, tab.run("document.querySelector('table').getBoundingClientRect().bottom + 16"))


if __name__ == "__main__":
    main()
