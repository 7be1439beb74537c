# Runs one step of a consistent copy in a job's sandbox: `STEP ARGUMENT...`. See copies.ts.
set -e
step=$1
shift
copy() {
  rsync -lptgoHAX --specials --numeric-ids --modify-window=-1 $SUPER --quiet \
    --filter='-x security.selinux' --filter='-x system.*' "$@"
}
# Paths in lists begin with `./`, because rsync takes a leading `#` or `;` for a comment.
# Files can disappear or shrink while their writers run.
tolerate() { "$@" || case $step$? in live1 | live23 | live24) ;; *) exit 1 ;; esac; }
version=$(rsync --version)
case $version in *' version 2.'* | *' version 3.'[01].*) echo 'rsync 3.2 is required' >&2 && exit 1 ;; esac

case $step in
# Updates /stage from /source. The arguments select files whose size and time may hide a change.
live | frozen)
  start=$(date +%s.%N)
  tolerate find /source -type f \( "$@" \) -fprintf /tmp/changed './%P\0'
  # An update in place would also change the other names of a file, which may no longer be links to it.
  find /stage -type f -links +1 -printf './%P\0' | sort -z >/tmp/linked
  sort -z /tmp/changed | comm -z -12 - /tmp/linked | (cd /stage && xargs -0 rm -f --)
  set -- --force /source/ /stage/
  # Never combine --inplace with --sparse: rsync 3.2.7 then keeps old data in place of new zeros.
  tolerate copy --existing --inplace --no-whole-file --ignore-times --from0 --files-from=/tmp/changed "$@"
  [ "$step" = frozen ] || set -- --ignore-existing "$@"
  tolerate copy --recursive --delete --sparse "$@"
  [ "$step" = frozen ] || exit 0
  # Times in the future are from before a correction of the clock.
  late=$(find /source -mindepth 1 -newerct "@$start" ! -newerct '1 minute' -printf %P -quit)
  [ -z "$late" ] || { echo "a process outside the paused workloads changed $late" >&2 && exit 1; }
  ;;
# Fills /copy/incoming from /source, without hard links between them.
duplicate) copy --recursive --sparse /source/ /copy/incoming/ ;;
# Sends /stage over stdin and stdout. With a time, it compares the content of the files changed since then.
send)
  exec 3<&0 4>&1 >&2
  echo 'exec 5<&0; cat <&5 >&4 & exec cat <&3' >/tmp/relay
  if [ "$1" ]; then
    find /stage -type f -newerct "@$1" -fprintf /tmp/changed './%P\0'
    set -- --checksum --from0 --files-from=/tmp/changed
  else
    set -- --recursive
  fi
  copy "$@" --sparse --blocking-io --rsh='sh /tmp/relay' /stage/ peer:
  ;;
# The sender chooses neither options nor paths. The letters after `e.` are protocol features of rsync 3.2.
receive)
  exec rsync --server -lptgoHAXSe.LsfxCIv --specials --numeric-ids --modify-window=-1 $SUPER \
    --filter='-x security.selinux' --filter='-x system.*' "$@" . /copy/incoming/
  ;;
esac
