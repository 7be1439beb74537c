# Starts a Slurm job in its sandbox: sets the variables, opens the output files and executes the script.
# On the other nodes of a multi-node job, it executes the server for job steps instead.
eval "$MUSTER_SLURM_REDIRECT"
if [ "$MUSTER_ATTEMPT_NUMBER" -gt 1 ] && [ "$MUSTER_SLURM_REQUEUE" = 1 ]; then
  export SLURM_RESTART_COUNT=$((MUSTER_ATTEMPT_NUMBER - 1))
fi
if [ -n "$SLURM_ARRAY_TASK_COUNT" ]; then
  export SLURM_ARRAY_JOB_ID="$SLURM_JOB_ID" SLURM_ARRAY_TASK_ID="${MUSTER_INDEX:?retry the job array, not one task}"
  SLURM_JOB_ID=$((SLURM_JOB_ID + (MUSTER_INDEX - SLURM_ARRAY_TASK_MIN) / SLURM_ARRAY_TASK_STEP))
fi
export SLURM_JOBID="$SLURM_JOB_ID" SLURM_TASK_PID=$$ MUSTER_SLURM_NODES="${MUSTER_SLURM_NODES:-$MUSTER_NODE}"
export SLURM_JOB_NODELIST="$MUSTER_SLURM_NODES" SLURM_NODELIST="$MUSTER_SLURM_NODES"
export SLURMD_NODENAME="$MUSTER_NODE" HOSTNAME="$MUSTER_NODE" SLURM_NODEID=0 SLURM_PROCID=0 SLURM_LOCALID=0 SLURM_GTIDS=0
[ -z "$SLURM_GPUS_ON_NODE" ] || export SLURM_JOB_GPUS="${CUDA_VISIBLE_DEVICES:-$ROCR_VISIBLE_DEVICES}"
# /work is deleted with the job, but scripts expect lasting storage there.
true >>"$MUSTER_PROGRESS"
eval "command -p chmod a-w /work $MUSTER_SLURM_PARENTS" || exit 181
[ -w "$HOME" ] || export XDG_CACHE_HOME="${XDG_CACHE_HOME:-/tmp/.cache}"

_bin=/tmp/.slurm _bash='/usr/bin/env bash'
# Unlike dash, Bash passes exported functions on. With -p, it runs neither them nor BASH_ENV.
[ ! -x /bin/bash ] || _bash='/bin/bash -p'
command -p mkdir -m 700 $_bin && cd $_bin || exit
echo $$ >batch.pid
printf %s "$MUSTER_SLURM_API" >api.json
printf %s "$MUSTER_SLURM_KEY" >key.pem
printf %s "$MUSTER_SLURM_SCRIPT" >slurm_script
printf %s "$MUSTER_SLURM_SIGNAL" >signal.sh
printf '#!%s\n%s\n%s' "$_bash" "$MUSTER_SLURM_REDIRECT" "$MUSTER_SLURM_SRUN" >srun
_commands='sbatch squeue sacct scancel sinfo scontrol sacctmgr'
for _name in $_commands; do
  printf '#!%s\nMUSTER_SLURM_BIN=%s exec %s __slurm %s "$@"\n' "$_bash" $_bin "$MUSTER_EXECUTABLE" "$_name" >"$_name"
done
for _name in apptainer singularity; do
  command -v $_name >/dev/null || continue
  _commands="$_commands $_name"
  printf "#!%s\n_program='%s' _namespaces=%s _node=%s\n%s" \
    "$_bash" "$(command -v $_name)" "$MUSTER_USER_NAMESPACES" "$MUSTER_NODE" "$MUSTER_SLURM_APPTAINER" >$_name
done
command -p chmod +x slurm_script srun $_commands
export MUSTER_SLURM_BIN=$_bin PATH="$_bin:$PATH"
umask "$MUSTER_SLURM_UMASK"
_functions=$MUSTER_SLURM_FUNCTIONS
unset MUSTER_SLURM_JOB MUSTER_SLURM_SCRIPT MUSTER_SLURM_SIGNAL MUSTER_SLURM_REDIRECT MUSTER_SLURM_SRUN
unset MUSTER_SLURM_API MUSTER_SLURM_KEY MUSTER_SLURM_FUNCTIONS MUSTER_SLURM_APPTAINER
if [ -n "$MUSTER_SLURM_OUTPUT" ]; then
  _expand "${MUSTER_SLURM_ERROR:-$MUSTER_SLURM_OUTPUT}"
  case $_file in /*) ;; *) _file=$MUSTER_SLURM_DIRECTORY/$_file ;; esac
  printf '%s\n' "$SLURM_JOB_ID ON $MUSTER_NODE" "$_file" >$_bin/errors
  # The task's own log gets nothing else, so `muster logs`, `muster why` and the console show this line.
  printf 'stderr is written to %s\n' "$_file" >&2
fi
[ "$MUSTER_SLURM_RANK" = 0 ] || exec $MUSTER_EXECUTABLE __slurm step serve

# 181 is the status of signal 53, with which Slurm reports that a job could not start.
cd "$MUSTER_SLURM_DIRECTORY" && _truncate "$MUSTER_SLURM_OUTPUT" "$MUSTER_SLURM_ERROR" &&
  _redirect "$MUSTER_SLURM_INPUT" "$MUSTER_SLURM_OUTPUT" "$MUSTER_SLURM_ERROR" || exit 181
[ -z "$MUSTER_SLURM_INTERRUPTION" ] ||
  printf 'slurmstepd: *** JOB %s REQUEUED (%s) ***\n' "$SLURM_JOB_ID" "$MUSTER_SLURM_INTERRUPTION" >&2
unset OLDPWD MUSTER_SLURM_INTERRUPTION
for _path in "$VIRTUAL_ENV" "$CONDA_PREFIX"; do
  [ -e "${_path:-/}" ] || { echo "error: $_path is not installed on $MUSTER_NODE, or not in its worker.opt_directories" >&2; exit 181; }
done
# The subshells keep these helpers from being children for which the script could wait.
[ -z "$MUSTER_SLURM_TIMER" ] || (unset SLURM_TASK_PID; /bin/sh $_bin/signal.sh $MUSTER_SLURM_TIMER >/dev/null 2>&1 &)
if [ -n "$MUSTER_SLURM_PORT" ]; then
  (unset SLURM_TASK_PID; $MUSTER_EXECUTABLE __slurm step hold &) | read -r _ || exit 181
fi

set -- $_bin/slurm_script "$@"
[ -z "$MUSTER_SLURM_LOGIN" ] || set -- $_bash -c 'exec bash -lc "$@" 3>&1 4>&2 >/dev/null 2>&1' bash \
  'cd "$MUSTER_SLURM_DIRECTORY" && exec "$@" >&3 2>&4 3>&- 4>&-' bash "$@"
[ -z "$_functions" ] || eval "set -- /usr/bin/env $_functions \"\$@\""
[ -n "$MUSTER_SLURM_OUTPUT" ] && [ -n "$SLURM_MEM_PER_NODE$SLURM_MEM_PER_CPU$SLURM_MEM_PER_GPU" ] || exec "$@"

# The OOM killer gives no warning, so a parent of the script reports its work. Without cgroup v2, only the
# count of the whole machine is visible, so the script must also have ended with the status of SIGKILL.
# The parent's own messages, such as "Killed", are discarded.
unset SLURM_TASK_PID
exec /bin/sh -c '
  _file=/sys/fs/cgroup/memory.events
  [ -r $_file ] || _file=/proc/vmstat
  count() { while read -r _name _kills && [ "$_name" != oom_kill ]; do :; done <$_file; }
  count; _before=$_kills
  "$@"; _status=$?
  if [ $_file != /proc/vmstat ] || { [ $_status = 137 ] && [ -s /tmp/.slurm/batch.pid ]; }; then count; fi
  [ "$_kills" = "$_before" ] ||
    echo "slurmstepd: error: Detected $((_kills - _before)) oom-kill event(s) in StepId=$SLURM_JOB_ID.batch." >&3
  exit $_status' sh /bin/sh -c 'echo $$ >/tmp/.slurm/batch.pid; export SLURM_TASK_PID=$$; exec "$@" 2>&3 3>&-' \
  sh "$@" 3>&2 2>/dev/null
