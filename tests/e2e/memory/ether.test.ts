/** End-to-end tests of programs written for Ether, and of the commands in docs/migrating/ether.md. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { buildFakeCuda } from '../../support/cuda-stand-in.ts';
import { musterCommand } from '../../support/muster-program.ts';
import { until } from '../../support/until.ts';
import { FakeGpus } from '../support/fake-gpus.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { untilOnline, useTestBed } from '../support/test-bed.ts';

const source = join(import.meta.dirname, '../../..');
const page = await readFile(join(source, 'docs/migrating/ether.md'), 'utf8');
const blocksIn = (language: string) =>
  [...page.matchAll(new RegExp(`\`\`\`${language}\\n(.*?)\`\`\``, 'gs'))].map(([, text]) => text);

/** Python functions that send frames over plain connections. */
const frames = `import os, socket, struct, sys
def call(s, version, command, handle=0, payload=b"", size=None):
    s.sendall(struct.pack(">IBBHQII", 0xe7e7e7e7, version, command, 0, handle, size or len(payload), 0) + payload)
    head = struct.unpack(">IBBHQII", s.recv(24, socket.MSG_WAITALL))
    return head[2] == 0xf0, head[4], s.recv(head[5], socket.MSG_WAITALL) if head[5] else b""
s, other = (socket.create_connection(("127.0.0.1", 9999)) for _ in range(2))
`;

/** Version 1 client whose large regions do not fit on its own node. It exits after input on stdin. */
const version1 = `${frames}
data = os.urandom(16 << 20)
small, large, freed = (call(s, 1, 0x10, size=size)[1] for size in (1024, len(data), 2 << 20))
assert small >> 48 != large >> 48 == freed >> 48
assert call(s, 1, 0x20, large, data)[0] and call(s, 1, 0x21, large, size=len(data))[2] == data
assert not call(s, 1, 0x20, freed, data)[0], "a write past the end is rejected"
assert call(s, 1, 0x21, freed, size=len(data))[2] == bytes(2 << 20), "a read is truncated"
assert call(s, 1, 0x11, freed)[0] and not call(s, 1, 0x11, freed)[0]
assert not call(s, 1, 0x10, size=1 << 30)[0], "no node lends this much"
print("ready", flush=True)
sys.stdin.read(1)`;

/** Client without an API key that tries to exceed its rights. It prints the error codes. */
const anonymous = `${frames}
def code(*request):
    ok, _, payload = call(*request)
    return 0 if ok else struct.unpack(">i", payload[:4])[0]
def alloc(lease=0, flags=4): return struct.pack(">QIBxxBH", 2 << 20, 0, lease, flags, 0xffff) + b"\\0"
mine, theirs = (call(each, 2, 0x10, 0, alloc())[1] for each in (s, other))
read = struct.pack(">QI", 0, 1)
nested = lambda handle: struct.pack(">IBBHQII", 0xe7e7e7e7, 2, 0x21, 0, handle, 12, 0) + read
print(code(s, 2, 0x21, mine, read), code(s, 2, 0x25, mine, nested(mine)))
print(code(s, 2, 0x21, theirs, read), code(s, 2, 0x25, mine, nested(theirs)), call(s, 1, 0x21, theirs, size=1)[0])
print(code(s, 2, 0x10, 0, alloc(lease=2)), code(s, 2, 0x12, mine, struct.pack(">QIB3x", 64, 0, 2)))
print(code(s, 2, 0x10, 0, alloc(flags=5)), code(s, 2, 0x43), code(s, 2, 0x30, 0, bytes(16) + b"id\\0"))`;

const allocation = `${frames}print(call(s, 1, 0x10, size=int(sys.argv[1]))[0])`;

/** Expected output of clients/c/examples/ether.c. */
const example = `this node: 256 bytes, no error
after free: the region, process or GPU was not found
any node: 1024 bytes, no error
selected node: 2048 bytes, no error
no node matches the selector 'memory>=64m cpus>=100000 gpus>=0'
node first: 200 MiB, 2 GPUs
node small: 1 MiB, 0 GPUs
exit code 3
out
err
0 more bytes, failed: 1
killed: 1
GeForce GTX 1070: 4096 bytes, no error
GPU 0: not enough memory or other resources
`;

describe('programs written for Ether', () => {
  let first: MusterNode;
  let small: MusterNode;
  let firstAddress = '';
  let apiKey = '';

  useTestBed(async (bed) => {
    first = await bed.node('first');
    const gpus = await FakeGpus.plugIn(first.machine);
    await buildFakeCuda(first.machine.directory);
    const driver = { PATH: gpus.path, LD_LIBRARY_PATH: first.machine.directory };
    await first.up({ env: { MUSTER_MEMORY_LEND: '200m', ...driver } });
    small = await bed.node('small');
    const client = await first.client();
    const { code } = await client.request('POST /join/codes');
    await small.up({ env: { MUSTER_MEMORY_LEND: '1m' }, join: code });
    await untilOnline(first, 2);
    firstAddress = bed.lan.addressOf(first.machine);
    apiKey = (await client.request('POST /keys', { name: 'tests', role: 'submitter' })).key;
  });

  const regions = () => first.json<{ node: string; owner: string }[]>('mem', 'list');
  const untilAllAreFreed = () =>
    until('all regions are freed', async () => (await regions()).length === 0);

  test('a version 1 client gets memory on another node until it disconnects', async () => {
    const options = { stdin: '', keepStdinOpen: true };
    const program = small.machine.start('python3', ['-c', version1], options);
    await until('the client has its regions', () => {
      assert.equal(program.stderr, '');
      return program.stdout === 'ready\n';
    });
    assert.deepEqual(
      (await regions()).map(({ node, owner }) => `${node}: ${owner}`),
      [`first: anonymous:${small.localNode()?.node_id}`, 'small: local client'],
    );
    program.child.stdin?.end('x');
    await untilAllAreFreed();
  });

  test('a client without an API key reaches only its own regions, while it is connected', async () => {
    const { stdout, stderr } = await small.machine.execute('python3', ['-c', anonymous]);
    assert.equal(stdout, '0 0\n-7 -2 False\n-8 -8\n-2 -8 -8\n', stderr);
    await untilAllAreFreed();
  });

  test('a sandbox with network access cannot reach the loopback listener', async () => {
    // 192.0.0.130 is the address at which slirp4netns could expose the host's loopback interface.
    const probe = `import socket
print([socket.socket().connect_ex((host, 9999)) == 0 for host in ("127.0.0.1", "192.0.0.130")])`;
    const run = ['run', '--on', 'small', '--network', '--', 'python3', '-c', probe];
    assert.equal(await first.expect(...run), '[False, False]\n');
  });

  test('a C program that uses every function of ether.h runs', async () => {
    const program = join(small.machine.directory, 'example');
    const flags = ['-std=c11', '-Wall', '-Wextra', '-Werror', '-I', join(source, 'clients/c')];
    const file = join(source, 'clients/c/examples/ether.c');
    await small.machine.expect('gcc', ...flags, '-o', program, file);
    const env = { MUSTER_API_KEY: apiKey };
    const { stdout, stderr } = await small.machine.execute(program, [], { env });
    assert.equal(stdout, example, stderr);
    await untilAllAreFreed();
    const remote = await small.machine.execute(program, [firstAddress], { env });
    assert.match(remote.stderr, /another machine requires TLS; compile with -DMUSTER_TLS/);
  });

  test('ether_connect and ether.connect use another node when their own has no room', async () => {
    const file = join(small.machine.directory, 'full.c');
    // In strict ISO C, a system header before ether.h hides the POSIX declarations that it needs.
    const code = `#include <stdio.h>
#include <time.h>
#include "ether/client.h"
int main(void) {
  printf("%s %d\\n", ETHER_VERSION, ether_rmalloc(ether_connect("localhost", 9999), 4 << 20) != NULL);
}`;
    await writeFile(file, code);
    const flags = ['-std=c11', '-pedantic', '-Wall', '-Werror', '-I', join(source, 'clients/c')];
    await small.machine.expect('gcc', ...flags, '-o', `${file}.out`, file);
    assert.equal(await small.machine.expect(`${file}.out`), '0.1.0 1\n');
    const program =
      'import ether; c = ether.connect(); print(ether.rsize(c, ether.rmalloc(c, 4 << 20)))';
    const env = { PYTHONPATH: join(source, 'clients/python') };
    const { stdout, stderr } = await small.machine.execute('python3', ['-B', '-c', program], {
      env,
    });
    assert.equal(stdout, `${4 << 20}\n`, stderr);
    await untilAllAreFreed();
  });

  test('the Python module connects to another machine only with a key and the CA', async () => {
    const program = `import ether, os, sys
conn, data = ether.connect(sys.argv[1], 9999), os.urandom(3 << 20)
region = ether.rmalloc(conn, len(data))
ether.rwrite(conn, region, data)
try: ether.rwrite(conn, region, bytes(4 << 20))
except ether.Error as error: print(error.code, ether.rread(conn, region, 1 << 30) == data)`;
    const caFile = join(small.machine.directory, 'ca.pem');
    await writeFile(caFile, await first.expect('ca', 'show', '--pem'));
    const run = (env: Readonly<Record<string, string>>) =>
      small.machine.execute('python3', ['-B', '-c', program, firstAddress], {
        env: { PYTHONPATH: join(source, 'clients/python'), ...env },
      });
    assert.match((await run({})).stderr, /requires MUSTER_API_KEY and MUSTER_CA_FILE/);
    const { stdout, stderr } = await run({ MUSTER_API_KEY: apiKey, MUSTER_CA_FILE: caFile });
    assert.equal(stdout, 'OVERFLOW True\n', stderr);
  });

  test('the C program also runs against another machine, over TLS', async () => {
    const program = join(small.machine.directory, 'example-tls');
    const flags = ['-DMUSTER_TLS', '-Wall', '-Wextra', '-Werror', '-I', join(source, 'clients/c')];
    const file = join(source, 'clients/c/examples/ether.c');
    await small.machine.expect('gcc', ...flags, '-o', program, file, '-lssl', '-lcrypto');
    const env = { MUSTER_API_KEY: apiKey, MUSTER_CA_FILE: join(small.machine.directory, 'ca.pem') };
    const { stdout, stderr } = await small.machine.execute(program, [firstAddress], { env });
    assert.equal(stdout, example, stderr);
    await untilAllAreFreed();
  });

  test('mem alloc --on selects a node, or reports why it cannot', async () => {
    const allocate = async (selector: string) =>
      (await first.muster(['mem', 'alloc', '1k', '--lease', '1m', `--on=${selector}`])).stderr;
    assert.match(await allocate('gpus=0'), /on small/);
    assert.match(await allocate('-small'), /on first/);
    assert.match(await allocate('gpus>9'), /no node matches the selector 'gpus>9'/);
    assert.match(await allocate('cpus>many'), /invalid node selector/);
    assert.match(await allocate('smal'), /NOT_FOUND/);
  });

  test('the commands on the migration page run', async () => {
    const cwd = first.machine.directory;
    await writeFile(join(cwd, 'app.c'), blocksIn('c').join(''));
    await writeFile(join(cwd, 'app.py'), blocksIn('python').join(''));
    const muster = `muster() { ${musterCommand.map((word) => `'${word}'`).join(' ')} "$@"; }\n`;
    const env = { MUSTER_HOME: first.home, MUSTER_SOURCE: source, PYTHONDONTWRITEBYTECODE: '1' };
    const script = ['-e', '-c', muster + blocksIn('sh').join('')];
    const { exitCode, stdout, stderr } = await first.machine.execute('sh', script, { cwd, env });
    assert.equal(exitCode, 0, stderr);
    assert.match(stdout, /^from memory\nfrom a process\nfrom Python\n.*\nhello\nLinux\n.*3090/s);

    // A command in a table that has a placeholder, such as ID, only has to exist.
    for (const [, line = ''] of page.matchAll(/`muster ([^`]+)`/g)) {
      const words = line.split(' ').filter((word) => word === word.toLowerCase());
      if (words.join(' ') === line) await first.expect(...words);
      else assert.ok((await first.expect(...words, '--help')).includes(words.join(' ')), line);
    }
  });

  test('the metrics on the migration page report usage, latency and errors', async () => {
    const url = 'https://127.0.0.1:7443/metrics';
    const curl = ['curl', '-skf', '-H', `authorization: Bearer ${apiKey}`, url] as const;
    let metrics = '';
    await until('the counters of the earlier tests have arrived', async () => {
      metrics = await first.machine.expect(...curl);
      return /^muster_memory_errors_total\{node="small".*"DENIED"\} [1-9]/m.test(metrics);
    });
    assert.match(metrics, /^muster_memory_lent_bytes\{node="small",device="ram"\} 1048576$/m);
    assert.match(metrics, /^muster_memory_requests_total\{node="small".*"ALLOC"\} [1-9]/m);
    assert.match(metrics, /^muster_memory_request_duration_seconds_count\{node="small".* [1-9]/m);
    for (const [name] of page.matchAll(/muster_memory_\w+/g))
      assert.ok(metrics.includes(`# TYPE ${name} `), name);
  });

  test('a client without an API key cannot use other nodes from a lent machine', async () => {
    const allocate = (size: number) =>
      small.machine.expect('python3', '-c', allocation, String(size));
    assert.equal(await allocate(2 << 20), 'True\n');
    for (const trusted of [false, true])
      await (await first.client()).request('POST /nodes/:id/trust', { id: 'small', trusted });
    assert.deepEqual([await allocate(1024), await allocate(2 << 20)], ['True\n', 'False\n']);
  });
});
