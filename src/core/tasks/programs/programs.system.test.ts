/** Tests real Python and TypeScript programs on a real node: their rows, their messages and their ends. */
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { cliEnvironment, runCli, runCliToCompletion } from '../../../cli/testing.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import type { TaskView } from '../api/tasks.ts';
import { programEndedReason } from './model.ts';

const skip =
  spawnSync('python3', ['-c', 'import cloudpickle']).status !== 0 && 'cloudpickle is not installed';
/** A loopback address unique to this test process, so that the default ports are free. */
const bind = `127.32.${(process.pid >> 8) % 256}.${process.pid % 256}`;
const root = resolve(import.meta.dirname, '../../../..');
const directory = await mkdtemp(join(tmpdir(), 'programs-'));
const home = join(directory, 'home');
let remote: Record<string, string> = {};

async function muster(line: string): Promise<string> {
  const { code, stdout, stderr } = await runCliToCompletion(line.split(' '), { home });
  assert.equal(code, 0, stderr);
  return stdout;
}

before(async () => {
  const env = { MUSTER_WORKER_CPUS: '2' };
  const { code, stderr } = await runCli(['up', '--detach', '--bind', bind], { home, env });
  assert.equal(code, 0, stderr);
  const key = await muster('keys create --name laptop --role submitter -q');
  remote = { MUSTER_SERVER: `https://${bind}:7443`, MUSTER_API_KEY: key.trim() };
});

after(async () => {
  await runCli(['down', '--kill-tasks'], { home });
  await rm(directory, { recursive: true, force: true });
});

async function start(
  t: TestContext,
  name: string,
  source: string,
  options: { env?: object; isTerminal?: boolean } = {},
) {
  await writeFile(join(directory, name), source);
  const env = {
    ...cliEnvironment({ home }),
    PYTHONPATH: join(root, 'clients/python'),
    ...options.env,
  };
  const command = name.endsWith('.py') ? ['python3', '-B', name] : [process.execPath, name];
  const [file = '', ...args] = options.isTerminal
    ? ['script', '-qec', command.join(' '), '/dev/null']
    : command;
  const child = spawn(file, args, { env, cwd: directory });
  t.after(() => void child.kill('SIGKILL'));
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (data) => (output += String(data)));
  const workers = async (): Promise<TaskView[]> =>
    JSON.parse(await muster(`tasks list --name ${name} --format json`));
  return {
    child,
    ended: once(child, 'close'),
    output: () => output,
    untilFirstCall: () =>
      until('the first call has completed', async () => {
        assert.equal(child.exitCode, null, output);
        const all = await workers();
        const running = all.filter(({ state }) => state === 'running');
        return (
          all.length === 3 && running.length === 2 && running[0]?.program?.calls?.calls_done === 1
        );
      }),
    untilWorkersEnd: () =>
      until('the workers have ended', async () => {
        const all = await workers();
        return all.every(({ state }) => isTerminal(state)) && all;
      }),
  };
}

/** Two of three workers fit. All calls but the first never return, and hold the interpreter lock. */
const python = `import ctypes, muster
def simulate(n):
    if n > 0: ctypes.PyDLL(None).sleep(3600)
with muster.connect() as cluster: list(cluster.map(simulate, range(9), workers=3))
`;
const typeScript = `import { connect } from ${JSON.stringify(join(root, 'src/client/client.ts'))};
const simulate = (n) => (n === 0 ? n : new Promise((resolve) => setTimeout(resolve, 3_600_000)));
await Array.fromAsync((await connect()).map(simulate, [0, 1, 2, 3, 4, 5, 6, 7, 8], { workers: 3 }));
`;
/**
 * After a line of input, the program holds its own lock, and sends no reports. A forked child outlives it.
 */
const busyPython = python.replace(
  'with muster',
  `import os, sys, threading
def block():
    sys.stdin.readline()
    if os.fork() == 0:
        os.closerange(1, 3)
        os.read(0, 1)
        os._exit(0)
    print("blocked", flush=True)
    ctypes.PyDLL(None).sleep(3600)
threading.Thread(target=block).start()
with muster`,
);
const sourceOf = (name: string) => (name.endsWith('.py') ? python : typeScript);

for (const [name, signal, isRemote] of [
  ['term.py', 'SIGTERM', false],
  ['hangup.py', 'SIGHUP', true],
  ['kill.py', 'SIGKILL', true],
  ['kill.ts', 'SIGKILL', false],
  ['term.ts', 'SIGTERM', true],
] as const)
  test(`the workers of ${name} end after ${signal}, and the queued one never starts`, {
    skip,
  }, async (t) => {
    const program = await start(t, name, sourceOf(name), { env: isRemote ? remote : {} });
    await program.untilFirstCall();
    program.child.kill(signal);
    const workers = await program.untilWorkersEnd();
    assert.deepEqual(
      workers.map(({ attempt }) => attempt).toSorted((a, b) => a - b),
      [0, 1, 1],
    );
    for (const { reason } of workers) assert.equal(reason, programEndedReason);
  });

test('the workers end with a program that was busy and has a forked child', { skip }, async (t) => {
  const program = await start(t, 'busy.py', busyPython, { env: remote });
  await program.untilFirstCall();
  program.child.stdin.write('\n');
  await until('the program is blocked', () => program.output().includes('blocked'));
  spawnSync('kill', ['-KILL', String(program.child.pid)]);
  for (const { reason } of await program.untilWorkersEnd())
    assert.equal(reason, programEndedReason);
  program.child.stdin.end();
});

for (const name of ['climate.py', 'climate.ts'])
  test(`${name} is one row, and stopping it raises an error in the program`, {
    skip,
  }, async (t) => {
    const program = await start(t, name, sourceOf(name));
    await program.untilFirstCall();
    for (const line of ['ps', 'tasks list']) {
      const table = await muster(line);
      const rows = table.split('\n').filter((row) => row.startsWith(name));
      assert.equal(rows.length, 1, table);
      assert.match(rows[0] ?? '', / running .* simulate: 1 of 9 calls$/);
      assert.doesNotMatch(table, /MUSTER_WORKER/);
    }
    await muster(`stop ${name}`);
    await program.ended;
    assert.match(program.output(), /the remote calls of this program were stopped[^]*cancelled by/);
    assert.equal((await program.untilWorkersEnd()).length, 3);
    assert.match(await muster(`ps ${name}`), / simulate: 1 of 9 calls$/m);
  });

test('a program that waits for CPUs prints why, and no progress without a terminal', {
  skip,
}, async (t) => {
  const blocker = (await muster('run --detach --cpus 2 -- sleep 3600')).trim();
  const source =
    'import muster, time\nlist(muster.connect().map(time.sleep, [0.5] * 6, workers=1))\n';
  const program = await start(t, 'patient.py', source);
  await until('the reason is printed', () => program.output().includes('\n'));
  await muster(`stop ${blocker}`);
  await program.ended;
  assert.match(program.output(), /^muster: waiting: [^\r\n]+\n$/);
});

test('a long map shows its progress and the time remaining in a terminal', { skip }, async (t) => {
  const source = `import muster, sys, time
sys.modules["tqdm"] = sys.modules["tqdm.auto"] = None
list(muster.connect().map(time.sleep, [0.1] * 9000, workers=1))
`;
  const program = await start(t, 'long.py', source, { isTerminal: true });
  const line = /sleep \[[# ]+\] \d+ of 9000 calls, \d+[hm] \d+[ms] left/;
  await until('the bar is drawn', () => line.test(program.output()));
  program.child.kill('SIGKILL');
  await program.untilWorkersEnd();
});

test('a TypeScript program that does not close its client exits, and its worker completes', async (t) => {
  const source = `${typeScript.split('\n')[0]}\nawait (await connect()).run(() => 1);\n`;
  const program = await start(t, 'brief.ts', source);
  await program.ended;
  const [worker] = await program.untilWorkersEnd();
  assert.deepEqual([worker?.state, worker?.program?.calls?.calls_done], ['completed', 1]);
});
