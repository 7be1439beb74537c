/** Command definitions for `pools`. */

import { poolLimits } from '../../core/pools/limits.ts';
import { providerKinds } from '../../core/pools/model/definition.ts';
import { clusterLimits } from '../../domain/cluster/limits.ts';
import { group, leaf, type MusterCommand, type Run } from '../command.ts';

/** Defines `pools`. */
export function define(program: MusterCommand, run: Run): void {
  const pools = group(program, 'pools', 'start workers on demand in Slurm, Kubernetes or a cloud');
  const actions = () => import('./actions.ts');
  const { poolWorkersMax, wallTimeMsMin, wallTimeMsMax } = poolLimits;

  leaf(
    pools,
    'add <name> [arguments...]',
    'add or update a pool whose provider runs on this node',
    [
      ['muster pools add hpc --provider slurm --max 20 -- --partition gpu', 'flags for sbatch'],
      [
        'muster pools add k8s --provider kubernetes --max 50 --image IMAGE --sandbox off',
        'one pod per worker',
      ],
      ['muster pools add cloud --provider command --max 5 -- ./provider.sh', 'your own program'],
      [
        'muster pools add lab --provider muster --max 8 --env-from lab.env --sandbox off',
        'another cluster',
      ],
      ['muster pools add hpc --node login', 'add a pool that is defined on another node'],
    ],
  )
    .alias('create')
    .choice('--provider <provider>', 'the system that starts the workers', providerKinds)
    .number('--max <n>', 'maximum number of workers', { min: 1, max: poolWorkersMax })
    .option('--untrusted', 'run only tasks that allow untrusted nodes')
    .number('--cpus <n>', 'CPUs of a worker (default: 1)', { min: 1, max: 4096 })
    .resourceSize('--memory <size>', 'memory of a worker (default: 2g per CPU)')
    .resourceSize('--disk <size>', 'free disk space of a worker, for tasks with --disk')
    .number('--gpus <n>', 'GPUs of a worker (default: 0)', { min: 0, max: 64 })
    .resourceSize('--gpu-memory <size>', 'memory of each GPU, for tasks that request a part of one')
    .choice('--arch <name>', 'CPU architecture of a worker (default: that of this machine)', [
      'x64',
      'arm64',
    ])
    .repeated('--tag <tag>', 'tag of the workers')
    .duration('--wall-time <duration>', 'lifetime of a worker (default: 1h on Slurm, else none)', {
      minMs: wallTimeMsMin,
      maxMs: wallTimeMsMax,
    })
    .duration('--idle-timeout <duration>', 'time after which an idle worker ends (default: 5m)', {
      minMs: 1000,
      maxMs: wallTimeMsMax,
    })
    .duration(
      '--join-timeout <duration>',
      'time within which a worker must join (default: 1d on Slurm, else 10m)',
      { minMs: 1000, maxMs: clusterLimits.joinCodeMsMax },
    )
    .choice(
      '--sandbox <mode>',
      'whether tasks must run in a sandbox (default: on; required for kubernetes and muster)',
      ['on', 'off'],
    )
    .option(
      '--program <path>',
      'path of Muster on the workers (default: this executable on Slurm, else muster)',
    )
    .repeated('--env-from <file>', 'file of NAME=VALUE lines for the provider, such as credentials')
    .repeated(
      '--worker-env <name=value>',
      'environment variable for the workers, such as a setting',
    )
    .option('--image <image>', 'required for kubernetes: an image that contains Muster')
    .option('--pod-spec <file>', 'for kubernetes: JSON with further fields of the pod’s spec')
    .option(
      '--on, --node <node>',
      'add the pool that the owner of this other node has defined there',
    )
    .action(run(async () => (await actions()).addPool));

  leaf(pools, 'list', 'list pools, in the order in which they are used', [
    ['muster pools list', 'includes the number of workers'],
  ]).remoteAction(run(async () => (await actions()).listPools));

  leaf(pools, 'show <name>', 'show a pool, its workers and its last failure', [
    ['muster pools show hpc', 'includes the provider’s output for a failed worker'],
  ]).remoteAction(run(async () => (await actions()).showPool));

  leaf(pools, 'pause <name>', 'start no more workers, and cancel those that have not joined', [
    ['muster pools pause hpc', 'running workers continue until they are idle'],
  ]).remoteAction(run(async () => (await actions()).pausePool));

  leaf(pools, 'resume <name>', 'resume a paused pool', [
    ['muster pools resume hpc', 'also ends the delay after failed workers'],
  ]).remoteAction(run(async () => (await actions()).resumePool));

  leaf(pools, 'remove <name>', 'stop the workers of a pool, and remove it', [
    ['muster pools remove hpc', 'running tasks are queued again'],
  ])
    .option('--force', 'remove the pool at once, even if its provider cannot stop the workers')
    .action(run(async () => (await actions()).removePool));
}
