#!/bin/sh
# The init process of a guest, run by busybox from the initramfs. README.md describes its messages.
#
#   /init                                  boots, and then serves the launcher's requests
#   /init main                             runs the task's command and reports its exit status
#   /init session SLOT ID MODE ROWS COLS   runs the command of a terminal or a health check
#   /init pipes SLOT ID                    relays the standard streams of `/init piped SLOT ID`
#
# Descriptor 3 is the control port. /host/task has the task's settings; see guest-settings.ts. Each new
# process takes tens of milliseconds under emulation, so prefer builtins.
# shellcheck disable=SC3043,SC3045 # BusyBox has local and these options of read.
# shellcheck disable=SC1090,SC2154 # The host generates the files that set the variables.

PATH=/bin
root=/image
group=/sys/fs/cgroup/task

report() { echo "$*" >&3; }

# Sets `resolved` to the location of a path in the image. Symbolic links are relative to the image's root.
resolve() {
  local rest="$1/" links=0 name target
  resolved=
  while [ "$rest" ]; do
    name=${rest%%/*}
    rest=${rest#*/}
    case $name in
    '' | .) ;;
    ..) resolved=${resolved%/*} ;;
    *)
      if [ -L "$root$resolved/$name" ] && [ $((links += 1)) -le 40 ]; then
        target=$(readlink "$root$resolved/$name")
        rest=$target/$rest
        case $target in /*) resolved= ;; esac
      else
        resolved=$resolved/$name
      fi
      ;;
    esac
  done
  resolved=$root$resolved
}

# Exits with status $1 because the command cannot be started.
cannot_start() {
  if [ "$mode" ]; then echo "$2" >&2; else report "unstarted $2"; fi
  exit "$1"
}

# Sets `program` to the path of the command $1, because busybox would prefer its own applet of that name.
find_program() {
  local directories="$search_path:"
  case $1 in */*) directories=: ;; esac
  while [ "$directories" ]; do
    program=${directories%%:*}
    program=${program:+$program/}$1
    directories=${directories#*:}
    case $program in /*) ;; *) program=$workdir/$program ;; esac
    resolve "$program"
    [ -f "$resolved" ] && [ -x "$resolved" ] && return
    case $1 in */*) [ -e "$resolved" ] &&
      cannot_start 126 "$1 is not executable: it is a directory or lacks execute permission (chmod +x)" ;;
    esac
  done
  cannot_start 127 "the image has no program $1"
}

# Replaces this process with a command that has the task's root directory, user, limits and environment.
execute() {
  find_program "$1"
  shift
  resolve "$workdir"
  [ -d "$resolved" ] || cannot_start 125 "working directory $workdir does not exist"
  echo 0 >$group/cgroup.procs
  ulimit -f "$file_blocks"
  set -- /bin/nsenter -F "-r$root" "-w$resolved" -S "$uid" -G "$gid" -- "$program" "$@"
  case $mode in terminal | main) set -- TERM=xterm-256color "$@" ;; esac
  unset HOME TERM SHLVL OLDPWD
  [ -e /host/secret-variables ] && . /host/secret-variables
  with_environment "$@" 3>&-
}

# Mounts /host/mounts/$1 at $2. If $3 is set, an empty volume first gets the image's files at that path.
attach_mount() {
  local source="/host/mounts/$1"
  resolve "$2"
  if [ -d "$source" ]; then
    if [ "$3" ] && [ -d "$resolved" ] && [ ! "$(ls -A "$source")" ]; then
      cp -a "$resolved/." "$source"
    fi
    [ -d "$resolved" ] || mkdir -p "$resolved"
  elif [ ! -e "$resolved" ]; then
    mkdir -p "${resolved%/*}" && touch "$resolved"
  fi
  mount -o bind "$source" "$resolved" || cannot_start 125 "cannot mount at $2"
}

prepare_root() {
  for directory in proc sys dev; do mount -o rbind /$directory $root/$directory; done
  mount -o bind /host/work $root/work
  printf %s "$hosts" >$root/etc/hosts
  printf %s "$cluster_ca" >$root/etc/muster-ca.pem
  echo "$host_name" >$root/etc/hostname
  echo 'nameserver 192.0.0.131' >$root/etc/resolv.conf
  if [ -d /host/secrets ]; then
    resolve /run/secrets
    mkdir -p "$resolved" && cp -R /host/secrets/. "$resolved" && chmod 755 "$resolved"
  fi
  attach_mounts
}

# The command of a task with a terminal runs in a session. See `Launch.terminal`.
wait_for_terminal() {
  echo 0 >$group/cgroup.procs
  read -r _
  trap '' TERM INT HUP QUIT USR1 USR2 "$stop_signal"
  read -r status
  exit "${status:-129}"
}

# Prints the counter $2 in the task's cgroup file $1.
counter() {
  while read -r name value; do [ "$name" = "$2" ] && echo "$value"; done <"$group/$1"
}

# Copies the entries of $1 that are missing in $2. See ../../images/workdir-files.ts.
keep_files() {
  local from="$1" to="$2" path name
  set --
  for path in "$from"/* "$from"/.[!.]* "$from"/..?*; do
    name=${path##*/}
    [ -e "$path" ] || [ -L "$path" ] || continue
    [ "$from" = /upper/files ] && case " $system_directories " in *" $name "*) continue ;; esac
    if [ -L "$to/$name" ]; then continue
    elif [ ! -e "$to/$name" ]; then set -- "$@" "$path"
    elif [ -d "$to/$name" ] && [ ! -L "$path" ]; then keep_files "$path" "$to/$name" || return
    fi
  done
  [ $# = 0 ] || cp -a "$@" "$to"
}

keep_workdir() {
  resolve "$workdir"
  set -- "/upper/files${resolved#"$root"}"
  [ -d "$1" ] || return 0
# The overlay records a deleted file as a character device.
  find "$1" ! -type d ! -type f ! -type l -exec rm {} +
  keep_files "$1" /host/work
}

run_main() {
# A port can be opened only once, and a command may open /dev/stdout again, so it gets FIFOs.
  mkfifo -m 666 /run/stdin /run/stdout /run/stderr
  cat /run/stdout >"${port_prefix}2" &
  copiers=$!
  cat /run/stderr >"${port_prefix}3" &
  copiers="$copiers $!"
  input=/dev/null
  if [ "$has_stdin" ]; then
    input=/run/stdin
    cat "${port_prefix}4" >$input &
  fi
  (
    exec <$input >/run/stdout 2>/run/stderr
    prepare_root 2>/dev/null
    read -r pid _ </proc/self/stat
    echo "$pid" >/run/main
    report started
    [ "$has_terminal" ] && wait_for_terminal
    with_command execute
  )
  status=$?
# After a stop signal, the children of a shell get the rest of the grace period.
  while [ -e /run/stopping ] && read -r _ <$group/cgroup.procs; do sleep 0.1; done
  for pid in $(cat $group/cgroup.procs); do kill -KILL "$pid"; done
  echo 1 >$group/cgroup.kill
  wait $copiers
  if [ "$keeps_workdir" ] && ! keep_workdir; then
    echo "muster: the files in $workdir could not be saved" >"${port_prefix}3"
    [ $status = 0 ] && status=125
  fi
  sync
  oom_kills=$(counter memory.events oom_kill)
  [ -e /run/thrashed ] && oom_kills=$((oom_kills + 1))
  report "exit $status $oom_kills $(counter pids.events max)"
}

# The kernel does not kill a task whose memory is full of files in tmpfs while it can still evict the pages of
# the task's programs. The task then stalls, so this function acts as the OOM killer.
kill_if_thrashing() {
  local average
  read -r _ average _ <$group/memory.pressure || return
  average=${average#*=}
  [ "${average%.*}" -ge 20 ] || return
  [ $(($(counter memory.stat anon) + $(counter memory.stat shmem))) -gt $((memory_bytes / 10 * 9)) ] || return
  echo >/run/thrashed
  echo 1 >$group/cgroup.kill
}

device_of() {
  device=/dev/hvc$1
  if [ "$1" = console ]; then device=/dev/ttyS0; fi
}

# This process leads a session, so the device becomes its controlling terminal.
run_session() {
  id=$2 mode=$3
  echo $$ >"/run/session-$1"
  device_of "$1"
  exec <>"$device" >&0 2>&0
  trap : INT QUIT
  if [ "$mode" != check ]; then
    stty sane rows "$4" cols "$5"
    chown "$uid" "$device"
  fi
  until [ -e /run/main ] || [ "$mode" = console ]; do sleep 0.1; done
  report "session $id started"
  (
    . "/host/sessions/$id"
    case $mode in
    console) exec sh -i 3>&- ;;
    main) with_command execute ;;
    check) execute "$@" </dev/null ;;
    esac
    [ $# -gt 0 ] && execute "$@"
    resolve /bin/bash
    [ -x "$resolved" ] && execute /bin/bash -i
    execute sh -i
  )
  status=$?
# stty waits until the output has been sent.
  [ "$mode" = check ] || stty sane 2>/dev/null
  report "session $id $status"
}

# Relays the streams of a command without a terminal. See pipes.sh.
run_pipes() {
  slot=$1 id=$2 pipe=/run/pipe-$1
  echo $$ >"/run/session-$slot"
  . "/host/sessions/$id"
  set -- /dev/vport*p1
# The ports are busy until the processes of the previous session have ended.
  until command exec 4<>"${1%1}$slot"; do sleep 0.1; done
  until command exec 5>"${1%1}$((slot + 1))"; do sleep 0.1; done
  until [ -e /run/main ]; do sleep 0.1; done
  rm -f "$pipe".*
  mkfifo -m 666 "$pipe.0" "$pipe.1" "$pipe.2"
  report "session $id started"
  while read -r line <&4; do case $line in *"begin $id") break ;; esac; done
  receive_chunks <&4 >"$pipe.0" &
  send_chunks "$pipe.out" <"$pipe.1" >&4 &
  relays=$!
  send_chunks "$pipe.err" <"$pipe.2" >&5 &
  (exec setsid /init piped "$slot" "$id" <"$pipe.0" >"$pipe.1" 2>"$pipe.2" 4>&- 5>&-)
  status=$?
  wait $relays $!
# The background processes of a command that has ended keep running.
  echo $$ >"/run/session-$slot"
  report "session $id $status"
# Keep the ports open until the node has read the output and closes the session.
  exec sleep 86400
}

run_piped() {
  mode=pipes
  echo $$ $PPID >"/run/session-$1"
  . "/host/sessions/$2"
  execute "$@"
}

close_session() {
  read -r leaders <"/run/session-$1" && echo >"/run/session-$1" || return
  for pid in $leaders; do kill -KILL "-$pid"; done
}

# Starts this script in a new session. With `&`, it would ignore SIGINT and SIGQUIT.
spawn() { setsid setsid /init "$@"; }

# Succeeds if the process $1 handles $signal, and sets `parent`. With an EXIT trap, bash catches all signals,
# including SIGPIPE, SIGILL and SIGVTALRM but not SIGPROF, and yet exits at once.
has_handler() {
  local name value
  parent=0
  while read -r name value; do
    case $name in PPid:) parent=$value ;; SigCgt:) break ;; esac
  done <"/proc/$1/status"
  [ $((0x${value:-0} >> (signal - 1) & 1)) = 1 ] && [ $((0x$value & 0x6001008)) != $((0x2001008)) ]
}

# A command that handles the signal receives it alone, as in a container. Below a wrapper, the topmost
# handlers receive it first, so that their workers and pipes last until they have saved their work.
send_signal() {
  local signal="$1" main pid parent handlers=
  [ "$1" = 15 ] && signal=$stop_signal
  read -r main </run/main
# Every shell catches SIGINT.
  if [ "$1" != 2 ] && has_handler "$main"; then
    kill "-$signal" "$main"
    return
  fi
  case $1 in 2 | 15) echo >/run/stopping ;; esac
  [ "$1" = 15 ] && for pid in $(cat $group/cgroup.procs); do
    has_handler "$pid" || continue
    while [ "$parent" -gt 1 ]; do has_handler "$parent" && continue 2; done
    handlers="$handlers $pid"
  done
  kill "-$signal" "$main" $handlers
  (
    for pid in $handlers; do while grep -qx "$pid" $group/cgroup.procs; do sleep 0.1; done; done
    # shellcheck disable=SC2046 # Each pid is one argument.
    kill "-$signal" $(grep -vx "$main" $group/cgroup.procs)
  ) 3>&- &
}

# Reports the task's TCP ports that have opened or closed. QEMU cannot forward to a loopback address, so a
# relay serves the programs that listen only there.
watch_ports() {
  local listeners='' relay=61000 table address state entry port target known
  for table in /proc/net/tcp*; do
    while read -r _ address _ state _; do
      case $state in st) ;; 0A) listeners="$listeners $address " ;; *) break ;; esac
    done <"$table"
  done
  for entry in $ports; do
    port=${entry%:*} relay=$((relay + 1)) target=0
    case $listeners in
    *"00000000:${entry#*:} "* | *"0F02000A:${entry#*:} "*) target=$port ;;
    *":${entry#*:} "*)
      if [ -e "/run/relay-$port" ]; then
        target=$relay
      else
        address=::1
        case $listeners in *"0100007F:${entry#*:} "*) address=127.0.0.1 ;; esac
        echo >"/run/relay-$port"
        nc -ll -p $relay -e /bin/nc $address "$port" 3>&- &
      fi
      ;;
    esac
    eval "known=\${target_$port:-0} target_$port=$target"
    [ "$known" = "$target" ] || report "port $port $target"
  done
}

serve() {
  interval=5
  [ "$ports" ] && interval=1
  while :; do
    request=
# A timeout discards what `read` has consumed, so it applies only to the first byte of a request.
    read -r -t $interval -n 1 initial <&3 && read -r request slot arguments <&3
    case $initial$request in
    signal) send_signal "$slot" ;;
    open) spawn session "$slot" $arguments ;;
    pipes) spawn pipes "$slot" $arguments ;;
    resize) device_of "$slot" && stty -F "$device" rows "${arguments% *}" cols "${arguments#* }" ;;
    close) close_session "$slot" ;;
    esac 2>/dev/null
    [ "$ports" ] && watch_ports
    kill_if_thrashing 2>/dev/null
    report alive
  done
}

load_modules() {
  local failed=
  for module in "/modules/$1"/*; do insmod "$module" 2>/dev/null || failed="$failed $module"; done
# The dependencies between the modules differ between kernel versions.
  for module in $failed; do [ -e "$module" ] && insmod "$module"; done
}

boot() {
  mount -t devtmpfs dev /dev
  exec </dev/null >/dev/console 2>&1
  load_modules base
  mount -t tmpfs -o size=100% upper /upper
  mkdir /upper/files /upper/work /dev/pts /dev/shm
  mount -a || exit
  . /host/task
  ln -s /proc/self/fd /dev/fd
  ln -s fd/0 /dev/stdin
  ln -s fd/1 /dev/stdout
  ln -s fd/2 /dev/stderr
  echo "$host_name" >/proc/sys/kernel/hostname
  echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start
  echo '+memory +pids' >/sys/fs/cgroup/cgroup.subtree_control
  mkdir $group
  echo "$memory_bytes" >$group/memory.max
  echo "$pids" >$group/pids.max
  ip link set lo up
  if [ "$has_interface" ]; then
    load_modules network
    # QEMU derives these addresses from the range in guest-settings.ts.
    ip address add 192.0.0.143/25 dev eth0
    ip link set eth0 up
    # Clients of the ports have this address; see network/model.ts.
    ip route add 192.0.0.8 via 192.0.0.130
    [ "$has_route" ] && ip route add default via 192.0.0.130
  fi
  until [ -e /dev/hvc3 ]; do sleep 0.05; done
  set -- /dev/vport*p1
  exec 3<>"$1"
  if [ "$is_test" ]; then report 'exit 0 0 0'; else spawn main "${1%1}"; fi
  serve
}

case $1 in
main) . /host/task && port_prefix=$2 && run_main 2>/dev/null ;;
session) . /host/task && shift && run_session "$@" ;;
pipes) run_pipes "$2" "$3" 2>/dev/null ;;
piped) . /host/task && run_piped "$2" "$3" ;;
*) boot ;;
esac
