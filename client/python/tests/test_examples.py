"""The examples in docstrings and in the manual work."""

from __future__ import annotations

import ast
import asyncio
import doctest
import importlib
import inspect
import os
import re
import subprocess
import sys
import traceback
from collections.abc import Iterator
from contextlib import closing, redirect_stdout, suppress
from io import StringIO
from pathlib import Path

import pytest

import quorate
from cluster import Cluster

PACKAGE = Path(quorate.__file__).parent
PAGES = [Path(__file__).parents[1] / "README.md", Path(__file__).parents[3] / "docs/applications/python.md"]


def examples() -> Iterator[doctest.DocTest]:
    """Yields the docstrings with examples."""
    for file in sorted(PACKAGE.rglob("*.py*")):
        if file.suffix not in (".py", ".pyi"):
            continue
        module = ".".join(file.relative_to(PACKAGE).with_suffix("").parts)
        for node in ast.walk(ast.parse(file.read_text())):
            if isinstance(node, (ast.Module, ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)):
                name = f"{module}.{getattr(node, 'name', '')}"
                text = ast.get_docstring(node) or ""
                test = doctest.DocTestParser().get_doctest(text, {}, name, str(file), node.body[0].lineno)
                if test.examples:
                    yield test


def run(test: doctest.DocTest, names: dict[str, object], loop: asyncio.AbstractEventLoop) -> None:
    """Runs the examples as `python -m asyncio` does, where `await` works everywhere."""
    checker = doctest.OutputChecker()
    for example in test.examples:
        code = compile(example.source, test.name, "single", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT, dont_inherit=True)
        printed, wanted = StringIO(), example.want
        with redirect_stdout(printed):
            try:
                result = eval(code, names)
                if inspect.iscoroutine(result):
                    loop.run_until_complete(result)
            except Exception as error:
                if example.exc_msg is None:
                    raise
                print(traceback.format_exception_only(error)[-1], end="")
                wanted = example.exc_msg
        if not checker.check_output(wanted, printed.getvalue(), doctest.ELLIPSIS):
            pytest.fail(f"{example.source}wanted:\n{wanted}got:\n{printed.getvalue()}")


def delete_all_logs(client: quorate.sync.Client) -> None:
    for log in client.list_logs():
        # An empty schedule is deleted together with its log.
        with suppress(quorate.LogNotFound):
            client.delete_log(log.name)


@pytest.mark.parametrize("test", list(examples()), ids=lambda test: test.name)
def test_docstring(test: doctest.DocTest, client: quorate.sync.Client, cluster: Cluster) -> None:
    # Each example has a client and an empty log.
    delete_all_logs(client)
    client.create_log("orders")
    names: dict[str, object] = {"quorate": quorate, "asyncio": asyncio}
    module = test.name.rpartition(".")[0]
    names |= vars(importlib.import_module(f"quorate.{module}"))
    with closing(asyncio.new_event_loop()) as loop:
        if module.startswith("sync"):
            run(test, names | {"client": client}, loop)
        else:
            own = quorate.connect(*cluster.endpoints)
            run(test, names | {"client": own}, loop)
            loop.run_until_complete(own.close())


def programs() -> list[str]:
    """Returns the programs on the pages."""
    return [code for page in PAGES for code in re.findall(r"(?s)```python\n(.*?)```", page.read_text())]


@pytest.mark.parametrize("program", programs())
def test_program(program: str, client: quorate.sync.Client, cluster: Cluster) -> None:
    delete_all_logs(client)
    environment = {**os.environ, "QUORATE_ENDPOINTS": ",".join(cluster.endpoints)}
    program = program.replace("127.0.0.1:7101", cluster.endpoints[0])
    command = [sys.executable, "-W", "error", "-c", program]
    subprocess.run(command, env=environment, timeout=20, check=True)
