#!/bin/sh
# Ignores a package's request to start, stop or restart a service.
exit 0
