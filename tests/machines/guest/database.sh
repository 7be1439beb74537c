#!/bin/sh
# Starts Redis as the official image does: root takes over the data directory, and then drops its privileges.
set -e
if [ "$(id -u)" = 0 ]; then
  chown -R redis /data
  exec su redis -c 'exec /bin/database'
fi
# Saving takes a second per key, so that it finishes at shutdown only if Redis gets a grace period.
exec redis-server --dir /data --protected-mode no --save 86400 1 --rdb-key-save-delay 999999
