/** Runs the histories of backup-model.ts on a real node, with real restic. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { MusterError } from '../../../src/lib/errors.ts';
import {
  type BackupSystem,
  checkHistory,
  film,
  filmBytes,
  type History,
  histories,
  mountPointOf,
  type Part,
  partOf,
  parts,
} from '../../support/backup-model.ts';
import * as fc from '../../support/properties.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from './muster-node.ts';
import type { TestBed } from './test-bed.ts';

export const historyOf = async (seed: number): Promise<History> =>
  (await fc.sample<History>(histories, { seed, numRuns: 1, plugins: [fc.unbiased()] }))[0] ??
  assert.fail();

const backUp = { kind: 'back up', acceptsLoss: false } as const;
const write = { kind: 'write', deletes: false, stride: 1 } as const;
const restore = {
  kind: 'restore',
  skipsLive: false,
  includesLibraries: false,
  file: null,
  answer: 0,
  isUndone: false,
} as const;

/** Histories in which backups have failed before. A few generated ones would rarely have these steps. */
export const knownHistories: Readonly<Record<string, History>> = {
  'a rollback, a saved word that loses its part, and a library with a database': {
    mounted: ['./data', './postgres/data', '../app'],
    words: [
      { field: 'exclude', part: 1, subpath: '', isMountPoint: false },
      { field: 'live', part: 3, subpath: 'media', isMountPoint: false },
    ],
    excludesTmp: true,
    steps: [
      { kind: 'edit', toggled: './data' },
      { kind: 'roll back', toggled: './postgres/data' },
      backUp,
      { kind: 'update' },
      write,
      { ...restore, skipsLive: true, isUndone: true },
    ],
  },
  'an emptied volume, a missing disk that its acceptance does not cover, and a missing repository':
    {
      mounted: ['./photos'],
      words: [],
      excludesTmp: false,
      steps: [
        { kind: 'empty', part: 'db' },
        backUp,
        { kind: 'lose the disk' },
        { ...backUp, acceptsLoss: true },
        restore,
        { kind: 'lose', what: 'repository' },
        backUp,
        { ...backUp, acceptsLoss: true },
      ],
    },
};

let projectCount = 0;

/**
 * Runs a history in a new project, and then removes that.
 * @param keeper The node that has the repository.
 */
export async function runHistory(
  bed: TestBed,
  node: MusterNode,
  history: History,
  keeper = node,
): Promise<void> {
  const id = `shop${++projectCount}`;
  const service = `${id}-app`;
  const top = await bed.sharedDirectory(id);
  const cwd = join(top, id);
  const client = await node.client();
  const volumesOf = ({ home }: MusterNode) => join(home, 'attempts', 'volumes');
  const directoryOf = (part: Part) =>
    part === 'db' ? join(volumesOf(node), `${id}_db`, 'files') : join(cwd, part);
  const hostPaths = parts.slice(1).map(directoryOf);
  for (const path of hostPaths) await mkdir(path, { recursive: true });
  execFileSync('chown', ['-R', '1234:1234', top]);
  const allow = ['storage-change', ...hostPaths.map((path) => `write:${path}`)];
  const allowFlags = allow.flatMap((it) => ['--allow', it]);

  /** Waits for an operation, and returns its error or null. */
  const errorOf = ({ id: operation }: { readonly id: string }) =>
    until('the operation has ended', async () => {
      const view = await client.request('GET /data-operations/:id/wait', { id: operation });
      return view.state !== 'running' && view;
    }).then(({ error }) => error);

  /** The model has no directories, and a part with an empty one would not count as empty. */
  const dropEmptyDirectories = () =>
    execFileSync('find', [
      ...parts.map(directoryOf),
      '-mindepth',
      '1',
      '-type',
      'd',
      '-empty',
      '-delete',
    ]);

  const system: BackupSystem = {
    async write(path, content) {
      const file = join(directoryOf(partOf(path)), path.slice(partOf(path).length));
      if (content === undefined) return await rm(file, { force: true });
      await mkdir(dirname(file), { recursive: true });
      await writeFile(file, path === film ? content.padEnd(filmBytes) : content);
    },
    async deploy({ version, mounted }) {
      const app = {
        command: ['sleep', '9999'],
        environment: { VERSION: version },
        stop_grace_period: '1s',
        volumes: mounted.map(
          (part) => `${part.startsWith('../') ? directoryOf(part) : part}:${mountPointOf(part)}`,
        ),
      };
      const file = join(cwd, 'compose.yaml');
      await writeFile(file, JSON.stringify({ services: { app }, volumes: { db: {} } }));
      await node.expect('deploy', '--yes', '--on', node.name, '-f', file, ...allowFlags);
    },
    update: async (version) =>
      void (await node.expect('services', 'update', service, '--env', `VERSION=${version}`)),
    rollBack: async () =>
      void (await node.expect('rollback', service, '--yes', '--allow', 'storage-change')),
    async configure(words) {
      const retention = { keep_last: 1, keep_daily: 0, keep_weekly: 0, keep_monthly: 0 };
      const settings = { id, to: keeper.name, max_pause_ms: 60_000, ...retention, ...words };
      await client.request('POST /applications/:id/backup-settings', settings);
    },
    async backUp(acceptsLoss) {
      const request = { id, accept_loss: acceptsLoss };
      const error = await errorOf(await client.request('POST /applications/:id/backup', request));
      assert.match(error ?? 'no repository', /no repository/);
      const all = await client.request('GET /application-backups');
      return all.find(({ name }) => name === id)?.state ?? '';
    },
    async lose(what) {
      const path = join(volumesOf(keeper), '.backups', `${id}-*`);
      execFileSync('sh', ['-c', `rm -rf ${path}${what === 'snapshots' ? '/snapshots/*' : ''}`]);
    },
    async restore(options) {
      dropEmptyDirectories();
      try {
        const request = { id, ...options, accept_loss: true };
        assert.equal(
          await errorOf(await client.request('POST /applications/:id/restore', request)),
          null,
        );
        return 'restored';
      } catch (error) {
        if (!(error instanceof MusterError)) throw error;
        if (error.reason?.choices)
          return { choices: error.reason.choices.map(({ fields }) => fields) };
        assert.match(error.message, /none of the saved data|no such snapshot|no repository/);
        return 'refused';
      }
    },
    undo: async () => void (await node.expect('restore', id, '--undo', '--yes')),
    async observe() {
      const script = 'echo $VERSION /mount*';
      await node.expect('wait', service);
      const seen = await until('the service responds', () =>
        node.expect('exec', service, '--', 'sh', '-c', script),
      );
      const [version = '', ...mountPoints] = seen.trim().split(' ');
      const entries = parts.flatMap((part) =>
        readdirSync(directoryOf(part), { recursive: true, withFileTypes: true })
          .filter((entry) => entry.isFile())
          .map(({ parentPath, name }) => join(parentPath, name))
          .map(
            (file) =>
              [
                part + file.slice(directoryOf(part).length),
                readFileSync(file, 'utf8').trimEnd(),
              ] as const,
          ),
      );
      const mounted = parts.filter((part) => mountPoints.includes(mountPointOf(part)));
      return { files: new Map(entries), release: { version, mounted } };
    },
  };
  await checkHistory(history, system);

  await node.expect('backup', id, '--off');
  await node.expect('projects', 'remove', id, '--volumes', '--yes');
  for (const { name, set_aside_from: origin } of await client.request('GET /volumes'))
    if (origin?.includes(id)) await node.expect('volumes', 'remove', name, '--yes');
  await system.lose('repository');
  await rm(top, { recursive: true });
}

/** Starts a cluster that has the password for backups. */
export async function backupCluster<const Names extends readonly [string, ...string[]]>(
  bed: TestBed,
  names: Names,
  prepare?: (node: MusterNode) => Promise<void>,
) {
  const nodes = await bed.cluster(names, {}, prepare);
  await (await nodes[0].client()).request('POST /secrets', {
    name: 'RESTIC_PASSWORD',
    value: 'pw',
  });
  return nodes;
}
