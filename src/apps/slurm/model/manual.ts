/**
 * Every option and state in the manual of Slurm 22.05, with common older and newer spellings, and what Muster
 * does with it. An option is refused only if ignoring it would change a result.
 *
 * An option is written as `LONG[|ALIAS][/SHORT][KIND]`. The kind is `=` if it has a value, `?` if the value
 * is optional, and `+` if repeated values are joined with commas.
 */

export interface OptionTable {
  /** Includes the options whose effect is Muster's only behaviour. */
  readonly applied: string;
  /** Accepted with one warning. */
  readonly ignored: string;
  readonly refused: string;
}

const job: OptionTable = {
  applied: `job-name/J= chdir|workdir/D= input/i= output/o= error/e= open-mode= export= time/t= begin/b= signal=
    dependency/d= nodes/N= ntasks/n= ntasks-per-node|tasks-per-node= ntasks-per-gpu= cpus-per-task/c= cpus-per-gpu=
    mincpus= overcommit/O oversubscribe|share/s mem= mem-per-cpu= mem-per-gpu= tmp= gres= gpus/G= gpus-per-node=
    gpus-per-task= gpu-bind= exclusive? partition/p= constraint/C= nodelist/w= exclude/x= use-min-nodes account/A=
    comment= wckey= mail-type+ quiet/Q help/h usage version/V`,
  ignored: `acctg-freq= cluster-constraint= clusters|cluster/M= contiguous core-spec/S= cores-per-socket= cpu-freq=
    deadline= delay-boot= distribution/m= extra= extra-node-info/B= gpu-freq= gres-flags= hint= licenses/L= mail-user=
    mcs-label= mem-bind|mem_bind= network= nice? no-kill/k? ntasks-per-core= ntasks-per-socket= power= prefer=
    priority= profile= propagate? qos/q= reboot reservation= segment= sockets-per-node= spread-job switches=
    thread-spec= threads-per-core= time-min= verbose/v`,
  refused: `bb= bbf= container= container-image= container-mounts= gid= gpus-per-socket= nodefile/F= test-only
    tres-per-task= uid=`,
};

export const optionTables = {
  sbatch: {
    applied: `${job.applied} array/a= hold/H wrap= parsable wait/W requeue no-requeue get-user-env?
      ignore-pbs wait-all-nodes=`,
    ignored: `${job.ignored} kill-on-invalid-dep=`,
    refused: `${job.refused} batch= export-file=`,
  },
  srun: {
    applied: `${job.applied} pty label/l unbuffered/u kill-on-bad-exit/K? exact overlap external-launcher jobid= mpi=
      relative/r= disable-status/X quit-on-interrupt`,
    ignored: `${job.ignored} accel-bind= bcast? bcast-exclude= compress? cpu-bind|cpu_bind= immediate/I? msg-timeout=
      preserve-env/E resv-ports? send-libs? slurmd-debug= threads/T= wait/W= x11?`,
    refused: `${job.refused} epilog= het-group= hold/H multi-prog no-allocate/Z prolog= task-epilog= task-prolog=`,
  },
  squeue: {
    applied: `jobs/j= user|users/u= me name/n= states/t= partition|partitions/p= account|accounts/A= qos/q=
      nodelist|nodes/w= clusters/M= all/a format/o= Format/O= long/l start noheader/h array/r sort/S= federation
      hide local sibling priority/P help usage version/V`,
    ignored: 'array-unique noconvert verbose/v',
    refused: 'iterate/i= json licenses/L= reservation/R= steps/s? yaml',
  },
  sacct: {
    applied: `jobs/j+ user|uid/u+ allusers/a name+ state/s+ partition/r+ accounts/A+ qos/q+ nodelist/N= clusters/M=
      allclusters/L starttime/S= endtime/E= allocations/X duplicates/D array format|fields/o+ brief/b long/l
      helpformat/e delimiter= units= noheader/n parsable/p parsable2/P federation local use-local-uid
      whole-hetjob? help/h usage version/V`,
    ignored: 'completion/c noconvert verbose/v',
    refused: `associations/x= batch-script/B constraints/C= env-vars file/f= flags/F= gid|group/g= json ncpus/I=
      nnodes/i= reason/R= timelimit-max/K= timelimit-min/k= truncate/T wckeys/W= yaml`,
  },
  sacctmgr: {
    applied:
      'associations/s noheader/n parsable/p parsable2/P immediate/i quiet/Q readonly/r help/h usage version/V',
    ignored: 'verbose/v',
    refused: '',
  },
  scancel: {
    applied: `user/u= me name|jobname/n= state/t= partition/p= account/A= qos/q= nodelist/w= clusters/M= signal/s=
      batch/b full/f quiet/Q ctld hurry/H help usage version/V`,
    ignored: 'verbose/v',
    refused: 'interactive/i reservation/R= sibling= wckey=',
  },
  sinfo: {
    applied: `partition/p= nodes/n= states/t= clusters/M= all/a exact/e dead/d responding/r list-reasons/R Node/N
      summarize/s long/l format/o= Format/O= noheader/h federation hide local noconvert help usage version/V`,
    ignored: 'sort/S= verbose/v',
    refused: 'iterate/i= json reservation/T yaml',
  },
  scontrol: {
    applied:
      'oneliner/o details/d all/a clusters/M= federation future/F hide local quiet/Q sibling help/h usage version/V',
    ignored: 'verbose/v',
    refused: 'uid/u= json yaml',
  },
} as const satisfies Record<string, OptionTable>;

export type CommandName = keyof typeof optionTables;

/** The variables `SBATCH_*` whose names differ from those of their options. */
export const variableAliases: Readonly<Partial<Record<string, string>>> = {
  'array-inx': 'array',
  debug: 'verbose',
  'mem-per-node': 'mem',
  'req-switch': 'switches',
  timelimit: 'time',
};

/** The job states with their codes. A filter may name any of them, although jobs reach only `jobStates`. */
export const stateCodes = {
  BOOT_FAIL: 'BF',
  CANCELLED: 'CA',
  COMPLETED: 'CD',
  COMPLETING: 'CG',
  CONFIGURING: 'CF',
  DEADLINE: 'DL',
  FAILED: 'F',
  NODE_FAIL: 'NF',
  OUT_OF_MEMORY: 'OOM',
  PENDING: 'PD',
  PREEMPTED: 'PR',
  REQUEUED: 'RQ',
  REQUEUE_FED: 'RF',
  REQUEUE_HOLD: 'RH',
  RESIZING: 'RS',
  RESV_DEL_HOLD: 'RD',
  REVOKED: 'RV',
  RUNNING: 'R',
  SIGNALING: 'SI',
  SPECIAL_EXIT: 'SE',
  STAGE_OUT: 'SO',
  STOPPED: 'ST',
  SUSPENDED: 'S',
  TIMEOUT: 'TO',
} as const;

/** The node states that a filter may name, although no node reaches them. */
export const unusedNodeStates: readonly string[] =
  `cloud comp completing fail future futr maint no_respond npc perfctrs planned power_down powered_down powering_down
  powering_up reboot_issued reboot_requested reserved resv unk unknown`.split(/\s+/);
