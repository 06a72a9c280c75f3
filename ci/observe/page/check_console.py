"""Uses the gateway's console in Chromium, with real gateways and nodes. check.sh runs it."""

import argparse
import sys
import time
from functools import partial
from pathlib import Path

import console_queues
import console_topics
from browser import Browser, chromium, run_tests
from console_cluster import Cluster, proxy, running, until
from console_tab import MARKUP, console, numbered
from console_topics import topic_with_lag

NO_KEY = "\N{EN DASH}"


def logs_are_searched_by_any_part_of_their_names(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    with console(browser, cluster.url) as tab:
        names = [f"tenant/{number:03}" for number in range(105)] + ["a/Tenant/{eu}", "x" * 255]
        for name in names:
            cluster.call("PUT", name)
        tab.enter("search", "tenant/")
        tab.wait("document.querySelector('tbody a')?.textContent === 'tenant/000'")
        tab.shows("100 names so far")
        tab.choose("Search further")
        tab.shows("106 names")
        assert tab.texts("tbody a") == names[:-1]
        assert tab.run("document.activeElement.textContent") == "tenant/100"
        tab.go("#/?q=xxx")
        tab.shows("1 name\n")
        tab.check_layout(pictures, "logs")
        tab.enter("search", "missing")
        tab.shows("No log that you may read has this in its name.")
        tab.choose('Open the log "missing" by name')
        tab.shows("There is no such log")
        tab.run("history.back()")
        tab.wait("document.querySelector('#search')?.value === 'missing'")
        tab.enter("search", "{EU")
        tab.shows("a/Tenant/{eu}")
        tab.choose("a/Tenant/{eu}")
        tab.shows("This log has no records yet.")


def records_are_paged_by_keyboard(browser: Browser, cluster: Cluster, _: Path) -> None:
    cluster.append("paged", numbered(range(40)))
    first_ms = cluster.call("GET", "paged")["last_timestamp_ms"]
    until(lambda: time.time() * 1000 > first_ms + 2, "the clock stands still")
    cluster.append("paged", numbered(range(40, 70)))
    second_ms = cluster.call("GET", "paged")["last_timestamp_ms"]
    with console(browser, cluster.url, "#/logs/paged") as tab:
        tab.lists(range(45, 70))
        tab.choose("Older")
        tab.lists(range(20, 45))
        # The focus stays on that link.
        tab.press("Enter")
        tab.lists(range(20))
        tab.choose("Newer")
        tab.lists(range(20, 45))
        tab.enter("from", "33")
        tab.lists(range(33, 58))
        assert tab.run("location.hash") == "#/logs/paged?from=33"
        tab.enter("from", "900")
        tab.shows("There is no record at offset 900 yet.")
        # The time that a record shows leads to that record, in the browser's zone.
        tab.enter("since", tab.texts("time")[0])
        tab.lists(range(40, 65))
        assert tab.run("location.hash") == f"#/logs/paged?since={second_ms}"
        tab.enter("since", "1h")
        tab.lists(range(25))
        tab.enter("since", "soon")
        assert "such as 10m" in tab.run("document.activeElement.validationMessage")
        tab.enter("since", "2999-01-01")
        tab.shows("No record was appended since that time.")
        cluster.call("POST", "paged", "/trim", {"before_offset": 40})
        tab.enter("from", "3")
        tab.shows("The records at offsets 3 to 39 were trimmed.")
        tab.lists(range(40, 65))


def rows_are_looked_up_and_listed_by_prefix(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    cluster.append("plain", ["record"])
    cluster.create("log", "create", "eu/users", "--table")
    keys = [f"user/{number:02}" for number in range(30)] + ["", " a+b%41&\\", MARKUP]
    cluster.append("eu/users", [*({"key": key, "value": MARKUP} for key in keys), {"key_base64": "/wA=", "value": "v"}])
    with console(browser, cluster.url, "#/logs/eu%2Fusers") as tab:
        tab.shows("34 records")
        tab.choose("Rows")
        tab.shows("34 rows")
        tab.lists([30, 31, 32, *range(22)])
        tab.enter("prefix", "user/")
        tab.lists(range(25))
        tab.choose("Next")
        tab.lists(range(25, 30))
        tab.check_layout(pictures, "rows")
        for key, offset in [("user/07", 7), (" a+b%41&\\\\", 31), (MARKUP, 32), ("\\xFF\\x00", 33)]:
            tab.enter("key", key)
            tab.lists([offset])
        tab.enter("key", "user/0")
        tab.shows("This key has no row.")
        tab.go("#/logs/eu%2Fusers/rows?key=")
        tab.lists([30])
        tab.enter("prefix", "x")
        tab.shows("No key of this table begins like this.")
        tab.go("#/logs/plain")
        tab.lists([0])
        assert tab.texts(".tabs a:not([hidden])") == ["Records", "Search", "Live", "Jobs"]
        tab.go("#/logs/plain/rows")
        tab.shows("This log is not a table.")


def rows_show_when_they_expire(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    cluster.create("log", "create", "sessions", "--table", "--default-ttl", "750min")
    cluster.quorate("put", "sessions", "a", "default")
    cluster.quorate("put", "sessions", "b", "own", "--ttl", "100h")
    cluster.quorate("put", "sessions", "c", "kept", "--ttl", "never")
    with console(browser, cluster.url, "#/logs/sessions/rows") as tab:
        tab.has(".deadline", ["in 12 h", "in 4 days", "never"])
        tab.check_layout(pictures, "expiry")
        cluster.quorate("log", "table-limits", "sessions", "--expiry", "off")
        tab.enter("key", "b")
        tab.has(".deadline", ["in 4 days"])
        tab.has("dt", ["Place", "Appended", "Expires", "Key", "Value"])


def a_page_of_large_records_has_no_holes(browser: Browser, cluster: Cluster, _: Path) -> None:
    deep = "[" * 100_000 + "]" * 100_000
    for value in ["x" * 1_000_000] * 6 + [deep]:
        cluster.append("large", [value])
    with console(browser, cluster.url, "#/logs/large") as tab:
        tab.lists(range(7))
        assert max(map(len, tab.texts(".value"))) < 400
        tab.open_all()
        assert max(map(len, tab.texts(".data"))) < 2100
        tab.choose("Show all")
        assert len(tab.texts(".data")[0]) == 1_000_000
        tab.choose("Search")
        tab.lists(range(6, -1, -1))


def any_record_is_shown_as_text(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    document = '{"id":12345678901234567890,"price" : 1.10,"a":{ },"a":["<b>\\u0041\\",:",null]}'
    records = [
        {"key": MARKUP, "value": MARKUP, "headers": [{"name": MARKUP, "value": MARKUP}]},
        {"value": document},
        {"key": "\u202egnp.exe", "value": "a\x00\x1b[31m\u2066b\r\n👩\u200d👧 سجل"},
        {"key_base64": "/w==", "value_base64": "AP8Q", "headers": [{"name": "h", "value_base64": "/w=="}]},
        {"key": "gone", "deleted": True},
        {"key": "", "value": ""},
        {"value": '{"cut off":' + "x" * 300},
    ]
    cluster.append("odd", records)
    with console(browser, cluster.url, "#/logs/odd") as tab:
        tab.lists(range(7))
        assert tab.texts(".key") == [MARKUP, NO_KEY, "\\u202Egnp.exe", "binary ff", "gone", "empty", NO_KEY]
        assert tab.texts(".value")[:2] == [MARKUP, document]
        tab.open_all()
        assert tab.texts("dd[data-title=Key]") == [MARKUP, "\\u202Egnp.exe", "binary, 1 byteff", "gone", "empty"]
        assert tab.texts("dd[data-title=Headers]") == [f"{MARKUP}: {MARKUP}", "h: binary, base64 /w=="]
        assert tab.texts("dd[data-title=Value]") == [
            MARKUP,
            '{\n  "id": 12345678901234567890,\n  "price": 1.10,\n  "a": {},\n'
            '  "a": [\n    "<b>\\u0041\\",:",\n    null\n  ]\n}Format JSON',
            "a\\u0000\\u001B[31m\\u2066b\\r\n👩\u200d👧 سجل",
            "binary, 3 bytes00 ff 10",
            "deletion of the key",
            "empty",
            '{"cut off":' + "x" * 300,
        ]
        tab.check_layout(pictures, "records")
        tab.run("document.querySelector('[type=checkbox]').click()")
        assert tab.texts("dd[data-title=Value] .data")[1] == document
        tab.go(f"#/logs/{MARKUP}")
        tab.shows("The request failed")


def a_log_is_followed_through_restarts_and_gaps(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    cluster.append("live", numbered(range(12)))
    with console(browser, cluster.url, "#/logs/live/live") as tab:
        tab.lists(range(11, 1, -1))
        cluster.kill("gateway")
        try:
            tab.shows("Reconnecting")
            cluster.quorate("append", "live", stdin=f"{MARKUP}\n")
        finally:
            cluster.start_gateway()
        tab.lists(range(12, 1, -1))
        tab.choose("Pause")
        cluster.append("live", numbered(range(13, 20)))
        cluster.append("live", ["after the gap"])
        cluster.call("POST", "live", "/trim", {"before_offset": 20})
        # The tail may use any replica.
        cluster.quorate("verify")
        tab.choose("Resume")
        tab.shows("The records at offsets 13 to 19 were trimmed.")
        tab.lists([20, *range(12, 1, -1)])
        tab.check_layout(pictures, "live")
        cluster.append("live", numbered(range(21, 5000)))
        tab.lists(range(4999, 4799, -1))
        cluster.call("DELETE", "live")
        tab.shows("There is no such log")


def it_opens_on_topics_tables_and_queues(browser: Browser, _: Cluster, pictures: Path) -> None:
    with running(1) as cluster:
        topic_with_lag(cluster, "orders")
        for log in ["_kafka/brokers", "_kafka/groups/0", "audit", "mail", "orders/7"]:
            cluster.append(log, numbered(range(3)))
        cluster.call("PUT", "mail", "/cursors/senders", {"mode": "shared"})
        cluster.call("PUT", "files", "", {"table": {}})
        cluster.append("files", [{"key": "large", "value": "x" * 512_000}])
        cluster.call("POST", "files", "/trim", {"before_offset": 1})
        with console(browser, cluster.url) as tab:
            tab.has("tbody a", ["orders", "files", "audit", "mail", "orders/7"])
            tab.has("td.kind", ["topic4 partitions", "table", "log", "queue", "log"])
            tab.has("tbody li", ["search: 90", "billing: 60", "senders: 3"])
            assert tab.texts("[data-title=Records]")[:2] == ["100", "01 row"]
            assert tab.texts("[data-title=Size]")[1] == "500 KiB"
            tab.check_layout(pictures, "overview")
            tab.choose("Show 2 internal logs")
            tab.has("tbody a", ["_kafka/brokers", "_kafka/groups/0"])
            tab.go("#/logs/files")
            tab.shows("0 records, 500 KiB with its 1 row")
            # Partitions must not vanish with the log that defines their topic.
            cluster.call("DELETE", "orders", "?partition=0")
            tab.go("#/?q=orders")
            tab.has("td.kind", ["partition", "partition", "partition", "log"])


def it_works_under_the_prefix_of_a_proxy(browser: Browser, cluster: Cluster, _: Path) -> None:
    cluster.append("proxied/eu", numbered(range(2)))
    with proxy(cluster, "/tools/quorate") as url, console(browser, url, "#/?q=proxied") as tab:
        tab.shows("proxied/eu")
        tab.choose("proxied/eu")
        tab.lists([0, 1])
        tab.choose("Live")
        tab.lists([1, 0])


def a_secured_gateway_asks_for_a_token(browser: Browser, _: Cluster, pictures: Path) -> None:
    with running(1, secured=True) as cluster, console(browser, cluster.url, "#/logs/orders%2Feu") as tab:
        cluster.append("orders/eu", numbered(range(2)))
        cluster.append("salaries", ["secret"])
        cluster.quorate("access", "add", "billing", "--allow", "read:orders/*")
        token = cluster.quorate("access", "token", "billing").strip()
        tab.shows("This gateway needs your token")
        tab.enter("token", "wrong")
        tab.shows("The token was refused.")
        tab.check_layout(pictures, "token")
        tab.enter("token", token)
        tab.lists([0, 1])
        tab.choose("Live")
        cluster.append("orders/eu", ["new"])
        tab.lists([2, 1, 0])
        tab.choose("Overview")
        tab.shows("1 name\n")
        tab.enter("search", "salaries")
        tab.shows("by name")
        tab.choose('Open the log "salaries" by name')
        tab.shows("You are not allowed to read this")
        tab.check_layout(pictures, "refused")
        assert tab.run("localStorage.length + sessionStorage.length + document.cookie.length") == 0
        urls = [event["request"]["url"] for event in tab.mine("Network.requestWillBeSent")]
        assert not any(token in text for text in [*urls, tab.run("location.href + document.body.outerHTML")])
        tab.choose("Forget token")
        tab.shows("This gateway needs your token")


TESTS = [
    logs_are_searched_by_any_part_of_their_names,
    records_are_paged_by_keyboard,
    rows_are_looked_up_and_listed_by_prefix,
    rows_show_when_they_expire,
    a_page_of_large_records_has_no_holes,
    any_record_is_shown_as_text,
    a_log_is_followed_through_restarts_and_gaps,
    it_opens_on_topics_tables_and_queues,
    it_works_under_the_prefix_of_a_proxy,
    a_secured_gateway_asks_for_a_token,
    *console_topics.TESTS,
    *console_queues.TESTS,
]


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--only", default="", help="run the tests with this in their titles")
    options = parser.parse_args()
    with running(3) as cluster, chromium() as browser:
        tests = {test.__name__.replace("_", " "): partial(test, browser, cluster) for test in TESTS}
        return run_tests(tests, options.only)


if __name__ == "__main__":
    sys.exit(main())
