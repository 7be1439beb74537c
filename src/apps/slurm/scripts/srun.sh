# The first half of srun inside a job: parses the options, and reserves resources of the job without the API.
# tasks.sh follows it, and `stepOptionVariables` precedes it. It is a script because a job may run hundreds of
# steps within a small memory limit. An underscore keeps its variables apart from those of the job.
# shellcheck shell=bash
# shellcheck disable=SC2034,SC2154 # The other parts read and set some of the variables.
_fail() { echo "srun: error: $1" >&2; exit "${2:-1}"; }
# Fails the job, which would otherwise complete without a step that Slurm runs.
_refuse() {
  echo "srun: error: in a job, Muster $1; the job is stopped" >&2
  # The empty file shows job.sh that this SIGKILL is not the OOM killer's.
  read -r _pid </tmp/.slurm/batch.pid && : >/tmp/.slurm/batch.pid && kill -KILL "$_pid"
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
_unable() { _fail "Unable to create step for job $SLURM_JOB_ID: $1"; }
# Sets the variable $1 to the count in a request such as gpu:a100:2.
_gpuCount() { if [[ ${2##*:} =~ ^[0-9]+$ ]]; then printf -v "$1" %s "${2##*:}"; else printf -v "$1" 1; fi; }
# Sets the variable $1 to the names in the host list $2, each between commas.
_hosts() {
  local _list=$2
  [[ $_list != *\[* ]] || _list=$(/tmp/.slurm/scontrol show hostnames "$2") || exit 1
  printf -v "$1" ,%s, "${_list//$'\n'/,}"
}

_arguments=("$@") _warned=() _exports=ALL
_parsed=$(getopt -n srun -o "+$_short" -l "$_long" -- "$@") || exit 255
eval set -- "$_parsed"
_total=${SLURM_CPUS_ON_NODE%.*} _cpus=${SRUN_CPUS_PER_TASK:-$SLURM_CPUS_PER_TASK} _overcommit=$SLURM_OVERCOMMIT
while [ "$1" != -- ]; do
  _option=$1 _value=
  [[ $_flags == *" $1 "* ]] || { _value=$2; shift; }
  shift
  [[ $_refused != *" $_option "* ]] || _refuse "does not support $_option"
  [[ $_ignored != *" $_option "* ]] || _warned+=("$_option")
  # Slurm applies the remaining options only to a new job.
  case $_option in
    -h | --help | --usage | -V | --version) exec $MUSTER_EXECUTABLE __slurm srun "$_option" ;;
    -l | --label) _label=1 ;;
    --exclusive | --exact) _exact=1 ;;
    --overlap | -s | --oversubscribe | --external-launcher) _overlap=1 ;;
    -O | --overcommit) _overcommit=1 ;;
    -n | --ntasks) _tasks=$_value ;;
    --ntasks-per-node | --tasks-per-node) _perNode=$_value ;;
    -N | --nodes) _nodes=${_value%-*} ;;
    -w | --nodelist) _hosts _included "$_value" ;;
    -x | --exclude) _hosts _excluded "$_value" ;;
    -r | --relative) _relative=$_value ;;
    -c | --cpus-per-task) _cpus=$_value _exact=1; export SLURM_CPUS_PER_TASK=$_value ;;
    --gres) [[ ,$_value =~ ,(gpu[^,]*) ]] && _gpuCount _gpus "${BASH_REMATCH[1]}"; [ "$_value" != none ] || _gpus=0 ;;
    --gpus-per-node) _gpuCount _gpus "$_value" ;;
    -G | --gpus) _gpuCount _allGpus "$_value" ;;
    --gpus-per-task) _gpuCount _bound "$_value" ;;
    --ntasks-per-gpu) _perGpu=$_value ;;
    --gpu-bind) export SLURM_GPU_BIND=$_value ;;
    --mem) _megabytes _memory "$_value" ;;
    --mem-per-cpu) _megabytes _perCpu "$_value" ;;
    -t | --time) _limit "$_value" ;;
    -i | --input) [ "$_value" = all ] || _input=$_value ;;
    -o | --output) _output=$_value ;;
    -e | --error) _error=$_value ;;
    -D | --chdir | --workdir) [ -n "$MUSTER_SLURM_PART" ] || cd "$_value" || exit ;;
    -K | --kill-on-bad-exit) _kill=${_value:-1} ;;
    --open-mode) SLURM_OPEN_MODE=${_value:0:1} ;;
    --export) _exports=$_value ;;
    --mpi) _mpi=${_value#none} ;;
    --jobid) [ "$_value" = "$SLURM_JOB_ID" ] || _refuse 'cannot start a step in another job' ;;
    -d | --dependency) _refuse "does not support $_option" ;;
  esac
done
shift
(($#)) || { echo 'srun: fatal: No command given to execute.' >&2; exit 1; }
for _name in _input _output _error; do [ "${!_name}" != none ] || printf -v $_name /dev/null; done
[[ ${_tasks:-1},${_cpus:=1},${_nodes:-1},${_perNode:-1}, =~ ^([1-9][0-9]*,)+$ ]] ||
  _fail 'Invalid numeric value for --ntasks, --nodes or --cpus-per-task.' 255
[ -n "$_bound$_gpus$_allGpus" ] || [ -z "$SLURM_GPUS_PER_TASK" ] || _gpuCount _bound "$SLURM_GPUS_PER_TASK"
IFS=, read -ra _names <<<"$MUSTER_SLURM_NODES"

# Sets `_candidates` to the indexes of the usable nodes, and `_counts` to the tasks on each node of the step.
_distribute() {
  local _at _required=${_included//[^,]/}
  _candidates=() _counts=()
  for _at in "${!_names[@]}"; do
    [[ $_included != *",${_names[_at]},"* ]] || _candidates+=("$_at")
  done
  [ -z "$_included" ] || ((${#_candidates[@]} == ${#_required} - 1)) || _unable 'Requested node configuration is not available'
  _listed=${#_candidates[@]}
  ((_nodes >= _listed)) || _nodes=$_listed
  for _at in "${!_names[@]}"; do
    [[ $_included$_excluded == *",${_names[_at]},"* ]] || ((_at < _relative)) || _candidates+=("$_at")
  done
  ((_nodes || !_tasks || !_perNode)) || _nodes=$(((_tasks + _perNode - 1) / _perNode))
  : "${_nodes:=${#_candidates[@]}}"
  ((_tasks || !_perGpu)) || _tasks=$((_perGpu * ${_allGpus:-_nodes * ${_gpus:-SLURM_GPUS_ON_NODE}}))
  ((_perNode || _nodes == ${#_names[@]})) || _perNode=$SLURM_NTASKS_PER_NODE
  ((_tasks)) || _tasks=$((_perNode ? _perNode * _nodes : ${SLURM_NTASKS:-_nodes}))
  ((_nodes <= _tasks)) || _nodes=$_tasks
  ((_nodes > 0 && _nodes <= ${#_candidates[@]})) || _unable 'Requested node configuration is not available'
  [ -z "$_relative" ] || _listed=$_nodes
  for ((_at = 0; _at < _nodes; _at++)); do _counts+=($((_tasks / _nodes + (_at < _tasks % _nodes)))); done
}

# Sets `_need`, `_memory` and `_gpus` to what the step takes on each of its nodes.
_measure() {
  local _most=${_counts[0]}
  _need=$((_exact && !_overcommit ? _most * _cpus : _total))
  ((_overcommit || (_most <= _total && _need <= _total))) || _unable 'More processors requested than permitted'
  # 0 means that the job has no limit.
  _available=$((SLURM_MEM_PER_NODE + SLURM_MEM_PER_CPU * _total + SLURM_MEM_PER_GPU * SLURM_GPUS_ON_NODE))
  _memory=$((_available ? _memory + _perCpu * _need : 0))
  ((_memory <= _available)) || _refuse "cannot give a step ${_memory}M of the job's ${_available}M"
  [ -z "$_allGpus" ] || _gpus=$(((_allGpus + _nodes - 1) / _nodes))
  [ -z "$_bound" ] || _gpus=${_gpus:-$((_bound * _most))}
  ((_gpus <= SLURM_GPUS_ON_NODE)) || _unable 'Invalid generic resource (gres) specification'
  [ -z "$_mpi" ] || ((_tasks == 1)) || _refuse "has no PMI for --mpi=$_mpi; use mpirun instead of srun"
}

# Steps are placed in the order of steps.list. Each then writes a line for each of its nodes to placed.STEP.
# Sets `_step`, `_chosen` to node indexes, and `_masks` to their GPUs as bits. Fails if the step must wait.
_place() {
  local _usedCpus=() _usedMemory=() _usedGpus=() _pid _other _at _count _size _mask _bit _tried=0
  _step=-1 _chosen=() _masks=() _waiting=0
  while ((++_step >= 0)) && read -r _pid _other && [ "$_pid $_other" != "$$ $_token" ]; do
    ((!_overlap && _pid != $$)) && [ -e "/proc/$_pid/exe" ] || continue
    [ -e "/tmp/.slurm/started.$_step" ] || { ((++_waiting)); continue; }
    while read -r _at _count _size _mask; do
      ((_usedCpus[_at] += _count, _usedMemory[_at] += _size, _usedGpus[_at] |= _mask))
    done <"/tmp/.slurm/placed.$_step"
  done </tmp/.slurm/steps.list
  ((_waiting == 0)) || return
  for _at in "${_candidates[@]}"; do
    for ((_bit = _mask = _count = 0; _bit < SLURM_GPUS_ON_NODE && _count < _gpus; _bit++)); do
      ((_usedGpus[_at] >> _bit & 1)) || ((_mask |= 1 << _bit, _count++))
    done
    if ((_usedCpus[_at] + _need <= _total && _usedMemory[_at] + _memory <= _available && _count == _gpus)); then
      _chosen+=("$_at") _masks+=("$_mask")
    elif ((_tried < _listed)); then return 1; fi
    ((++_tried, ${#_chosen[@]} < _nodes)) || return 0
  done
  return 1
}

# Waits for the resources of the step, and sets the variables that all of its tasks share.
_reserve() {
  local _at _rank=0 _list='' _even=$((_tasks / _nodes)) _more=$((_tasks % _nodes))
  echo "$$ $_token" >>/tmp/.slurm/steps.list
  until _place; do sleep $((_waiting > 4 * _total ? 2 : 0)).$((_waiting == 1 ? 0 : 2))5; done
  for _at in "${!_chosen[@]}"; do
    ((_overlap)) || echo "${_chosen[_at]} $_need $_memory ${_masks[_at]}"
  done >"/tmp/.slurm/placed.$_step"
  : >"/tmp/.slurm/started.$_step"
  export SLURM_STEP_ID=$_step SLURM_STEPID=$_step SLURM_NTASKS=$_tasks SLURM_NPROCS=$_tasks
  for _at in "${!_chosen[@]}"; do
    _name=${_names[_chosen[_at]]} _list+=,$_name
    _parts+=("$_at $_rank ${_counts[_at]} ${_gpus:+${_masks[_at]}}")
    for ((_count = 0; _count < _counts[_at]; _count++, _rank++)); do
      SLURM_PROCID=$_rank SLURM_NODEID=$_at SLURMD_NODENAME=$_name _truncate "$_output" "$_error" || exit 1
    done
  done
  export SLURM_STEP_NODELIST=${_list#,} SLURM_STEP_NUM_NODES=$_nodes SLURM_NNODES=$_nodes
  _list="$_even(x$((_nodes - _more)))"
  ((_more == 0)) || _list="$((_even + 1))(x$_more),$_list"
  export SLURM_TASKS_PER_NODE=${_list//(x1)/} SLURM_STEP_TASKS_PER_NODE=${_list//(x1)/}
  _list=${MUSTER_SLURM_ADDRESSES:-127.0.0.1}
  export SLURM_LAUNCH_NODE_IPADDR=${_list%%,*}
}

# A part is the share of one node: its position in the step, its first task, its task count and its GPUs.
_token=$$.$RANDOM$RANDOM _parts=() _ownFile='%[0-9]*[tnN]'
if [ -n "$MUSTER_SLURM_PART" ]; then
  _parts=("$MUSTER_SLURM_PART") _chosen=("$MUSTER_SLURM_RANK") _tasks=$SLURM_NTASKS _minutes=0
  # A limit above the hard limit of this node stays as it is.
  eval "$MUSTER_SLURM_LIMITS" 2>/dev/null
  unset MUSTER_SLURM_PART MUSTER_SLURM_LIMITS
  [[ $_output =~ $_ownFile ]] || _output=''
  [[ -z $_error || $_error =~ $_ownFile ]] || _error=${_output:+/dev/stderr}
  # The step server provides sockets, on which a program cannot open /dev/stdout.
  ((MUSTER_SLURM_RANK == 0)) || exec > >(trap '' TERM; exec cat) 2> >(trap '' TERM; exec cat >&2)
else
  ((MUSTER_SLURM_RANK == 0)) || _fail 'Muster starts steps only from the first node of a job'
  if ((${#_warned[@]})) && [ ! -e /tmp/.slurm/warned ]; then
    : >/tmp/.slurm/warned
    echo "srun: warning: Muster ignores ${_warned[*]}" >&2
  fi
  _distribute; _measure; _reserve
  # Appends from several nodes overwrite each other on NFS, so the first node writes a common file.
  if [ "${_chosen[*]}" != 0 ]; then
    [[ $_output =~ $_ownFile ]] || _redirect '' "$_output" '' || exit 1
    [[ $_error =~ $_ownFile ]] || _redirect '' '' "$_error" || exit 1
  fi
fi
