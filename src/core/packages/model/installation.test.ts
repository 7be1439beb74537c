/** Tests what an installation sees of a task, and the plans for the installers. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { packagesProblem, parsePackageList } from '../../../domain/tasks/packages.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import {
  channelAdvice,
  cudaVersionOf,
  exportAdvice,
  installationOf,
  planInstallation,
} from './installation.ts';

const file = (path: string) => ({ path, sha256: 'a'.repeat(64), size_bytes: 1 });

test('tasks that differ only in their own inputs, variables and order of packages share an installation', () => {
  const spec = (names: string[], input: string, seed: string): TaskSpec => ({
    command: ['true'],
    packages: { names, files: ['requirements.txt'] },
    inputs: [
      file(input),
      { ...file('.muster-packages/requirements.txt'), modified_at_ms: Number(seed) },
    ],
    env: { SEED: seed, UV_INDEX: 'https://example.org' },
  });
  const installation = installationOf(spec(['jq', 'sox'], 'a.csv', '1'));
  assert.deepEqual(installationOf(spec(['sox', 'jq'], 'b.csv', '2')), installation);
  assert.deepEqual(installation.inputs, [file('files/requirements.txt')]);
  assert.deepEqual(installation.env, { UV_INDEX: 'https://example.org' });
});

test('a task with GPUs gets the builds for CUDA', () => {
  const { env } = installationOf({
    command: [],
    packages: { names: ['pytorch'] },
    resources: { gpus: 1 },
  });
  assert.deepEqual(env, { CONDA_OVERRIDE_CUDA: '12' });
});

test('Python has the caller’s version unless something names another', () => {
  const plan = (names: string[], text?: string) => {
    const { condaSpecs, pythonPin, isPythonOnly } = planInstallation(
      { names, python: '3.11' },
      text,
    );
    return [condaSpecs.join(' '), pythonPin, isPythonOnly];
  };
  assert.deepEqual(plan(['pandas']), ['pandas', 'python=3.11', false]);
  assert.deepEqual(plan(['conda:python']), ['python python=3.11', undefined, false]);
  assert.deepEqual(plan(['pip:six']), ['python=3.11 uv', undefined, true]);
  assert.deepEqual(plan(['python=3.12', 'pip:six']), ['python=3.12 python uv', undefined, false]);
  assert.deepEqual(plan([], 'dependencies: [python 3.9]'), ['python 3.9', undefined, false]);
});

test('an environment.yml gives its channels, both kinds of packages and its variables', () => {
  const text = `channels: [bioconda, nodefaults]
dependencies: [samtools, pip: [six]]
variables: {THREADS: 2}`;
  const { channels, condaSpecs, requirements, variables } = planInstallation({}, text);
  assert.deepEqual(channels, ['bioconda', 'conda-forge']);
  assert.deepEqual([condaSpecs, requirements], [['samtools', 'python', 'uv'], ['six']]);
  assert.deepEqual(variables, { THREADS: '2' });
  for (const invalid of ['', 'dependencies: [', 'services: {}', 'dependencies: [--no-rc]'])
    assert.throws(() => planInstallation({}, invalid), { code: 'INVALID_ARGUMENT' }, invalid);
});

test('conda-forge follows the channels of a file, unless it has nodefaults', () => {
  const channelsOf = (list: string) =>
    planInstallation({}, `channels: [${list}]\ndependencies: [samtools]`).channels;
  assert.deepEqual(channelsOf('bioconda'), ['bioconda', 'conda-forge']);
  assert.deepEqual(channelsOf('conda-forge, bioconda'), ['conda-forge', 'bioconda']);
  assert.deepEqual(channelsOf('bioconda, nodefaults'), ['bioconda']);
});

test('an environment.yml loses no entry and no key', () => {
  for (const [text, details] of [
    ['dependencies:\n- jq\n-\n', /dependency 2 is not a package/],
    ['dependencies: [jq, pipp: [six]]', /dependency 2 .*pipp/],
    ['chanels: [lab]\ndependencies: [jq]', /unknown key "chanels"/],
    ['channels: lab\ndependencies: [jq]', /channels has the wrong form/],
  ] as const)
    assert.throws(() => planInstallation({}, text), { details }, text);
  const { variables } = planInstallation({}, 'dependencies: [jq]\nvariables: {CUDA: 12.10}');
  assert.deepEqual(variables, { CUDA: '12.10' });
});

test('only a file with build strings gets the advice for exported files', () => {
  const adviceFor = (spec: string) =>
    exportAdvice(planInstallation({}, `dependencies: ["${spec}"]`));
  assert.match(adviceFor('numpy=1.26.4=py311h7125741_0'), /--from-history/);
  assert.equal(adviceFor('numpy>=1.26,<=2'), '');
});

test('only a package that no channel has gets the advice for other channels', () => {
  // From micromamba 2.9.
  const absent = '└─ samtools =* * does not exist (perhaps a typo or a missing channel).';
  assert.match(channelAdvice(absent), /Bioconda.*environment\.yml/);
  assert.equal(channelAdvice('└─ python =3.9 * is not installable because it conflicts'), '');
});

test('a package list can name a later CUDA than the default', () => {
  const installation = installationOf({ command: [], resources: { gpus: 1 } });
  assert.equal(cudaVersionOf(installation, ['pytorch']), '12');
  assert.equal(cudaVersionOf(installation, ['pytorch', 'cuda-version=13.0']), '13');
});

test('a list is split only between packages', () => {
  assert.deepEqual(parsePackageList('numpy>=1,<2, pip:dask[array,bag],jq,'), [
    'numpy>=1,<2',
    'pip:dask[array,bag]',
    'jq',
  ]);
});

test('options, URLs and absent files are rejected', () => {
  const problem = (packages: NonNullable<TaskSpec['packages']>) =>
    packagesProblem({ command: [], packages });
  for (const name of [
    '--no-rc',
    'a b',
    'https://example.org/a.conda',
    'pip:--index-url x',
    'pip:a\n-e .',
  ])
    assert.match(problem({ names: [name] }) ?? '', /is not a package/, name);
  assert.match(problem({ files: ['uv.lock'] }) ?? '', /no input \.muster-packages\/uv\.lock/);
  assert.match(problem({ python: '3.11' }) ?? '', /at least one/);
  assert.equal(
    problem({ names: ['r-base>=4.4', 'conda:jq', 'pip:a[b] ; os_name=="posix"'] }),
    undefined,
  );
});
