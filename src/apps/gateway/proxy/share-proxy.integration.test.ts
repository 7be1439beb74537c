/** Tests of the tickets with which a gateway admits tunnels to SFTP servers. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { ShareProxy } from './share-proxy.ts';

const sharesAt = (path: string) => ({
  directories: [path],
  named_directories: { lab: path },
  served_directories: { [path]: {} },
});

async function exporting(t: TestContext): Promise<ShareProxy> {
  const directory = await mkdtemp(join(tmpdir(), 'muster-share-'));
  const server = createServer((socket) => socket.resume()).listen(join(directory, 'sftp'));
  await once(server, 'listening');
  const proxy = new ShareProxy({
    clock: createSystemClock(),
    tunnels: { open: () => assert.fail('no tunnel is opened') },
    socketPathOf: (name) => join(directory, name),
    trackConnection() {},
  });
  t.after(async () => {
    proxy.handle({ kind: 'share_access', attempts: [] });
    server.close();
    await rm(directory, { recursive: true });
  });
  proxy.handle({
    kind: 'share_export',
    socket: 'sftp',
    ticket: 'ticket',
    nodeId: 'rig',
    attempt: 'task/1',
    account: 'user:anna/1',
    mount: { source: 'lab' },
    path: '/lab',
    realPath: '/lab',
  });
  return proxy;
}

test('a ticket admits one tunnel from one node', async (t) => {
  const proxy = await exporting(t);
  assert.equal(await proxy.redeem('guess', 'rig', new Socket()), undefined);
  assert.equal(await proxy.redeem('ticket', 'other', new Socket()), undefined);
  assert.ok(await proxy.redeem('ticket', 'rig', new Socket()));
  assert.equal(await proxy.redeem('ticket', 'rig', new Socket()), undefined);
});

const revocations = {
  'its attempt is superseded': { attempts: ['task/2'] },
  'the share is removed': { shares: {} },
  'the name refers to another directory': { shares: sharesAt('/other') },
  'its user is excluded': {
    shares: { ...sharesAt('/lab'), served_directories: { '/lab': { users: ['user:ann'] } } },
  },
};
for (const [event, access] of Object.entries(revocations)) {
  test(`a tunnel closes when ${event}`, async (t) => {
    const [proxy, tunnel] = [await exporting(t), new Socket()];
    const server = (await proxy.redeem('ticket', 'rig', tunnel)) ?? assert.fail('not admitted');
    proxy.handle({ kind: 'share_access', attempts: ['task/1'], shares: sharesAt('/lab') });
    assert.equal(tunnel.destroyed, false);
    proxy.handle({ kind: 'share_access', ...access });
    assert.equal(tunnel.destroyed, true);
    await once(server, 'close');
  });
}
