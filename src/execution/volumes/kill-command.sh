# Kills the descendants of the shell that is named `pre-backup-$1`. The image may have no program but sh.
kill_children() {
  for status in /proc/[0-9]*/status; do
    while read -r field parent && [ "$field" != PPid: ]; do :; done <"$status" || continue
    [ "$parent" = "$1" ] || continue
    child=${status%/*} && child=${child##*/}
    # A stopped process starts no further children.
    kill -STOP "$child"
    (kill_children "$child")
    kill -KILL "$child"
  done
}
for process in /proc/[0-9]*; do
  words=
  read -r words <"$process/cmdline"
  case $words in sh*"pre-backup-$1"*) kill_children "${process##*/}" ;; esac
done
