/**
 * Compares the Compose loader with `docker-compose config`, which needs no container engine.
 *
 * Set `MUSTER_TEST_COMPOSE_DIRECTORY` to compare every Compose file below a directory as well.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { after, describe, test } from 'node:test';
import { dependenciesOf, loadProject } from '../../src/apps/compose/model/loader/load.ts';
import type { Value } from '../../src/apps/compose/model/loader/value.ts';
import { translateProject } from '../../src/apps/compose/model/translate/translate.ts';
import { type Sample, samples } from '../../src/apps/compose/testing/samples.ts';
import { LocalSource } from '../../src/cli/compose/local-source.ts';
import { systemPath } from '../setup/system-packages.js';

const program = 'docker-compose';
const { status, stdout: version } = spawnSync(program, ['version'], {
  env: { PATH: systemPath() },
  encoding: 'utf8',
});
// Version 1, which Debian 12 has, predates the specification and prints its name in lower case.
const skip =
  (status !== 0 || !version.startsWith('Docker Compose')) &&
  'docker-compose 2 or newer is not installed';

type Json = string | number | boolean | null | readonly Json[] | { readonly [key: string]: Json };
type Mapping = Readonly<Record<string, Json>>;
interface Config {
  readonly name: string;
  readonly services: Readonly<Record<string, Mapping>>;
}

const isList = (value: Json): value is readonly Json[] => Array.isArray(value);
const isMapping = (value: Json): value is Mapping =>
  typeof value === 'object' && value !== null && !isList(value);

/** Keys whose values Docker Compose prints in another unit, or only in some versions. */
const converted =
  /^(x-.*|interval|timeout|start_period|start_interval|stop_grace_period|delay|window|monitor|shm_size|memory|mem_\w+|memswap_limit|size|mode|cpus|count|gpus|create_host_path|label_file|develop|required)$/;
/** Mappings whose keys are chosen by the user. */
const freeForm = new Set(['environment', 'labels', 'args', 'sysctls']);

/** Removes the differences in presentation: types of scalars, and empty or default values. */
function canonical(value: Json, key = ''): Json | undefined {
  if (isList(value)) {
    const items = value.map((item) => canonical(item, key === 'secrets' ? 'secret' : '') ?? '');
    if (key === 'extra_hosts') return items.map((item) => JSON.stringify(item)).toSorted();
    return items.length === 0 ? undefined : items;
  }
  if (!isMapping(value)) {
    return value === null ? undefined : String(value);
  }
  const entries = Object.entries(value).flatMap(([name, entry]) => {
    const result = canonical(entry, name);
    if (freeForm.has(key))
      return result === undefined || (key === 'labels' && result === '')
        ? []
        : [[name, result] as const];
    if (key === 'networks')
      return name === 'default' && result === undefined ? [] : [[name, result ?? {}] as const];
    const isDefault =
      (name === 'dockerfile' && result === 'Dockerfile') ||
      (key === 'secret' &&
        name === 'target' &&
        result === `/run/secrets/${canonical(value['source'] ?? '') as string}`);
    const isEmpty = result === undefined || result === '' || result === 'false' || result === '0';
    return converted.test(name) || isDefault || isEmpty ? [] : [[name, result] as const];
  });
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

function oursOf(service: Value): Mapping {
  const dependencies = service.with(dependenciesOf(service)).toJSON();
  // `toJSON` returns JSON data, and a service is a mapping.
  return { ...(service.toJSON() as Mapping), depends_on: dependencies as Json };
}

/** Loads the files with both programs. `theirs` is null if Docker Compose rejects them. */
function load(
  paths: readonly string[],
  { env = {}, profiles = [] }: Pick<Sample, 'env' | 'profiles'>,
) {
  const flags = [
    ...paths.flatMap((path) => ['-f', path]),
    ...profiles.flatMap((name) => ['--profile', name]),
  ];
  const result = spawnSync(program, [...flags, 'config', '--format', 'json'], {
    env: { ...env, PATH: systemPath() },
    encoding: 'utf8',
  });
  const source = new LocalSource(dirname(paths[0] ?? ''), env);
  const options = { files: paths, profiles };
  return {
    // The output of a successful run has this shape. It escapes dollar signs, to be a valid input again.
    theirs:
      result.status === 0 ? (JSON.parse(result.stdout.replaceAll('$$', '$')) as Config) : null,
    stderr: result.stderr,
    ours: loadProject(source, options),
    allProblems: () => translateProject(source, options).project.diagnostics.problems,
  };
}

function assertSame({ theirs, ours, stderr }: ReturnType<typeof load>): void {
  assert.ok(theirs, stderr);
  assert.deepEqual(ours.diagnostics.problems, []);
  assert.equal(ours.name, theirs.name);
  const ourServices = [...ours.services].map(([name, service]) => [
    name,
    canonical(oursOf(service)),
  ]);
  const theirServices = Object.entries(theirs.services).map(([name, service]) => [
    name,
    canonical(service),
  ]);
  assert.deepEqual(Object.fromEntries(ourServices), Object.fromEntries(theirServices));
}

describe('the Compose loader agrees with Docker Compose', { skip }, () => {
  const root = realpathSync(mkdtempSync(join(tmpdir(), 'muster-peers-')));
  after(() => rmSync(root, { recursive: true }));

  for (const [name, sample] of Object.entries(samples)) {
    test(`on ${name}`, () => {
      const directory = join(root, name);
      for (const [path, text] of Object.entries(sample.files)) {
        mkdirSync(dirname(join(directory, path)), { recursive: true });
        writeFileSync(join(directory, path), text);
      }
      const loaded = load(
        (sample.composeFiles ?? ['compose.yaml']).map((path) => join(directory, path)),
        sample,
      );
      if (!sample.isInvalid) return assertSame(loaded);
      assert.equal(loaded.theirs, null);
      assert.notDeepEqual(loaded.allProblems(), []);
    });
  }

  const collection = process.env['MUSTER_TEST_COMPOSE_DIRECTORY'];
  const found =
    collection === undefined ? [] : readdirSync(collection, { recursive: true, encoding: 'utf8' });
  for (const path of found.filter((name) => /(^|\/)(docker-)?compose[^/]*\.ya?ml$/.test(name))) {
    test(`on ${path}`, () => {
      const loaded = load([resolve(collection ?? '', path)], { env: { HOME: '/home/ann' } });
      if (loaded.theirs !== null) assertSame(loaded);
    });
  }
});
