/** Tests the frame codec, including the golden frames that the clients in other languages share. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import {
  commands,
  decodeAllocation,
  decodeErrorPayload,
  decodeGrant,
  decodeMemoryStats,
  decodeRegionInfo,
  decodeSpawn,
  encodeAllocation,
  encodeErrorPayload,
  encodeFrame,
  encodeGpu,
  encodeGrant,
  encodeMemoryStats,
  encodeNodeInfo,
  encodeOutput,
  encodeProcessState,
  encodeRead,
  encodeRegionInfo,
  encodeSpawn,
  encodeWords,
  encodeWrite,
  type Handle,
  handleText,
  headerBytes,
  leases,
  memoryErrors,
  noHandle,
  parseHandle,
  payloadBytesMax,
  processStates,
  readHeader,
  rights,
  sameLease,
  viewOf,
} from './frames.ts';

const golden: readonly { readonly name: string; readonly bytes: string }[] = JSON.parse(
  readFileSync(new URL('./fixtures/frames.json', import.meta.url), 'utf8'),
);
const hello = Buffer.from('hello');
const handle = { node: 0x0102, key: 0x03040506_0708 };
const withHandle = { handle, requestId: 7 };
const text = (content: string) => Buffer.from(content);
const all = rights.read | rights.write | rights.own;
const region = {
  size: 1024,
  lease: leases.time,
  seconds: 3600,
  label: 'weights',
  isPersistent: false,
  replicas: 1,
  replicasNow: 1,
};

const untilFreed = { size: 2048, lease: leases.untilFreed, seconds: 0, label: '' };

function encodeWord(value: number): Uint8Array {
  const word = Buffer.alloc(4);
  word.writeUInt32BE(value);
  return word;
}

const spawned = {
  memoryMb: 64,
  cpuCores: 0,
  gpuCount: 0,
  timeoutSeconds: 60,
  command: ['echo', 'hello'],
};

/** The frames that the fixture must contain, by name. */
const frames: Readonly<Record<string, Uint8Array>> = {
  'version 1 PONG': encodeFrame({ command: commands.PONG, version: 1 }),
  'version 1 ALLOC of 1024 bytes': encodeFrame({ command: commands.ALLOC, version: 1, size: 1024 }),
  'PING 7': encodeFrame({ command: commands.PING, requestId: 7 }),
  'AUTH 7': encodeFrame({ command: commands.AUTH, requestId: 7 }, text('mk1_a_b_c')),
  'ALLOC 7: 1024 bytes, 1 h lease, label weights': encodeFrame(
    { command: commands.ALLOC, requestId: 7 },
    encodeAllocation(region),
  ),
  'ALLOC 7: 2048 bytes, no expiry': encodeFrame(
    { command: commands.ALLOC, requestId: 7 },
    encodeAllocation(untilFreed),
  ),
  'ALLOC 7: 2048 bytes, persistent': encodeFrame(
    { command: commands.ALLOC, requestId: 7 },
    encodeAllocation({ ...untilFreed, isPersistent: true }),
  ),
  'ALLOC 7: 2048 bytes, 2 replicas': encodeFrame(
    { command: commands.ALLOC, requestId: 7 },
    encodeAllocation({ ...untilFreed, replicas: 2 }),
  ),
  'ALLOC 7: 2048 bytes, placed on a node that matches cpus>=4': encodeFrame(
    { command: commands.ALLOC, requestId: 7 },
    encodeAllocation({ ...untilFreed, placement: { selector: 'cpus>=4', gpuIndex: null } }),
  ),
  'NODE_LIST 7': encodeFrame({ command: commands.NODE_LIST, requestId: 7 }),
  'OK 7 to NODE_LIST: nas': encodeFrame(
    { command: commands.OK, requestId: 7 },
    encodeNodeInfo({
      id: '0102',
      name: 'nas',
      host: '10.0.0.2',
      port: 9999,
      isTrusted: true,
      lentBytes: 2048,
      freeBytes: 1024,
      cpus: 4,
      gpus: 1,
      lastSeenSeconds: 7,
    }),
  ),
  'ALLOC 7: 2048 bytes, GPU memory': encodeFrame(
    { command: commands.ALLOC, requestId: 7 },
    encodeAllocation({ ...untilFreed, isOnGpu: true }),
  ),
  'OK 7 to ALLOC': encodeFrame({ command: commands.OK, ...withHandle }),
  'FREE 7': encodeFrame({ command: commands.FREE, ...withHandle }),
  'REALLOC 7: 2048 bytes, lease unchanged': encodeFrame(
    { command: commands.REALLOC, ...withHandle },
    encodeAllocation({ size: 2048, lease: sameLease, seconds: 0, label: '' }),
  ),
  'GRANT 7: read access for user:anna': encodeFrame(
    { command: commands.GRANT, ...withHandle },
    encodeGrant({ rights: rights.read, grantee: 'user:anna' }),
  ),
  'LIST 7': encodeFrame({ command: commands.LIST, requestId: 7 }, Buffer.alloc(4)),
  'OK 7 to LIST: one region': encodeFrame(
    { command: commands.OK, requestId: 7 },
    Buffer.concat([Buffer.alloc(4), encodeRegionInfo({ ...region, handle, rights: all })]),
  ),
  'WRITE 7: hello at 16': encodeFrame(
    { command: commands.WRITE, ...withHandle },
    encodeWrite(16, hello),
  ),
  'READ 7: 5 bytes at 16': encodeFrame(
    { command: commands.READ, ...withHandle },
    encodeRead(16, 5),
  ),
  'OK 7 to READ: hello': encodeFrame({ command: commands.OK, ...withHandle }, hello),
  'CAS 7: expect 1, set 2 at 8': encodeFrame(
    { command: commands.CAS, ...withHandle },
    encodeWords(8, 1n, 2n),
  ),
  'ADD 7: -1 at 8': encodeFrame({ command: commands.ADD, ...withHandle }, encodeWords(8, -1n)),
  'OK 7 to ADD: value 1': encodeFrame(
    { command: commands.OK, ...withHandle },
    encodeWords(null, 1n),
  ),
  'STAT 7 of a region': encodeFrame({ command: commands.STAT, ...withHandle }),
  'OK 7 to STAT of a region': encodeFrame(
    { command: commands.OK, ...withHandle },
    encodeRegionInfo({ ...region, handle, rights: all }),
  ),
  'OK 7 to STAT of a persistent region': encodeFrame(
    { command: commands.OK, ...withHandle },
    encodeRegionInfo({ ...region, handle, rights: all, isPersistent: true }),
  ),
  'OK 7 to STAT: 1 of 2 replicas in sync': encodeFrame(
    { command: commands.OK, ...withHandle },
    encodeRegionInfo({ ...region, handle, rights: all, replicas: 2 }),
  ),
  'OK 7 to STAT without a handle': encodeFrame(
    { command: commands.OK, requestId: 7 },
    encodeMemoryStats({
      lentBytes: 2 ** 33,
      usedBytes: 4096,
      regions: 2,
      ownBytes: 1024,
      ownBytesMax: 2 ** 32,
    }),
  ),
  'BATCH 7: PING 1, FREE 2': encodeFrame(
    { command: commands.BATCH, requestId: 7 },
    Buffer.concat([
      encodeFrame({ command: commands.PING, requestId: 1 }),
      encodeFrame({ command: commands.FREE, handle, requestId: 2 }),
    ]),
  ),
  'SPAWN 7: echo hello, 64 MiB, 60 s timeout': encodeFrame(
    { command: commands.SPAWN, requestId: 7 },
    encodeSpawn(spawned),
  ),
  'PROC_STATUS 7': encodeFrame({ command: commands.PROC_STATUS, ...withHandle }),
  'PROC_KILL 7': encodeFrame({ command: commands.PROC_KILL, ...withHandle }),
  'PROC_WAIT 7: 30 s timeout': encodeFrame(
    { command: commands.PROC_WAIT, ...withHandle },
    encodeWord(30_000),
  ),
  'PROC_STDOUT 7: up to 100 bytes at 5': encodeFrame(
    { command: commands.PROC_STDOUT, ...withHandle },
    encodeRead(5, 100),
  ),
  'OK 7 to PROC_STDOUT: hello, stream still open': encodeFrame(
    { command: commands.OK, ...withHandle },
    encodeOutput(true, hello),
  ),
  'OK 7 to PROC_WAIT: failed, exit code 3': encodeFrame(
    { command: commands.OK, ...withHandle },
    encodeProcessState(processStates.failed, 3),
  ),
  'GPU_COUNT 7': encodeFrame({ command: commands.GPU_COUNT, requestId: 7 }),
  'OK 7 to GPU_COUNT: two': encodeFrame({ command: commands.OK, requestId: 7 }, encodeWord(2)),
  'GPU_INFO 7: index 1': encodeFrame({ command: commands.GPU_INFO, requestId: 7 }, encodeWord(1)),
  'OK 7 to GPU_INFO: index 1': encodeFrame(
    { command: commands.OK, requestId: 7 },
    encodeGpu({
      index: 1,
      name: 'GeForce RTX 3090',
      totalBytes: 24 * 2 ** 30,
      freeBytes: 2 ** 30,
      capability: 86,
      utilization: 7,
      temperature: 45.5,
    }),
  ),
  'ROUTE_REQUEST 7 for a region': encodeFrame({ command: commands.ROUTE_REQUEST, ...withHandle }),
  'ERROR 7: DENIED': encodeFrame(
    { command: commands.ERROR, ...withHandle },
    encodeErrorPayload({ code: memoryErrors.DENIED, text: 'not yours' }),
  ),
};

test('frames match the golden fixture shared with other clients', () => {
  assert.deepEqual(
    golden,
    Object.entries(frames).map(([name, frame]) => ({
      name,
      bytes: Buffer.from(frame).toString('hex'),
    })),
  );
});

const handles: fc.Arbitrary<Handle> = fc.record(
  {
    node: fc.integer({ min: 0, max: 2 ** 16 - 1 }),
    key: fc.integer({ min: 0, max: 2 ** 48 - 1 }),
  },
  { noNullPrototype: true },
);
const byte = fc.integer({ min: 0, max: 255 });
const uint32 = fc.integer({ min: 0, max: 2 ** 32 - 1 });
const size = fc.maxSafeNat();
const label = fc.string({ unit: 'grapheme', maxLength: 8 });

test('a frame can carry a 16 MiB payload', () => {
  const frame = encodeFrame({ command: commands.PING }, new Uint8Array(payloadBytesMax));
  assert.equal(readHeader(viewOf(frame), 0).size, 16_777_216);
});

test('encoding and decoding round-trip', async () => {
  const heads = fc.record(
    {
      version: byte,
      command: byte,
      flags: fc.integer({ min: 0, max: 2 ** 16 - 1 }),
      handle: handles,
      size: uint32,
      requestId: uint32,
    },
    { noNullPrototype: true },
  );
  const infos = fc.record(
    {
      handle: handles,
      size,
      seconds: uint32,
      lease: byte,
      rights: fc.integer({ min: 0, max: 7 }),
      label,
      isPersistent: fc.boolean(),
      replicas: fc.constant(2),
      replicasNow: fc.integer({ min: 1, max: 2 }),
    },
    { noNullPrototype: true },
  );
  await fc.assert(
    fc.property(
      heads,
      fc.array(infos),
      size,
      uint32,
      label,
      (head, regions, anySize, seconds, anyLabel) => {
        const frame = encodeFrame(head);
        assert.equal(frame.length, headerBytes);
        assert.deepEqual(readHeader(viewOf(frame), 0), head);
        assert.deepEqual(parseHandle(handleText(head.handle)), head.handle);
        assert.deepEqual(decodeRegionInfo(Buffer.concat(regions.map(encodeRegionInfo))), regions);
        const allocation = {
          size: anySize,
          seconds,
          lease: 1,
          label: anyLabel,
          isPersistent: anyLabel.length > 4,
          replicas: 1 + (seconds % 2),
          isOnGpu: anyLabel.length > 5,
        };
        assert.deepEqual(decodeAllocation(encodeAllocation(allocation)), allocation);
        const grant = { rights: 3, grantee: `user:${anyLabel}` };
        assert.deepEqual(decodeGrant(encodeGrant(grant)), grant);
        const errorPayload = { code: -7, text: anyLabel };
        assert.deepEqual(decodeErrorPayload(encodeErrorPayload(errorPayload)), errorPayload);
        const node = {
          lentBytes: anySize,
          usedBytes: seconds,
          regions: seconds,
          ownBytes: anySize,
          ownBytesMax: anySize,
        };
        assert.deepEqual(decodeMemoryStats(encodeMemoryStats(node)), node);
      },
    ),
  );
});

test('truncated payloads and invalid handles are rejected', () => {
  const entry = encodeRegionInfo({ ...region, handle, rights: all });
  assert.equal(decodeRegionInfo(entry.subarray(0, -1)), null);
  assert.equal(decodeRegionInfo(entry.subarray(0, 5)), null);
  assert.deepEqual(decodeSpawn(encodeSpawn(spawned)), spawned);
  assert.equal(decodeSpawn(encodeSpawn(spawned).subarray(0, -1)), null);
  assert.equal(decodeSpawn(encodeSpawn({ ...spawned, command: [] })), null);
  const short = new Uint8Array(5);
  const decoders = [decodeAllocation, decodeMemoryStats, decodeErrorPayload];
  assert.deepEqual(
    decoders.map((decode) => decode(short)),
    [null, null, null],
  );
  assert.equal(decodeGrant(new Uint8Array(1)), null);
  assert.deepEqual(['', '12', '0x00000000000001', `${handleText(noHandle)}0`].map(parseHandle), [
    undefined,
    undefined,
    undefined,
    undefined,
  ]);
});

test('ALLOC and SPAWN carry the flag that allows untrusted nodes', () => {
  const allocation = encodeAllocation({
    size: 1,
    lease: 2,
    seconds: 0,
    label: '',
    allowUntrusted: true,
  });
  assert.deepEqual([allocation[15], decodeAllocation(allocation)?.allowUntrusted], [2, true]);
  const spawn = {
    memoryMb: 0,
    cpuCores: 0,
    gpuCount: 3,
    timeoutSeconds: 0,
    command: ['a'],
    allowUntrusted: true,
  };
  assert.deepEqual([...encodeSpawn(spawn).subarray(8, 12)], [0, 2, 0, 3]);
  assert.deepEqual(decodeSpawn(encodeSpawn(spawn)), spawn);
});
