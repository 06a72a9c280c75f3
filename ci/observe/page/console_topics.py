"""The console's tests of topics: their records, the search, their rows and their consumers."""

import json
import threading
import time
from pathlib import Path

from browser import Browser
from console_cluster import Cluster, proxy, until
from console_tab import MARKUP, console, numbered


def topic_with_lag(cluster: Cluster, name: str) -> None:
    """Four partitions with 10, 20, 30 and 40 records. `billing` is 60 behind, and Kafka's `search` 90."""
    cluster.create("topic", "create", name, "--partitions", "4")
    for index, log in enumerate([name, f"{name}/1", f"{name}/2", f"{name}/3"]):
        for _ in range(index + 1):
            cluster.append(log, numbered(range(10)))
        cluster.call("PUT", log, "/cursors/billing?partition=0", {"to": 10})
    cluster.call("PUT", name, "/cursors/kafka:search?partition=0", {"to": "end"})


def append_later(cluster: Cluster, log: str, records: list[object]) -> int:
    """Appends records, so that those of the next call have a later time. Returns their time."""
    cluster.append(log, records)
    at_ms: int = cluster.call("GET", log)["last_timestamp_ms"]
    until(lambda: time.time() * 1000 > at_ms + 2, "the clock stands still")
    return at_ms


def a_topic_shows_the_newest_records_of_all_partitions(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    cluster.create("topic", "create", "visits", "--partitions", "3")
    values = [json.dumps({"visit": number, "page": "/shop/lamps", "seconds": 12}) for number in range(60)]
    for batch, log in enumerate(["visits", "visits/2", "visits/1", "visits/2", "visits", "visits/1"]):
        append_later(cluster, log, [{"key": "ada", "value": value} for value in values[batch * 10 : batch * 10 + 10]])
    values.reverse()
    with console(browser, cluster.url, "#/topics/visits") as tab:
        tab.has(".value", values[:25])
        assert tab.texts(".partition") == ["1"] * 10 + ["0"] * 10 + ["2"] * 5
        tab.check_layout(pictures, "topic-records")
        tab.look(800)
        assert tab.bottom_of(".records li:nth-child(12)") < 800, "a window shows too few records"
        tab.choose("Show older")
        tab.has(".value", values[:50])
        tab.press("Enter")
        tab.has(".value", values)
        tab.shows("60 records. There are no others.")
        tab.open_all()
        tab.run("document.querySelector('dd a').click()")
        tab.shows("Only partition 1 of the topic visits")
        tab.lists([19])


def records_are_searched_by_key_text_and_time(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    cluster.create("topic", "create", "mixed", "--partitions", "2")
    append_later(cluster, "mixed", [{"key": "ada", "value": "first"}, {"key": "adam", "value": "a.c (Lamp)"}])
    traced = {"key_base64": "/w==", "value": "abc", "headers": [{"name": "trace", "value": "7f3a"}]}
    second_ms = append_later(cluster, "mixed/1", [{"key": "ada", "value": "x" * 5000 + MARKUP}, traced])
    append_later(cluster, "mixed", [{"value_base64": "/2xhbXA="}, {"key": "ada", "value": "last"}])
    with console(browser, cluster.url, "#/topics/mixed") as tab:
        tab.lists([3, 2, 1, 0, 1, 0])
        tab.enter("key", "ada")
        tab.shows("3 matches in 6 records. The search is complete.")
        assert tab.texts(".partition") == ["0", "1", "0"]
        tab.enter("text", MARKUP)
        tab.has("mark", [MARKUP])
        tab.check_layout(pictures, "search")
        for search, offsets in [
            ("key=%5CxFF", [1]),
            ("text=LAMP", [2, 1]),
            ("text=nowhere", []),
            ("text=a.c", [1]),
            (f"since={second_ms}", [3, 2, 1, 0]),
            ("text=7F3", [1]),
            (f"until={second_ms}", [1, 0, 1, 0]),
            (f"key=ada&since={second_ms}&until={second_ms}", [0]),
            ("until=1h", []),
            ("since=1h", [3, 2, 1, 0, 1, 0]),
        ]:
            tab.go(f"#/topics/mixed?{search}")
            tab.lists(offsets)
            tab.wait("/complete|no others/.test(document.querySelector('.progress')?.textContent)")
            tab.lists(offsets)
        tab.enter("until", "soon")
        assert "such as 10m" in tab.run("document.activeElement.validationMessage")


def a_search_is_bounded_and_continues_after_it_is_cancelled(browser: Browser, cluster: Cluster, _: Path) -> None:
    cluster.create("topic", "create", "haystack", "--partitions", "2")
    append_later(cluster, "haystack/1", ["the oldest needle"])
    for log in ["haystack", "haystack/1"]:
        cluster.quorate("append", log, stdin="hay\n" * 55_000)
    cluster.append("haystack/1", ["the newest needle"])
    reads: list[str] = []
    passing = threading.Event()

    def hold_the_tenth_read(path: str) -> None:
        if "/records" in path:
            reads.append(path)
            if len(reads) >= 10:
                passing.wait()

    address = "#/topics/haystack?text=needle"
    with proxy(cluster, "", hold_the_tenth_read) as url, console(browser, url, address) as tab:
        try:
            until(lambda: len(reads) >= 10, "the search doesn't read")
            tab.choose("Cancel")
            tab.shows("Cancelled. 1 match in")
            tab.shows("searched back to")
        finally:
            passing.set()
        tab.choose("Search further")
        tab.wait("/^1 match in 10\\d,\\d+ records, searched/.test(document.querySelector('.progress').textContent)")
        tab.choose("Search further")
        tab.shows("2 matches in 110,002 records. The search is complete.")
        assert tab.texts(".value") == ["the newest needle", "the oldest needle"]


def a_search_names_the_partitions_that_it_cannot_read(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    topic_with_lag(cluster, "torn")
    cluster.call("DELETE", "torn/1")

    def delete_before_its_read(path: str) -> None:
        if path.startswith("/v1/logs/torn%2F3/records"):
            cluster.call("DELETE", "torn/3")

    with proxy(cluster, "", delete_before_its_read) as url, console(browser, url, "#/topics/torn?text=d 7") as tab:
        tab.shows("4 matches in 40 records. Some could not be read.")
        tab.shows("Records of partitions 1, 3 are missing here.")
        tab.shows("is lost")
        tab.check_layout(pictures, "unread")


def a_compacted_topic_shows_the_keys_that_it_has_kept(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    cluster.create("topic", "create", "profiles", "--partitions", "2", "--set", "cleanup.policy=compact")
    append_later(cluster, "profiles/1", [{"key": "ada", "value": "kept"}])
    cluster.quorate("append", "profiles/1", "--key-separator", ":", stdin="bob:replaced\n" * 20_000)
    append_later(cluster, "profiles/1", [{"key": "bob", "value": "kept too"}])
    cluster.call("POST", "profiles/1", "/trim", {"before_offset": 20_002})
    cluster.append("profiles", [{"key": "eve", "value": "recent"}])
    with console(browser, cluster.url, "#/topics/profiles") as tab:
        tab.has(".value", ["recent", "kept too", "kept"])
        tab.shows("There are no others.")
        tab.open_all()
        assert tab.texts("dd .tag") == ["compacted", "compacted"]
        tab.check_layout(pictures, "compacted")
        tab.choose("Rows")
        tab.has(".key", ["ada", "bob", "eve"])
        assert tab.texts(".partition") == ["1", "1", "0"]
        tab.enter("key", "bob")
        tab.has(".value", ["kept too"])
        tab.go("#/logs/profiles%2F1")
        tab.shows("The records before offset 20002 are compacted.")


def a_topic_shows_its_partitions_and_the_lag_of_its_groups(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    topic_with_lag(cluster, "payments")
    with console(browser, cluster.url, "#/?q=payments") as tab:
        tab.shows("4 partitions")
        tab.choose("payments")
        tab.choose("Partitions")
        tab.has("[data-title=Records]", ["10", "20", "30", "40"])
        tab.check_layout(pictures, "partitions")
        tab.choose("Consumers")
        tab.has("[data-title=Lag] span", ["60 records", "90 records"])
        bars = "[...document.querySelectorAll('tr:first-child .bar')].map(bar => Math.round(bar.getBBox().height))"
        assert tab.run(bars) == [0, 10, 20, 30]
        cluster.call("PUT", "payments/3", "/cursors/billing", {"to": "end"})
        tab.has("[data-title=Lag] span", ["30 records", "90 records"])
        assert tab.run("document.querySelector('.line').getBBox().height") == 15
        cluster.call("POST", "payments/1", "/cursors/billing/claims", {"worker": MARKUP, "lease_ms": 120_000})
        tab.shows(MARKUP)
        assert tab.texts("[data-title=Jobs] li") == ["29 ready", "1 running"]
        tab.check_layout(pictures, "topic")
        cluster.call("DELETE", "payments/2")
        tab.shows("is lost")
        tab.has("[data-title=Lag] span", ["at least 10 records", "at least 60 records"])
        tab.check_layout(pictures, "lost-partition")
        cluster.append("payments/1", [{"value": "", "null_value": True, "record_timestamp_ms": 1_000_000_000_000}])
        tab.choose("Partitions")
        tab.shows("Last append")
        tab.choose("payments/1")
        tab.shows("Only partition 1 of the topic payments")
        tab.lists(range(21))
        assert tab.texts(".value")[-1] == "null"
        tab.open_all()
        assert tab.texts("[data-title='Kafka time']")[0].startswith("2001-09-0")
        tab.check_layout(pictures, "partition")


TESTS = [
    a_topic_shows_the_newest_records_of_all_partitions,
    records_are_searched_by_key_text_and_time,
    a_search_is_bounded_and_continues_after_it_is_cancelled,
    a_search_names_the_partitions_that_it_cannot_read,
    a_compacted_topic_shows_the_keys_that_it_has_kept,
    a_topic_shows_its_partitions_and_the_lag_of_its_groups,
]
