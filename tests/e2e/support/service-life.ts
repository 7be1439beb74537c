/**
 * Generates the tests that cross runtimes with the events in a service's life. After each event, every
 * service has all that it has written, or the user has accepted the loss.
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { writeTree } from '../../../src/core/tasks/testing.ts';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { image } from './compose-suite.ts';
import { serveImage } from './image-registry.ts';
import type { MusterNode } from './muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from './test-bed.ts';

interface Runtime {
  /** The flags of `muster deploy`. */
  readonly flags: readonly string[];
  /** Where the command starts, if that is in its image. */
  readonly imageWorkdir?: string;
}

/** By the name of its service. Each provides `lib/seed` and `lib/code`. Inputs also have `lib/inbox/`. */
export const serviceRuntimes = {
  sandbox: { flags: ['--input', 'lib'] },
  overlay: { flags: ['--sync'] },
  host: { flags: ['--input', 'lib', '--isolation', 'limits'] },
  image: { flags: ['--image', image], imageWorkdir: '/var/app' },
} as const satisfies Record<string, Runtime>;

export interface Cluster {
  bed: TestBed;
  main: MusterNode;
  nas: MusterNode;
  project: string;
}

interface Options {
  /** Prepares a machine, and returns the environment of its node. */
  readonly prepare?: (node: MusterNode) => Promise<Record<string, string>>;
  /** Whether the runtime works again after `powerOn`. */
  readonly canReboot: boolean;
}

/** Returns the cluster, which is complete once the first test runs. */
export function testServiceLife(
  runtimes: Readonly<Record<string, Runtime>>,
  { prepare = async () => ({}), canReboot }: Options,
): () => Cluster {
  let cluster: Cluster;
  let archive: string;
  const envs = new Map<MusterNode, Record<string, string>>();
  const cleanups: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleanups.map((clean) => clean())));

  useTestBed(async (bed) => {
    const main = await bed.node('main');
    const nas = await bed.node('nas');
    archive = await makeImage(
      { after: (clean) => cleanups.push(clean) },
      {
        config: { WorkingDir: '/var/app', User: 'web' },
        files: { 'var/app/lib/seed': '', 'var/app/lib/code': 'code' },
        attributes: { 'var/app': [33, 34, 0o775], 'var/app/lib/seed': [33, 34, 0o644] },
      },
    );
    for (const node of [main, nas]) {
      const env = { MUSTER_WORKER_ISOLATION_MIN: 'limits', ...(await prepare(node)) };
      const code = node === nas && (await (await main.client()).request('POST /join/codes')).code;
      envs.set(node, env);
      await node.up({ env, ...(code && { join: code }) });
      await serveImage(node.machine, archive);
    }
    await untilOnline(main, 2);
    cluster = { bed, main, nas, project: join(main.machine.directory, 'project') };
    writeTree(cluster.project, { 'lib/seed': '', 'lib/code': 'code', 'lib/inbox/job': '' });
  });

  const names = Object.keys(runtimes);
  const forEach = (work: (name: string) => Promise<unknown>) => Promise.all(names.map(work));
  /** A node runs few operations on data at once. */
  async function inTurn(work: (name: string) => Promise<unknown>): Promise<void> {
    for (const name of names) await work(name);
  }
  const muster = (...args: readonly string[]) =>
    cluster.main.muster(args, { cwd: cluster.project });
  async function expect(...args: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await muster(...args);
    assert.equal(exitCode, 0, `${args.join(' ')}: ${stderr}`);
    return stdout + stderr;
  }
  async function refusal(...args: readonly string[]): Promise<string> {
    const { exitCode, stderr } = await muster(...args);
    assert.notEqual(exitCode, 0, args.join(' '));
    return stderr;
  }
  const show = async (id: string) =>
    await (await cluster.main.client()).request('GET /services/:id', { id });
  const deploy = (name: string, ...flags: readonly string[]) => {
    const all = [...(runtimes[name]?.flags ?? []), '--grace', '1s', ...flags];
    return expect(
      'deploy',
      name,
      ...all,
      '--',
      'sh',
      '-c',
      'sleep 900 & echo $! >app.pid; wait; exit 1',
    );
  };
  const inside = (name: string, script: string) =>
    muster(
      'exec',
      name,
      '--',
      'sh',
      '-c',
      `cd ${runtimes[name]?.imageWorkdir ?? '.'} && ${script}`,
    );

  /** A new file, one in a new directory, and an input. An image also has one in /work. */
  const filesOf = (name: string) =>
    `notes.db state/index lib/seed ${runtimes[name]?.imageWorkdir ? '/work/own' : 'own'}`;
  const notes: string[] = [];
  let code = 'code';
  let hasBeenUpdated = false;
  async function addNote(note: string): Promise<void> {
    notes.push(note);
    await forEach(async (name) => {
      const script = `rm -rf lib/inbox && mkdir -p state && echo '${note}' | tee -a ${filesOf(name)}`;
      const { exitCode, stderr } = await inside(name, script);
      assert.equal(exitCode, 0, `${name}: ${stderr}`);
    });
  }
  const assertNotes = () =>
    forEach(async (name) => {
      let read = '';
      await until(`${name} runs`, async () => {
        const { stdout } = await inside(name, `cat ${filesOf(name)} lib/code; echo .`);
        read = stdout;
        return read !== '';
      });
      const text = notes.map((note) => `${note}\n`).join('');
      assert.equal(
        read,
        `${text.repeat(4)}${runtimes[name]?.imageWorkdir ? 'code' : code}.\n`,
        name,
      );
      // A synced directory is one input, so its update brings back what the service has removed.
      const mayReturn = runtimes[name]?.flags.includes('--sync') && hasBeenUpdated;
      if (!mayReturn) assert.doesNotMatch((await inside(name, 'ls lib')).stdout, /inbox/, name);
    });
  const untilRunning = () =>
    forEach((name) =>
      until(`${name} is ready`, async () => (await show(name)).state === 'running'),
    );

  test('the first data makes a service stateful', async () => {
    await expect('nodes', 'drain', 'main');
    await forEach(async (name) => {
      assert.match(await deploy(name), /storage: stateless until it writes data/);
    });
    await expect('nodes', 'resume', 'main');
    await addNote('first');
    await forEach(async (name) => {
      await until(`${name} holds data`, async () => (await show(name)).storage === 'stateful');
      assert.match(await expect('volumes', 'list'), new RegExp(`${name}-data-\\w+ +volume +nas`));
    });
    assert.match(await expect('events'), /now holds data in the volume/);
  });

  const events: Record<string, () => Promise<unknown>> = {
    'an export while it runs': () =>
      inTurn(async (name) => {
        const file = join(cluster.project, '..', `${name}.tar`);
        await expect('volumes', 'export', (await show(name)).data_volume ?? '', file);
        const listed = await cluster.main.machine.expect('tar', '-tf', file);
        assert.match(listed, /notes\.db/);
        assert.doesNotMatch(listed, /lib\/code/);
        assert.equal((await inside(name, 'stat -c %h notes.db')).stdout, '1\n');
      }),
    'a crash': () =>
      forEach(async (name) => {
        const id = (await show(name)).tasks?.[0]?.id;
        await inside(name, 'kill $(cat app.pid)');
        await until(`${name} has restarted`, async () => {
          const [task] = (await show(name)).tasks ?? [];
          return task?.state === 'running' && (task.id !== id || task.restarts > 0);
        });
      }),
    'a restart': () => forEach((name) => expect('services', 'restart', name)),
    'an update of its inputs': () => {
      code = 'edited';
      writeTree(cluster.project, { 'lib/code': code });
      return forEach((name) => deploy(name, '--env', 'VERSION=2'));
    },
    'a rollback': () => {
      code = 'code';
      return forEach((name) => expect('services', 'rollback', name, '--yes'));
    },
    'a stop and a start': async () => {
      await forEach((name) => expect('services', 'stop', name));
      await forEach((name) => expect('services', 'start', name));
    },
    'a restart of the daemon': async () => {
      await cluster.nas.kill();
      await cluster.nas.up({ env: envs.get(cluster.nas) ?? {} });
    },
    ...(canReboot && {
      'the loss and return of its node': async () => {
        const { nas } = cluster;
        await nas.powerOff();
        await forEach(async (name) => {
          await until(`${name} waits for its data`, async () =>
            (await show(name)).problems.some((it) => it.remedy?.includes('--without-data')),
          );
          assert.ok((await show(name)).tasks?.every(({ node }) => node !== 'main'));
        });
        await cluster.bed.powerOn(nas);
        await serveImage(nas.machine, archive);
        await nas.up({ env: envs.get(nas) ?? {} });
      },
    }),
    'the refusals to scale it, remove it or remove its node': async () => {
      await forEach(async (name) => {
        assert.match(await refusal('services', 'scale', name, '2'), /--stateless/);
        assert.match(await refusal('services', 'remove', name, '--yes'), /--accept-loss/);
      });
      assert.match(await refusal('nodes', 'remove', 'nas', '--yes'), /--accept-loss/);
    },
    'a move': () => inTurn((name) => expect('volumes', 'move', name, 'main', '--stop')),
    'a replication and a promotion': async () => {
      await inTurn((name) => expect('volumes', 'replicate', name, '--to', 'nas'));
      await addNote('after the first copy');
      await inTurn(async (name) => {
        await expect('volumes', 'promote', name, '--yes');
        await expect('volumes', 'replicate', name, '--off');
      });
    },
    'a backup, its removal and a restore': async () => {
      const client = await cluster.main.client();
      await client.request('POST /secrets', { name: 'RESTIC_PASSWORD', value: 'password' });
      await inTurn(async (name) => {
        await expect('backup', name, '--to', 'main');
        await expect('services', 'remove', name, '--yes', '--accept-loss');
        assert.doesNotMatch(await expect('volumes', 'list'), new RegExp(`${name}-data-\\w{8} `));
        await expect('restore', name, '--yes', '--allow', 'no-sandbox');
      });
    },
  };

  for (const [event, happen] of Object.entries(events))
    test(`the data survives ${event}`, async () => {
      const earlierCode = code;
      await happen();
      hasBeenUpdated = code !== earlierCode;
      await untilRunning();
      await assertNotes();
      await addNote(event);
    });

  test('a start without the data leaves it in its volume', async () => {
    await forEach(async (name) => {
      const { data_volume: volume = '' } = await show(name);
      await expect('services', 'restart', name, '--without-data');
      assert.equal((await inside(name, 'cat lib/seed; ls notes.db')).stdout, '');
      const path = runtimes[name]?.imageWorkdir ? '.muster-workdir/notes.db' : 'notes.db';
      const read = await expect('run', '--volume', `${volume}:/old`, '--', 'cat', `/old/${path}`);
      assert.ok(read.includes(notes.join('\n')), read);
      await expect('services', 'remove', name, '--yes');
    });
  });

  return () => cluster;
}
