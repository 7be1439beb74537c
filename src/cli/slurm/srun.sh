# srun inside a job. It waits for free CPUs and memory of the job and starts local processes, without the API.
# Its variables start with an underscore, so that they do not replace those that the job has exported.
# shellcheck shell=bash
# shellcheck disable=SC2034 # redirect.sh reads some of the variables.
_fail() { echo "srun: error: $1" >&2; exit "${2:-1}"; }
# Fails the job, which would otherwise complete without a step that Slurm runs.
_refuse() {
  echo "srun: error: in a job, Muster $1; the job is stopped" >&2
  read -r _pid </tmp/.slurm/batch.pid && kill -KILL "$_pid"
  exit 255
}
# Sets the variable $1 to the size $2 in MiB.
_megabytes() {
  [[ ${2,,} =~ ^([0-9]+)(([kmgt])b?)?$ ]] || _fail 'Invalid --mem specification' 255
  local _units=kmgt
  _units=${_units%"${BASH_REMATCH[3]:-m}"*}
  printf -v "$1" %d $(((10#${BASH_REMATCH[1]} * 1024 ** ${#_units} + 1023) / 1024))
}
# Sets `_minutes` to a time limit, rounded up. See parseTimeLimit.
_limit() {
  case ${1,,} in infinite | unlimited | -1) _minutes=0; return ;; esac
  [[ $1 =~ ^(([0-9]+)-)?([0-9]+(:[0-9]+){0,2})$ ]] || _fail 'Invalid --time specification' 255
  local _days=${BASH_REMATCH[2]}
  set -- ${BASH_REMATCH[3]//:/ }
  [ -n "$_days" ] || (($# == 3)) || set -- 0 "$@"
  _minutes=$(((10#0$_days * 24 + 10#$1) * 60 + 10#0$2 + (10#0$3 + 59) / 60))
}
_long=ntasks:,ntasks-per-node:,nodes:,nodelist:,cpus-per-task:,input:,output:,error:,chdir:,job-name:,export:
_long+=,open-mode:,cpu-bind:,cpu_bind:,mpi:,kill-on-bad-exit::,label,unbuffered,quiet,exclusive,exact,overlap
_long+=,gres:,gpus:,gpus-per-node:,gpus-per-task:,mem:,mem-per-cpu:,time:,partition:,account:,comment:,wckey:
_parsed=$(getopt -n srun -o +n:N:w:c:i:o:e:D:J:G:t:p:A:K::luQhV -l $_long,help,version -- "$@") ||
  _refuse "supports only: ${_long//:/}"
eval set -- "$_parsed"
_total=${SLURM_CPUS_ON_NODE%.*} _cpus=${SRUN_CPUS_PER_TASK:-$SLURM_CPUS_PER_TASK}
while [ "$1" != -- ]; do
  case $1 in
    -l | --label) _label=1; shift; continue ;;
    --exclusive | --exact) _exact=1; shift; continue ;;
    --overlap) _overlap=1; shift; continue ;;
    -u | --unbuffered | -Q | --quiet) shift; continue ;;
    -h | --help | -V | --version) _fail "in a job, Muster supports only: ${_long//:/}" 255 ;;
  esac
  case $1=$2 in
    -n=* | --ntasks=*) _tasks=$2 ;;
    --ntasks-per-node=*) _tasks=${_tasks:-$2} ;;
    -c=* | --cpus-per-task=*) _cpus=$2 _exact=1; export SLURM_CPUS_PER_TASK=$2 ;;
    -i=all | --input=all | -N=1 | --nodes=1 | -J=* | --job-name=* | --export=[Aa][Ll][Ll] | --mpi=none) ;;
    -w="$SLURMD_NODENAME" | --nodelist="$SLURMD_NODENAME" | --cpu?bind=q | --cpu?bind=quiet | --cpu?bind=none) ;;
    --gres=gpu:"$SLURM_GPUS_ON_NODE" | --gpus="$SLURM_GPUS_ON_NODE" | -G="$SLURM_GPUS_ON_NODE") _whole=1 ;;
    --gres=gpu:*:"$SLURM_GPUS_ON_NODE" | --gpus-per-node="$SLURM_GPUS_ON_NODE") _whole=1 ;;
    --gpus-per-task="$SLURM_GPUS_ON_NODE") _whole=1 _bound=1 ;;
    # Slurm applies these only to a new job.
    -p=* | --partition=* | -A=* | --account=* | --comment=* | --wckey=*) ;;
    --mem=*) _megabytes _memory "$2" ;;
    --mem-per-cpu=*) _megabytes _perCpu "$2" ;;
    -t=* | --time=*) _limit "$2" ;;
    -i=* | --input=*) _input=$2 ;;
    -o=* | --output=*) _output=$2 ;;
    -e=* | --error=*) _error=$2 ;;
    -D=* | --chdir=*) cd "$2" || exit ;;
    -K=* | --kill-on-bad-exit=*) _kill=${2:-1} ;;
    --open-mode=append | --open-mode=truncate) SLURM_OPEN_MODE=${2:0:1} ;;
    *) _refuse "does not support $1 $2" ;;
  esac
  shift 2
done
shift
(($#)) || _fail 'No command given to execute.'
for _name in _input _output _error; do [ "${!_name}" != none ] || printf -v $_name /dev/null; done
_tasks=${_tasks:-${SLURM_NTASKS:-1}} _cpus=${_cpus:-1}
[[ $_tasks,$_cpus =~ ^[1-9][0-9]*,[1-9][0-9]*$ ]] || _fail 'Invalid numeric value for --ntasks or --cpus-per-task.' 255
_need=$((_exact && !_whole ? _tasks * _cpus : _total))
((_tasks <= _total && _need <= _total)) ||
  _fail "Unable to create step for job $SLURM_JOB_ID: More processors requested than permitted"
((_bound && _tasks > 1)) && _refuse 'cannot bind GPUs to the tasks of a step'
# 0 means that the job has no limit.
_available=$((SLURM_MEM_PER_NODE + SLURM_MEM_PER_CPU * _total + SLURM_MEM_PER_GPU * SLURM_GPUS_ON_NODE))
# shellcheck disable=SC2154 # _megabytes assigns _perCpu.
_memory=$((_available ? _memory + _perCpu * _need : 0))
((_memory <= _available)) || _refuse "cannot give a step ${_memory}M of the job's ${_available}M"
# Slurm also finds a program in the working directory.
type -P -- "$1" >/dev/null || { [ -f "./$1" ] && set -- "./$1" "${@:2}"; } || _fail "execve(): $1: No such file or directory" 2

# Each step appends its pid, CPUs and memory to one file, and starts when it fits beside earlier live steps.
_steps=/tmp/.slurm/steps.list _token=$RANDOM$RANDOM
echo "$$ $((_overlap ? 0 : _need)) $((_overlap ? 0 : _memory)) $_token" >>$_steps
while :; do
  _used=0 _usedMemory=0 _step=0
  while read -r _pid _count _size _other && [ "$_pid $_other" != "$$ $_token" ]; do
    ((_step++))
    [ "$_pid" != $$ ] && [ -e "/proc/$_pid/exe" ] && ((_used += _count, _usedMemory += _size))
  done <$_steps
  ((_overlap || (_used + _need <= _total && _usedMemory + _memory <= _available))) && break
  sleep $((_used > 4 * _total ? 2 : 0)).2
done

_enter() {
  export SLURM_PROCID=$1 SLURM_LOCALID=$1 SLURM_TASK_PID=$BASHPID SLURM_STEP_NUM_TASKS=$_tasks
  _redirect "$_input" "$_output" "$_error" || exit 1
}
_prefix() { while IFS= read -r _line || [ -n "$_line" ]; do printf '%*d: %s\n' ${#_last} "$_rank" "$_line"; done; }
export SLURM_STEP_ID=$_step SLURM_STEPID=$_step SLURM_NTASKS=$_tasks SLURM_NPROCS=$_tasks SLURM_TASKS_PER_NODE=$_tasks
export SLURM_STEP_NODELIST=$SLURMD_NODENAME SLURM_STEP_NUM_NODES=1 SLURM_STEP_TASKS_PER_NODE=$_tasks
_last=$((_tasks - 1)) SLURM_GTIDS='' _pipes=()
for ((SLURM_PROCID = 0; SLURM_PROCID < _tasks; SLURM_PROCID++)); do
  SLURM_GTIDS+=${SLURM_GTIDS:+,}$SLURM_PROCID
  _pipes+=("/tmp/.slurm/stdin.$_step.$SLURM_PROCID")
  _truncate "$_output" "$_error" || exit 1
done
if ((_tasks == 1 && !_label && !_minutes)); then _enter 0; exec -- "$@"; fi

# Sends a signal to the processes of this step.
_signal() {
  for _file in $(grep -ls "MUSTER_SLURM_STEP=$_token" /proc/[0-9]*/environ); do kill "-$1" "${_file//[!0-9]/}"; done 2>/dev/null
}
_run() { MUSTER_SLURM_STEP=$_token exec -- "$@"; }
# shellcheck disable=SC2064 # Each trap gets its own signal.
for _name in INT TERM HUP USR1 USR2; do trap "_signal $_name" $_name; done
# The timer reads from a pipe that stays empty, because a `sleep` would outlive the step.
if ((_minutes)); then
  mkfifo /tmp/.slurm/timer.$_step
  (
    trap '' INT TERM HUP USR1 USR2
    read -rt $((_minutes * 60))
    echo "srun: error: *** STEP $SLURM_JOB_ID.$_step ON $SLURMD_NODENAME CANCELLED DUE TO TIME LIMIT ***" >&2
    _signal TERM; read -rt 30; _signal KILL
  ) <>/tmp/.slurm/timer.$_step >/dev/null &
  _timer=$!
  disown
fi
# Every task reads all of stdin.
mkfifo "${_pipes[@]}"
(trap '' PIPE; exec tee "${_pipes[@]}" >/dev/null 2>&1) <&0 &
_tee=$! _pids=()
set -o pipefail
for ((_rank = 0; _rank < _tasks; _rank++)); do
  (
    trap : TERM
    if ((_label)); then (_enter $_rank; { _run "$@" 2>&1 >&3 3>&- | _prefix >&2; } 3>&1 | _prefix)
    else (_enter $_rank; _run "$@"); fi
    _status=$?
    ((_status == 0)) || echo "srun: error: $SLURMD_NODENAME: task $_rank: Exited with exit code $_status" >&2
    ((_status && _kill)) && _signal KILL
    exit $_status
  ) <"${_pipes[_rank]}" &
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
