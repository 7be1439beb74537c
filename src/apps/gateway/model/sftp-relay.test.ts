/** Tests the framing, sizes, versions and appends of the SFTP relay, with scripted responses. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import { sftpWriteBytesMax } from '../../../domain/nodes/shares.ts';
import {
  modifiedAt,
  openFlags,
  packetOf,
  partsOf,
  sizeFlag,
  statusOf,
  stringOf,
  types,
  uint32,
  withSize,
  writePacket,
} from './sftp-packets.ts';
import { SftpRelay } from './sftp-relay.ts';

const [forReading, forAppending] = [1, 6];
const about = (type: number, id: number, name = 'a') => packetOf(type, id, stringOf(name));
const size = (id: number, bytes: number) =>
  packetOf(types.attrs, id, withSize(Buffer.alloc(32), bytes));
const append = (id: number, offset: number, text: string) =>
  writePacket(id, 'a', offset, Buffer.from(text));
const read = (id: number) => packetOf(types.read, id, stringOf('a'), Buffer.alloc(8), uint32(4096));
const setAttributes = (id: number, flags: number) =>
  packetOf(types.fsetstat, id, stringOf('a'), uint32(flags), Buffer.alloc(8));
const target = (path: string, id = 1) => packetOf(types.name, id, uint32(1), stringOf(path));
const lastRequest = about(types.extended, 9, 'statvfs@openssh.com');
const slowRequest = (index: number) => about(types.readlink, 100 + index);

/** Opens /share/log as the handle `a`. Each action returns what the server and sshfs then receive. */
function connect(flags = forReading) {
  const clock = new ManualClock();
  const server: Buffer[] = [];
  const client: Buffer[] = [];
  const relay = new SftpRelay({
    clock,
    toServer: (packet) => void server.push(packet),
    toClient: (packet) => void client.push(packet),
    abort: () => assert.fail('the tunnel was closed'),
  });
  const after = (action: () => unknown) => {
    action();
    return { server: server.splice(0), client: client.splice(0) };
  };
  const request = (...packets: Buffer[]) =>
    after(() => server.push(...relay.fromClient(Buffer.concat(packets))));
  const respond = (...packets: Buffer[]) =>
    after(() => client.push(...relay.fromServer(Buffer.concat(packets))));
  const open = (handle: string, path = '/share/log', id = 1) => {
    request(packetOf(types.open, id, stringOf(path), uint32(flags)));
    return respond(about(types.handle, id, handle));
  };
  open('a');
  return { clock, request, respond, open, wait: (ms: number) => after(() => clock.advance(ms)) };
}

test('packets are passed on whole, however the stream is split', () => {
  const packets = [about(types.data, 2, 'some data'), statusOf(3, 'EIO')];
  const stream = Buffer.concat(packets);
  for (let length = 1; length <= stream.length; length++) {
    const { request, respond } = connect();
    request(read(2), read(3));
    const passed = [];
    for (let at = 0; at < stream.length; at += length)
      passed.push(...respond(stream.subarray(at, at + length)).client);
    assert.deepEqual(passed, packets);
  }
});

test('an empty, oversized or unrequested response is refused', () => {
  for (const packet of [Buffer.alloc(4, 0), Buffer.alloc(4, 255), size(2, 0)])
    assert.throws(() => connect().respond(packet), RangeError);
});

test('the attributes of an open file are reused for a second, unless it is written or closed', () => {
  const answersAfter = (other: Buffer, delayMs: number) => {
    const { request, respond, wait } = connect();
    request(about(types.fstat, 1), other);
    respond(size(1, 5));
    wait(delayMs);
    return request(about(types.fstat, 3)).client;
  };
  assert.deepEqual(answersAfter(read(2), 999), [size(3, 5)]);
  assert.deepEqual(answersAfter(read(2), 1000), []);
  assert.deepEqual(answersAfter(append(2, 5, 'x'), 0), []);
  assert.deepEqual(answersAfter(about(types.close, 2), 0), []);
});

test('readers learn a new size in turn, and never get the old one afterwards', () => {
  const { request, respond, wait } = connect();
  request(about(types.fstat, 2), about(types.lstat, 3, '/share/log'));
  assert.deepEqual(respond(size(2, 5), size(3, 8), size(3, 8)).client, [size(2, 5)]);
  assert.deepEqual(request(about(types.fstat, 4)), { server: [], client: [] });
  assert.deepEqual(wait(10).client, [size(3, 8)]);
  assert.deepEqual(wait(10).client, [size(4, 8)]);
});

test('a new size waits for a read of the last page, and for one that may lack a thread', () => {
  const { request, respond, wait } = connect();
  const grow = (bytes: number, ...others: Buffer[]) => {
    request(about(types.lstat, 2, '/share/log'), ...others);
    return [...respond(size(2, bytes), size(2, bytes)).client, ...wait(100).client];
  };
  grow(5);
  assert.deepEqual(grow(6, read(3)), []);
  respond(about(types.data, 3, 'xxxxxx'));
  assert.deepEqual(wait(20).client, [size(2, 6)]);
  assert.deepEqual(grow(7), [size(2, 7)]);
  assert.deepEqual(grow(8, ...Array.from({ length: 9 }, (_, index) => slowRequest(index))), [
    size(2, 7),
  ]);
  wait(1000);
  assert.deepEqual(grow(8), [size(2, 8)]);
});

/** Adds actions on a growing /share/log. Each returns what sshfs receives before any time has passed. */
function growing(flags = forReading) {
  const relay = connect(flags);
  const { request, respond, open } = relay;
  const measure = (packet: Buffer, id: number, bytes: number) => {
    const { server, client } = request(packet);
    return [...client, ...respond(...server.map(() => size(id, bytes))).client];
  };
  return {
    ...relay,
    lstat: (id: number, bytes: number) => measure(about(types.lstat, id, '/share/log'), id, bytes),
    fstat: (id: number, handle: string, bytes: number) =>
      measure(about(types.fstat, id, handle), id, bytes),
    reopen: (id: number, handle: string) =>
      respond(...open(handle, '/share/log', id).server.map(() => target('/share/log', id))),
    /** Sends a request that the server accepts. */
    complete(packet: Buffer) {
      const { client } = request(packet);
      respond(statusOf(partsOf(packet)[1], 'ok'));
      return client;
    },
  };
}

test('processes that open, read and close a growing file wait for no timer', () => {
  const { lstat, fstat, reopen, complete } = growing();
  assert.deepEqual(
    [...lstat(2, 5), ...lstat(3, 6), ...fstat(4, 'a', 6)],
    [size(2, 5), size(3, 6), size(4, 6)],
  );
  reopen(5, 'b');
  assert.deepEqual(lstat(6, 7), []);
  assert.deepEqual(fstat(7, 'a', 7), [size(7, 6)]);
  assert.deepEqual(complete(about(types.close, 8)), [size(6, 7)]);
  assert.deepEqual([...fstat(9, 'b', 7), ...fstat(10, 'b', 7)], [size(9, 7), size(10, 7)]);
});

test('a handle that was opened before the last read waits for a turn after a new size', () => {
  const { lstat, fstat, reopen, complete, wait } = growing();
  reopen(2, 'b');
  lstat(3, 5);
  fstat(4, 'a', 5);
  complete(about(types.close, 5));
  assert.deepEqual([...lstat(6, 6), ...fstat(7, 'b', 6)], [size(6, 6)]);
  assert.deepEqual(wait(10).client, [size(7, 6)]);
});

test('a read does not get an earlier size after the task has changed the file', () => {
  const { lstat, fstat, complete, wait } = growing();
  lstat(2, 5);
  fstat(3, 'a', 5);
  complete(setAttributes(4, sizeFlag));
  assert.deepEqual([...fstat(5, 'a', 100), ...wait(10).client], [size(5, 100)]);
});

test('nine processes get the current size, although each open(2) sends two requests', () => {
  const { lstat, request } = growing();
  lstat(2, 5);
  lstat(3, 6);
  for (let id = 10; id < 26; id += 2)
    request(
      packetOf(types.open, id, stringOf('/share/b'), uint32(forReading)),
      about(types.lstat, id + 1, '/share/b'),
    );
  assert.deepEqual(lstat(30, 7), [size(30, 7)]);
});

test('a failed read fails the attempt, as does a short one that the kernel pads with zeros', () => {
  const short = about(types.data, 3, 'xx');
  for (const [response, isOverlapped, status] of [
    [about(types.data, 3, 'xxxxx'), true, 'ok'],
    [short, false, 'ok'],
    [short, true, 'EPERM'],
    [statusOf(3, 'EPERM'), false, 'EPERM'],
  ] as const) {
    const { fstat, request, respond } = growing();
    fstat(2, 'a', 5);
    request(read(3));
    if (isOverlapped) fstat(4, 'a', 5);
    respond(response);
    request(lastRequest);
    assert.deepEqual(respond(statusOf(9, 'ok')).client, [statusOf(9, status)]);
  }
});

test("only the task's own truncation excuses a padded read, and chmod does not", () => {
  const permissionsFlag = 0x4;
  for (const [flags, status] of [
    [sizeFlag, 'ok'],
    [permissionsFlag, 'EPERM'],
  ] as const) {
    const { fstat, request, respond, complete } = growing();
    complete(setAttributes(2, flags));
    fstat(2, 'a', 5);
    request(read(3));
    fstat(4, 'a', 5);
    respond(about(types.data, 3, 'xx'));
    request(lastRequest);
    assert.deepEqual(respond(statusOf(9, 'ok')).client, [statusOf(9, status)]);
  }
});

test('a second after a write, many responses have another time, so that one drops the pages', () => {
  const { clock, request, respond, wait } = connect();
  const seconds = Math.floor(clock.wallNow() / 1000);
  const attributes = Buffer.alloc(32);
  attributes.writeUInt32BE(seconds, modifiedAt);
  const reportedSeconds = () => {
    const [cached] = request(about(types.fstat, 2)).client;
    const response = cached ?? Buffer.concat(respond(packetOf(types.attrs, 2, attributes)).client);
    return partsOf(response)[2].readUInt32BE(modifiedAt);
  };
  assert.equal(reportedSeconds(), seconds);
  wait(1000);
  const times = Array.from({ length: 100 }, reportedSeconds);
  assert.deepEqual([times[0], times[50], times[99]], [seconds - 1, seconds - 1, seconds]);
});

/** A file of one byte that a page fault has read, and whose second byte has just been reported. */
function mapped() {
  const relay = growing();
  const { lstat, request, respond, wait } = relay;
  lstat(2, 1);
  request(read(3));
  respond(about(types.data, 3, 'x'));
  wait(10);
  assert.deepEqual(lstat(4, 2), [size(4, 2)]);
  return relay;
}

test('responses for a mapped file take turns until its last page is read again', () => {
  const { lstat, request, wait } = mapped();
  assert.deepEqual([...lstat(5, 2), ...lstat(6, 2), ...lstat(7, 2)], []);
  assert.deepEqual(wait(10).client, [size(5, 2)]);
  assert.deepEqual(request(read(8)).client, [size(6, 2), size(7, 2)]);
});

test('an overlapped response reports the size of a mapped file only after the kernel has it', () => {
  const { lstat, wait } = mapped();
  assert.deepEqual([...lstat(5, 3), ...lstat(6, 4), ...wait(10).client], [size(6, 4)]);
  wait(1);
  assert.deepEqual([...lstat(7, 4), ...wait(9).client], [size(7, 4)]);
  assert.deepEqual([...lstat(8, 4), ...wait(10).client], [size(5, 4)]);
});

test('a new size waits for a read of an earlier page, for at most a second', () => {
  const { lstat, fstat, request, wait } = growing();
  fstat(2, 'a', 50_000);
  request(read(3));
  assert.deepEqual([...lstat(4, 50_001), ...wait(990).client], []);
  assert.deepEqual(wait(10).client, [size(4, 50_001)]);
});

const hidden = '/share/.fuse_hidden0000000200000001';
const hide = packetOf(types.rename, 5, stringOf('/share/log'), stringOf(hidden));

test('a file that takes the name of a growing one has its own size at once', () => {
  const { request, respond, wait } = connect();
  const stat = about(types.lstat, 2, '/share/log');
  request(stat, stat, hide, ...Array.from({ length: 10 }, (_, index) => slowRequest(index)));
  respond(size(2, 5), size(2, 5), size(2, 6), size(2, 6));
  wait(20);
  respond(statusOf(5, 'ok'));
  request(stat);
  assert.deepEqual(respond(size(2, 100)).client, [size(2, 100)]);
});

test('a hidden file is removed once it is closed, even if the close overtakes the rename', () => {
  const close = about(types.close, 6);
  const [early, late] = [connect(), connect()];
  early.request(hide, close);
  assert.deepEqual(early.respond(statusOf(5, 'ok')).server, [about(types.remove, 5, hidden)]);
  late.request(hide);
  assert.deepEqual(late.respond(statusOf(5, 'ok')).server, []);
  assert.deepEqual(late.request(close).server, [about(types.remove, 6, hidden), close]);
});

test('a late open of a hidden file gets its replacement', () => {
  const { request, respond } = connect();
  request(hide, about(types.close, 6));
  respond(statusOf(5, 'ok'));
  const opening = (path: string) => packetOf(types.open, 7, stringOf(path), uint32(forReading));
  assert.deepEqual(request(opening(hidden)).server, [opening('/share/log')]);
});

test('a path has the size of the version that was opened while the request was under way', () => {
  const { request, respond } = connect();
  request(
    packetOf(types.open, 2, stringOf('/share/b'), uint32(forReading)),
    about(types.lstat, 3, '/share/b'),
  );
  assert.deepEqual(respond(about(types.handle, 2, 'b'), size(3, 1)).server, [
    about(types.fstat, 3, 'b'),
  ]);
  assert.deepEqual(respond(size(3, 100)).client, [size(3, 100)]);
});

test('versions are compared by the links of their descriptors, which the server reuses lowest first', () => {
  const { request, respond, open, wait } = connect();
  for (const name of ['b', 'c']) open(name, `/share/${name}`);
  request(about(types.close, 2, 'b'), about(types.close, 3, 'c'));
  respond(statusOf(2, 'ok'), statusOf(3, 'ok'));
  const links = ['/fd/4', '/fd/3'].map((it) => about(types.readlink, 1, it));
  assert.deepEqual(open('c').server, links);
  const [current, deleted] = [target('/share/log'), target('/share/log (deleted)')];
  for (const pair of [
    [current, deleted],
    [deleted, deleted],
    [statusOf(1, 'EIO'), statusOf(1, 'EIO')],
  ]) {
    assert.deepEqual(respond(...pair).client, []);
    assert.deepEqual(wait(20).server, links);
  }
  assert.deepEqual(respond(current, current).client, [about(types.handle, 1, 'c')]);
});

/** Appends two bytes up to the end of a page, and sends a request that has to wait. */
function holding(text = 'ab') {
  const relay = connect(forAppending);
  assert.deepEqual(relay.request(append(2, 4094, text), lastRequest), {
    server: [],
    client: [statusOf(2, 'ok')],
  });
  return relay;
}

test('the parts of an append are joined, and the second cannot be repeated after a failure', () => {
  const { request, respond } = holding();
  assert.deepEqual(request(append(3, 4096, 'c')).server, [append(3, 4094, 'abc'), lastRequest]);
  assert.deepEqual(respond(statusOf(3, 'EIO')).client, [statusOf(3, 'EIO')]);
  assert.deepEqual(request(append(4, 4096, 'c')), { server: [], client: [statusOf(4, 'EIO')] });
});

test('the size of a file includes a held part', () => {
  const { request, respond } = holding();
  request(about(types.lstat, 3, '/share/log'), about(types.fstat, 4));
  assert.deepEqual(respond(size(3, 4094), size(4, 4094)).client, [size(3, 4096), size(4, 4096)]);
});

test('a lone part is written at a close or a timeout, and the last request reports its failure', () => {
  const expected = [append(2, 4094, 'a\n'), lastRequest];
  const close = about(types.close, 3);
  assert.deepEqual(holding('a\n').request(close).server, [...expected, close]);
  const { request, respond, wait } = holding('a\n');
  assert.deepEqual(wait(250).server, expected);
  assert.deepEqual(respond(statusOf(2, 'EIO'), statusOf(9, 'ok')).client, [statusOf(9, 'EBADMSG')]);
  assert.deepEqual(request(about(types.rename, 3)), { server: [], client: [statusOf(3, 'EIO')] });
});

test('a part that comes too late fails if another task has appended before it', () => {
  for (const [sizeBytes, status] of [
    [5003, 'ok'],
    [5004, 'EIO'],
  ] as const) {
    const { request, respond, wait } = holding();
    wait(2000);
    respond(size(2, 5000), statusOf(2, 'ok'), statusOf(9, 'ok'));
    request(append(3, 4096, 'c'));
    assert.deepEqual(respond(statusOf(3, 'ok'), size(3, sizeBytes)).client, [statusOf(3, status)]);
  }
});

/** A file with ten bytes that is open for reading and appending. */
function appending() {
  const relay = growing(forReading | forAppending);
  relay.complete(append(2, 0, 'a'.repeat(10)));
  return relay;
}
const reopening = packetOf(types.open, 5, stringOf('/fd/3'), uint32(2), uint32(0));

test('a write below every size that the kernel can have bypasses O_APPEND', () => {
  const { request, respond } = appending();
  assert.deepEqual(request(append(5, 0, 'XYZ')).server, [reopening]);
  assert.deepEqual(respond(about(types.handle, 5, 'b')), {
    server: [writePacket(5, 'b', 0, Buffer.from('XYZ')), about(types.close, 5, 'b')],
    client: [],
  });
  assert.deepEqual(respond(statusOf(5, 'ok'), statusOf(5, 'EIO')).client, [statusOf(5, 'ok')]);
});

test('all parts of a positioned write bypass O_APPEND, even beyond the end of the file', () => {
  const parts = [
    append(5, 1, 'x'.repeat(sftpWriteBytesMax)),
    append(5, 1 + sftpWriteBytesMax, 'y'),
  ];
  assert.deepEqual(appending().request(...parts).server, [reopening, reopening]);
});

test('a write that cannot bypass O_APPEND, or that may be an append, fails the attempt', () => {
  const [denied, grown] = [appending(), appending()];
  denied.request(append(5, 0, 'XYZ'));
  assert.deepEqual(denied.respond(statusOf(5, 'EACCES')).client, [statusOf(5, 'EIO')]);
  grown.lstat(3, 0);
  grown.request(read(4));
  grown.respond(about(types.data, 4, 'other'));
  assert.deepEqual(grown.request(append(5, 0, 'XYZer')), {
    server: [],
    client: [statusOf(5, 'EIO')],
  });
  for (const { request, respond } of [denied, grown]) {
    request(lastRequest);
    assert.deepEqual(respond(statusOf(9, 'ok')).client, [statusOf(9, 'EACCES')]);
  }
});

test('an append stays one at every size that the kernel can have', () => {
  const cases: [number, (relay: ReturnType<typeof appending>) => unknown][] = [
    [10, ({ lstat }) => lstat(3, 50)],
    [0, ({ lstat }) => lstat(3, 0)],
    [0, ({ complete }) => complete(setAttributes(3, sizeFlag))],
    [2, ({ request, respond }) => [request(read(3)), respond(about(types.data, 3, 'xx'))]],
    [10, ({ request, respond }) => [request(append(3, 10, 'x')), respond(statusOf(3, 'EPERM'))]],
    [
      1,
      ({ request, respond, complete }) => {
        request(packetOf(types.open, 3, stringOf('/share/log'), uint32(openFlags.truncate)));
        respond(...respond(about(types.handle, 3, 'b')).server.map(() => target('/share/log', 3)));
        complete(append(4, 10, 'overtakes the truncation'));
      },
    ],
  ];
  for (const [offset, prepare] of cases) {
    const relay = appending();
    prepare(relay);
    assert.deepEqual(relay.request(append(5, offset, 'x')).server, [append(5, offset, 'x')]);
  }
});

test('a listing without any entry is repeated through its descriptor, which reveals a denial', () => {
  const end = packetOf(types.status, 3, uint32(1));
  const listWithoutEntries = () => {
    const relay = connect();
    relay.request(about(types.opendir, 2, '/share/d'));
    relay.respond(about(types.handle, 2, 'd'));
    relay.request(about(types.readdir, 3, 'd'));
    assert.deepEqual(relay.respond(end), {
      server: [about(types.opendir, 3, '/fd/4/.')],
      client: [],
    });
    return relay;
  };
  assert.deepEqual(listWithoutEntries().respond(statusOf(3, 'EACCES')).client, [
    statusOf(3, 'EACCES'),
  ]);
  const { respond } = listWithoutEntries();
  assert.deepEqual(respond(about(types.handle, 3, 'e')).server, [about(types.readdir, 3, 'e')]);
  assert.deepEqual(respond(end), { server: [], client: [end] });
});

test('chmod changes the open version of a file, and fails if that has been replaced', () => {
  const mode = Buffer.concat([uint32(0x4), uint32(0o600)]);
  const responseTo = (link: string) => {
    const { request, respond } = connect();
    const { server } = request(packetOf(types.setstat, 2, stringOf('/share/log'), mode));
    assert.deepEqual(server, [about(types.readlink, 2, '/fd/3')]);
    return respond(target(link, 2));
  };
  assert.deepEqual(responseTo('/share/log').server, [
    packetOf(types.fsetstat, 2, stringOf('a'), mode),
  ]);
  for (const link of ['/share/log (deleted)', '/share/log.1'])
    assert.deepEqual(responseTo(link), { server: [], client: [statusOf(2, 'EIO')] });
});

/** Opens /share/log again, as the handle `b`. */
function openAgain({ request, respond }: ReturnType<typeof appending>, flags: number): void {
  request(packetOf(types.open, 3, stringOf('/share/log'), uint32(flags)));
  respond(...respond(about(types.handle, 3, 'b')).server.map(() => target('/share/log', 3)));
}

test('an append stays one after another handle, which may have another inode, has written', () => {
  const relay = appending();
  openAgain(relay, forAppending);
  relay.complete(writePacket(4, 'b', 10, Buffer.from('through the other inode')));
  assert.deepEqual(relay.request(append(5, 10, 'x')).server, [append(5, 10, 'x')]);
});

test('the first line after a truncation is an append, even if an earlier one came late', () => {
  const relay = appending();
  openAgain(relay, openFlags.truncate);
  relay.complete(append(4, 10, 'late'));
  const line = append(5, 0, 'longer than the file was');
  assert.deepEqual(relay.request(line).server, [line]);
});

test('an append can be repeated after it has failed', () => {
  const { request, respond } = growing(forReading | forAppending);
  request(append(2, 0, 'line'));
  respond(statusOf(2, 'EPERM'));
  assert.deepEqual(request(append(3, 0, 'line')).server, [append(3, 0, 'line')]);
});

test('an append at the end of a completed positioned write does not bypass O_APPEND', () => {
  const { request, respond } = appending();
  request(append(5, 0, 'x'.repeat(sftpWriteBytesMax)));
  respond(about(types.handle, 5, 'b'));
  respond(statusOf(5, 'ok'), statusOf(5, 'ok'));
  assert.notDeepEqual(request(append(5, sftpWriteBytesMax, 'line')).server, [reopening]);
});
