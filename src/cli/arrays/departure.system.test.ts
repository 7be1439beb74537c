/** Tests what happens to a job array when its user leaves a real interactive shell. */
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import { musterCommand } from '../../../tests/support/muster-program.ts';
import { until } from '../../../tests/support/until.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, outputTail, TestWorker } from '../../daemon/testing/worker.ts';
import { shellWords } from '../../lib/command-text.ts';
import { cliEnvironment, runCliToCompletion } from '../testing.ts';

const skip = spawnSync('script', ['--version']).error ? 'script is missing' : false;
const { cluster } = await startCluster();
const worker = new TestWorker(cluster, await cluster.join('nas'), forServices);
after(worker.sendHeartbeats());
after(() => worker.http.close());

/** Starts bash in a pseudo-terminal. Its command `map` follows a job array of three items. */
async function openTerminal(t: TestContext) {
  const cwd = await mkdtemp(join(tmpdir(), 'departure-'));
  const map = shellWords([
    ...musterCommand,
    'map',
    '--max-running',
    '1',
    'echo',
    ':::',
    'a',
    'b',
    'c',
  ]);
  await writeFile(join(cwd, 'map'), `#!/bin/sh\necho $$ > pid\nexec ${map}\n`, { mode: 0o755 });
  const env = { ...cliEnvironment({ home: cluster.home }), TERM: 'xterm', SHELL: '/bin/sh' };
  const shell = 'HISTFILE= exec bash --norc -i';
  const window = spawn('script', ['-qec', shell, '/dev/null'], { env, cwd });
  const closed = once(window, 'exit');
  let screen = '';
  window.stdout.on('data', (output) => (screen += String(output)));
  const read = (name: string) => readFileSync(join(cwd, name), 'utf8');
  const pid = () => Number(read('pid'));
  const isRunning = () => existsSync(`/proc/${pid()}/fd/1`);
  t.after(async () => {
    window.kill('SIGKILL');
    if (isRunning()) process.kill(pid(), 'SIGKILL');
    await rm(cwd, { recursive: true, force: true });
  });
  const type = (keys: string) => void window.stdin.write(keys);
  return {
    type,
    read,
    pid,
    untilShown: (pattern: RegExp) => until(`${pattern} appears`, () => pattern.test(screen)),
    untilCommandEnds: () => until('the command has ended', () => !isRunning()),
    async close() {
      window.kill('SIGKILL');
      await closed;
    },
    async exit() {
      type('exit\n');
      await closed;
    },
  };
}

type Terminal = Awaited<ReturnType<typeof openTerminal>>;

const newestArray = () => cluster.modules.arrays.arrays.all.at(-1) ?? assert.fail('no job array');

/** Types the line, completes the first item, and resolves with the attempt of the second. */
async function startArray(terminal: Terminal, line: string) {
  terminal.type(`${line}\n`);
  const first = await worker.run();
  worker.end(first, { stdout: outputTail('first\n'), stderr: outputTail('working\n') });
  return await worker.run();
}

const close = (terminal: Terminal) => terminal.close();
const exit = (terminal: Terminal) => terminal.exit();
const terminate = (terminal: Terminal) => void process.kill(terminal.pid(), 'SIGTERM');
/** Like `cat`, which ends at its first write to a closed terminal. */
const endsWithTerminal = '{ head -n 1; while [ -t 1 ]; do sleep 0.1; done; exec <&-; : > closed; }';

async function exitWithReader(terminal: Terminal): Promise<void> {
  await terminal.exit();
  await until('the reader has ended', () => terminal.read('closed') === '');
}

const detached = /the job array keeps running; follow it with: muster tasks logs g\d+ --follow/;
const allResults = /^first\n(working\n)?second\n(working\n)?third\n/m;

/** The command line, how the user leaves, and what the file `log` has afterwards. */
const departures: readonly (readonly [string, (terminal: Terminal) => unknown, RegExp?])[] = [
  ['./map', close],
  ['./map 2> log', close, detached],
  ['./map | cat', close],
  ['nohup ./map > log &', close, /third\n/],
  ['./map &', exit],
  ['./map 2> log &', exit, /g\d+ was not cancelled; follow it with: /],
  [`./map | ${endsWithTerminal} &`, exitWithReader],
  ['./map > log &', exit, allResults],
  ['./map & disown', close],
  ['./map > log & disown', close, allResults],
  ['./map 2> log', terminate, detached],
];

for (const [line, leave, logged] of departures)
  test(`a job array survives "${line}" and then ${leave.name}`, { skip }, async (t) => {
    const terminal = await openTerminal(t);
    const second = await startArray(terminal, line);
    if (line.includes(' > log'))
      await until('the first result arrives', () => terminal.read('log').includes('first'));
    else await terminal.untilShown(/first/);
    await leave(terminal);
    worker.end(second, { stdout: outputTail('second\n'), stderr: outputTail('working\n') });
    // A command that is still there tries to write now. Unless it can, it ends before the job array does.
    if (!logged?.source.includes('third')) await terminal.untilCommandEnds();
    assert.equal(newestArray().cancelReason, null);
    worker.end(await worker.run(), { stdout: outputTail('third\n') });
    await terminal.untilCommandEnds();
    const { code } = await runCliToCompletion(['tasks', 'wait', newestArray().id], cluster);
    assert.equal(code, 0);
    if (logged) assert.match(terminal.read('log'), logged);
  });

test('a job array prints once how to come back, and Ctrl-C cancels it', { skip }, async (t) => {
  const terminal = await openTerminal(t);
  const second = await startArray(terminal, './map');
  await terminal.untilShown(
    /keeps running if you close this terminal, but Ctrl-C cancels it; .* logs g\d+ --follow/,
  );
  terminal.type('\x03');
  await terminal.untilShown(/cancel all tasks/);
  terminal.type('\n');
  await worker.next('task_cancel');
  worker.end(second, {}, 'cancelled');
  await terminal.untilShown(/2 of 3 did not finish/);
});

test('a closed pipe cancels a job array', { skip }, async (t) => {
  const terminal = await openTerminal(t);
  const second = await startArray(terminal, './map | { head -n 1; exec <&-; echo closed$?; }');
  await terminal.untilShown(/closed0/);
  worker.end(second, { stdout: outputTail('second\n') });
  const third = await worker.run();
  await worker.next('task_cancel');
  worker.end(third, {}, 'cancelled');
  await terminal.untilCommandEnds();
  assert.match(newestArray().cancelReason ?? '', /^cancelled by/);
});
