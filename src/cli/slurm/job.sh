# Starts a Slurm job in its sandbox: sets the variables, opens the output files and executes the script.
eval "$MUSTER_SLURM_REDIRECT"
if [ "$MUSTER_ATTEMPT_NUMBER" -gt 1 ] && [ "$MUSTER_SLURM_REQUEUE" = 1 ]; then
  export SLURM_RESTART_COUNT=$((MUSTER_ATTEMPT_NUMBER - 1))
fi
if [ -n "$SLURM_ARRAY_TASK_COUNT" ]; then
  export SLURM_ARRAY_JOB_ID="$SLURM_JOB_ID" SLURM_ARRAY_TASK_ID="${MUSTER_INDEX:?retry the job array, not one task}"
  SLURM_JOB_ID=$((SLURM_JOB_ID + (MUSTER_INDEX - SLURM_ARRAY_TASK_MIN) / SLURM_ARRAY_TASK_STEP))
fi
export SLURM_JOBID="$SLURM_JOB_ID" SLURM_JOB_CPUS_PER_NODE="$SLURM_CPUS_ON_NODE" SLURM_TASK_PID=$$
export SLURM_JOB_NODELIST="$MUSTER_NODE" SLURM_NODELIST="$MUSTER_NODE" SLURMD_NODENAME="$MUSTER_NODE" HOSTNAME="$MUSTER_NODE"
export SLURM_JOB_NUM_NODES=1 SLURM_NNODES=1 SLURM_NODEID=0 SLURM_PROCID=0 SLURM_LOCALID=0 SLURM_GTIDS=0
# /work is deleted with the job, but scripts expect lasting storage there. It is also the account's home.
true >>"$MUSTER_PROGRESS"
eval "command -p chmod a-w /work $MUSTER_SLURM_PARENTS" || exit 181
[ -w "$HOME" ] || export XDG_CACHE_HOME="${XDG_CACHE_HOME:-/tmp/.cache}"

_bin=/tmp/.slurm
command -p mkdir $_bin && cd $_bin || exit
echo $$ >batch.pid
printf %s "$MUSTER_SLURM_SCRIPT" >slurm_script
printf %s "$MUSTER_SLURM_SIGNAL" >signal.sh
printf '#!/usr/bin/env bash\n%s\n%s' "$MUSTER_SLURM_REDIRECT" "$MUSTER_SLURM_SRUN" >srun
for _name in sbatch squeue sacct scancel sinfo scontrol sacctmgr; do
  echo '#!/bin/sh
case "${0##*/} $*" in "scontrol show hostname"*) echo "${3:-$SLURM_JOB_NODELIST}"; exit ;; esac
echo "${0##*/}: error: a Muster job has no credentials; run this command outside the job" >&2; exit 1' >$_name
done
command -p chmod +x s*
PATH=$_bin:$PATH
umask "$MUSTER_SLURM_UMASK"
# 181 is the status of signal 53, with which Slurm reports that a job could not start.
cd "$MUSTER_SLURM_DIRECTORY" && _truncate "$MUSTER_SLURM_OUTPUT" "$MUSTER_SLURM_ERROR" &&
  _redirect "$MUSTER_SLURM_INPUT" "$MUSTER_SLURM_OUTPUT" "$MUSTER_SLURM_ERROR" || exit 181
for _path in "$VIRTUAL_ENV" "$CONDA_PREFIX"; do
  [ -e "${_path:-/}" ] || { echo "error: $_path is not installed on $MUSTER_NODE, or not in its worker.opt_directories" >&2; exit 181; }
done
# The subshell keeps the timer from being a child for which the script could wait.
[ -z "$MUSTER_SLURM_TIMER" ] || (unset SLURM_TASK_PID; /bin/sh $_bin/signal.sh $MUSTER_SLURM_TIMER >/dev/null 2>&1 &)
unset OLDPWD MUSTER_SLURM_JOB MUSTER_SLURM_SCRIPT MUSTER_SLURM_SIGNAL MUSTER_SLURM_REDIRECT MUSTER_SLURM_SRUN
exec $_bin/slurm_script "$@"
