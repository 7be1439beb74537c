# The second half of srun inside a job: runs the members of a step, and waits for them. If the step has only
# this node, its members are its tasks. Otherwise each member is another srun with the tasks of one node.
# shellcheck shell=bash
# shellcheck disable=SC2034,SC2154 # The other parts read and set some of the variables.

# Restricts the visible GPUs to those of the step, and then to those of the local task $1.
_selectGpus() {
  local _variable _all _own _at _map _sharers=${_perGpu:-$SLURM_NTASKS_PER_GPU} _each=$_bound _bind=${SLURM_GPU_BIND#verbose,}
  case $_bind in
    none | closest) _each='' _sharers='' ;;
    per_task:*) _each=${_bind#*:} ;;
    single:*) _each='' _sharers=${_bind#*:} ;;
    map_gpu:*) IFS=, read -ra _map <<<"${_bind#*:}" ;;
    *:*) _refuse "does not support --gpu-bind=$_bind" ;;
  esac
  [ -n "$_mask$_each$_sharers${_map[*]}" ] || return 0
  for _variable in CUDA_VISIBLE_DEVICES ROCR_VISIBLE_DEVICES; do
    IFS=, read -ra _all <<<"${!_variable}"
    # A script that has selected GPUs itself keeps them.
    ((${#_all[@]} > 0 && ${#_all[@]} == SLURM_GPUS_ON_NODE)) || continue
    _own=()
    for _at in "${!_all[@]}"; do ((${_mask:--1} >> _at & 1)) && _own+=("${_all[_at]}"); done
    if ((${#_own[@]} == 0)); then :
    elif [ -n "${_map[*]}" ]; then _own=("${_own[_map[$1 % ${#_map[@]}]]}")
    elif ((_each)); then _own=("${_own[@]:$1 * _each % ${#_own[@]}:_each}")
    elif ((_sharers)); then _own=("${_own[$1 / _sharers % ${#_own[@]}]}"); fi
    printf -v _at ,%s "${_own[@]}"
    export "$_variable=${_at#,}"
  done
}
# Applies --export.
# shellcheck disable=SC2163 # The variables hold names.
_export() {
  local _entries _entry
  [ "$_exports" != ALL ] || return 0
  IFS=, read -ra _entries <<<"$_exports"
  [[ ,${_exports^^}, == *,ALL,* ]] || for _entry in $(compgen -e); do
    [[ $_entry =~ ^(SLURM|MUSTER_|TMPDIR$)|_VISIBLE_DEVICES$ ]] || export -n "$_entry"
  done
  for _entry in "${_entries[@]}"; do export "$_entry"; done
}
# MPI would run each task as a program of size 1. With these variables, MPI_Init prints the remedy and fails.
# An mpirun inside the task overrides them for its own processes.
_refuseMpi() {
  local _remedy='srun, which has no PMI in Muster; start MPI programs with mpirun'
  export PMI_PORT=$_remedy
  # These are the daemons that mpirun itself starts with srun.
  case ${1##*/} in orted | prted | hydra_pmi_proxy) return ;; esac
  # Open MPI 5 then requires a PMIx server. Version 4 fails by itself, and prints the invalid value first.
  export PMIX_NAMESPACE=srun OMPI_MCA_mpi_oversubscribe=$_remedy
}
# Prepares the environment of the local task $1, which runs the program $2.
_enter() {
  export SLURM_PROCID=$((_first + $1)) SLURM_LOCALID=$1 SLURM_TASK_PID=$BASHPID SLURM_STEP_NUM_TASKS=$_tasks
  _selectGpus "$1"; _export
  ((_tasks == 1)) || _refuseMpi "$2"
  _redirect "$_input" "$_output" "$_error" || exit 1
}
_prefix() { while IFS= read -r _line || [ -n "$_line" ]; do printf '%*d: %s\n' ${#_last} "$SLURM_PROCID" "$_line"; done; }
_run() { MUSTER_SLURM_STEP=$_token exec -- "$@"; }
_task() {
  if ((_label)); then (_enter "$_member" "$1"; { _run "$@" 2>&1 >&3 3>&- | _prefix >&2; } 3>&1 | _prefix)
  else (_enter "$_member" "$1"; _run "$@"); fi
  local _status=$?
  ((_status == 0)) || echo "srun: error: $SLURMD_NODENAME: task $((_first + _member)): Exited with exit code $_status" >&2
  return $_status
}
# The client for another node carries the marker of a task, so that signal.sh reaches that node through it.
_part() (
  export MUSTER_SLURM_PART=${_parts[_member]} MUSTER_SLURM_PARENT=$_token
  ((_chosen[_member] != 0)) || exec /tmp/.slurm/srun "${_arguments[@]}"
  # Like Slurm, pass on the umask and the soft limits, such as the stack size that many solvers need.
  MUSTER_SLURM_LIMITS=$(umask -p; for _name in c l n s v; do printf 'ulimit -S -%s ' $_name; ulimit -S -$_name; done)
  export MUSTER_SLURM_LIMITS
  SLURM_STEP_NUM_TASKS=$_tasks _run $MUSTER_EXECUTABLE __slurm step run "${_chosen[_member]}" /tmp/.slurm/srun "${_arguments[@]}"
)

_last=$((_tasks - 1)) _start=_part _members=${#_parts[@]} _pipes=()
# The local tasks of a step on several nodes have the marker of the whole step.
_token=${MUSTER_SLURM_PARENT:-$_token}
unset MUSTER_SLURM_PARENT
if [ "${_chosen[*]}" = "$MUSTER_SLURM_RANK" ]; then
  _start=_task SLURM_GTIDS=''
  read -r SLURM_NODEID _first _members _mask <<<"${_parts[0]}"
  for ((_member = 0; _member < _members; _member++)); do SLURM_GTIDS+=${SLURM_GTIDS:+,}$((_first + _member)); done
  # Slurm also finds a program in the working directory.
  type -P -- "$1" >/dev/null || { [ -f "./$1" ] && set -- "./$1" "${@:2}"; } || _fail "execve(): $1: No such file or directory" 2
  if ((_tasks == 1 && !_label && !_minutes && MUSTER_SLURM_RANK == 0)); then _enter 0; exec -- "$@"; fi
fi

# A node that stops the job suspends the step server, which has to forward the output of the tasks' cleanup.
# The node sends it SIGTERM when this script exits, so wait until it handles that signal: bit 15 of SigCgt.
_resumeServer() {
  kill -CONT $PPID
  grep -qszxF __slurm /proc/$PPID/cmdline || return 0
  while grep -qs '^SigCgt:.*[012389ab]...$' /proc/$PPID/status; do sleep 0.02; done
}
# Sends a signal to the processes of this step.
_signal() {
  for _file in $(grep -lszxF "MUSTER_SLURM_STEP=$_token" /proc/[0-9]*/environ); do kill "-$1" "${_file//[!0-9]/}"; done 2>/dev/null
}
# shellcheck disable=SC2064 # Each trap gets its own signal.
for _name in INT HUP QUIT USR1 USR2 URG XCPU; do trap "_signal $_name" $_name; done
# A node that stops the job signals the tasks itself, and a second SIGTERM would abort their cleanup.
trap 'if [ ! -e /tmp/.slurm/stopping ]; then _signal TERM; elif ((MUSTER_SLURM_RANK)); then _resumeServer; fi' TERM
# The step server sends this signal when its client is gone.
trap '_signal KILL' ABRT
# The timer reads from a pipe that stays empty, because a `sleep` would outlive the step.
if ((_minutes)); then
  mkfifo "/tmp/.slurm/timer.$SLURM_STEP_ID"
  (
    trap '' INT TERM HUP USR1 USR2
    read -rt $((_minutes * 60))
    echo "srun: error: *** STEP $SLURM_JOB_ID.$SLURM_STEP_ID ON $SLURMD_NODENAME CANCELLED DUE TO TIME LIMIT ***" >&2
    _signal TERM; read -rt 30; _signal KILL
  ) <>"/tmp/.slurm/timer.$SLURM_STEP_ID" >/dev/null &
  _timer=$!
  disown
fi
# Every member reads all of stdin.
for ((_member = 0; _member < _members; _member++)); do _pipes+=("/tmp/.slurm/stdin.$SLURM_STEP_ID.$$.$_member"); done
mkfifo "${_pipes[@]}"
[ -z "$_input" ] || exec </dev/null
(trap '' PIPE; exec tee "${_pipes[@]}" >/dev/null 2>&1) <&0 &
_tee=$! _pids=()
set -o pipefail
for ((_member = 0; _member < _members; _member++)); do
  (
    trap : TERM
    $_start "$@"
    _status=$?
    ((_status && _kill)) && _signal KILL
    exit $_status
  ) <"${_pipes[_member]}" &
  _pids+=($!)
done
_worst=0
for _pid in "${_pids[@]}"; do
  # A trapped signal interrupts `wait`.
  while wait "$_pid"; _status=$?; kill -0 "$_pid" 2>/dev/null; do :; done
  ((_status > _worst)) && _worst=$_status
done
kill $_tee 2>/dev/null
[ -z "$_timer" ] || kill -KILL $_timer 2>/dev/null
exit $_worst
