/** Tests of the connections that root refuses to the gateway. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { shareSockets } from './exports.ts';

test('an export admits only its node', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-exports-'));
  t.after(() => rm(directory, { recursive: true }));
  const entry = { nodeId: 'rig', server: { pid: 1, startTicks: 0, bootId: 'earlier' } };
  const table = [
    { ...entry, id: 'ro', isWritable: false },
    { ...entry, id: 'rw', isWritable: true },
  ];
  await writeFile(join(directory, 'share-exports.json'), `${JSON.stringify(table)}\n`);
  const sockets = shareSockets(directory, 'current');
  assert.equal(sockets.connectToExport('ro', 'other'), 'revoked');
  assert.equal(sockets.connectToExport('guess', 'rig'), 'revoked');
  // After a reboot, only a reader may try again.
  assert.equal(sockets.connectToExport('ro', 'rig'), undefined);
  assert.equal(sockets.connectToExport('rw', 'rig'), 'revoked');
});
