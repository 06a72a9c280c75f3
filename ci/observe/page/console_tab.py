"""A tab with the console, as a user works with it."""

import json
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from browser import TEXT, WIDTHS, ZONE, Browser, Tab

MARKUP = '"><img src=x onerror=window.taken=1><script>taken=1</script>'
OFFSETS = "[...document.querySelectorAll('.offset')].map(offset => offset.textContent).join()"


class Console(Tab):
    def shows(self, text: str) -> None:
        self.wait(f"{TEXT}.includes({json.dumps(text)})")

    def lists(self, offsets: Iterable[int]) -> None:
        self.wait(f"{OFFSETS} === '{','.join(map(str, offsets))}'")

    def has(self, selector: str, texts: list[str]) -> None:
        found = f"[...document.querySelectorAll({json.dumps(selector)})].map(element => element.textContent)"
        self.wait(f"JSON.stringify({found}) === JSON.stringify({json.dumps(texts)})")

    def open_all(self) -> None:
        """Opens each record of the page."""
        self.run("document.querySelectorAll('details').forEach(details => details.open = true)")
        self.wait("[...document.querySelectorAll('details')].every(details => details.querySelector('dl'))")

    def bottom_of(self, selector: str) -> float:
        last = f"[...document.querySelectorAll({json.dumps(selector)})].at(-1)"
        return float(self.run(f"{last}.getBoundingClientRect().bottom + scrollY"))

    def go(self, fragment: str) -> None:
        self.run(f"location.hash = {json.dumps(fragment)}")

    def tab_to(self, name: str) -> None:
        """Presses Tab until the focus is on the control with this text or id."""
        focused = f"[document.activeElement.id, document.activeElement.textContent].includes({json.dumps(name)})"
        for _ in range(120):
            if self.run(focused):
                return
            self.press("Tab")
        raise AssertionError(f"the keyboard doesn't reach {name}")

    def choose(self, name: str) -> None:
        self.tab_to(name)
        self.press("Enter")

    def enter(self, field: str, text: str) -> None:
        self.tab_to(field)
        self.run("document.activeElement.select()")
        if text:
            self.call("Input.insertText", text=text)
        else:
            self.run("document.activeElement.value = ''")
        self.press("Enter")


@contextmanager
def console(browser: Browser, url: str, fragment: str = "", zone: str = ZONE) -> Iterator[Console]:
    """Afterwards checks that the page ran no foreign markup, had no errors, and sent only GETs to `url`."""
    tab = Console(browser, zone)
    try:
        tab.look(WIDTHS["desk"])
        tab.call("Page.navigate", url=url + fragment)
        tab.wait("document.querySelector('#session')?.hidden === false")
        yield tab
        assert tab.run("window.taken === undefined && !document.querySelector('img, body script')")
        # Chromium logs each request that is refused or broken off.
        errors = [error for error in tab.errors() if error.get("source") != "network"]
        assert not errors, errors
        assert not tab.strangers(url), tab.strangers(url)
        assert {event["request"]["method"] for event in tab.mine("Network.requestWillBeSent")} == {"GET"}
    finally:
        tab.close()


def numbered(numbers: Iterable[int]) -> list[str]:
    return [f"record {number}" for number in numbers]
