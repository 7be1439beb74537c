# Signals processes in a job's sandbox. Arguments: the signal; batch, steps or full; a delay in seconds.
command -p sleep "$3"
case $2 in
  batch) read -r pid </tmp/.slurm/batch.pid; kill "-$1" "$pid"; exit ;;
  steps) marker=SLURM_STEP_NUM_TASKS ;;
  full) marker=SLURM_TASK_PID ;;
esac
for file in $(command -p grep -lsz "^$marker=" /proc/[0-9]*/environ); do
  pid=${file#/proc/}
  [ "${pid%/*}" = $$ ] || kill "-$1" "${pid%/*}" 2>/dev/null
done
exit 0
