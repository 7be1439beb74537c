/** End-to-end tests of remote memory: persistence, replication, access control and quotas. */
import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { commands, memoryErrors } from '../../../src/apps/memory/model/frames.ts';
import { ownerLogin } from '../../support/logins.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const lend = { env: { MUSTER_MEMORY_LEND: '200m' } };
const hash = (bytes: Buffer) => createHash('sha256').update(bytes).digest('hex');

/**
 * Ether client that allocates 1024 bytes without TLS and writes to them. After input on stdin, it
 * reads them back over the same connection.
 */
const ether = `import socket, sys
s = socket.create_connection(("127.0.0.1", 9999))
def call(command, handle, size, payload=b""):
    s.sendall(bytes.fromhex("e7e7e7e701") + bytes([command, 0, 0]) + handle + size.to_bytes(4, "big") + bytes(4) + payload)
    head = s.recv(24, socket.MSG_WAITALL)
    return head[5], head[8:16], s.recv(int.from_bytes(head[16:20], "big"), socket.MSG_WAITALL)
code, handle, _ = call(0x10, bytes(8), 1024)
print(code, call(0x20, handle, 5, b"hello")[0], flush=True)
sys.stdin.read(1)
print(call(0x21, handle, 5)[2].decode(), flush=True)`;

/**
 * Client that starts a process over TLS with an API key, follows it across a daemon restart, and
 * prints its state, exit code and output size.
 */
const spawn = `import socket, ssl, struct, sys
host, key, ca = sys.argv[1:]
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
tls.check_hostname = False
tls.load_verify_locations(ca)
s = tls.wrap_socket(socket.create_connection((host, 9999)))
stream = s.makefile("rb")
def call(command, handle=0, payload=b""):
    s.sendall(struct.pack(">IBBHQII", 0xe7e7e7e7, 2, command, 0, handle, len(payload), 1) + payload)
    head = struct.unpack(">IBBHQII", stream.read(24))
    return head[2], head[4], stream.read(head[5])
assert call(0x0f, 0, key.encode())[0] == 0xf0
command = [b"sh", b"-c", b"echo begun; until [ -e go ]; do sleep 0.1; [ $((n += 1)) -lt 50 ] || break; done; head -c 3000000 /dev/zero; exit 3"]
code, handle, _ = call(0x30, 0, bytes(16) + b"".join(each + b"\\0" for each in command))
print(hex(code), flush=True)
sys.stdin.read(1)
state = (0, 0)
while state[0] < 2:
    code, _, response = call(0x35, handle, struct.pack(">I", 10000))
    if code == 0xf0: state = struct.unpack(">B3xi", response)
size = 0
while True:
    code, _, response = call(0x33, handle, struct.pack(">QI", size, 1 << 20))
    size += len(response) - 1 if code == 0xf0 else 0
    if code == 0xf0 and response[0] == 0: break
print(*state, size, flush=True)`;

/**
 * Client that increments a counter in a region until its input ends, and then prints the last
 * value and the region size.
 */
const count = `import sys, threading, muster
home, handle = sys.argv[1], int(sys.argv[2], 16)
last = requests = 0
report, stop = threading.Event(), threading.Event()
report.set()
threading.Thread(target=lambda: (sys.stdin.readline(), report.set(), sys.stdin.read(), stop.set()), daemon=True).start()
with muster.connect(home=home) as c:
    while not stop.wait(0.005):
        requests += 1
        is_reported = report.is_set()
        try:
            now = c.radd(handle, 0)
            assert last < now <= requests, (last, now, requests)
            last = now
            if is_reported: report.clear(); print("counts", flush=True)
        except muster.MusterError as error:
            print(error, file=sys.stderr)
    print(last, c.rstat(handle).size, flush=True)`;

/** Client that sends STAT for a handle over TLS with an API key, and prints the error code. */
const statCode = `import socket, ssl, struct, sys
key, handle = sys.argv[1], int(sys.argv[2], 16)
s = ssl._create_unverified_context().wrap_socket(socket.create_connection(("127.0.0.1", 9999)))
stream = s.makefile("rb")
def call(command, handle, payload):
    s.sendall(struct.pack(">IBBHQII", 0xe7e7e7e7, 2, command, 0, handle, len(payload), 1) + payload)
    head = struct.unpack(">IBBHQII", stream.read(24))
    return head[2], stream.read(head[5])
assert call(0x0f, 0, key.encode())[0] == 0xf0
command, payload = call(0x24, handle, b"")
print(struct.unpack(">i", payload[:4])[0] if command == 0xff else 0)`;

describe('remote memory', () => {
  let bed: TestBed;
  let first: MusterNode;
  let nas: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    [first, nas] = await bed.cluster(['first', 'nas'], lend);
  });

  const allocate = async (size: string, ...flags: readonly string[]) =>
    (await first.expect('mem', 'alloc', size, ...flags)).trim();
  const read = async (node: MusterNode, handle: string, ...flags: readonly string[]) => {
    const { exitCode, stdoutBytes, stderr } = await node.muster(['mem', 'read', handle, ...flags]);
    assert.equal(exitCode, 0, stderr);
    return stdoutBytes;
  };

  test('data survives a daemon restart and is readable from another node', async () => {
    const handle = await allocate('32m', '--node', 'nas', '--lease', '1h', '--label', 'model');
    const data = randomBytes(32 << 20);
    const written = await first.muster(['mem', 'write', handle], { stdin: data });
    assert.equal(written.exitCode, 0, written.stderr);
    const program = nas.machine.start('python3', ['-c', ether], { stdin: '', keepStdinOpen: true });
    await until('the Ether client has written its region', () => program.stdout === '240 240\n');
    await nas.down();
    await nas.up(lend);
    await untilOnline(first, 2);
    assert.equal(hash(await read(first, handle)), hash(data));
    assert.deepEqual(
      await read(first, handle, '--offset', '1m', '--length', '10'),
      data.subarray(1 << 20, (1 << 20) + 10),
    );
    program.child.stdin?.end('x');
    assert.equal((await program.ended).stdout, '240 240\nhello\n');
    const [node] = (await first.json<{ handle: string }[]>('mem', 'list')).filter(
      (each) => each.handle === handle,
    );
    assert.ok(node);
    await first.expect('mem', 'free', handle);
    const { stderr } = await first.muster(['mem', 'read', handle]);
    assert.match(stderr, /was freed/);
  });

  test('a persistent region survives a power failure with the same handle', async () => {
    const flags = ['--node', 'nas', '--persist', '--label', 'ledger'];
    const handle = await allocate('24m', ...flags);
    const data = randomBytes(24 << 20);
    const written = await first.muster(['mem', 'write', handle], { stdin: data });
    assert.equal(written.exitCode, 0, written.stderr);
    await nas.powerOff();
    await bed.powerOn(nas);
    await nas.up(lend);
    await untilOnline(first, 2);
    assert.equal(hash(await read(first, handle)), hash(data));
    assert.match(await first.expect('mem', 'list'), /yes +1 +ledger/);
    await first.expect('mem', 'free', handle);
  });

  test('unavailable, lost and freed regions have distinct errors', async () => {
    const client = await first.client();
    const { key } = await client.request('POST /keys', { name: 'errors', role: 'submitter' });
    /** Returns the error codes of the CLI and of the protocol, which `first` forwards to `nas`. */
    const errorsOf = async (handle: string) => {
      const { stderr } = await first.muster(['mem', 'stat', handle]);
      const wire = await first.machine.expect('python3', '-c', statCode, key, handle);
      return [/^Code: (\w+)/m.exec(stderr)?.[1], Number(wire)];
    };
    const plain = await allocate('1m', '--node', 'nas');
    await until('the node has recorded that it holds regions', () =>
      existsSync(join(nas.home, 'memory', 'in-use')),
    );
    await nas.powerOff();
    await untilOnline(first, 1);
    assert.deepEqual(await errorsOf(plain), ['UNAVAILABLE', memoryErrors.TIMEOUT]);
    await bed.powerOn(nas);
    await nas.up(lend);
    await untilOnline(first, 2);
    assert.deepEqual(await errorsOf(plain), ['DATA_LOSS', memoryErrors.CORRUPT]);
    const freed = await allocate('1m', '--node', 'nas');
    await first.expect('mem', 'free', freed);
    assert.deepEqual(await errorsOf(freed), ['NOT_FOUND', memoryErrors.NOTFOUND]);
  });

  test('mem alloc warns about a replica on the only controller', async () => {
    const { stdout, stderr } = await first.muster(['mem', 'alloc', '1m', '--replicas', '2']);
    assert.match(stderr, /on nas\n.*warning: one replica is on first, the only active controller/);
    await first.expect('mem', 'free', stdout.trim());
  });

  test('a replicated region survives the loss of either replica, but not of both', async () => {
    const invalid = await first.muster(['mem', 'alloc', '1m', '--replicas', '2', '--persist']);
    assert.match(invalid.stderr, /cannot be both persistent and replicated/);
    const handle = await allocate('8m', '--node', 'nas', '--replicas', '2', '--label', 'sum');
    const data = randomBytes(8 << 20).fill(0, 0, 8);
    const written = await first.muster(['mem', 'write', handle], { stdin: data });
    assert.equal(written.exitCode, 0, written.stderr);
    const isInSync = async () => {
      const regions = await first.json<{ handle: string; replicas_in_sync: number }[]>(
        'mem',
        'list',
      );
      return regions.filter((it) => it.handle === handle && it.replicas_in_sync === 2).length === 2;
    };
    await bed.lan.cut(nas.machine);
    assert.equal(hash(await read(first, handle)), hash(data));
    await bed.lan.heal(nas.machine);
    await until('the partitioned replica is in sync again', isInSync);
    const killMemoryOf = async ({ machine, home }: MusterNode) => {
      const names = (await readdir(home)).filter((name) => name.startsWith('mem-'));
      // Servers that were killed earlier have left their files behind.
      const pids = names.map((name) => Number(name.slice('mem-'.length)));
      await machine.expect('kill', '-9', String(Math.max(...pids)));
    };
    const env = { PYTHONPATH: fileURLToPath(new URL('../../../clients/python', import.meta.url)) };
    const options = { stdin: '', keepStdinOpen: true, env };
    const program = first.machine.start('python3', ['-c', count, first.home, handle], options);
    await until('the client starts counting', () => program.stdout === 'counts\n');
    await killMemoryOf(first);
    // A fast failover fails no request, so the client cannot tell when to report again.
    program.child.stdin?.write('\n');
    await until('the client resumes counting', () => {
      assert.equal(program.stdout, 'counts\ncounts\n', program.stderr);
      return true;
    });
    await until('both replicas are in sync again', isInSync);
    program.child.stdin?.end('x');
    const { stdout, stderr } = await program.ended;
    assert.match(stdout, /^counts\ncounts\n\d+ 8388608\n$/, stderr);
    const lastValue = Number(stdout.split('\n')[2]?.split(' ')[0]);
    const found = await read(first, handle);
    assert.ok(found.readBigUInt64BE(0) >= lastValue);
    assert.equal(hash(found.subarray(8)), hash(data.subarray(8)));
    await Promise.all([first, nas].map(killMemoryOf));
    const { stderr: lost } = await first.muster(['mem', 'read', handle]);
    assert.match(lost, /the region is (lost|unavailable until its nodes come back)/);
  });

  test('a region is private until its owner grants access', async () => {
    const key = async (name: string) => {
      const created = await first.expect(
        'keys',
        'create',
        '--role',
        'submitter',
        '--name',
        name,
        '-q',
      );
      const env = {
        MUSTER_SERVER: `https://${bed.lan.addressOf(first.machine)}:7443`,
        MUSTER_API_KEY: created.trim(),
      };
      return async (...args: readonly string[]) => await nas.muster(['mem', ...args], { env });
    };
    const anna = await key('anna');
    const ben = await key('ben');
    const handle = (await anna('alloc', '1m')).stdout.trim();
    assert.match((await ben('read', handle)).stderr, /PERMISSION_DENIED/);
    assert.equal((await anna('grant', handle, 'key:ben')).exitCode, 0);
    assert.equal((await ben('read', handle)).stdoutBytes.length, 1 << 20);
    assert.match((await ben('free', handle)).stderr, /PERMISSION_DENIED/);
    const listed = await ben('list', '--format', 'json');
    assert.ok(!listed.stdout.includes(handle) && listed.stdout.includes('key:anna'));
  });

  test('removing a login closes the connection that its ticket opened', async () => {
    const { id, key } = await ownerLogin(await first.client());
    const code = `import json, socket, ssl, sys, urllib.request as http
tls = ssl._create_unverified_context()
headers = {"authorization": "Bearer " + sys.argv[1], "content-type": "application/json"}
request = http.Request("https://127.0.0.1:7443/api/v1/memory/access", b'{"size_bytes":1}', headers)
access = json.load(http.build_opener(http.ProxyHandler({}), http.HTTPSHandler(context=tls)).open(request))["data"]
s = tls.wrap_socket(socket.create_connection((access["host"], access["port"]), 30))
ticket = access["ticket"].encode()
s.sendall(bytes.fromhex("e7e7e7e702") + bytes([${commands.AUTH}]) + bytes(10) + len(ticket).to_bytes(4, "big") + bytes(4) + ticket)
print(s.recv(100)[24:].decode(), flush=True)
try: s.recv(1)
except (ConnectionError, ssl.SSLError): pass
print("closed")`;
    const program = first.machine.start('python3', ['-c', code, key.trim()]);
    await until('the client has authenticated', () => program.stdout + program.stderr !== '');
    await first.expect('keys', 'remove', id);
    const { stdout, stderr } = await program.ended;
    assert.equal(stdout, 'user:root\nclosed\n', stderr);
  });

  test('allocations above the lent amount are rejected, and used memory is withheld from tasks', async () => {
    const lentBefore = (await first.nodes()).find(({ name }) => name === 'nas')?.memory_bytes ?? 0;
    const handle = await allocate('150m', '--node', 'nas');
    const { stderr } = await first.muster(['mem', 'alloc', '150m', '--node', 'nas']);
    assert.match(stderr, /not enough lendable memory/);
    const more = await first.muster(['mem', 'alloc', '5g']);
    assert.match(more.stderr, /no node lends 5 GiB of memory/);
    await until('less memory is available to tasks', async () => {
      const node = (await first.nodes()).find(({ name }) => name === 'nas');
      return node !== undefined && lentBefore - node.memory_bytes >= 100 << 20;
    });
    await first.expect('mem', 'free', handle);
    await first.expect('mem', 'free', await allocate('150m', '--node', 'nas'));
  });

  test('tasks on different nodes pass a file through remote memory', async () => {
    const run = async (...args: readonly string[]) => await first.muster(['run', ...args]);
    const script = 'head -c 5000000 /dev/zero > out/x && echo made';
    const producer = await run(
      ...['--node', 'nas', '--output', 'mem:out/x', '--', 'sh', '-c', `mkdir out; ${script}`],
    );
    assert.equal(producer.exitCode, 0, producer.stderr);
    const [, handle = ''] =
      /out\/x is kept in remote memory .* ([0-9a-f]{16})$/m.exec(producer.stderr) ?? [];
    const found = await run(
      ...['--node', 'first', '--input', `mem:${handle}:in/x`, '--', 'sh', '-c', 'wc -c < in/x'],
    );
    assert.equal(found.stdout.trim(), '5000000', found.stderr + producer.stderr);
    const unknownHandle = `${handle.slice(0, 15)}${handle.endsWith('0') ? '1' : '0'}`;
    const foreign = await run('--input', `mem:${unknownHandle}:x`, '--', 'true');
    assert.notEqual(foreign.exitCode, 0);
    // Both nodes have lost regions in earlier tests, so they report unknown handles as lost.
    assert.match(foreign.stderr, /the region is lost, unless it was freed earlier/);
    const client = await first.client();
    const key = await client.request('POST /keys', { name: 'other', role: 'submitter' });
    const env = {
      MUSTER_SERVER: `https://${bed.lan.addressOf(first.machine)}:7443`,
      MUSTER_API_KEY: key.key,
    };
    const other = await nas.muster(['run', '--input', `mem:${handle}:x`, '--', 'true'], { env });
    assert.notEqual(other.exitCode, 0);
    assert.match(other.stderr, /ask the region.s owner for a grant/);
  });

  test('a process started through the memory protocol can be followed across a daemon kill', async () => {
    const apiKey = await first.expect('keys', 'create', '--role', 'submitter', '--name', 'c', '-q');
    const caPath = join(bed.directory, 'ca.pem');
    await writeFile(caPath, await first.expect('ca', 'show', '--pem'));
    const options = { stdin: '', keepStdinOpen: true };
    const args = ['-c', spawn, bed.lan.addressOf(nas.machine), apiKey.trim(), caPath];
    const program = first.machine.start('python3', args, options);
    await until('the process has started', () => program.stdout === '0xf0\n');
    await nas.kill();
    await nas.up(lend);
    program.child.stdin?.end('x');
    const { stdout, stderr } = await program.ended;
    assert.equal(stdout, '0xf0\n3 3 3000006\n', stderr);
  });
});
