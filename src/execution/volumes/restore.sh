# Restores the snapshot $1 below /restore. restic writes sparse files only from version 0.15 on.
set -- restic --no-cache --quiet --no-lock restore "$1" --target /restore
help=$(restic restore --help) || exit
case $help in *--sparse*) exec "$@" --sparse ;; esac
"$@"
status=$?
# Skip executables, because punching a hole removes file capabilities.
find /restore -type f -size +256k ! -perm -100 -exec sh -c '
  for file; do touch -r "$file" /tmp/time && fallocate -d "$file"; touch -r /tmp/time "$file"; done
' sh {} + 2>/tmp/errors
[ -s /tmp/errors ] && echo 'some sparse files may have lost their holes' >&2
exit $status
