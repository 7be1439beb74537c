/** Tests of how Slurm's options become a task spec and its mounts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  allocationOf,
  cpuVariablesOf,
  ignoredValues,
  isDivisible,
  withEnoughNodes,
} from './allocation.ts';
import { exportedVariables, isNodeVariable } from './environment.ts';
import { optionTables } from './manual.ts';
import {
  type JobPath,
  notShared,
  offersOf,
  planMounts,
  privateParentsOf,
  withoutShadowing,
} from './mounts.ts';
import {
  declaredOptions,
  directivesOf,
  type Options,
  parseOptions,
  reviewOptions,
} from './options.ts';
import { withPartition } from './partitions.ts';
import { expandHosts, formatHosts, parseDependency, parseTimeLimit } from './values.ts';

test('options can be abbreviated and bundled, and unknown ones are rejected', () => {
  const parse = (line: string) =>
    parseOptions(
      { applied: 'jobs/j+ mem= mem-per-cpu= wait/W', ignored: '', refused: '' },
      line.split(' '),
      true,
    );
  assert.deepEqual(parse('-Wj1 --job 2 --mem=3 script --x'), {
    options: { wait: '', jobs: '1,2', mem: '3' },
    operands: ['script', '--x'],
  });
  for (const line of ['--qos=x', '-Wx', '--me=1', '--wait=1', '--mem'])
    assert.throws(() => parse(line), { code: 'INVALID_ARGUMENT' }, line);
});

const optionsIn = (line: string) => parseOptions(optionTables.sbatch, line.split(' ')).options;

test('no command has two options with the same spelling', () => {
  for (const [command, table] of Object.entries(optionTables)) {
    const all = declaredOptions(table).flatMap(({ names, short }) => names.concat(short ?? []));
    assert.deepEqual(all, [...new Set(all)], command);
  }
});

test('options that cannot change a result are ignored, and the others are refused together', () => {
  const review = (line: string) => reviewOptions(optionTables.sbatch, optionsIn(line));
  assert.deepEqual(review('--nice -q long --mail-user=a --workdir /a'), [
    '--mail-user',
    '--nice',
    '--qos',
  ]);
  assert.deepEqual(ignoredValues(optionsIn('--gres gpu:1,lscratch:9')), ['--gres=lscratch:9']);
  assert.throws(() => review('--gid=1 --uid=1'), /does not support --gid, --uid/);
});

test('each node reserves the resources for the largest share of the tasks', () => {
  for (const [line, ...expected] of [
    ['-N2 --tasks-per-node=4 --gpus-per-task=1 -c2', 2, 8, 4, '4(x2)'],
    ['-N3 -n4 --gpus=a100:6', 3, 2, 2, '2,1(x2)'],
    ['-N1-4 -n4 --ntasks-per-node=2 --gres=gpu', 2, 2, 1, '2(x2)'],
    ['-w a,b --gres=gpu:4090:2', 2, 1, 2, '1(x2)'],
    ['-N2 -n1 --mem=0 --gres=gpu:v100', 1, 1, 1, '1'],
    ['-G2 --ntasks-per-gpu=2', 1, 4, 2, '4'],
  ] as const) {
    const { nodes = 1, resources, env } = allocationOf(optionsIn(line), 0);
    assert.deepEqual(
      [nodes, resources?.cpus, resources?.gpus, env?.['SLURM_TASKS_PER_NODE']],
      expected,
      line,
    );
  }
});

test('tasks and GPUs that do not fit on one node get the fewest nodes that hold them', () => {
  const worker = { cpus: 4, gpu_count: 1, memory_bytes: 2 ** 33, partitions: ['all'] };
  for (const [line, expected] of [
    ['-n4', 1],
    ['-n5', 2],
    ['-n3 -c3', 3],
    ['-n2 --mem-per-cpu=6G', 2],
    ['--gpus=a100:2', 2],
    ['-N2-3 -n12', 3],
    // The scheduler rejects these.
    ['-N1 -n5', 1],
    ['-N1-2 -n12', 1],
    ['-n1 -G2', 1],
  ] as const) {
    const given = optionsIn(line);
    const options = isDivisible(given) ? withEnoughNodes(given, [worker, worker, worker]) : given;
    assert.equal(allocationOf(options, 0).nodes ?? 1, expected, line);
  }
});

test('a job without a number of tasks offers all of its CPUs to mpirun', () => {
  const spec = allocationOf(optionsIn('-N2 -c2 --mincpus=8'), 0);
  assert.equal(cpuVariablesOf(spec).SLURM_TASKS_PER_NODE, '4(x2)');
});

test('partitions are all, gpu and the configured tags, and every tag is a feature', () => {
  const nodes = [
    {
      name: 'a',
      tags: new Set(['lab', 'tar']),
      gpus: { count: 0 },
      policy: { configured_tags: 1 },
    },
    { name: 'b', tags: new Set(['avx']), gpus: { count: 1 }, policy: {} },
  ].map((node) => ({ ...node, hasRegistered: true }));
  const select = (line: string) =>
    withPartition({ command: [] }, nodes, optionsIn(line)).requirements?.node;
  assert.deepEqual(['-p all', '-p gpu', '-p lab,gpu', '-C tar&(avx|lab)', '-x b,c'].map(select), [
    undefined,
    'gpus>0',
    'a,b',
    'tags=tar a,b',
    '-b',
  ]);
  assert.throws(() => select('-p tar'), { suggestion: /the partitions are all, lab, gpu;/ });
});

test('directives end at the first command', () => {
  assert.deepEqual(
    directivesOf('#!/bin/sh\n\n#SBATCH -J "a #b" # c\n##SBATCH -x\ntrue\n#SBATCH -y\n'),
    ['-J', 'a #b'],
  );
});

test('time limits are rounded up to minutes', () => {
  const texts = ['5', '1:01', '1:00:00', '1-1', '1-0:30', 'UNLIMITED'];
  assert.deepEqual(
    texts.map((text) => parseTimeLimit(text) / 60),
    [5, 2, 60, 1500, 1470, 0],
  );
});

test('host lists keep their leading zeros', () => {
  const names = ['gpu08', 'gpu09', 'gpu10', 'gpu12', 'nas'];
  assert.equal(formatHosts(names), 'gpu[08-10,12],nas');
  assert.deepEqual(expandHosts(formatHosts(names)), names);
});

test('resources are the totals of all tasks', () => {
  const options = {
    ntasks: '2',
    'cpus-per-task': '3',
    'mem-per-cpu': '1G',
    gres: 'gpu:a100:2',
    nodes: '1',
    nodelist: 'n[1-2]',
  };
  const { resources, requirements } = allocationOf(options, 0);
  assert.deepEqual(resources, { cpus: 6, gpus: 2, memory_bytes: 6 * 2 ** 30 });
  assert.deepEqual(requirements, { node: 'n1,n2 model:a100' });
});

test('a job outlives an outage for as long as under Slurm, unless its submitter sets a time', () => {
  const extensionMs = (seconds?: string) => allocationOf({}, 0, seconds).replace_after_ms;
  assert.deepEqual([undefined, '45', '30'].map(extensionMs), [270_000, 15_000, undefined]);
  for (const seconds of ['29', '5m', '1e3'])
    assert.throws(() => extensionMs(seconds), /MUSTER_SLURM_NODE_TIMEOUT/);
});

test('requests that would get another meaning than in Slurm are rejected', () => {
  const requests: readonly Options[] = [
    { nodes: '2', nodelist: 'a' },
    { nodes: '1', ntasks: '4', 'ntasks-per-node': '2' },
    { gres: 'mps:1' },
  ];
  for (const options of requests)
    assert.throws(
      () => allocationOf(options, 0),
      { code: 'INVALID_ARGUMENT' },
      JSON.stringify(options),
    );
  for (const text of ['after:1+5', 'afterburstbuffer:1', 'afterok:1?afterok:2', 'afterok:'])
    assert.throws(() => parseDependency(text), /not supported/);
});

test('credentials and the GPUs of the submitting machine are not exported', () => {
  const env = {
    A: '1',
    MUSTER_API_KEY: 'k',
    HEADER: 'Bearer k',
    CUDA_VISIBLE_DEVICES: '0',
    TMPDIR: '/x',
    SLURM_JOB_ID: '1',
  };
  assert.deepEqual(exportedVariables('ALL,B=x=y', env), { A: '1', B: 'x=y' });
});

test('shell functions are exported, and the defaults of a submitting job are not', () => {
  const env = {
    'BASH_FUNC_ml%%': '() { :; }',
    MUSTER_CPUS: '2',
    OMP_NUM_THREADS: '2',
    GOMAXPROCS: '1',
  };
  assert.deepEqual(exportedVariables('ALL', env), {
    GOMAXPROCS: '1',
    MUSTER_SLURM_FUNCTIONS: "'BASH_FUNC_ml%%=() { :; }'",
  });
});

test('a network interface follows a step to another node only if the script has chosen it', () => {
  const env = {
    MUSTER_SLURM_INTERFACE: 'eth0',
    GLOO_SOCKET_IFNAME: 'eth0',
    NCCL_SOCKET_IFNAME: 'ib',
  };
  assert.deepEqual(
    Object.keys(env).filter((name) => !isNodeVariable(name, env)),
    ['NCCL_SOCKET_IFNAME'],
  );
});

const shares = {
  directories: ['/home/ann', '/home/ann/project', '/srv/data'],
  writable_directories: ['/home/ann', '/home/ann/project'],
  named_directories: { ann: '/home/ann', project: '/home/ann/project' },
};
const at = (need: JobPath['need'], path: string, real = path) => ({
  need,
  path,
  real_path: real,
  exists: true,
});
const plan = (...paths: readonly JobPath[]) =>
  planMounts(offersOf(shares, false), paths, () => true);

test('nested shares become one mount', () => {
  assert.deepEqual(
    plan(
      at('read', '/home/ann/venv'),
      at('write', '/home/ann/project/a'),
      at('optional', '/mnt/x'),
    ),
    {
      mounts: [{ source: 'ann', target: '/home/ann', writable: true }],
      missing: [at('optional', '/mnt/x')],
    },
  );
});

test('a symbolic link into a share becomes a mount', () => {
  assert.deepEqual(plan(at('read', '/mnt/link/to/venv', '/home/ann/venv')).mounts[1], {
    source: 'ann/venv',
    target: '/mnt/link/to/venv',
    writable: false,
  });
});

test('a read-only share is no working directory', () => {
  assert.deepEqual(plan(at('write', '/srv/data')).mounts, []);
});

test('a share that the submitter may use is preferred, and an optional path needs one', () => {
  const paths = [at('write', '/home/ann/project'), at('optional', '/home/ann')];
  const { mounts } = planMounts(offersOf(shares, false), paths, ({ source }) => source !== 'ann');
  assert.deepEqual(mounts, [{ source: 'project', target: '/home/ann/project', writable: true }]);
});

test('the share of another node never stands for a directory of the submitting machine', () => {
  const offers = offersOf({ ...shares, served_directories: { '/home/ann': {} } }, true);
  const count = (exists: boolean) =>
    planMounts(offers, [{ ...at('write', '/home/ann/a'), exists }], () => true).mounts.length;
  assert.deepEqual([true, false].map(count), [0, 1]);
});

test('a job does not read the share of another node in place of its home or of a local share', () => {
  const remote = offersOf({ ...shares, served_directories: { '/home/ann': {} } }, true);
  const local = offersOf({ directories: ['/home/ann'] }, false);
  assert.deepEqual(withoutShadowing(remote, [at('write', '/srv/data')]), remote);
  assert.deepEqual(withoutShadowing(remote, [at('optional', '/home/ann')]), []);
  assert.deepEqual(withoutShadowing([...local, ...remote], []), local);
});

test('one error has a working command for each path that is not shared', () => {
  const paths = [at('write', '/srv/p'), at('write', '/srv/p/logs'), at('read', '/envs/p')];
  const advice = (canServe: boolean) =>
    notShared(paths, [], { owner: 'user:ann', home: '/home/ann', canServe }).suggestion?.match(
      /(?<=create ).*/g,
    );
  assert.deepEqual(advice(true), [
    '/srv/p --as p --serve --write --user ann',
    '/envs/p --as p-2 --serve --user ann',
  ]);
  assert.deepEqual(advice(false), ['/srv/p --write', '/envs/p']);
});

test('the parents of mount points in /work are private, unless they are in a share', () => {
  const targets = ['/work/lab/ann/data', '/work/lab/ann/data/a/out', '/work/sets', '/srv/a/b'];
  assert.deepEqual(privateParentsOf(targets), ['/work/lab/ann', '/work/lab']);
});
