# Scenarios that must print the same on Slurm and on Muster. The argument names one of the `case_` functions.
# shellcheck shell=bash
submit() { sbatch --parsable "$@"; }
await() {
  for _ in {1..400}; do eval "$1" && return; sleep 0.5; done
  echo "timed out: $1" >&2; exit 1
}
# Slurm's accounting lags behind its queue.
ended() { for id; do await "[ -z \"\$(squeue -h -j $id)\" ] && sacct -nP -j $id -o end | awk '/Unknown/ { n++ } END { exit n || !NR }'"; done; }
results() { ended "$@"; for id; do sacct -nP -X -j "$id" -o state,exitcode | sed 's/ by 0//'; done; }
status() { "$@" >/dev/null 2>&1; echo "$*: $?"; }
# Omits the variables that describe Slurm's own daemons, and the values that differ between runs.
variables() {
  grep -E '^(SLURM|ENVIRONMENT|HOSTNAME)' "$1" | grep -vE 'CONF|QOS|ALIASES|PRIO|TOPOLOGY|WORKING|COMM_|LAUNCH|PACK|DISTRIB|UMASK' |
    sed -E 's/(JOB_?ID|PID|HOST|ACCOUNT)=.*/\1/' | LC_ALL=C sort
}

# This is the first scenario, so both systems assign the same job ids.
case_formats() {
  sinfo; squeue
  sbatch --wrap 'exit 3' --mem 1G -t 1-2; ended 1
  sbatch -J averylongjobname -c 2 --mem 300 -t 90 --comment note --wrap 'touch started; sleep 500'
  sbatch -d afterok:2 -t 0:30 --wrap true
  sbatch -b now+1hour -a 1-5,9%2 --wrap true
  await '[ -e started ] && ! squeue -t PD | grep -q None'
  { squeue; squeue -l | tail -n +2; squeue --me -r -t pd; } | sed -E 's/ 0:[0-9]{2}/ 0:00/'
  squeue -u root -j 2,3 -o 'x%i|%A|%F|%K|%C|%m|%l|%r|%N|%o|%k|%b|%q|%B|%c|%5j|%.12T'
  squeue -n wrap -O jobid,name:.8,state; squeue -h -t all -S -i -o '%i %t'
  for flags in '' -N -s '-o %P|%R|%c|%G|%C|%T|%A|%D'; do sinfo $flags; done
  for id in 1 2; do
    scontrol show job $id | tr ' ' '\n' | grep -E '^(Job|UserId|Reason|Dep|Re[qs][ut]|Exit|TimeL|Part|NodeL|Num|CPUs|MinMem|Comm|Work|Std)'
  done
  scontrol show hostnames 'a,gpu[08-10,3]'
  sacct -j 1 | cut -c 1-35,46-; sacct -b -p -j 1
  sacct -j 1 -o jobidraw,user,nodelist,nnodes,ncpus,reqcpus,reqmem,timelimit,cluster,ntasks,qos,state%-20,jobname%3
  sacct -j 1 --format=elapsed,start,end,submit,cputime | tr 0-9 0
  scancel -n wrap; squeue -h -o %i
  scancel -u root; results 2 3
}

case_variables() {
  sbatch -QW -o plain --wrap env; variables plain
  sbatch -QW -a 1-5:2 -n 2 -c 2 --mem 100 -o 'array-%a' --wrap 'env; srun -o step-%a-%t env'
  variables array-3; variables step-3-1
  cat array-? | grep ^SLURM_JOB_ID | sort -u | wc -l
  for list in ALL NONE A ALL,B=3 B=x=y; do A=1 B=2 sbatch -QW --export=$list -o out --wrap 'echo "$A $B"'; cat out; done
  sbatch -QW --exclusive -o out --wrap 'echo $SLURM_CPUS_ON_NODE'; cat out
  (umask 027; sbatch -QW -o out --wrap umask); cat out
}

case_directives() {
  printf '%s\n' '#!/bin/bash' '#SBATCH -J "two words" -c2 # -c 3' '' '##SBATCH -c 4' ' #SBATCH -c 5' '#SBATCH --out out --mem-per-cpu=50M' \
    'echo "$SLURM_JOB_NAME|$SLURM_CPUS_PER_TASK|$SLURM_MEM_PER_CPU|$SLURM_MEM_PER_NODE|$#|$*"' '#SBATCH -c 6' >job
  sbatch -QW job -x 'a b'; cat out
  SBATCH_JOB_NAME=variable sbatch -QW --mem-per-cpu 80 <job; cat out
  sbatch --mem 80 job 2>/dev/null || echo rejected
  SBATCH_JOB_NAME=variable sbatch -QW -J flag /dev/stdin <job; cat out
  printf '#!/usr/bin/perl\nprint "$ENV{SLURM_JOB_NAME}\\n";\n' >job.pl
  sbatch -QW -o out ./job.pl; cat out
}

case_environment() {
  mkdir -p modules/solver; printf '#%%Module\nsetenv SOLVER 2\n' >modules/solver/2
  # shellcheck source=/dev/null
  . /usr/share/modules/init/bash; module use "$PWD/modules"
  printf '%s\n' '#!/bin/bash' '#SBATCH --mail-type=NONE --nice --hint=compute_bound' 'module load solver/2' \
    'echo "$SOLVER"; id -un; squeue -h -j $SLURM_JOB_ID -t R,S,CG,RS,SI,SO,ST -o %t' \
    'sbatch -QW -o inner --wrap "printenv SOLVER"' >job
  sbatch -QW -o out job 2>/dev/null; cat out inner
}

case_files() {
  both='echo out; echo error >&2'
  id=$(submit -W --wrap "$both"); cat "slurm-$id.out"
  id=$(submit -W -a 2,7 --wrap 'echo $SLURM_ARRAY_TASK_ID'); cat "slurm-${id}_"{2,7}.out
  sbatch -QW -a 4 -J name -o 'p-%a-%3a-%s-%t-%n-%u-%x-%%-%z' -e 'p error' --wrap "$both"
  sbatch -QW -o 'p-%a' --wrap true
  for mode in truncate truncate append; do sbatch -QW --open-mode $mode -o p-mode --wrap "$both"; done
  mkdir sub; chown --reference . sub; echo input >sub/in
  sbatch -QW -D sub -i in -o out --wrap 'cat; pwd; echo $SLURM_SUBMIT_DIR'
  tail p* sub/out
  results "$(submit -o missing/out --wrap true)"
}

case_exit_codes() {
  status sbatch -W --wrap 'exit 7'
  status sbatch -W --wrap 'exit 137'; status sbatch -W --wrap 'exit 130'
  sbatch -QW --wrap 'kill -9 $$' || echo failed
  status sbatch -W -a 0-2 --wrap 'exit $((SLURM_ARRAY_TASK_ID % 2 * 5))'
  id=$(submit --wrap 'kill -9 $$'); ended "$id"; sacct -n -j "$id" -o state,exitcode
  for flags in --nonsense '-t x' '--mem x' '-p none' '-w none' '-a 3-1' '-d x:1' '--signal x'; do status sbatch $flags --wrap true; done
  echo true >plain; status sbatch plain; status sbatch missing
  status squeue -j 9999; status scontrol show job 9999; status sacct -j 9999; status sacct -o nonsense
  status scancel 9999; status scancel 1; status scancel; status scancel x
}

case_dependencies() {
  gate='until [ -e open ]; do sleep 0.2; done'
  good=$(submit -J good --wrap "$gate") bad=$(submit --wrap "$gate; false") cancelled=$(submit -b tomorrow --wrap true)
  # shellcheck disable=SC2034 # element is read by name.
  array=$(submit -a 0-1 --wrap "$gate; exit \$SLURM_ARRAY_TASK_ID") element=${array}_0 ids=()
  for name in good bad cancelled array element; do
    for kind in afterok afterany afternotok; do ids+=("$(submit -J $kind-$name -d "$kind:${!name}" --wrap 'test -e open')"); done
  done
  ids+=("$(submit -J good -d singleton --wrap 'test -e open')" "$(submit -d "afterok:$good,afterany:$bad:$array" --wrap 'test -e open')")
  touch open; scancel "$cancelled"
  for id in "${ids[@]}"; do echo "$(squeue -h -t all -j "$id" -o %j) $(results "$id")"; done
}

case_cancel_elements() {
  first=$(submit -b tomorrow --wrap true)
  id=$(submit -d "afterany:$first" -a 0-9%2 --wrap 'touch ran-$SLURM_ARRAY_TASK_ID; until [ -e open ]; do sleep 0.2; done')
  scancel "${id}_0" "${id}_[5-6]" "${id}_9"; scancel "$first"
  await '[ -e ran-1 -a -e ran-2 ]'
  squeue -h -j "$id" -o '%K %t' | sort
  scancel "${id}_1"; await '[ -e ran-3 ]'
  touch open; await '[ -z "$(squeue -h)" ]'
  ls ran-*; results "${id}_1" "${id}_2"
}

case_srun() {
  echo input | srun -Q cat
  echo input | srun -Q -n 2 -l cat | sort
  status srun sh -c 'exit 4'; status srun -n 3 sh -c 'exit $SLURM_PROCID'; status srun no-such-program
  mkfifo keyboard
  script -qec "srun -Q --pty sh -c 'test -t 0 && echo terminal; exit 5'" /dev/null <>keyboard | grep -o terminal; echo "${PIPESTATUS[0]}"
  sbatch -QW -n 2 -o out -e /dev/null --wrap 'srun printenv SLURM_PROCID | sort; srun -n 1 printenv SLURM_STEP_ID; srun -n 3 true; echo $?
    for i in 1 2 3; do srun -n 1 -c 2 --exact sh -c "mkdir lock && sleep 1 && rmdir lock && echo alone" & done; wait'
  cat out
  sbatch -QW -n 2 --mem 200 -o out -e /dev/null --wrap 'for i in 1 2; do srun --exclusive -n 1 --mem=100M -t 5 -p all echo step & done; wait'
  cat out
}

case_signals() {
  echo 'for s in USR1 USR2; do trap "echo $1 $s" $s; done; trap "echo $1 TERM; exit" TERM; touch $1; while :; do sleep 1 & wait $!; done' >traps
  limited=$(submit -t 1 --signal B:USR1@25 -o limited.out -e limited.err --wrap 'exec sh traps limited')
  warned=$(submit -t 1 --signal USR2@25 -o warned.out -e /dev/null --wrap 'srun sleep 500; echo step ended with $?')
  timed=$(submit -o timed.out -e /dev/null --wrap 'srun -t 0:30 sleep 500; echo step ended with $?')
  id=$(submit -o out -e /dev/null --wrap 'srun sh traps step & exec sh traps batch')
  await '[ -e step -a -e batch ]'
  scancel -s USR1 "$id"; await 'grep -q USR1 out'
  scancel -b --signal=USR2 "$id"; await 'grep -q USR2 out'
  cat out; scancel "$id"
  results "$id" "$limited" "$warned" "$timed"
  grep -o 'DUE TO TIME LIMIT' limited.err
  grep 'batch TERM' out; cat limited.out warned.out timed.out
}

"case_$1"
exit 0
