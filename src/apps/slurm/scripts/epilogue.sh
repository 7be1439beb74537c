# Appends to the error file of a job why it has ended, unless the file was removed. See epilogue.ts.
# shellcheck disable=SC2034,SC2154 # redirect.sh reads and sets these variables.
SLURM_NODEID=0 SLURM_PROCID=0
_expand "$FILE"
cd "$MUSTER_SLURM_DIRECTORY" && [ -f "$_file" ] || exit 0
printf 'slurmstepd: error: *** JOB %s ON %s CANCELLED AT %s %s ***\n' \
  "$SLURM_JOB_ID" "$SLURMD_NODENAME" "$(date -d "@$ENDED_AT" +%Y-%m-%dT%H:%M:%S)" "$CAUSE" >>"$_file"
