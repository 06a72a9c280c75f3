"""Opens the status page in Chromium with each of the verdicts and tests what a reader gets. check.sh runs it."""

import argparse
import json
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from browser import H1, WIDTHS, ZONE, Browser, Tab, chromium, run_tests
from page_server import PAGE, VERDICTS, Mock, Overview

LIMIT_BYTES = 100_000
CHARTS = 7


def opened(browser: Browser, mock: Mock, zone: str = ZONE) -> Tab:
    tab = Tab(browser, zone)
    tab.look(WIDTHS["desk"])
    tab.call("Page.navigate", url=mock.url)
    return tab


def innocent(tab: Tab, mock: Mock) -> None:
    assert not tab.errors(), tab.errors()
    assert not tab.strangers(mock.url), tab.strangers(mock.url)
    paths = {path.split("?")[0] for path in mock.asked}
    assert paths <= {"/", "/overview"}, paths


def verdict_is_shown(browser: Browser, pictures: Path, name: str) -> None:
    mock = Mock(Overview(name)).start()
    tab = opened(browser, mock)
    text = mock.overview.answer["verdict"]["text"]
    tab.wait(f"{H1} === {json.dumps(text)}")
    tab.check_layout(pictures, name)
    if name == "hostile":
        names = [log["name"] for log in mock.overview.answer["logs"]["top"]]
        shown = tab.run("[...document.querySelectorAll('#logs .name')].map(name => name.textContent)")
        assert shown == names[:3], shown
        assert tab.texts("#archives small") == [mock.overview.answer["archives"][0]["location"]]
        assert tab.texts("#archives td")[-1] == "behind, 2 gaps, damaged"
        service = mock.overview.answer["services"][0]
        assert tab.texts("#services bdi") == [service["name"], service["host"], service["version"]]
        assert tab.texts("#links small") == [mock.overview.answer["links"][0]["problem"]]
        assert tab.texts("#links td.number")[:3] == ["copy", "unknown", "unknown"]
        assert tab.run("window.taken === undefined && !document.querySelector('img, iframe, object, main script')")
    if name == "well":
        assert tab.texts("#archives td.number") == ["14 s", "5 min", "no alarm", "7 h", "never", "no alarm"]
    innocent(tab, mock)
    tab.close()
    mock.stop()


def silent_node_is_told(browser: Browser, pictures: Path) -> None:
    mock = Mock(Overview("warning")).start()
    tab = opened(browser, mock)
    text = tab.wait(f"{H1}?.includes('one more loss') && {H1}")
    mock.stop()
    tab.wait(f"{H1} === 'Node 1 does not answer.' && document.body.classList.contains('old')")
    tab.check_layout(pictures, "silent")
    back = Mock(mock.overview, mock.server_port).start()
    tab.wait(f"{H1} === {json.dumps(text)} && !document.body.classList.contains('old')")
    innocent(tab, back)
    tab.close()
    back.stop()


def charts_are_read_by_keyboard(browser: Browser, pictures: Path) -> None:
    mock = Mock(Overview("warning")).start()
    tab = opened(browser, mock)
    tab.wait(f"document.querySelectorAll('.plot').length === {CHARTS}")
    for _ in range(20):
        tab.press("Tab")
        if tab.run("document.activeElement.matches('.plot')"):
            break
    said = "document.activeElement.getAttribute('aria-valuetext')"
    newest = tab.run(said)
    tab.press("ArrowLeft")
    tab.wait(f"{said} !== {json.dumps(newest)}")
    tab.press("Home")
    tab.wait("document.activeElement.getAttribute('aria-valuenow') < -800")
    for _ in range(30):
        tab.press("ArrowLeft")
    tab.run("document.activeElement.dispatchEvent(new KeyboardEvent('keydown', {key: 'PageUp', bubbles: true}))")
    tab.wait("document.querySelector('.now') !== null")
    tab.picture(pictures / "readout.png")
    # The next answers leave the focus where it is.
    asked = len(mock.asked)
    while len(mock.asked) < asked + 2:
        time.sleep(0.1)
    assert tab.run("document.activeElement.matches('.plot')")
    assert any(path.startswith("/overview?since=") for path in mock.asked), mock.asked
    innocent(tab, mock)
    tab.close()
    mock.stop()


def charts_are_read_by_pointer(browser: Browser, _: Path) -> None:
    mock = Mock(Overview("warning")).start()
    tab = opened(browser, mock)
    tab.wait(f"document.querySelectorAll('.plot').length === {CHARTS}")
    tab.run("document.querySelector('.plot').scrollIntoView({block: 'center'})")
    middle = "(({left, top, width, height}) => [left + width / 2, top + height / 2])"
    x, y = tab.run(f"{middle}(document.querySelector('.plot svg').getBoundingClientRect())")
    tab.call("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)
    tab.wait(f"document.querySelectorAll('.now').length === {CHARTS}")
    ago = tab.run("document.querySelector('.plot').getAttribute('aria-valuenow')")
    assert abs(int(ago) + 450) < 10, ago
    tab.call("Input.dispatchMouseEvent", type="mouseMoved", x=5, y=5)
    tab.wait("document.querySelector('.now') === null")
    innocent(tab, mock)
    tab.close()
    mock.stop()


def hidden_tab_asks_nothing(browser: Browser, _: Path) -> None:
    mock = Mock(Overview("well")).start()
    tab = opened(browser, mock)
    tab.wait(f"{H1}?.startsWith('All is well')")
    hide = "Object.defineProperty(document, 'hidden', {{value: {}, configurable: true}});"
    change = "document.dispatchEvent(new Event('visibilitychange'))"
    tab.run(hide.format("true") + change)
    time.sleep(0.5)
    asked = len(mock.asked)
    time.sleep(3)
    assert len(mock.asked) == asked, mock.asked
    tab.run(hide.format("false") + change)
    time.sleep(1)
    assert len(mock.asked) == asked + 1, mock.asked
    tab.close()
    mock.stop()


def without_javascript_it_names_the_text(browser: Browser, pictures: Path) -> None:
    mock = Mock(Overview("well")).start()
    tab = Tab(browser)
    tab.look(WIDTHS["phone"])
    tab.call("Emulation.setScriptExecutionDisabled", value=True)
    tab.call("Page.navigate", url=mock.url)
    time.sleep(1)
    root = tab.call("DOM.getDocument", depth=0)["root"]["nodeId"]
    found = tab.call("DOM.querySelector", nodeId=root, selector="noscript a[href=alarms]")["nodeId"]
    assert found, "no link to the text"
    tab.picture(pictures / "without-javascript.png")
    assert mock.asked == ["/"], mock.asked
    tab.close()
    mock.stop()


def lag_gaps_and_disk_use_are_shown(browser: Browser, _: Path) -> None:
    mock = Mock(Overview("warning")).start()
    tab = opened(browser, mock)
    tab.wait(f"document.querySelectorAll('.plot').length === {CHARTS}")
    assert tab.texts("#cursors td")[:5] == ["ledger on payments", "200,412", "196 MiB", "11 min old", "0"]
    assert tab.texts("#cursors td")[5:7] == ["kafka:search on the topic clicks", "8,120"]
    assert tab.texts("#cursors td small") == ["The figures cover only 3 of its partitions."]
    assert tab.texts("#logs p")[0] == "There are 214 logs, including the partitions of 2 topics."
    # Appends are unknown for the first four of the 15 minutes. The unit of these boxes is a second.
    gap, line = (
        tab.run(f"(({{x, width}}) => [x, x + width])(document.querySelector('.plot .{kind}').getBBox())")
        for kind in ["gap", "line"]
    )
    assert gap[0] < 5, gap
    assert 200 < gap[1] == line[0] < 245, (gap, line)
    assert "Hatched periods are unknown" in tab.texts("#history .head")[0]
    assert tab.run("document.querySelector('.bar i').style.width") == "17.6%"
    tab.close()
    mock.stop()


def unknown_lag_and_rates_are_not_shown_as_none(browser: Browser, _: Path) -> None:
    mock = Mock(Overview("critical")).start()
    tab = opened(browser, mock)
    tab.wait("document.querySelector('#logs .name') !== null")
    assert tab.texts("#cursors p") == ["The lag in 2 groups is unknown, because no leader reports it."]
    assert tab.texts("#logs p")[1] == "Largest: orders (295 GiB), payments (90 GiB)"
    tab.close()
    mock.stop()


def each_kafka_gateway_is_listed_once(browser: Browser, _: Path) -> None:
    mock = Mock(Overview("warning")).start()
    tab = opened(browser, mock)
    states = "[...document.querySelectorAll('#services td:last-child')].map(cell => cell.textContent).join()"
    tab.wait(f"{states} === 'running,silent,running,down'")
    assert tab.texts("#services td:first-child")[2:] == [
        "Kafka gateway kafka1.example:9092broker 1, on kafka1 ",
        "Kafka gateway kafka2.example:9092broker 2 ",
    ]
    # As on a secured cluster.
    answer = mock.overview.answer
    mock.overview.answer = answer | {
        "services": [service | {"name": None, "host": None} for service in answer["services"]],
        "kafka_gateways": [broker | {"address": None} for broker in answer["kafka_gateways"]],
    }
    tab.wait("!document.querySelector('#services').innerText.includes('9092')")
    assert tab.run(states) == "running,silent,running,down"
    tab.close()
    mock.stop()


def with_300_topics() -> Overview:
    """As a node reports them: 20 topics with five consumers each, ten cursors and 20 logs."""
    overview = Overview("well")
    consumers = [{"cursor": f"service-{number}", "behind_records": 900 - number} for number in range(5)]
    topic = {"partitions": 2, "counted": 2, "records": 1000, "bytes": 65536, "consumers": consumers}
    cursor = {"name": "service-0", "behind_records": 450, "behind_bytes": 4096, "workers": 1}
    log = {"records_per_s": 5, "bytes_per_s": 500, "bytes": 32768, "records": 500}
    partitions = [f"topic-{number}{suffix}" for number in range(10) for suffix in ["", "/1"]]
    overview.history = Overview("warning").history
    overview.answer |= {
        "topics": {"count": 300, "shown": True, "top": [topic | {"name": f"topic-{number}"} for number in range(20)]},
        "cursors": {"measured": 3000, "shown": True, "top": [cursor | {"log": name} for name in partitions[:10]]},
        "logs": {"count": 600, "shown": True, "top": [log | {"name": name} for name in partitions]},
    }
    return overview


def it_begins_with_the_charts_and_stays_short_with_300_topics(browser: Browser, pictures: Path) -> None:
    mock = Mock(with_300_topics()).start()
    tab = opened(browser, mock)
    tab.wait(f"document.querySelectorAll('.plot').length === {CHARTS}")
    assert tab.run("document.querySelector('#history').getBoundingClientRect().bottom <= innerHeight")
    assert tab.run("document.documentElement.scrollHeight") < 3 * 800
    assert tab.texts("#cursors td")[:4] == ["service-0 on the topic topic-0", "900", "8 KiB", "2"]
    tab.check_layout(pictures, "topics")
    tab.run("document.querySelector('#cursors button').click()")
    assert len(tab.texts("#cursors tbody tr")) == 100
    innocent(tab, mock)
    tab.close()
    mock.stop()


def placed_without_a_zone() -> Overview:
    """12 nodes in three zones with 64 groups. Every third node is down, and group 4 moves."""
    overview = Overview("many")
    ids = range(1, 13)
    states = [{node: "leader" if node == 1 else "voter" if node <= 5 else "learner" for node in ids}]
    states += [{g % 4 * 3 + 1: "leader", g // 4 % 4 * 3 + 2: "voter", g // 16 * 3 + 3: "voter"} for g in range(64)]
    states = [{node: state if node % 3 else "down" for node, state in group.items()} for group in states]
    states[4] |= {2: "leaving", 5: "arriving"}
    nodes = []
    for node in ids:
        own = [{"group": g, "role": group[node]} for g, group in enumerate(states) if node in group]
        facts = overview.answer["nodes"][0] | {"groups": own} if node % 3 else {"answers": False}
        nodes.append(facts | {"id": node, "client": f"10.0.0.{node}:7101", "zone": f"eu-{(node - 1) % 3 + 1}"})
    overview.answer |= {
        "verdict": {"level": "warning", "text": "4 nodes are down. Appends work, but one more loss stops them."},
        "nodes": nodes,
        "alarms": [
            {"name": "zone_down", "text": "No node in zone eu-3 answers."},
            *({"name": "node_down", "node": node, "text": f"Node {node} does not answer."} for node in ids[2::3]),
            *({"name": "voters_missing", "group": g, "text": f"Group {g} lacks a voter."} for g in range(1, 65)),
        ],
        "placement": {
            "replicas": 3,
            "groups": [{"group": g, "live_voters": 2 if g else 4, "replicas": group} for g, group in enumerate(states)],
            "moves": [{"group": 4, "from": 2, "to": 5, "reason": "disk"}],
        },
    }
    return overview


def many_placed_groups_fit_one_screen(browser: Browser, pictures: Path) -> None:
    mock = Mock(placed_without_a_zone()).start()
    tab = opened(browser, mock)
    tab.wait("document.querySelectorAll('#groups td').length === 12 * 65")
    assert tab.run("(box => box.scrollWidth <= box.clientWidth)(document.querySelector('#groups .box'))")
    assert tab.run("document.querySelector('#groups').offsetHeight < innerHeight")
    assert tab.texts("#groups li")[:2] == [
        "Only 2 of 3 voters are up in groups 1\N{EN DASH}64",
        "Group 4 moves from node 2 to node 5 (disk)",
    ]
    assert (len(tab.texts("#alarms li")), len(tab.texts("#members tbody tr"))) == (3, 12)
    tab.check_layout(pictures, "placed")
    innocent(tab, mock)
    tab.close()
    mock.stop()


def picture_for_the_manual(browser: Browser, path: Path) -> None:
    mock = Mock(Overview("warning")).start()
    tab = opened(browser, mock, zone="UTC")
    tab.wait(f"document.querySelectorAll('.plot').length === {CHARTS}")
    tab.run("document.body.style.fontFamily = 'Inter, Roboto, system-ui, sans-serif'")
    tab.picture(path, tab.run("document.querySelector('#services').getBoundingClientRect().top + scrollY + 24"))
    tab.close()
    mock.stop()


BEHAVIOURS = [
    silent_node_is_told,
    many_placed_groups_fit_one_screen,
    lag_gaps_and_disk_use_are_shown,
    each_kafka_gateway_is_listed_once,
    it_begins_with_the_charts_and_stays_short_with_300_topics,
    unknown_lag_and_rates_are_not_shown_as_none,
    charts_are_read_by_keyboard,
    charts_are_read_by_pointer,
    hidden_tab_asks_nothing,
    without_javascript_it_names_the_text,
]


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--picture", type=Path, help="take the picture for the manual instead")
    parser.add_argument("--only", default="", help="run the tests with this in their titles")
    options = parser.parse_args()
    size = PAGE.stat().st_size
    assert size < LIMIT_BYTES, f"the page has {size} bytes, and should have less than {LIMIT_BYTES}"

    with chromium() as browser:
        if options.picture:
            picture_for_the_manual(browser, options.picture)
            return 0
        tests: dict[str, Callable[[Path], None]] = {
            f"the verdict of {path.stem}.json": partial(verdict_is_shown, browser, name=path.stem)
            for path in sorted(VERDICTS.glob("*.json"))
        }
        tests |= {test.__name__.replace("_", " "): partial(test, browser) for test in BEHAVIOURS}
        return run_tests(tests, options.only)


if __name__ == "__main__":
    sys.exit(main())
