# Starts one rank of a job with --mpi, without SSH. The arguments are the command. Rank 0 runs mpiexec, and
# every other rank runs the daemon that mpiexec would start through SSH.
#
# With MUSTER_STEP_KEY, the other ranks first get rank 0's version and the command of their daemon from its
# step server. Without the key, only MPICH works on several nodes, because the command of its daemon is known.
# An underscore keeps the script's variables apart from those of the job.
fail() { echo "muster: $1" >&2; exit "${2:-1}"; }
_key=$MUSTER_STEP_KEY _program=$MUSTER_EXECUTABLE
unset MUSTER_STEP_KEY MUSTER_EXECUTABLE
step() ( export MUSTER_STEP_KEY="$_key"; eval "exec $_program __mpi \"\$@\"" </dev/null )

# Prints the paths of the libraries that a word of the command loads, if it is a program.
librariesOf() {
  case ${1##*/} in
    python | python3 | python3.*) "$1" -c 'import mpi4py; mpi4py.rc.initialize = False; import mpi4py.MPI; print(open("/proc/self/maps").read())' ;;
    *.py) librariesOf python3 ;;
    *) _file=$(command -v -- "$1") && ldd "$_file" ;;
  esac 2>/dev/null </dev/null | grep -o '/[^ ]*'
}
# Sets `_kind` to the implementation that the command uses, and `_prefix` to its installation.
# The program can follow a wrapper such as env, or be part of the line of `sh -c`.
inspect() {
  for _word in $(printf '%s\n' "$*" | tr -cs 'A-Za-z0-9_./+-' '\n' | head -n 32 | tr '\n' ' '); do
    _libraries=$(librariesOf "$_word")
    _library=$(echo "$_libraries" | grep -E '/libmpi(ch)?\.so' | head -n 1)
    [ -n "$_library" ] || continue
    case $_libraries in */libopen-pal*) _kind=openmpi ;; *) _kind=mpich ;; esac
    _library=${_library%/*}; _prefix=${_library%/lib*}
    return
  done
}
# These set `_mpiexec` and `_version`, and prefer the launcher that was installed with the library.
findOpenMpi() {
  for _name in "$_prefix/bin/mpiexec.openmpi" "$_prefix/bin/mpiexec" mpiexec mpiexec.openmpi; do
    case $_name in /*) [ -n "$_library" ] || continue ;; esac
    _mpiexec=$(command -v "$_name") || continue
    _version=$("$_mpiexec" --version 2>/dev/null | sed -nE 's/.*\((Open MPI|OpenRTE)\) ([^ ]+).*/Open MPI \2/p')
    [ -z "$_version" ] || return 0
  done
  return 1
}
findMpich() {
  _mpiexec=$({ [ -n "$_library" ] && command -v "$_prefix/bin/mpiexec.hydra"; } || command -v mpiexec.hydra) || return
  # Hydra's protocol is the same within a minor version.
  _version="MPICH $("$_mpiexec" --version 2>/dev/null | sed -nE 's/^ *Version: *([0-9]+\.[0-9]+).*/\1/p')"
}

_kind='' _library='' _prefix=''
canUseOpenMpi() { [ -n "$_key" ] || [ "$MUSTER_WORLD_SIZE" = 1 ]; }
case $MUSTER_MPI in
  mpich | openmpi) _kind=$MUSTER_MPI ;;
  '') inspect "$@" ;;
  *) fail "MUSTER_MPI is $MUSTER_MPI, but must be mpich or openmpi" 2 ;;
esac
if [ -z "$_kind" ]; then
  if mpiexec --version 2>/dev/null | grep -q HYDRA; then _kind=mpich
  elif findOpenMpi && { canUseOpenMpi || ! findMpich; }; then _kind=openmpi
  elif findMpich; then _kind=mpich
  else fail "--mpi needs Open MPI or MPICH, but $MUSTER_NODE has no mpiexec; install one, or add --packages openmpi" 127; fi
fi
if [ $_kind = mpich ]; then
  findMpich || fail "the job uses MPICH, but $MUSTER_NODE has no mpiexec.hydra; install the package mpich" 127
else
  canUseOpenMpi || fail '--mpi cannot start Open MPI in an image; use --packages openmpi, or build the program for MPICH'
  findOpenMpi || fail "the job uses Open MPI, but $MUSTER_NODE does not have its mpiexec; install the package openmpi-bin or openmpi" 127
fi

_hosts='' _rank=0 _total=0
for _count in ${MUSTER_MPI_PROCESSES:-$(yes "$MUSTER_PROCESSES_PER_NODE" | head -n "$MUSTER_WORLD_SIZE")}; do
  _hosts=${_hosts:+$_hosts,}rank$_rank:$_count _rank=$((_rank + 1)) _total=$((_total + _count))
done

# Sets `_daemon` to the command that rank 0 has for this rank. The first line of the response identifies rank
# 0.
fetchDaemon() {
  _daemon=$(step /bin/sh -c 'echo "$MUSTER_MPI_VERSION"; echo "$MUSTER_NODE"; [ -z "$MUSTER_MPI_FILES" ] || cat "$MUSTER_MPI_FILES/rank$0"' "$MUSTER_RANK") || exit
  _first=$(printf '%s\n' "$_daemon" | sed -n 1p)
  [ "$_first" = "$_version" ] ||
    fail "the nodes have different MPI versions: $(printf '%s\n' "$_daemon" | sed -n 2p) has $_first, and $MUSTER_NODE has $_version; install the same on both, or add --packages $_kind"
  _daemon=$(printf '%s\n' "$_daemon" | sed 1,2d)
}
serve() { MUSTER_MPI_VERSION=$_version step; }

# Runs MPICH's daemon. It is restarted every second while its connection is refused, because its own --retries
# has no delay between the attempts.
joinMpich() {
  _proxy=${_mpiexec%/*}/hydra_pmi_proxy _waited=0 _newer=''
  # The versions that know this option also require it.
  if grep -q gpu-subdevs-per-proc "$_proxy"; then _newer='--gpu-subdevs-per-proc -2'; fi
  while :; do
    _messages=$("$_proxy" --control-port "$MASTER_ADDR:$MASTER_PORT" --rmk user --launcher manual \
      --demux poll --pgid 0 --retries 0 --usize -2 --pmi-port 0 --gpus-per-proc -2 $_newer --proxy-id "$MUSTER_RANK" 2>&1)
    _status=$?
    case $_messages in *'unable to connect'*'Connection refused'*) sleep 1 ;; *) break ;; esac
    _waited=$((_waited + 1))
    [ $_waited != 60 ] ||
      echo "muster: waiting for rank 0 at $MASTER_ADDR:$MASTER_PORT; if it has started, check its firewall" >&2
  done
  # If mpiexec has closed the connection, as after MPI_Abort, rank 0 reports the cause and the status.
  case $_messages in *'control_cmd_cb'*'assert (!closed) failed'*) exit 0 ;; esac
  [ -z "$_messages" ] || printf '%s\n' "$_messages" >&2
  exit $_status
}
# Reads the output of mpiexec, and prints the status of the job as soon as it is known.
firstMpichStatus() {
  while read -r _word _code _rest; do
    case $_word in
      HYDRA_LAUNCH* | Terminated) ;;
      MUSTER_EXITED) echo "$_code"; return ;;
      # As under Open MPI, the other processes get a second in which to print their own errors.
      MUSTER_FAILED) echo "muster: MPI process $_rest exited with status $_code" >&2; sleep 1; echo "$_code"; return ;;
      *) printf '%s\n' "$_word $_code $_rest" >&2 ;;
    esac
  done
}
# -wdir and -genvnone give each process the directory and the environment of its own node. The processes write
# to descriptors 7 and 8, so that their output stays in the log of their own rank.
runMpich() {
  # Open MPI would run each process as a program of size 1. If its `pml` does not exist, MPI_Init prints that
  # name, up to a comma, and fails. Version 4 prints it only if `ess_singleton_isolated` keeps it from
  # starting a daemon.
  [ $_total = 1 ] ||
    export OMPI_MCA_ess_singleton_isolated=1 OMPI_MCA_pml='--mpi has started MPICH; for this program add --env MUSTER_MPI=openmpi'
  exec 7>&1 8>&2
  if [ "$MUSTER_RANK" != 0 ]; then
    [ -z "$_key" ] || fetchDaemon
    joinMpich
  fi
  [ -z "$_key" ] || serve || exit
  joinMpich &
  # If a process exits with an error, mpiexec can leave the others waiting for it forever. Each process
  # therefore has a shell that reports its failure, unless the job is being stopped.
  _status=$({ {
    MPIEXEC_PORT_RANGE=$MASTER_PORT:$MASTER_PORT "$_mpiexec" -launcher manual -localhost "$MASTER_ADDR" -hosts "$_hosts" \
      -n $_total -wdir /proc/self/cwd -genvnone /bin/sh -c '
        exec 2>&1; trap : ALRM URG USR1 USR2 XCPU; trap _stopping=1 HUP INT QUIT TERM
        (exec "$@" >&7 2>&8 7>&- 8>&-); _status=$?
        [ $_status = 0 ] || [ -n "$_stopping" ] || echo "MUSTER_FAILED $_status $PMI_RANK on $MUSTER_NODE"
        exit $_status' sh "$@"
    echo "MUSTER_EXITED $?"
  } & } | firstMpichStatus)
  exit "${_status:-1}"
}

# Open MPI's daemon closes other descriptors, so the processes write to named pipes. They also restore the
# directory and the variables of their own node.
runOpenMpi() {
  # MPICH would run each process as a program of size 1. With this variable, MPI_Init prints its value and
  # fails.
  [ $_total = 1 ] || export PMI_PORT='--mpi has started Open MPI; for this program add --env MUSTER_MPI=mpich'
  _files=$(mktemp -d) && mkfifo "$_files/out" "$_files/err" || exit
  export MUSTER_MPI_FILES="$_files" MUSTER_MPI_DIRECTORY="$PWD"
  export MUSTER_MPI_PATH="$PATH" MUSTER_MPI_LIBRARY_PATH="$LD_LIBRARY_PATH" MUSTER_MPI_INTERFACE="${OMPI_MCA_btl_tcp_if_include-}"
  (trap '' TERM; exec cat "$_files/out") & _out=$!
  (trap '' TERM; exec cat "$_files/err" >&2) & _err=$!
  exec 7>"$_files/out" 8>"$_files/err"
  PATH=${_mpiexec%/*}:$PATH
  if [ "$MUSTER_RANK" != 0 ]; then
    fetchDaemon
    /bin/sh -c "$_daemon"
  else
    while [ $((_rank -= 1)) != 0 ]; do mkfifo "$_files/rank$_rank"; done
    [ -z "$_key" ] || { serve || kill $$; } 7>&- 8>&- &
    # mpiexec calls this script instead of ssh, with a host and the command of its daemon.
    echo 'host=$1; shift; printf "%s\n" "$*" >"$MUSTER_MPI_FILES/$host"' >"$_files/agent"
    # Version 4 reads the variables that start with OMPI, and version 5 those that start with PRTE.
    env OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1 OMPI_MCA_if_base_do_not_resolve=1 PRTE_MCA_prte_do_not_resolve=1 \
      OMPI_MCA_plm_rsh_agent="sh $_files/agent" OMPI_MCA_plm_rsh_no_tree_spawn=1 OMPI_MCA_orte_leave_session_attached=1 \
      PRTE_MCA_plm_ssh_agent="sh $_files/agent" PRTE_MCA_plm_ssh_no_tree_spawn=1 PRTE_MCA_prte_leave_session_attached=1 \
      "${_mpiexec##*/}" --noprefix --host "localhost${_hosts#rank0}" -n $_total --bind-to none --wdir / /bin/sh -c '
        export PATH="$MUSTER_MPI_PATH" LD_LIBRARY_PATH="$MUSTER_MPI_LIBRARY_PATH"
        [ -n "$LD_LIBRARY_PATH" ] || unset LD_LIBRARY_PATH
        [ -z "$MUSTER_MPI_INTERFACE" ] || export OMPI_MCA_btl_tcp_if_include="$MUSTER_MPI_INTERFACE"
        cd "$MUSTER_MPI_DIRECTORY" && exec "$@" >"$MUSTER_MPI_FILES/out" 2>"$MUSTER_MPI_FILES/err"' sh "$@"
  fi
  _status=$?
  exec 7>&- 8>&-
  wait $_out $_err
  exit $_status
}

if [ $_kind = mpich ]; then runMpich "$@"; else runOpenMpi "$@"; fi
