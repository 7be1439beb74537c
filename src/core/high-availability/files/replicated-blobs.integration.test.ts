/** Tests the copies of task files, with real directories and RPC channels between the controllers. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { MusterError } from '../../../lib/errors.ts';
import { RpcChannel } from '../../../lib/rpc/channel.ts';
import { dispatchTo } from '../../../lib/rpc/operations.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { FileBlobs } from '../../task-files/blob-store.ts';
import { newFile, read } from '../../task-files/testing/blobs.ts';
import { fileOperations } from '../peer-operations.ts';
import { collectFiles } from './collect.ts';
import { fileHandlers, PeerFiles } from './peer-files.ts';
import { ReplicatedBlobs, type ReplicatedBlobsDeps } from './replicated-blobs.ts';

const clock = createSystemClock();
const log = { debug() {}, info() {}, warn() {}, error() {} };

async function controllers(
  context: TestContext,
  ids: readonly string[],
  isFailoverAutomatic = false,
) {
  const root = await mkdtemp(join(tmpdir(), 'file-copies-'));
  const store = createMemoryStore();
  await store.open();
  const disks = new Map(ids.map((id) => [id, new FileBlobs(join(root, id), clock)]));
  for (const each of disks.values()) await each.start();
  const disk = (id: string) => disks.get(id) ?? assert.fail(id);
  const down = new Set<string>();
  const served: [string, { close(): void }][] = [];
  let leader: ReplicatedBlobs | undefined;
  context.after(async () => {
    await leader?.repair.stop();
    for (const [, channel] of served) channel.close();
    await rm(root, { recursive: true });
  });

  const connect = async (id: string) => {
    if (down.has(id)) throw new MusterError('UNAVAILABLE', 'the other controller is unreachable');
    const there = new PassThrough();
    const back = new PassThrough();
    const dispatch = dispatchTo(
      fileOperations,
      fileHandlers(disk(id), () => true),
    );
    served.push([id, new RpcChannel({ input: there, output: back, peer: 'the leader', dispatch })]);
    return new RpcChannel<typeof fileOperations>({ input: back, output: there, peer: id });
  };
  const depsOf = (nodeId: string): ReplicatedBlobsDeps => ({
    nodeId,
    store,
    clock,
    log,
    isFailoverAutomatic,
    local: disk(nodeId),
    peerFiles: new PeerFiles({ local: disk(nodeId), clock, connect }),
    otherIds: () => ids.filter((id) => id !== nodeId),
    isOnline: (id) => !down.has(id),
  });
  return {
    store,
    disk,
    depsOf,
    holdersOf: (sha256: string) => ids.filter((id) => existsSync(disk(id).pathOf(sha256))),
    powerOn: (id: string) => down.delete(id),
    powerOff(id: string) {
      down.add(id);
      for (const [each, channel] of served) if (each === id) channel.close();
    },
    /** @param isRepairing False leaves only the copies that are made before an acknowledgement. */
    async lead(id: string, isRepairing = true) {
      await leader?.repair.stop();
      leader = new ReplicatedBlobs(depsOf(id));
      if (isRepairing) await leader.start();
      return leader;
    },
  };
}

test('a file has two copies when it is acknowledged, and any new leader serves it at once', async (context) => {
  const cluster = await controllers(context, ['a', 'b', 'c']);
  const file = newFile(3 << 20);
  const empty = newFile(0);
  const first = await cluster.lead('a', false);
  for (const each of [file, empty]) await each.putIn(first);
  assert.deepEqual(cluster.holdersOf(file.sha256), ['a', 'b']);
  cluster.powerOff('a');
  const second = await cluster.lead('c', false);
  for (const { sha256, bytes } of [file, empty]) {
    assert.deepEqual(await read(second, sha256), bytes);
    assert.equal(await second.stat(sha256), bytes.length);
    assert.deepEqual(cluster.holdersOf(sha256), ['a', 'b', 'c']);
  }
  assert.equal(await second.stat(newFile().sha256), undefined);
});

test('a file that is named after its upload also needs two copies', async (context) => {
  const cluster = await controllers(context, ['a', 'b', 'c']);
  const leader = await cluster.lead('a', false);
  const file = newFile();
  assert.equal((await file.addTo(leader)).sha256, file.sha256);
  assert.deepEqual(cluster.holdersOf(file.sha256), ['a', 'b']);
  for (const id of ['b', 'c']) cluster.powerOff(id);
  await assert.rejects(newFile().addTo(leader), { code: 'UNAVAILABLE' });
});

test('without a second controller, neither an upload nor a check acknowledges a file', async (context) => {
  const cluster = await controllers(context, ['a', 'b', 'c']);
  const leader = await cluster.lead('a', false);
  const file = newFile();
  for (const id of ['b', 'c']) cluster.powerOff(id);
  const rejection = { code: 'UNAVAILABLE', message: /second controller/ };
  await assert.rejects(file.putIn(leader), rejection);
  await assert.rejects(leader.stat(file.sha256), rejection);
  cluster.powerOn('c');
  assert.equal(await leader.stat(file.sha256), 1000);
  assert.deepEqual(cluster.holdersOf(file.sha256), ['a', 'c']);
});

test('an upload continues with another controller when the first one fails or is full', async (context) => {
  const cluster = await controllers(context, ['a', 'b', 'c', 'd']);
  const leader = await cluster.lead('a', false);
  const file = newFile(1 << 20);
  const content = new PassThrough();
  Object.defineProperty(cluster.disk('c'), 'usage', {
    value: { ...cluster.disk('c').usage, freeBytes: 0 },
  });
  content.write(file.bytes.subarray(0, 500_000));
  await leader.put(file.sha256, content, 1 << 20, () => {
    cluster.powerOff('b');
    if (!content.writableEnded) content.end(file.bytes.subarray(500_000));
  });
  assert.deepEqual(cluster.holdersOf(file.sha256), ['a', 'd']);
});

test('a file that the leader rejects is stored nowhere', async (context) => {
  const cluster = await controllers(context, ['a', 'b', 'c']);
  const leader = await cluster.lead('a', false);
  const { sha256, bytes } = newFile();
  await assert.rejects(leader.put(sha256, Readable.from([bytes]), 999), {
    code: 'PAYLOAD_TOO_LARGE',
  });
  await assert.rejects(leader.put(sha256, Readable.from([Buffer.from('x')]), 9), {
    code: 'INVALID_ARGUMENT',
  });
  assert.equal(await leader.stat(sha256), undefined);
});

for (const [engine, holders] of [
  ['PostgreSQL', ['a', 'b']],
  ['etcd', ['a']],
] as const) {
  test(`two controllers on ${engine} accept files while one is down, and copy them later`, async (context) => {
    const cluster = await controllers(context, ['a', 'b'], engine === 'PostgreSQL');
    const early = newFile();
    const late = newFile();
    await early.putIn(await cluster.lead('a', false));
    assert.deepEqual(cluster.holdersOf(early.sha256), holders);
    cluster.powerOff('b');
    const leader = await cluster.lead('a');
    // A survey recounts the files, and can miss one that is stored at the same time.
    await leader.repair.surveyed;
    await late.putIn(leader);
    await until('the files are counted', () => leader.repair.status().singleCopies === 2);
    cluster.powerOn('b');
    await until('the files are copied', () => leader.repair.status().singleCopies === 0);
    for (const { sha256 } of [early, late]) assert.deepEqual(cluster.holdersOf(sha256), ['a', 'b']);
  });
}

test('a new leader keeps files that it has not seen, and learns when they were last used', async (context) => {
  const cluster = await controllers(context, ['a', 'b', 'c']);
  const unseen = newFile();
  const used = newFile();
  await unseen.putIn(cluster.disk('b'));
  for (const id of ['b', 'c']) await used.putIn(cluster.disk(id));
  await cluster.disk('c').markUsed(used.sha256, 1000);
  await cluster.disk('b').markUsed(unseen.sha256, 5000);
  const leader = await cluster.lead('c');
  assert.deepEqual(await leader.sweep(2000, () => false), []);
  await until('all controllers have the file', () => cluster.holdersOf(unseen.sha256).length === 3);
  await until(
    'the copy keeps its age',
    async () => (await cluster.disk('a').list())[0]?.usedAt === 5000,
  );
});

test('a deletion reaches a controller that was down, unless the file was stored again', async (context) => {
  const cluster = await controllers(context, ['a', 'b', 'c']);
  const deleted = newFile();
  const revived = newFile();
  for (const id of ['a', 'b', 'c'])
    for (const file of [deleted, revived]) await file.putIn(cluster.disk(id));
  cluster.powerOff('c');
  const first = await cluster.lead('a');
  assert.equal((await first.sweep(Infinity, () => false)).length, 2);
  await revived.putIn(first);
  cluster.powerOn('c');
  const second = await cluster.lead('b');
  assert.equal(await second.get(deleted.sha256), undefined);
  await until(
    'the tombstone is gone',
    async () => (await cluster.store.documents('deleted_files')).length === 0,
  );
  assert.deepEqual(cluster.holdersOf(deleted.sha256), []);
  assert.deepEqual(cluster.holdersOf(revived.sha256), ['a', 'b', 'c']);
});

test('a corrupt copy is neither served nor copied', async (context) => {
  const cluster = await controllers(context, ['a', 'b', 'c']);
  const file = newFile();
  await file.putIn(cluster.disk('b'));
  await writeFile(cluster.disk('b').pathOf(file.sha256), randomBytes(1000));
  await assert.rejects(read(await cluster.lead('a', false), file.sha256), /corrupt/);
  await assert.rejects(collectFiles(cluster.depsOf('a')), /could not be fetched/);
  await file.putIn(cluster.disk('c'));
  await collectFiles(cluster.depsOf('a'));
  assert.deepEqual(await read(cluster.disk('a'), file.sha256), file.bytes);
});

test('collecting files names the controllers that are unreachable', async (context) => {
  const cluster = await controllers(context, ['a', 'b', 'c']);
  const file = newFile();
  await file.putIn(cluster.disk('c'));
  cluster.powerOff('a');
  assert.deepEqual(await collectFiles(cluster.depsOf('b')), ['a']);
  assert.deepEqual(cluster.holdersOf(file.sha256), ['b', 'c']);
});
