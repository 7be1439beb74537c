# Appends to a job's error file why it is being stopped. The argument, if any, is the result of `causeText`.
true >/tmp/.slurm/stopping
[ $# = 1 ] && { read -r job && IFS= read -r file; } </tmp/.slurm/errors || exit 0
echo "slurmstepd: error: *** JOB $job CANCELLED AT $(command -p date +%Y-%m-%dT%H:%M:%S)$1 ***" >>"$file"
