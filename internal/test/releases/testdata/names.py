"""Prints the public names of package lockd, including members and parameters, one per line."""

import importlib
import inspect


def show(name: str, value: object) -> None:
    print(name)
    if inspect.isclass(value):
        fields = {field for base in value.__mro__ for field in getattr(base, "__annotations__", ())}
        for member in fields.union(dir(value)):
            if not member.startswith("_"):
                function = getattr(value, member, None)
                show(f"{name}.{member}", function if inspect.isfunction(function) else None)
        value = value.__init__
    if inspect.isfunction(value):
        for parameter in inspect.signature(value).parameters.values():
            if parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                print(f"{name}.{parameter.name}")


for module_name in ("lockd", "lockd.guard", "lockd.testing"):
    print(module_name)
    module = importlib.import_module(module_name)
    for export in module.__all__:
        show(f"{module_name}.{export}", getattr(module, export))
