"""The console's tests of queues: jobs by state, scheduled records and dead letters."""

from pathlib import Path

from browser import Browser
from console_cluster import Cluster
from console_tab import MARKUP, console, numbered


def claim(cluster: Cluster, log: str, records: int, mode: str = "shared") -> int:
    """Claims the next records for the cursor `senders`."""
    request = {"worker": MARKUP + "\u202e", "max_records": records, "lease_ms": 600_000, "create": {"mode": mode}}
    number: int = cluster.call("POST", log, "/cursors/senders/claims", request)["claim"]
    return number


def give_up(cluster: Cluster, log: str, held: int, offset: int, error: str) -> None:
    """Moves a record to the log `dead`, which all queues share."""
    cluster.call("PUT", "dead")
    move = {"claim": held, "offset": offset, "log": "dead", "attempts": 3, "error": error, "any_group": True}
    cluster.call("POST", log, "/cursors/senders/dead-letters", move)


def a_queue_shows_its_jobs_by_state_and_its_dead_letters(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    cluster.append("other", ["not ours"])
    give_up(cluster, "other", claim(cluster, "other", 1), 0, "of another queue")
    cluster.append("jobs", numbered(range(10)))
    with console(browser, cluster.url, "#/logs/jobs/cursors") as tab:
        tab.shows("This log has no cursors.")
        cluster.call("PUT", "jobs", "/cursors/archive", {"to": "end"})
        held = claim(cluster, "jobs", 6)
        give_up(cluster, "jobs", held, 0, MARKUP)
        back = {"claim": held, "back": [1, 2], "delay_ms": 3_600_000}
        cluster.call("POST", "jobs", "/cursors/senders/acknowledgements", back)
        tab.has("tbody tr:first-child td:nth-child(n + 2):nth-child(-n + 5)", ["4", "3", "2", "1"])
        assert tab.texts("[data-title=Workers]") == [MARKUP + "\\u202E", "none"]
        tab.has(".error", [MARKUP])
        assert tab.texts(".attempts, .value") == ["3", "record 0"]

        cluster.quorate("redrive", "dead")
        give_up(cluster, "jobs", held, 3, "no such address")
        tab.has(".error", ["no such address", f"redriven {MARKUP}"])
        tab.check_layout(pictures, "queue")
        tab.open_all()
        tab.choose("Go to the original record")
        tab.lists(range(3, 11))


def a_queue_shows_its_scheduled_records_by_due_time(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    cluster.append("reminders", ["now"])
    cluster.call("PUT", "reminders", "/cursors/senders", {"mode": "shared"})
    with console(browser, cluster.url, "#/?q=reminders") as tab:
        tab.has("td.kind", ["queue"])
        tab.choose("reminders")
        tab.shows("Delayed")
        assert tab.texts("h2") == []
        cluster.quorate("append", "reminders", "--after", "100h", "--id", "a", stdin="last\n")
        cluster.quorate("append", "reminders", "--after", "150m", "--id", MARKUP, stdin=f"{MARKUP}\n")
        cluster.quorate("append", "reminders", "--after", "750m", "--id", "z", stdin="second\n")
        tab.has("#scheduled .deadline", ["in 2 h", "in 12 h", "in 4 days"])
        assert tab.texts(".id") == [MARKUP, "z", "a"]
        assert tab.texts(".value") == [MARKUP, "second", "last"]
        tab.check_layout(pictures, "scheduled")
        cluster.call("DELETE", "reminders", "/scheduled?id=z")
        tab.has(".id", [MARKUP, "a"])
        tab.go("#/?q=reminders")
        tab.has("td.kind", ["queue", "schedule"])
        tab.choose("{reminders}-later")
        tab.has(".deadline", ["in 2 h", "in 4 days"])


def a_topic_shows_the_waiting_jobs_of_all_partitions(browser: Browser, cluster: Cluster, pictures: Path) -> None:
    cluster.create("topic", "create", "mails", "--partitions", "2")
    for log in ["mails", "mails/1"]:
        cluster.append(log, ["bad"])
        give_up(cluster, log, claim(cluster, log, 1, "ordered"), 0, f"failed in {log}")
    # These keys belong to the partitions 0 and 1.
    cluster.quorate("append", "mails", "--after", "150m", "--key-separator", ":", stdin="21:first\n")
    cluster.quorate("append", "mails", "--after", "750m", "--key-separator", ":", stdin="abc:second\n")
    with console(browser, cluster.url, "#/topics/mails/consumers") as tab:
        tab.has("[data-title=Jobs] li", ["2 dead"])
        tab.has(".error", ["failed in mails/1", "failed in mails"])
        tab.has("#scheduled :is(.partition, .key)", ["0", "21", "1", "abc"])
        tab.check_layout(pictures, "topic-jobs")
        tab.go("#/logs/mails/cursors")
        tab.has(".error", ["failed in mails"])
        tab.has("#scheduled .key", ["21"])


TESTS = [
    a_queue_shows_its_jobs_by_state_and_its_dead_letters,
    a_queue_shows_its_scheduled_records_by_due_time,
    a_topic_shows_the_waiting_jobs_of_all_partitions,
]
