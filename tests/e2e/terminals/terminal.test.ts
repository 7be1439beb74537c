/**
 * End-to-end tests of interactive terminals (`attach`, `run -it` and `shell`), with a real
 * controller and worker on loopback addresses.
 */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { type MusterHome, startMuster } from '../../browser/muster-home.ts';
import { pidsWith, uniqueSeconds } from '../../conformance/driver-world.ts';
import { openScreen, type Screen } from '../../conformance/screen.ts';
import { until } from '../../support/until.ts';

let controller: MusterHome;
let worker: MusterHome;
const invite = ['nodes', 'invite', '--format', 'json'];

before(async () => {
  controller = await startMuster('127.0.14.11');
  const code = JSON.parse(await controller.muster(...invite)).code;
  process.env['MUSTER_NAME'] = 'far';
  worker = await startMuster('127.0.14.12', code);
  await worker.started();
});
after(async () => {
  await worker?.stop();
  await controller?.stop();
});

/** Runs `muster` with these arguments in a new pseudo-terminal. */
async function runInTerminal(
  t: Parameters<typeof openScreen>[0],
  home: MusterHome,
  ...args: readonly string[]
): Promise<Screen> {
  return await openScreen(t, home.terminalCommand(...args));
}

async function runningTask(command: string): Promise<string> {
  const id = (
    await controller.muster('run', '--detach', '-q', '--on', 'far', '--', 'sh', '-c', command)
  ).trim();
  await until(
    'the task is running',
    async () =>
      JSON.parse(await controller.muster('tasks', 'show', id, '--format', 'json')).state ===
      'running',
  );
  return id;
}

test('muster exec to a remote attempt forwards resizes, Ctrl-C and the exit code', async (t) => {
  const id = await runningTask('echo mine >file; sleep 600');
  const screen = await runInTerminal(t, controller, 'attach', id);
  await screen.waitFor(/\$ $/);
  screen.type('tty; stty size; cat file; test -w "$(tty)" && echo its own\r');
  await screen.waitFor(/\/dev\/pts\/\d+\s+30 90\s+mine\s+its own/);
  screen.pty.resize({ columns: 111, rows: 33 });
  // Wait for output from the foreground process. An earlier Ctrl-C would go to the shell.
  screen.type('sh -c "echo up$((40+2)); exec sleep 100"\r');
  await screen.waitFor(/up42/);
  screen.type('\x03');
  await screen.waitFor(/\^C/);
  screen.type('stty size; exit 9\r');
  await screen.waitFor(/33 111/);
  assert.equal((await screen.ended).exitCode, 9);
});

test('muster run -it keeps the program running when the connection is lost', async (t) => {
  const run = ['run', '-it', '--name', 'talk', '--on', 'far', '--'] as const;
  const script = 'while read -r line; do echo "$((++n)) $line"; stty size; done; exit 6';
  const first = await runInTerminal(t, controller, ...run, 'bash', '-c', script);
  first.type('one\r');
  await first.waitFor(/1 one\s+30 90/);
  await first.pty.close();
  const again = await runInTerminal(t, controller, 'attach', 'talk');
  await again.waitFor(/1 one/);
  again.pty.resize({ columns: 111, rows: 33 });
  again.type('two\r');
  await again.waitFor(/2 two/);
  again.type('\x04');
  assert.equal((await again.ended).exitCode, 6);
  // The client exits with the task's exit code.
  const short = await runInTerminal(t, controller, 'run', '-t', '--', 'sh', '-c', 'tty; exit 9');
  assert.equal((await short.ended).exitCode, 9);
  assert.match(short.text, /^\/dev\/pts\/\d/m);
  await assert.rejects(
    controller.muster('run', '-it', '--', 'true'),
    /requires stdin to be a terminal/,
  );
});

test('Ctrl-C on a job array asks for confirmation, and declining leaves it running', async (t) => {
  const array = ['run', '--array', '1-2', '--', 'sh', '-c', 'echo go; sleep 600'] as const;
  const screen = await runInTerminal(t, controller, ...array);
  await screen.waitFor(/has 2 tasks/);
  screen.type('\x03');
  await screen.waitFor(/cancel all tasks of g\d+\?/);
  screen.type('n\r');
  await screen.ended;
  const [, id = ''] = /detached; the job array keeps running.* (g\d+)/.exec(screen.text) ?? [];
  const group = JSON.parse(await controller.muster('groups', 'show', id, '--format', 'json'));
  assert.deepEqual([group.cancelled, group.ended_at], [0, null]);
  await controller.muster('tasks', 'cancel', id);
});

test('muster exec works from a worker, which forwards the session', async (t) => {
  const id = await runningTask('sleep 600');
  const screen = await runInTerminal(
    t,
    worker,
    'attach',
    id,
    '--',
    'sh',
    '-c',
    'echo here; exit 3',
  );
  assert.equal((await screen.ended).exitCode, 3);
  assert.match(screen.text, /here/);
});

test('muster shell runs a command on a managed node', async (t) => {
  const allowed = await runInTerminal(
    t,
    controller,
    'shell',
    'far',
    '--',
    'sh',
    '-c',
    'echo up; exit 5',
  );
  assert.equal((await allowed.ended).exitCode, 5);
});

test('when the CLI dies, all processes on its terminal are killed', async (t) => {
  const seconds = uniqueSeconds();
  const screen = await runInTerminal(
    t,
    controller,
    'shell',
    'far',
    '--',
    'sh',
    '-c',
    `setsid sleep ${seconds} & sleep ${seconds}`,
  );
  await until(
    'the processes are running',
    async () => (await pidsWith(`sleep ${seconds}`)).length > 0,
  );
  await screen.pty.close();
  await until('no process remains', async () => (await pidsWith(seconds)).length === 0);
});
