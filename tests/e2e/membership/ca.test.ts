/** End-to-end tests of CA rotation, both planned and after a compromise. */
import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { CreatedKeyView } from '../../../src/cluster/accounts/api/keys.ts';
import type { CaView } from '../../../src/cluster/membership/pki/api.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { isAccepted } from '../support/plain-client.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';
import { Witness } from '../support/witness.ts';

describe('rotating the CA of a running cluster', () => {
  let bed: TestBed;
  let directory: string;
  let controller: MusterNode;
  let worker: MusterNode;
  let away: MusterNode;

  const ca = async () => await (await controller.client()).request('GET /ca');
  const untilCa = async (label: string, predicate: (ca: CaView) => boolean) => {
    let last: CaView | undefined;
    try {
      await until(label, async () => predicate((last = await ca())));
    } catch (error) {
      throw new Error(`${label}: ${JSON.stringify(last)}`, { cause: error });
    }
  };
  const newKey = async (name: string) =>
    (await controller.json<CreatedKeyView>('keys', 'create', '--name', name, '--role', 'viewer'))
      .key;
  /** Lists the nodes through the API server of `node`, authenticating with only an API key. */
  const withKey = async (key: string, node: MusterNode) => {
    const server = `https://${bed.lan.addressOf(node.machine)}:7443`;
    return await worker.muster(['nodes', 'list', '--quiet'], {
      env: { MUSTER_SERVER: server, MUSTER_API_KEY: key },
    });
  };

  const isMember = (certificate: ReturnType<MusterNode['tlsCredentials']>) =>
    isAccepted(controller, '/internal/controller', { certificate });

  useTestBed(async (testBed) => {
    bed = testBed;
    directory = await bed.sharedDirectory('traces');
    [controller, worker, away] = await bed.cluster(['controller', 'worker', 'away']);
  });

  test('rotation stops no task, locks out no node, and keeps existing API keys valid', async () => {
    const key = await newKey('old');
    const { fingerprint } = await ca();
    const certificate = worker.tlsCredentials();
    assert.equal(await isMember(certificate), true);
    const witness = new Witness(directory, 'through');
    const flags = ['--isolation', 'limits', '--cpus', '0.1', '--on', worker.name];
    const id = await controller.submit(flags, ...witness.command);
    await until('the task is running', () => witness.trace(1) !== undefined);
    await away.down();

    await controller.expect('ca', 'regen', '--yes');
    // Rotation progress is stored, so it resumes wherever the kill interrupts it.
    await controller.kill();
    await controller.up();
    assert.notEqual((await ca()).fingerprint, fingerprint);
    await untilCa('all nodes but one use the new CA', ({ nodes_pending: pending }) => {
      return pending.map(({ name }) => name).join() === away.name;
    });
    const again = await controller.muster(['ca', 'regen', '--yes']);
    assert.match(again.stderr, /rotation is already in progress/);
    for (const node of [controller, worker]) assert.equal((await withKey(key, node)).exitCode, 0);

    await away.up();
    await untilCa(
      'the last node uses the new CA',
      ({ nodes_pending: pending }) => pending.length === 0,
    );
    const backup = join(controller.machine.directory, 'backup');
    await controller.expect('admin', 'backup', backup);
    await controller.expect('ca', 'retire', '--yes');
    assert.equal((await ca()).phase, 'settled');
    assert.equal(await isMember(certificate), false);
    await untilOnline(controller, 3);
    for (const node of [controller, worker]) assert.equal((await withKey(key, node)).exitCode, 0);

    await controller.kill();
    await rm(controller.home, { recursive: true });
    await controller.expect('admin', 'restore', backup);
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

  test('a compromised CA is soon distrusted, and nodes that were offline must rejoin', async () => {
    const key = await newKey('stolen');
    const certificate = away.tlsCredentials();
    const acceptsKey = () =>
      isAccepted(controller, '/api/v1/nodes', { header: `X-API-Key: ${key}` });
    assert.deepEqual([await acceptsKey(), await isMember(certificate)], [true, true]);
    await away.down();
    const { stderr } = await controller.muster(['ca', 'regen', '--compromised', '--yes']);
    assert.match(stderr, /MUST JOIN AGAIN: away/);
    await untilCa('the rotation has finished', ({ phase }) => phase === 'settled');
    await untilOnline(controller, 2);
    assert.equal(await acceptsKey(), false);
    // The controller stores the phase just before it replaces its TLS context.
    await until('the old certificate is rejected', async () => !(await isMember(certificate)));
    assert.match(
      (await withKey(key, controller)).stderr,
      /does not belong to this API key's cluster/,
    );
    assert.equal((await withKey(await newKey('new'), worker)).exitCode, 0);

    await away.up();
    const expectedError = /does not belong to this cluster.*muster leave --force/s;
    await until('the node reports that it must rejoin', async () =>
      expectedError.test((await away.muster(['nodes', 'list'])).stderr),
    );
    await controller.expect('nodes', 'remove', away.name, '--yes');
    await away.expect('leave', '--force');
    await until('the node has left', () => !away.isRunning);
    await away.up({ join: (await (await controller.client()).request('POST /join/codes')).code });
    await untilOnline(controller, 3);
    assert.deepEqual((await ca()).nodes_pending, []);
  });
});
