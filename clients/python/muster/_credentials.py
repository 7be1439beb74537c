"""Finds the cluster and its credentials in the same order as the CLI (``src/client/connect.ts``)."""

from __future__ import annotations

import json
import os
from typing import Any, Optional

from ._api import Api, MusterError

_ROOT_HOME = "/var/lib/muster"


def find_api(
    server: Optional[str], api_key: Optional[str], home: Optional[str], cluster: Optional[str], timeout: float
) -> Api:
    if cluster is not None:
        return _from_login(cluster, None, timeout)
    server = server or (None if home else os.environ.get("MUSTER_SERVER"))
    if server or not os.environ.get("MUSTER_SERVER"):
        api_key = api_key or os.environ.get("MUSTER_API_KEY")
    if server:
        return Api(timeout, server=server, api_key=api_key, ca_file=os.environ.get("MUSTER_CA_FILE"))
    chosen = home or os.environ.get("MUSTER_HOME")
    home = chosen or _default_home()
    own = _read_node(home)
    node = own or (None if chosen else _read_node(_ROOT_HOME))
    current, logins = _read_logins()
    ordered = [logins.get(current, {}), *logins.values()]
    keys = [login["apiKey"] for login in ordered if node and login.get("clusterId") == node["cluster"]["id"]]
    # The user's own node selects the cluster even while it is down, so that work never goes elsewhere by accident.
    if current and not (keys or own or chosen):
        return _from_login(current, api_key, timeout)
    api_key = api_key or next(iter(keys), None)
    socket_path = os.path.join(home, "muster.sock")
    if node and api_key:
        # The daemon of a managed machine can read the login anyway. That of a lent machine is not trusted.
        is_lent = os.path.exists(os.path.join(home if own else _ROOT_HOME, "lent"))
        if is_lent or not (own and os.access(socket_path, os.W_OK)):
            first, *others = node["controllers"]
            ca_pem = None if is_lent else node["ca_pem"]
            return Api(timeout, server=first, controllers=others, api_key=api_key, ca_pem=ca_pem)
    elif node and not own:
        raise MusterError("UNAUTHENTICATED", "you are not signed in", None, "run `muster login`")
    return Api(timeout, socket_path=socket_path, api_key=api_key)


def _from_login(name: str, api_key: Optional[str], timeout: float) -> Api:
    login = _read_logins()[1].get(name)
    if login is None:
        raise MusterError("NOT_FOUND", f"no saved cluster is named {name}", None, "see `muster clusters`")
    controllers = login.get("controllers", [])
    return Api(timeout, server=login["server"], controllers=controllers, api_key=api_key or login["apiKey"])


def _read_node(home: str) -> Any:
    """Returns what a node publishes about its cluster, or None if the directory has no node."""
    try:
        with open(os.path.join(home, "node.json"), "rb") as file:
            return json.load(file)
    except (OSError, ValueError):
        return None


def _is_root() -> bool:
    return hasattr(os, "getuid") and os.getuid() == 0


def _read_logins() -> tuple[str, dict[str, Any]]:
    """Returns the name of the current cluster, and what ``muster login`` has saved for each name."""
    parent = os.environ.get("APPDATA") if os.name == "nt" else None
    user = os.environ.get("SUDO_USER", "") if _is_root() else ""
    path = os.path.join(parent or xdg_directory("CONFIG", f"~{user}/.config"), "muster", "clusters.json")
    if not os.path.isfile(path):
        return "", {}
    try:
        with open(path, "rb") as file:
            logins = json.load(file)
        return logins["current"], logins.get("clusters", {})
    except (OSError, ValueError, KeyError, TypeError) as error:
        suggestion = "delete the file, and run `muster login` again"
        raise MusterError("INVALID_CONFIG", f"cannot read {path}", repr(error), suggestion) from None


def _default_home() -> str:
    if _is_root():
        return _ROOT_HOME
    return xdg_directory("DATA", "~/.local/share") + "/muster"


def xdg_directory(kind: str, default: str) -> str:
    path = os.environ.get(f"XDG_{kind}_HOME", "")
    return path if path.startswith("/") else os.path.expanduser(default)
