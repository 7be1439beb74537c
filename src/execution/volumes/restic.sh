# Runs one step on a repository in a job's sandbox: `STEP ARGUMENT...`. See restic.ts.
# A step that locks the repository uses `exec`, so that every lock has pid 2.
set -e
step=$1
shift
umask 077
# In a sandbox without devices, this creates the file to which the link leads.
: >/dev/null

options=--quiet
[ "$RESTIC_CACHE_DIR" ] || options="$options --no-cache"
case $RESTIC_REPOSITORY in
rclone:*)
  exec 3<&0 4>&1 </dev/null >&2
  # Newer versions of restic take the end of this program's error output for its exit.
  printf '#!/bin/sh\n%s\n' 'exec 5>&-; cat <&3 2>&- 4>&- & exec cat >&4' >/tmp/connect
  chmod +x /tmp/connect
  options="$options -o rclone.program=/tmp/connect"
  ;;
sftp:*)
  command -v ssh >/dev/null || { echo 'ssh is missing: apt install openssh-client' >&2 && exit 1; }
  echo "muster:x:$(id -u):$(id -g)::/tmp:/bin/sh" >/tmp/passwd
  printf '%s\n' "$SSH_KEY" >/tmp/key
  printf 'pinned %s\n' "$SSH_HOST_KEY" >/tmp/known_hosts
  printf '%s\n' "$SSH_SERVER" 'HostKeyAlias pinned' 'UserKnownHostsFile /tmp/known_hosts' \
    'StrictHostKeyChecking yes' 'CheckHostIP no' 'UpdateHostKeys no' 'IdentityFile /tmp/key' \
    'BatchMode yes' 'ConnectTimeout 30' 'ServerAliveInterval 60' 'LogLevel ERROR' >/tmp/config
  # restic can exit before it has passed on the errors of ssh.
  exec 6>&2
  # Some servers send no exit status. restic still sees every failure of the protocol.
  printf '#!/bin/sh\n%s\n' 'ssh -F /tmp/config -s server sftp 2>&6 || :' >/tmp/connect
  chmod +x /tmp/connect
  options="$options -o sftp.command=/tmp/connect"
  ;;
esac

# Exists from before a peer's first upload until its files have been verified.
mark=/repository/muster-unverified
reserve=/repository/muster-reserve

# Deletes the new files in the given directories whose name is not their hash. rclone stores an upload that is
# damaged or cut off, and one such index makes every snapshot unreadable.
verify_uploads() {
  [ -e $mark ] || return 0
  # FAT rounds times to two seconds.
  since=$(($(stat -c %Y $mark) - 3))
  for directory; do
    [ -d "/repository/$directory" ] || continue
    find "/repository/$directory" -regextype posix-extended -type f -newermt "@$since" \
      -regex '.*/[0-9a-fA-F]{64}' -exec sh -c '
        for file; do
          hash=$(sha256sum <"$file") || { [ ! -e "$file" ] && continue; } || exit
          [ "${hash%% *}" = "${file##*/}" ] || rm -f "$file" || exit
        done' sh {} +
  done
}

case $step in
run)
  exec restic $options "$@"
  ;;
verify-metadata)
  verify_uploads keys index snapshots locks
  ;;
verify-uploads)
  [ -e $mark ] || exit 0
  verify_uploads keys index snapshots locks data
  sync -f /repository
  rm $mark
  ;;
serve)
  [ "$1" = read ] || [ -e $mark ] || { : >$mark && sync $mark; }
  export HOME=/tmp
  exec rclone --config /tmp/rclone.conf --quiet serve restic --stdio --append-only /repository
  ;;
# restic removes a lock that has the local host name and a free pid. This step has pid 1, and leaves 2 free.
unlock)
  (:)
  exec restic $options unlock "$@"
  ;;
# On a full disk, pruning needs room for a lock and a new index. Zeros would take none under compression.
reserve)
  bytes=$((($(du -sm /repository/index | cut -f1) + 4) << 20))
  [ -f $reserve ] && [ "$(stat -c %s $reserve)" -ge $bytes ] && exit
  rm -f $reserve
  head -c $bytes /dev/urandom >$reserve || :
  ;;
# Without snapshots, it only deletes unused data.
forget)
  [ $# = 0 ] && command=prune || command='forget --prune'
  if [ -d /repository ]; then
    rm -f $reserve
    # Repacking writes before it deletes.
    [ $(($(stat -f -c '%a * %S' /repository) >> 30)) -gt 0 ] || set -- --max-repack-size 0 "$@"
  fi
  exec restic $options $command "$@"
  ;;
check)
  rm -rf /cache/restic-check-cache-*
  restic $options ${RESTIC_CACHE_DIR:+--cache-dir /cache} --no-lock check "$@" >&2
  [ ! -d /repository ] || du -sk /repository 2>/dev/null || :
  ;;
clear-cache)
  rm -rf /cache/*
  ;;
verify)
  exec restic $options --no-lock dump "$@" >/dev/null
  ;;
# The arguments before `--` are pairs of a path and its `DEVICE:INODE`.
backup)
  while [ "$1" != -- ]; do
    [ "$(stat -c %d:%i "$1")" = "$2" ] || { echo "$1 was replaced during the backup" >&2 && exit 1; }
    shift 2
  done
  shift
  export RESTIC_PROGRESS_FPS=1
  # The status lines round their sizes, and do not change during a slow upload.
  while grep rchar /proc/$$/io >&5; do sleep 1 5>&-; done </dev/null >/dev/null 2>&1 3<&- 4>&- &
  exec restic $options --quiet=false backup "$@" >&5
  ;;
# Restores below /restore. restic writes sparse files from version 0.15 on, and reports progress from 0.16 on.
fetch | fetch-directly)
  help=$(restic restore --help)
  case $help in *--sparse*) set -- --sparse "$@" ;; esac
  restic $options --no-lock restore --target /restore "$@" >/dev/null &
  pid=$!
  while grep wchar /proc/$pid/io >&5; do sleep 1 5>&-; done >/dev/null 2>&1 4>&- &
  status=0
  wait $pid || status=$?
  # The target of a direct restore also has files that are not from the snapshot.
  [ "$1" != --sparse ] && [ $step = fetch ] || exit $status
  # Skip executables, because punching a hole removes file capabilities.
  find /restore -type f -size +256k ! -perm -100 -exec sh -c '
    for file; do touch -r "$file" /tmp/time && fallocate -d "$file"; touch -r /tmp/time "$file"; done
  ' sh {} + 2>/tmp/errors || :
  [ ! -s /tmp/errors ] || echo 'some sparse files may have lost their holes' >&2
  exit $status
  ;;
esac
