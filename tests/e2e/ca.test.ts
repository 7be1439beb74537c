import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { CreatedKeyView } from '../../src/accounts/api/keys.ts';
import type { CaView } from '../../src/cluster/pki/api.ts';
import { until } from '../support/until.ts';
import type { MusterNode } from './support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from './support/test-bed.ts';
import { Witness } from './support/witness.ts';

describe('replacing the CA of a running cluster', () => {
  let bed: TestBed;
  let directory: string;
  let controller: MusterNode;
  let worker: MusterNode;
  let away: MusterNode;

  const ca = async () => await (await controller.client()).request('GET /ca');
  const untilCa = async (what: string, isSo: (ca: CaView) => boolean) => {
    let last: CaView | undefined;
    try {
      await until(what, async () => isSo((last = await ca())));
    } catch (error) {
      throw new Error(`${what}: ${JSON.stringify(last)}`, { cause: error });
    }
  };
  const newKey = async (name: string) =>
    (await controller.json<CreatedKeyView>('keys', 'create', '--name', name, '--role', 'viewer'))
      .key;
  /** What a program without a node of its own gets from any node, with nothing but a key. */
  const withKey = async (key: string, node: MusterNode) => {
    const server = `https://${bed.lan.addressOf(node.machine)}:7443`;
    return await worker.muster(['nodes', 'list', '--quiet'], {
      env: { MUSTER_SERVER: server, MUSTER_API_KEY: key },
    });
  };

  useTestBed(async (made) => {
    bed = made;
    directory = await bed.sharedDirectory('traces');
    [controller, worker, away] = await bed.cluster(['controller', 'worker', 'away']);
  });

  test('nothing stops, nobody is locked out, and an old API key goes on working', async () => {
    const key = await newKey('old');
    const { fingerprint } = await ca();
    const witness = new Witness(directory, 'through');
    const flags = ['--isolation', 'limits', '--cpus', '0.1', '--on', worker.name];
    const id = await controller.submit(flags, ...witness.command);
    await until('it runs', () => witness.trace(1) !== undefined);
    await away.down();

    await controller.expect('ca', 'regen', '--yes');
    // The store knows how far it is, whatever had no time to happen.
    await controller.kill();
    await controller.up();
    assert.notEqual((await ca()).fingerprint, fingerprint);
    await untilCa('all but one have moved on', ({ nodes_pending: behind }) => {
      return behind.map(({ name }) => name).join() === away.name;
    });
    const again = await controller.muster(['ca', 'regen', '--yes']);
    assert.match(again.stderr, /rotation is already in progress/);
    for (const node of [controller, worker]) assert.equal((await withKey(key, node)).exitCode, 0);

    await away.up();
    await untilCa('the last has moved on', ({ nodes_pending: behind }) => behind.length === 0);
    const backup = join(controller.machine.directory, 'backup');
    await controller.expect('backup', backup);
    await controller.expect('ca', 'retire', '--yes');
    assert.equal((await ca()).phase, 'settled');
    await untilOnline(controller, 3);
    for (const node of [controller, worker]) assert.equal((await withKey(key, node)).exitCode, 0);

    await controller.kill();
    await rm(controller.home, { recursive: true });
    await controller.expect('restore', backup);
    await controller.up();
    assert.equal((await ca()).phase, 'overlap');
    await untilOnline(controller, 3);
    await controller.expect('ca', 'retire', '--yes');

    witness.stop();
    const task = await controller.untilTask(id, 'has ended', ({ ended_at }) => ended_at !== null);
    assert.deepEqual([task.state, task.attempt, task.exit_code], ['failed', 1, 5]);
    assert.deepEqual(
      witness.traces().map(({ attempt, starts }) => [attempt, starts]),
      [[1, 1]],
    );
  });

  test('a stolen CA counts for nothing soon, and who was away has to join again', async () => {
    const key = await newKey('stolen');
    await away.down();
    const { stderr } = await controller.muster(['ca', 'regen', '--compromised', '--yes']);
    assert.match(stderr, /MUST JOIN AGAIN: away/);
    await untilCa('it is over', ({ phase }) => phase === 'settled');
    await untilOnline(controller, 2);
    assert.match(
      (await withKey(key, controller)).stderr,
      /does not belong to this API key's cluster/,
    );
    assert.equal((await withKey(await newKey('new'), worker)).exitCode, 0);

    await away.up();
    const why = /does not belong to this cluster.*muster leave --force/s;
    await until('it says so', async () => why.test((await away.muster(['nodes', 'list'])).stderr));
    await controller.expect('nodes', 'remove', away.name, '--yes');
    await away.expect('leave', '--force');
    await until('it has left', () => !away.isRunning);
    await away.up({ join: (await (await controller.client()).request('POST /join/codes')).code });
    await untilOnline(controller, 3);
    assert.deepEqual((await ca()).nodes_pending, []);
  });
});
