/** Tests of how Slurm's options become a task spec and its mounts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { allocationOf, exportedVariables } from './allocation.ts';
import { type JobPath, planMounts, privateParentsOf } from './mounts.ts';
import { directivesOf, type Options, parseOptions } from './options.ts';
import { commandsOf, literalPathsIn, lockPathsIn, pathsIn, programsIn } from './script-paths.ts';
import { expandHosts, formatHosts, parseDependency, parseTimeLimit } from './values.ts';

test('options can be abbreviated and bundled, and unknown ones are rejected', () => {
  const parse = (line: string) =>
    parseOptions('jobs/j+ mem= mem-per-cpu= wait/W', line.split(' '), true);
  assert.deepEqual(parse('-Wj1 --job 2 --mem=3 script --x'), {
    options: { wait: '', jobs: '1,2', mem: '3' },
    operands: ['script', '--x'],
  });
  for (const line of ['--qos=x', '-Wx', '--me=1', '--wait=1', '--mem'])
    assert.throws(() => parse(line), { code: 'INVALID_ARGUMENT' }, line);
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
    partition: 'lab',
    exclude: 'n[1-2]',
  };
  const { resources, requirements } = allocationOf(options, 0);
  assert.deepEqual(resources, { cpus: 6, gpus: 2, memory_bytes: 6 * 2 ** 30 });
  assert.deepEqual(requirements, { node: '-n1 -n2 model:a100', tags: ['lab'] });
});

test('a job outlives an outage for as long as under Slurm, unless its submitter sets a time', () => {
  const extensionMs = (seconds?: string) => allocationOf({}, 0, seconds).replace_after_ms;
  assert.deepEqual([undefined, '45', '30'].map(extensionMs), [270_000, 15_000, undefined]);
  for (const seconds of ['29', '5m', '1e3'])
    assert.throws(() => extensionMs(seconds), /MUSTER_SLURM_NODE_TIMEOUT/);
});

test('requests that would get another meaning than in Slurm are rejected', () => {
  const requests: readonly Options[] = [
    ...[{ nodes: '2' }, { nodelist: 'a,b' }, { ntasks: '4', 'ntasks-per-node': '2' }, { mem: '0' }],
    ...[
      { gres: 'mps:1' },
      { ntasks: '2', 'gpus-per-task': '1' },
      { constraint: 'a|b' },
      { partition: 'a,b' },
    ],
  ];
  for (const options of requests)
    assert.throws(
      () => allocationOf(options, 0),
      { code: 'INVALID_ARGUMENT' },
      JSON.stringify(options),
    );
  for (const text of ['after:1', 'aftercorr:1', 'afterok:1?afterok:2', 'afterok:'])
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

const shares = {
  directories: ['/home/ann', '/home/ann/project', '/srv/data'],
  writable_directories: ['/home/ann', '/home/ann/project'],
  named_directories: { ann: '/home/ann', project: '/home/ann/project' },
};
const at = (need: JobPath['need'], path: string, real = path) => ({ need, path, real_path: real });
const plan = (...paths: readonly JobPath[]) => planMounts(shares, paths, 'user:ann');

test('nested shares become one mount', () => {
  assert.deepEqual(
    plan(
      at('read', '/home/ann/venv'),
      at('write', '/home/ann/project/a'),
      at('optional', '/mnt/x'),
    ),
    {
      mounts: [{ source: 'ann', target: '/home/ann', writable: true }],
      invisible: ['/mnt/x'],
      isLocal: false,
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

test('a share without a name is local, and a read-only share is no working directory', () => {
  assert.equal(plan(at('read', '/srv/data')).isLocal, true);
  assert.throws(() => plan(at('write', '/srv/data')), /could not write to \/srv\/data/);
});

test('a node without root is not advised to serve a share', () => {
  assert.throws(() => planMounts({}, [at('write', '/home/ann/p')], 'local', false), {
    suggestion: 'share it: muster shares create /home/ann/p --write',
  });
});

test('the paths of a script are found, but not those in comments, messages and patterns', () => {
  const script = `#!/bin/bash
    source ~/venv/bin/activate # /comment
    OUT=/srv/out; train --data="$DATA"/a/*.csv "/srv/a b" $OUT/x $(pwd)/y >/scratch/$USER/$SLURM_JOB_ID
    echo "done in $HOME"; awk '/data/' https://host/data host:/data`;
  const env = { HOME: '/home/ann', USER: 'ann', DATA: '/mnt', OUT: '/old' };
  assert.deepEqual(
    pathsIn(commandsOf(script), env).filter((word) => word.startsWith('/')),
    [
      '/bin/bash',
      '/home/ann/venv/bin/activate',
      '/srv/out',
      '/mnt/a/',
      '/srv/a b',
      '/scratch/ann/',
    ],
  );
});

test('a path in the script mounts its share, and a link to it as a directory', () => {
  assert.deepEqual(plan(at('named', '/sets/new/file', '/srv/data/new/file')).mounts, [
    { source: '/srv/data', target: '/sets', writable: false },
    { source: '/srv/data', target: '/srv/data', writable: false },
  ]);
  assert.equal(
    plan(at('read', '/home/ann'), at('named', '/home/ann/a')).mounts[0]?.writable,
    false,
  );
});

test('the parents of mount points in /work are private, unless they are in a share', () => {
  const targets = ['/work/lab/ann/data', '/work/lab/ann/data/a/out', '/work/sets', '/srv/a/b'];
  assert.deepEqual(privateParentsOf(targets), ['/work/lab/ann', '/work/lab']);
});

test('every entry that a script adds to a search path is found', () => {
  const paths = pathsIn('export PYTHONPATH="$PYTHONPATH:/srv/a:$HOME/b"', { HOME: '/home/ann' });
  assert.deepEqual(paths.slice(2), ['/srv/a', '/home/ann/b']);
});

test('the programs of a script are found, but not their arguments or what follows a change of PATH', () => {
  const script = `#!/usr/bin/env bash
    A=1 first node | second "x; node"; if third; then x="$(fourth)"; fi
    srun -n 1 sh -c 'fifth; sixth'; time ./run node
    cat <<EOF
    node = 1
    EOF
    . venv/bin/activate; pytest`;
  assert.equal(
    programsIn(commandsOf(script)).join(' '),
    'first second third fourth fi 1,fifth sixth cat',
  );
});

test('the absolute paths of a source file end before a wildcard', () => {
  const source = `glob("/srv/a/part-*.csv"); [f'/srv/b/{name}', "https://host/c"]; x = y / 2`;
  assert.deepEqual(literalPathsIn(source), ['/srv/a', '/srv/b']);
});

test('the files that flock locks are found, also behind a descriptor', () => {
  const script = `flock -x -w 5 a.lock true; (flock -n 9; true) 9>>"$HOME/b"; echo no flock here
    HOME2=/new; flock $HOME2/c true`;
  const env = { HOME: '/home/ann', HOME2: '/old' };
  assert.deepEqual(lockPathsIn(script, env), ['a.lock', '/home/ann/b', null]);
  assert.deepEqual(lockPathsIn('cd sub; flock a true', env), [null]);
});
