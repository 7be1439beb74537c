/** End-to-end tests of the Python, TypeScript, Go, C and Rust client libraries. */
import assert from 'node:assert/strict';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { buildFakeCuda } from '../../support/cuda-stand-in.ts';
import { rustEnvironment } from '../../support/rust-environment.ts';
import { until } from '../../support/until.ts';
import {
  cutConnections,
  goEnvironment,
  rustProgram,
  signalMemoryServer,
  startCallers,
} from '../support/callers.ts';
import { FakeGpus } from '../support/fake-gpus.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { untilOnline, useTestBed } from '../support/test-bed.ts';

const clients = join(import.meta.dirname, '../../../clients');
const python = join(clients, 'python');
const lend = { env: { MUSTER_MEMORY_LEND: '200m' } };

/** TypeScript program that calls functions and passes arguments that cannot be serialised. */
const unsendable = `const cluster = await connect();
const outside = 5;
const calls = [
  () => cluster.run((x) => String(x), 2n),
  () => cluster.run(Math.sqrt, 4),
  () => cluster.run(() => outside),
];
for (const call of calls) await call().catch(({ name, message }) => console.log(name + ': ' + message));
console.log(await cluster.run((x) => x, 1));
await cluster.close();
`;

/** TypeScript program that needs all CPUs of a node before its worker's idle timeout expires. */
const idleWorker = `const cluster = await connect();
const node = await cluster.run(() => process.env.MUSTER_NODE);
const { cpus } = await cluster.request('GET /nodes/:id', { id: node });
const { id } = await cluster.submitTask({ command: ['true'], resources: { cpus }, requirements: { node } });
console.log((await cluster.request('GET /tasks/:id/wait', { id, timeout_ms: 50_000 })).state);
await cluster.close();
`;

/** Expected output of the Python example, examples/tour.py. */
const tour = `b'hello' b'\\x00\\x00\\x00'
5 3 3 9
OVERFLOW
True 20971520 time tour
NOTFOUND NOTFOUND
['first', 'nas'] True [None, 7, 7, b'batch']
OVERFLOW
3 b'yes\\n' b'no\\n' 3
-15 True
49995000 32
[2, ValueError('5 is odd')]
['int', 'TypeError', 'UnpicklableError']
[1, RemoteError('call 1 crashed its worker 3 times: failed, exit code 1'), 3]
`;

/** Python program that computes squares on two nodes. Calls on the node "nas" never return. */
const squares = `import muster, os, time
def where(_):
    time.sleep(0.1)
    return os.environ["MUSTER_NODE"]
def square(x):
    while os.environ["MUSTER_NODE"] == "nas": time.sleep(1)
    return x * x
with muster.connect() as c:
    while len(set(c.map(where, range(8), workers=4))) < 2: pass
    report = lambda done: print(done, flush=True)
    found = list(c.map(square, range(100_000), workers=4, progress=report))
    print(found == [x * x for x in range(100_000)])
`;

/** Python program whose functions leave large results in remote memory and return only handles. */
const references = `import muster, os
credentials = {name: os.environ[name] for name in ("MUSTER_SERVER", "MUSTER_API_KEY")}
def make(size):
    with muster.connect() as there:
        handle = there.rmalloc(size, seconds=600)
        there.rwrite(handle, b"x" * size)
        return handle
def count(handle):
    with muster.connect() as there:
        return there.rread(handle).count(b"x")
with muster.connect() as c:
    handles = list(c.map(make, [3 << 20, 5 << 20], network=True, env=credentials))
    print(list(c.map(count, handles, network=True, env=credentials)), c.rread(handles[0], 3))
`;

/** Expected output of the C example. */
const tourInC = `0 0 hello
3 3
-4
0 20
0 -7
2 first 1 -4 -4 7 batch
3 yes
GeForce RTX 3090 86 24 45
GeForce GTX 1070 61 8 45
-7
`;

/** Expected output of the Go example. */
const tourInGo = `<nil> <nil> hello
3 3
OVERFLOW
<nil> <nil> <nil>
true 20971520 tour
<nil> NOTFOUND
2 first true OVERFLOW 7 batch
3 yes
`;

/** Expected output of the Rust example. */
const tourInRust = `hello
3 3
Err(Overflow)
true 20
Ok(()) Err(NotFound)
2 first true [Ok(Written), Ok(Value(7)), Ok(Value(7)), Err(Overflow), Ok(Data([104, 105]))]
Some(3) yes
`;

describe('client libraries', () => {
  let first: MusterNode;
  let nas: MusterNode;
  let server = '';
  let cudaFails: string | null = null;

  useTestBed(async (bed) => {
    first = await bed.node('first');
    const gpus = await FakeGpus.plugIn(first.machine);
    cudaFails = await buildFakeCuda(first.machine.directory);
    const driver = { PATH: gpus.path, LD_LIBRARY_PATH: first.machine.directory };
    await first.up({ env: { ...lend.env, ...driver } });
    nas = await bed.node('nas');
    const { code } = await (await first.client()).request('POST /join/codes');
    await nas.up({ ...lend, join: code });
    await untilOnline(first, 2);
    server = `https://${bed.lan.addressOf(first.machine)}:7443`;
  });

  const runTour = async (node: MusterNode, env: Readonly<Record<string, string>>) =>
    await node.machine.execute('python3', ['-B', join(python, 'examples/tour.py')], {
      env: { PYTHONPATH: python, ...env },
    });

  test('Python: memory and processes work locally and remotely with an API key', async () => {
    const local = await runTour(nas, { ...nas.env });
    assert.equal(local.stdout, tour, local.stderr);
    const key = await first.expect('keys', 'create', '--role', 'submitter', '--name', 'py', '-q');
    const remote = await runTour(nas, { MUSTER_SERVER: server, MUSTER_API_KEY: key.trim() });
    assert.equal(remote.stdout, tour, remote.stderr);
  });

  test('Python and CLI: GPU memory is allocated on whichever node has a GPU', async (t) => {
    if (cudaFails === null) return t.skip('needs gcc');
    const env = { PYTHONPATH: python, ...nas.env };
    const onGpu = `import muster
with muster.connect() as c:
    p = c.rmalloc(5 << 20, gpu=True, keep=True)
    c.rwrite(p, b"hello", 3 << 20)
    print(f"{p:016x}", end="")`;
    const handle = await nas.machine.execute('python3', ['-B', '-c', onGpu], { env });
    assert.match(handle.stdout, /^[0-9a-f]{16}$/, handle.stderr);
    const part = ['--offset', '3m', '--length', '5'];
    assert.equal(await nas.expect('mem', 'read', handle.stdout, ...part), 'hello');
    assert.match(await first.expect('mem', 'list'), /first +GPU/);
    await writeFile(cudaFails, 'cuMemcpyDtoH_v2 700');
    const { stderr } = await nas.muster(['mem', 'read', handle.stdout]);
    assert.match(stderr, /was reset or removed, and the content is lost/);
    await nas.expect('mem', 'free', handle.stdout);
    const rejected = await nas.muster(['mem', 'alloc', '1m', '--gpu', '--node', 'nas']);
    assert.match(rejected.stderr, /no node lends 1 MiB of GPU memory/);
  });

  test('Python: functions can leave their results in remote memory', async () => {
    const key = await first.expect('keys', 'create', '--role', 'submitter', '--name', 'ref', '-q');
    const env = { PYTHONPATH: python, MUSTER_SERVER: server, MUSTER_API_KEY: key.trim() };
    const done = await nas.machine.execute('python3', ['-B', '-c', references], { env });
    assert.equal(done.stdout, "[3145728, 5242880] b'xxx'\n", done.stderr);
  });

  test('Python: tasks with files, job arrays, services and the executor work', async () => {
    const key = await first.expect('keys', 'create', '--role', 'submitter', '--name', 'res', '-q');
    const env = { PYTHONPATH: python, MUSTER_SERVER: server, MUSTER_API_KEY: key.trim() };
    const cwd = join(nas.machine.directory, 'resources');
    await mkdir(cwd);
    const args = ['-B', join(import.meta.dirname, 'resources.py')];
    const { exitCode, stderr } = await nas.machine.execute('python3', args, { env, cwd });
    assert.equal(exitCode, 0, stderr);
  });

  test('Python: the executor and joblib give the results of local process pools', async () => {
    const key = await first.expect('keys', 'create', '--role', 'submitter', '--name', 'pool', '-q');
    const env = { PYTHONPATH: python, MUSTER_SERVER: server, MUSTER_API_KEY: key.trim() };
    const args = ['-B', join(import.meta.dirname, 'process_pools.py')];
    const { exitCode, stderr } = await nas.machine.execute('python3', args, { env });
    assert.equal(exitCode, 0, stderr);
  });

  /**
   * Waits for the latest worker task to end. A worker that is no longer needed must complete, not
   * be cancelled.
   */
  const untilLastIsDone = async () => {
    let state = 'running';
    await until('the worker has ended', async () => {
      const [last] = JSON.parse(await nas.expect('tasks', 'list', '--format', 'json'));
      state = last.state;
      return state !== 'running';
    });
    assert.equal(state, 'completed');
  };

  test('Python: remote functions behave like local calls', async () => {
    const env = { PYTHONPATH: python, ...nas.env };
    const cwd = join(nas.machine.directory, 'functions');
    await mkdir(cwd);
    const args = ['-B', join(import.meta.dirname, 'functions.py')];
    const { exitCode, stderr } = await nas.machine.execute('python3', args, { env, cwd });
    assert.equal(exitCode, 0, stderr);
    await untilLastIsDone();
  });

  test('TypeScript: a call that cannot be serialised throws, and the next call works', async () => {
    const path = join(nas.machine.directory, 'unsendable.ts');
    const library = JSON.stringify(join(clients, '../src/client/client.ts'));
    await writeFile(path, `import { connect } from ${library};\n${unsendable}`);
    const env = { ...nas.env };
    const { stdout, stderr } = await nas.machine.execute(process.execPath, [path], { env });
    assert.match(stdout, /^TypeError: .*BigInt/);
    assert.match(stdout, /^MusterError: this function cannot be serialised$/m);
    assert.match(stdout, /^ReferenceError: outside is not defined: .*can use only its arguments/m);
    assert.match(stdout, /^1$/m, stderr);
    assert.equal(stderr, '');
    await untilLastIsDone();
  });

  test('TypeScript: an idle worker makes room for a queued task', async () => {
    const path = join(nas.machine.directory, 'idle.ts');
    const library = JSON.stringify(join(clients, '../src/client/client.ts'));
    await writeFile(path, `import { connect } from ${library};\n${idleWorker}`);
    const env = { ...nas.env };
    const { stdout, stderr } = await nas.machine.execute(process.execPath, [path], { env });
    assert.equal(stdout, 'completed\n', stderr);
  });

  test('Go: the example runs with only the standard library', async (t) => {
    if ((await nas.machine.execute('go', ['version'])).exitCode !== 0) return t.skip('needs go');
    const env = { ...goEnvironment, ...nas.env };
    const script = 'cd "$0" && go run ./examples/tour';
    const directory = join(clients, 'go');
    const { stdout, stderr } = await nas.machine.execute('sh', ['-c', script, directory], { env });
    assert.equal(stdout, `${tourInGo}\n`, stderr);
  });

  test('C: the example runs with only the header file', async () => {
    const program = join(nas.machine.directory, 'tour');
    const flags = ['-D_GNU_SOURCE', '-Wall', '-Wextra', '-Werror', '-o', program];
    await nas.machine.expect('gcc', ...flags, join(clients, 'c/examples/tour.c'));
    const key = await first.expect('keys', 'create', '--role', 'submitter', '--name', 'c', '-q');
    const result = await nas.machine.execute(program, [], { env: { MUSTER_API_KEY: key.trim() } });
    assert.equal(result.stdout, tourInC, result.stderr);
  });

  test('Rust: the example runs with only the standard library', async (t) => {
    const { machine } = nas;
    if ((await machine.execute('cargo', ['version'])).exitCode !== 0) return t.skip('needs cargo');
    const key = await first.expect('keys', 'create', '--role', 'submitter', '--name', 'rs', '-q');
    const env = { ...rustEnvironment, MUSTER_API_KEY: key.trim() };
    const { stdout, stderr } = await machine.execute('cargo', rustProgram('tour'), { env });
    assert.equal(stdout, tourInRust, stderr);
  });

  test('every client survives a memory server that resets connections, hangs or restarts', async () => {
    const programs = Object.values(await startCallers(first, nas, 10));
    const all = async (line: string) => await Promise.all(programs.map((it) => it.call(line)));
    const each = (expected: string) => programs.map(() => expected);
    const untilEach = (expected: string, ...lines: readonly string[]) =>
      Promise.all(
        programs.map((client) =>
          until(`${expected} after ${lines.join()}`, async () => {
            let last = '';
            for (const line of lines) last = await client.call(line);
            return last === expected;
          }),
        ),
      );
    const signal = (name: string) => signalMemoryServer(nas, name);

    if (cudaFails !== null) {
      await rm(cudaFails, { force: true });
      await untilEach('ok', 'gpu');
      assert.deepEqual(await all('write cards'), each('ok'));
      assert.deepEqual(
        await all('read'),
        each('cards'),
        'the GPU is remote for some of the clients',
      );
    }
    assert.deepEqual(await all('alloc'), each('ok'));
    assert.deepEqual(await all('write hello'), each('ok'));
    assert.deepEqual(await all('add'), each('1'));

    await cutConnections(nas);
    assert.deepEqual(await all('read'), each('hello'), 'idempotent requests are retried');
    await cutConnections(nas);
    assert.deepEqual(await all('add'), each('NETWORK'), 'non-idempotent requests are not retried');
    assert.deepEqual(await all('add'), each('2'));

    // Pause the daemon first, because it would resume the stopped memory server.
    await nas.pause();
    await signal('-STOP');
    assert.deepEqual(await all('read'), each('TIMEOUT'));
    await signal('-CONT');
    await nas.resume();
    await untilEach('hello', 'read');

    // Regions survive a reboot, so they also survive a killed server.
    assert.deepEqual(await all('write stays'), each('ok'));
    await signal('-KILL');
    await untilEach('stays', 'read');
    await untilEach('ok', 'alloc');

    await untilEach('ok', 'twice', 'write there');
    await signal('-KILL');
    await untilEach('there', 'read');
    for (const client of programs) await client.end();
  });

  test('Python: map returns every result once and in order when a node is lost', async () => {
    const env = { PYTHONPATH: python, MUSTER_HOME: first.home };
    const program = first.machine.start('python3', ['-B', '-c', squares], { env });
    await until('the other node has returned some results', () => /^\d{4}$/m.test(program.stdout));
    await nas.powerOff();
    const { stdout, stderr } = await program.ended;
    assert.match(stdout, /^100000\nTrue\n$/m, stderr);
  });
});
