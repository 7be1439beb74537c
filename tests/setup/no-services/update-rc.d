#!/bin/sh
# Registers a new System V init script as disabled. Existing registrations do not change.
[ "${2-}" = defaults ] && set -- "$1" defaults-disabled
exec /usr/sbin/update-rc.d "$@"
