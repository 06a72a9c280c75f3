"""Merged views. The logs of both sites are in one cluster."""

from __future__ import annotations

import pytest

import quorate

SITES = ["eu", "us"]


def values(seen: quorate.Seen) -> list[bytes | None]:
    return [sibling.value for sibling in seen.siblings]


def test_concurrent_writes_are_siblings_until_one_replaces_them(client: quorate.sync.Client, log: str) -> None:
    client.create_log(f"eu/{log}")
    with client.merged(log, SITES, writing_at="eu") as view:
        nothing = view.get("k")
        assert (nothing.siblings, nothing.last, nothing.age) == ([], None, None)
        first = view.put("k", {"n": 1}, nothing)
        view.put(b"k", "two", nothing)
        seen = view.get("k")
        assert seen.siblings[0] == quorate.Sibling("eu", 0, first.timestamp_ms, b'{"n":1}')
        assert (seen.last, seen.merge(b"+".join), view.keys()) == (b"two", b'{"n":1}+two', [b"k"])
        with pytest.raises(quorate.Invalid, match="same key"):
            view.put("other", "x", seen)
        view.delete("k", seen)
        assert (values(view.get("k")), view.keys()) == ([None], [])
    with pytest.raises(quorate.Closed):
        view.get("k")


def test_offline_edits_of_a_saved_view_replace_each_other(client: quorate.sync.Client, log: str, silent: str) -> None:
    own = client.create_log(f"eu/{log}").log.name
    with client.merged(log, SITES, writing_at="eu") as view:
        view.put("k", "online", view.get("k"))
        saved = view.save()
    with quorate.sync.connect(silent) as offline:
        view = offline.merged(log, SITES, saved=saved)
        seen = view.get("k")
        assert (seen.last, seen.age) == (b"online", None)
        first = seen.draft(None)
        second = seen.draft("offline", revising=first)
        with pytest.raises(quorate.Invalid, match="same key"):
            view.get("other").draft("x", revising=first)
        view.close()
    client.append(own, [first, second])
    client.trim_log(own, 1)
    with client.merged(log, SITES, writing_at="eu", saved=saved) as view:
        assert values(view.get("k")) == [b"offline"]
    with pytest.raises(quorate.Trimmed, match="resume a view"), client.merged(log, SITES, writing_at="eu"):
        pass
