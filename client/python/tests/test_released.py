"""Programs written for a released version keep working: all that the lists in `released/` state still holds.

With RELEASE=VERSION, the test writes the list of a new release.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

import listing

HERE = Path(__file__).parent

SHAPES = """
Kind = Literal["round", "square"]

@dataclass(frozen=True)
class Size:
    width: int
    height: int = 1

class Point(NamedTuple):
    x: float

class TooSmall(ValueError): ...

class _Base:
    async def draw(self) -> bytes: ...

class Shape(_Base):
    def grow(self, by: int | str, *, twice: bool = False) -> None: ...
"""


def test_everything_released_still_holds() -> None:
    today = listing.of_package(HERE.parent / "python" / "quorate")
    if release := os.environ.get("RELEASE"):
        (HERE / "released" / f"{release}.txt").write_text(listing.to_text(today))
    files = list(HERE.glob("released/*.txt"))
    assert files, "there is no release to compare with"
    for file in files:
        broken = listing.breaks(listing.from_text(file.read_text()), today)
        assert not broken, "\n".join([f"changed since {file.stem}:", *broken])


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (', "square"', "", ["Kind: can be 'square'"]),
        ("width: int", "width: int; depth: int = 0", ["Size(height): position 1"]),
        ("x: float", "x: float; y: float = 0", ["Point: unpacks to x"]),
        ("ValueError", "Exception", ["TooSmall: is a ValueError"]),
        ("async def", "def", ["Shape.draw: async def"]),
        ("-> bytes", "-> bytes | None", ["Shape.draw: returns bytes"]),
        ("draw(self", "draw(self, pen: str", ["Shape.draw requires: pen"]),
        ("Shape(_Base)", "Shape", ["Shape.draw: async def", "Shape.draw: returns bytes"]),
        ("int | str", "int", ["Shape.grow(by): can be str"]),
        ("*,", "/, *,", ["Shape.grow(by): by name"]),
        ("= False", "= True", ["Shape.grow(twice): defaults to False"]),
        # Additions.
        ('"square"', '"square", "oval"', []),
        ("int = 1", "int = 1; depth: int = 0", []),
        ("int | str", "int | str | None = None", []),
        ("*,", "*, slowly: bool = False,", []),
    ],
)
def test_what_breaks_a_program(tmp_path: Path, old: str, new: str, expected: list[str]) -> None:
    assert SHAPES.count(old) == 1
    package = tmp_path / "shapes"
    package.mkdir()
    (package / "__init__.py").write_text(SHAPES)
    released = listing.from_text(listing.to_text(listing.of_package(package)))
    (package / "__init__.py").write_text(SHAPES.replace(old, new))
    assert listing.breaks(released, listing.of_package(package)) == [f"shapes.{line}" for line in expected]
