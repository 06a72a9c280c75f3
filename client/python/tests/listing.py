"""Lists what programs can rely on in a package. It reads the source; stubtest holds the stubs to the binding."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from dataclasses import dataclass
from importlib.util import resolve_name
from pathlib import Path

Listing = dict[str, set[str]]
"""Facts by subject. A later version may add facts. For a subject that ends with `requires`, it may only drop some."""

Function = ast.FunctionDef | ast.AsyncFunctionDef


def of_package(folder: Path) -> Listing:
    """Lists all public modules in a folder."""
    lister = _Lister(folder)
    for path, module in lister.modules.items():
        if all(map(_is_public, path.split("."))):
            for name in module.exports():
                lister.add_export(module, name)
    return lister.listing


def breaks(released: Listing, today: Listing) -> list[str]:
    """What a program for `released` would miss."""
    found = []
    for subject, facts in sorted(released.items()):
        now = today.get(subject, set())
        changed = now - facts if subject.endswith(" requires") else facts - now
        found += [f"{subject}: {fact}" for fact in sorted(changed)]
    return found


def to_text(listing: Listing) -> str:
    return "".join("; ".join([subject, *sorted(facts)]) + "\n" for subject, facts in sorted(listing.items()))


def from_text(text: str) -> Listing:
    lines = (line.split("; ") for line in text.splitlines())
    return {subject: set(facts) for subject, *facts in lines}


def _is_public(name: str) -> bool:
    return not name.startswith("_") or (name.endswith("__") and name != "__slots__")


def _definitions(body: list[ast.stmt]) -> Iterator[tuple[str, ast.stmt]]:
    for node in body:
        match node:
            case ast.ClassDef(name=name) | ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                yield name, node
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                yield name, node


@dataclass
class _Module:
    name: str
    package: str
    body: list[ast.stmt]

    def exports(self) -> list[str]:
        defined = dict(_definitions(self.body))
        if isinstance(declared := defined.get("__all__"), ast.Assign):
            return list(ast.literal_eval(declared.value))
        return list(filter(_is_public, defined))


class _Lister:
    def __init__(self, folder: Path) -> None:
        self.listing: Listing = {}
        self.modules: dict[str, _Module] = {}
        for file in [*folder.rglob("*.py"), *folder.rglob("*.pyi")]:
            package = ".".join(file.parent.relative_to(folder.parent).parts)
            name = package if file.stem == "__init__" else f"{package}.{file.stem}"
            self.modules[name] = _Module(name, package, ast.parse(file.read_text()).body)

    def add_export(self, module: _Module, name: str) -> None:
        path = f"{module.name}.{name}"
        if path in self.modules:
            self._add(path, "module")
            return
        found = self._find(module, name)
        assert found is not None, f"{path} is exported, but not defined in the package"
        self._add_definition(path, *found)

    def _add(self, subject: str, *facts: str) -> None:
        self.listing.setdefault(subject, set()).update(facts)

    def _find(self, module: _Module, name: str) -> tuple[_Module, ast.stmt] | None:
        """Follows imports to a definition. `None` if that is outside the package."""
        if own := dict(_definitions(module.body)).get(name):
            return module, own
        for node in module.body:
            if not isinstance(node, ast.ImportFrom):
                continue
            source = self.modules.get(resolve_name("." * node.level + (node.module or ""), module.package))
            for imported in node.names:
                if source is not None and name == (imported.asname or imported.name):
                    return self._find(source, imported.name)
        return None

    def _accepted(self, module: _Module, annotation: ast.expr | None) -> list[str]:
        """A fact for each alternative of a type."""
        match annotation:
            case None:
                return []
            case ast.BinOp(left=left, op=ast.BitOr(), right=right):
                return self._accepted(module, left) + self._accepted(module, right)
            case ast.Subscript(value=ast.Name(id="Literal"), slice=inner):
                values = inner.elts if isinstance(inner, ast.Tuple) else [inner]
                return [f"can be {ast.unparse(value)}" for value in values]
            case ast.Name(id=name):
                match self._find(module, name):
                    case (source, ast.Assign(value=aliased)):
                        return self._accepted(source, aliased)
        return [f"can be {ast.unparse(annotation)}"]

    def _add_definition(self, path: str, module: _Module, node: ast.stmt) -> None:
        match node:
            case ast.ClassDef():
                self._add_class(path, module, node)
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                self._add_function(path, module, node)
            case ast.AnnAssign():
                self._add(path, f"has type {ast.unparse(node.annotation)}")
            case ast.Assign():
                self._add(path, *self._accepted(module, node.value))

    def _ancestry(self, path: str, module: _Module, node: ast.ClassDef) -> Iterator[tuple[_Module, ast.ClassDef]]:
        """A class and then its bases in the package. Adds the bases that programs can name."""
        yield module, node
        for base in node.bases:
            name = ast.unparse(base).partition("[")[0]
            if any(name in other.exports() for other in self.modules.values() if "._" not in other.name):
                self._add(path, f"is a {name}")
            match self._find(module, name):
                case (source, ast.ClassDef() as inherited):
                    yield from self._ancestry(path, source, inherited)
                case _:
                    self._add(path, f"is a {name}")

    def _add_class(self, path: str, module: _Module, node: ast.ClassDef) -> None:
        decorators = [ast.unparse(decorator) for decorator in node.decorator_list]
        self._add(path, "class", *(decorator for decorator in decorators if decorator != "final"))
        members: dict[str, tuple[_Module, ast.stmt]] = {}
        for source, ancestor in reversed(list(self._ancestry(path, module, node))):
            members |= {name: (source, member) for name, member in _definitions(ancestor.body)}
            for inner in ast.walk(ancestor):
                match inner:
                    case ast.Attribute(value=ast.Name(id="self"), attr=name, ctx=ast.Store()) if _is_public(name):
                        self._add(f"{path}.{name}", "attribute")
        for name, (source, member) in members.items():
            if _is_public(name) and not self._is_internal_constructor(source, member):
                self._add_definition(f"{path}.{name}", source, member)

        fields = {name: member for name, (_, member) in members.items() if isinstance(member, ast.AnnAssign)}
        is_tuple = "is a NamedTuple" in self.listing[path]
        if is_tuple:
            self._add(path, f"unpacks to {', '.join(fields)}")
        if is_tuple or any(decorator.startswith("dataclass") for decorator in decorators):
            for position, (name, field) in enumerate(fields.items()):
                self._add_parameter(path, name, field.value, f"position {position}")

    def _add_function(self, path: str, module: _Module, node: Function) -> None:
        self._add(path, "async def" if isinstance(node, ast.AsyncFunctionDef) else "def")
        self._add(path, *map(ast.unparse, node.decorator_list))
        if node.returns is not None:
            self._add(path, f"returns {ast.unparse(node.returns)}")
        if "property" in self.listing[path]:
            return
        self._add(f"{path} requires")
        arguments = node.args
        positional = [one for one in arguments.posonlyargs + arguments.args if one.arg not in ("self", "cls")]
        required = [None] * (len(positional) - len(arguments.defaults))
        defaults = [*required, *arguments.defaults, *arguments.kw_defaults]
        for argument, default in zip(positional + arguments.kwonlyargs, defaults, strict=True):
            facts = self._accepted(module, argument.annotation)
            if argument in positional:
                facts.append(f"position {positional.index(argument)}")
            if argument not in arguments.posonlyargs:
                facts.append("by name")
            self._add_parameter(path, argument.arg, default, *facts)
        if rest := arguments.vararg:
            self._add(f"{path}(*)", f"position {len(positional)}", *self._accepted(module, rest.annotation))
        if rest := arguments.kwarg:
            self._add(f"{path}(**)", "by name", *self._accepted(module, rest.annotation))

    def _add_parameter(self, path: str, name: str, default: ast.expr | None, *facts: str) -> None:
        self._add(f"{path}({name})", *facts)
        if default is None:
            self._add(f"{path} requires", name)
        else:
            self._add(f"{path} requires")
            self._add(f"{path}({name})", f"defaults to {ast.unparse(default)}")

    def _is_internal_constructor(self, module: _Module, node: ast.stmt) -> bool:
        """Only the package can call a constructor that takes an object of the binding."""
        if not isinstance(node, ast.FunctionDef) or node.name != "__init__":
            return False
        names = {inner.id for inner in ast.walk(node.args) if isinstance(inner, ast.Name)}
        definitions = filter(None, (self._find(module, name) for name in names))
        return "_native" in names or any(source.name.endswith("._native") for source, _ in definitions)
