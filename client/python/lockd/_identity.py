"""The names that describe this client to operators. See "Metadata" in client/README.md."""

from __future__ import annotations

import os
import re
import socket
import sys

from . import _arguments
from .errors import invalid

_IDENTITY_VARIABLE = "LOCKD_IDENTITY"
_MAX_IDENTITY_SIZE, _MAX_HOST_SIZE, _MAX_PROGRAM_SIZE = 1024, 256, 256
_INITIAL_PID_NAMESPACE = "pid:[4026531836]"  # PROC_PID_INIT_INO in the Linux kernel

# Keyed by process ID, so that a forked child gets its own suffix.
_suffixes: dict[int, str] = {}


def read_identity(value: str | None) -> str | None:
    """Return the validated argument or LOCKD_IDENTITY, or None if both are empty."""
    if value is not None and value != "":
        return _arguments.text("identity", value, _MAX_IDENTITY_SIZE)
    value = _arguments.text(_IDENTITY_VARIABLE, os.environ.get(_IDENTITY_VARIABLE, "").strip(), _MAX_IDENTITY_SIZE)
    if re.search(r"[\x00-\x1f\x7f-\x9f]", value):
        raise invalid(f"invalid {_IDENTITY_VARIABLE} {value!r}: remove the control character")
    return value or None


def read_program(value: str | None) -> str | None:
    """Return the validated argument, or None if it is empty."""
    if value is None:
        return None
    return _arguments.text("program", value, _MAX_PROGRAM_SIZE) or None


def host_name() -> str:
    return fit_text(socket.gethostname(), _MAX_HOST_SIZE)


def default_identity() -> str:
    """Return host:pid, followed by a random suffix if other containers may share both."""
    pid = os.getpid()
    if pid not in _suffixes:
        _suffixes.setdefault(pid, "-" + os.urandom(3).hex() if _may_be_container() else "")
    return f"{host_name()}:{pid}{_suffixes[pid]}"


def default_program() -> str:
    """Return the name of the main module or script, or of the interpreter if there is neither.

    It does not use sys.argv, which programs modify and which may contain secrets.
    """
    main = sys.modules.get("__main__")
    module = getattr(getattr(main, "__spec__", None), "name", "")
    path = getattr(main, "__file__", None)
    if not path or path == "<stdin>":
        name = os.path.basename(sys.executable or "python")
    elif module == "__main__":  # a directory or ZIP archive that contains __main__.py
        name = os.path.basename(os.path.dirname(os.path.abspath(path)))
    else:
        name = module.removesuffix(".__main__") or os.path.basename(path)
    return fit_text(name, _MAX_PROGRAM_SIZE)


def _may_be_container() -> bool:
    # PID 1 always qualifies, because a container can also be a virtual machine with its own kernel.
    if os.getpid() == 1:
        return True
    try:
        return sys.platform == "linux" and os.readlink("/proc/self/ns/pid") != _INITIAL_PID_NAMESPACE
    except OSError:
        return True


def fit_text(text: str, limit: int) -> str:
    """Return text that encodes as valid UTF-8 of at most limit bytes, as the protocol requires."""
    return text.encode(errors="replace")[:limit].decode(errors="ignore")
