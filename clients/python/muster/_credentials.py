"""Finds the cluster and its credentials in the same order as the CLI (``src/client/connect.ts``)."""

from __future__ import annotations

import json
import os
from typing import Any, Optional

from ._api import Api, MusterError

#: The socket through which the members of a group use the node that runs as root.
_GROUP_SOCKET = "/run/muster.sock"


def find_api(
    server: Optional[str], api_key: Optional[str], home: Optional[str], cluster: Optional[str], timeout: float
) -> Api:
    if cluster is not None:
        return _from_login(cluster, timeout)
    server = server or (None if home else os.environ.get("MUSTER_SERVER"))
    if server:
        api_key = api_key or os.environ.get("MUSTER_API_KEY")
        return Api(timeout, server=server, api_key=api_key, ca_file=os.environ.get("MUSTER_CA_FILE"))
    home = home or os.environ.get("MUSTER_HOME")
    # A local node is used even while it is down, so that work never goes to another cluster by accident.
    if not home and not os.path.exists(os.path.join(_default_home(), "identity", "membership.json")):
        current = _read_logins()[0]
        if os.path.exists(_GROUP_SOCKET) and (not current or os.access(_GROUP_SOCKET, os.W_OK)):
            return Api(timeout, socket_path=_GROUP_SOCKET)
        if current:
            return _from_login(current, timeout)
    return Api(timeout, socket_path=os.path.join(home or _default_home(), "muster.sock"))


def _from_login(name: str, timeout: float) -> Api:
    """Tries the saved server, and then each controller."""
    login = _read_logins()[1].get(name)
    if login is None:
        raise MusterError("NOT_FOUND", f"no saved cluster is named {name}", None, "see `muster clusters`")
    *servers, last = dict.fromkeys([login["server"], *login.get("controllers", [])])
    for server in servers:
        try:
            return Api(timeout, server=server, api_key=login["apiKey"])
        except MusterError as error:
            if not error.is_transient:
                raise
    return Api(timeout, server=last, api_key=login["apiKey"])


def _read_logins() -> tuple[str, dict[str, Any]]:
    """Returns the name of the current cluster, and what ``muster login`` has saved for each name."""
    parent = os.environ.get("APPDATA") if os.name == "nt" else None
    path = os.path.join(parent or xdg_directory("CONFIG", "~/.config"), "muster", "clusters.json")
    try:
        with open(path, "rb") as file:
            logins = json.load(file)
        return logins["current"], logins.get("clusters", {})
    except FileNotFoundError:
        return "", {}
    except (OSError, ValueError, KeyError, TypeError) as error:
        suggestion = "delete the file, and run `muster login` again"
        raise MusterError("INVALID_CONFIG", f"cannot read {path}", repr(error), suggestion) from None


def _default_home() -> str:
    if hasattr(os, "getuid") and os.getuid() == 0:
        return "/var/lib/muster"
    return xdg_directory("DATA", "~/.local/share") + "/muster"


def xdg_directory(kind: str, default: str) -> str:
    path = os.environ.get(f"XDG_{kind}_HOME", "")
    return path if path.startswith("/") else os.path.expanduser(default)
