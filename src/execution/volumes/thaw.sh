# Thaws the workloads in the file $1 after $2 seconds, and again when stdin closes. Each line of the file is
# a pid or the path of a cgroup. This script outlives the process that froze them.
trap '' HUP INT TERM PIPE
thaw() {
  pids=
  while read -r target; do
    case $target in
    /*) echo 0 >"$target/cgroup.freeze" ;;
    # Resume children first, so that no shell finds a stopped job.
    *) pids="$target $pids" ;;
    esac
  done <"$1"
  for pid in $pids; do kill -s CONT "$pid"; done
}
echo ready
timeout -s KILL "$2" cat || { thaw "$1"; cat; }
thaw "$1"
rm -f "$1"
