"""Runs dockerd with systemd-style socket activation. Clients that connect during a restart wait for it to finish.

socket-activation.py SOCKET SETTINGS   (restarts dockerd whenever it exits, until the SETTINGS file is removed)
"""

import os
import socket
import sys

path, settings = sys.argv[1:]
with socket.socket(socket.AF_UNIX) as listener:
    listener.bind(path)
    listener.listen(128)
    while os.path.exists(settings):
        child = os.fork()
        if child == 0:
            # See sd_listen_fds(3): the first passed file descriptor is always 3.
            os.dup2(listener.fileno(), 3)
            os.set_inheritable(3, True)
            os.environ |= {"LISTEN_PID": str(os.getpid()), "LISTEN_FDS": "1"}
            os.execvp("dockerd", ["dockerd", "--config-file", settings])
        os.waitpid(child, 0)
