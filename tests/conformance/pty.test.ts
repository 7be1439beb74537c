/**
 * Tests pseudo-terminals with real shells: size, job control, exit status, cleanup and
 * backpressure.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdir, readFile, readlink } from 'node:fs/promises';
import { text } from 'node:stream/consumers';
import test from 'node:test';
import { until } from '../support/until.ts';
import { pidsWith, uniqueSeconds, untilNoneWith } from './driver-world.ts';
import { openScreen, ptys } from './screen.ts';

test('a shell gets its own terminal of the requested size', async (t) => {
  const screen = await openScreen(t);
  assert.equal(await screen.run('stty size'), '30 90');
  assert.match(await screen.run('tty'), /^\/dev\/pts\/\d+$/);
});

test('resizing takes effect immediately and sends SIGWINCH to the foreground program', async (t) => {
  const waiting = 'trap "stty size" WINCH; echo ready; while :; do sleep 0.2; done';
  const screen = await openScreen(t, { argv: ['/bin/sh', '-c', waiting] });
  await screen.waitFor(/ready/);
  screen.pty.resize({ columns: 133, rows: 41 });
  await screen.waitFor(/41 133/);
});

test('Ctrl-C interrupts the foreground job but not the shell, and job control works', async (t) => {
  const screen = await openScreen(t);
  const seconds = uniqueSeconds();
  screen.type(`sleep ${seconds}\r`);
  await until('sleep is running', async () => (await pidsWith(seconds)).length === 1);
  screen.type('\x03');
  await screen.waitFor(/\^C\s+\$ $/);
  screen.type('echo status $?\r');
  await screen.waitFor(/status 130/);
  screen.type("sh -c 'echo on; exec cat'\r");
  await screen.waitFor(/\non\r/);
  screen.type('hello\r');
  await screen.waitFor(/hello[^]*hello/);
  screen.type('\x1a');
  await screen.waitFor(/Stopped[^]*\$ $/);
  assert.match(await screen.run('jobs'), /Stopped +sh/);
  screen.type('fg\r');
  await screen.waitFor(/\nsh -c/);
  screen.type('again\r');
  await screen.waitFor(/again[^]*again/);
  screen.type('\x04');
  await screen.waitFor(/\$ $/);
  assert.equal(await screen.run('echo back'), 'back');
});

test('a command inherits no file descriptors except its terminal', async (t) => {
  const screen = await openScreen(t);
  const listed = await screen.run('ls -l /proc/self/fd');
  const targets = [...listed.matchAll(/(\d+) -> (\S+)/g)].map(([, fd, target]) => ({ fd, target }));
  assert.deepEqual(
    targets.filter(({ target }) => !/^\/proc\/\d+\/fd$/.test(target ?? '')).map(({ fd }) => fd),
    ['0', '1', '2'],
  );
  assert.doesNotMatch(listed, /ptmx|socket|pipe/);
});

test('text passed on an extra descriptor is readable and does not leak to children', async (t) => {
  const screen = await openScreen(t, {
    argv: ['/bin/sh', '-c', 'cat <&3; exec 3<&-; exec sh -i'],
    descriptors: [{ kind: 'text', text: "it's here\n" }],
  });
  await screen.waitFor(/it's here/);
  assert.doesNotMatch(await screen.run('ls -l /proc/self/fd'), /3 -> [^/]/);
});

test('the exit code or signal is reported', async (t) => {
  const screen = await openScreen(t);
  screen.type('echo bye$((1+1)); exit 7\r');
  assert.deepEqual(await screen.ended, { exitCode: 7, signal: null });
  assert.match(screen.text, /bye2/);
  const killed = await openScreen(t, { argv: ['/bin/sh', '-c', 'kill -KILL $$'] });
  assert.deepEqual(await killed.ended, { exitCode: null, signal: 'SIGKILL' });
});

test('all output is delivered when a command exits', async (t) => {
  const screen = await openScreen(t, { argv: ['/bin/sh', '-c', 'seq 1 20000; echo end'] });
  await screen.ended;
  await screen.waitFor(/\n20000\r\nend\r\n/);
});

test('closing kills all processes, even those that ignore signals or left the session', async (t) => {
  const screen = await openScreen(t);
  const seconds = uniqueSeconds();
  const hidden = `trap "" HUP TERM; sleep ${seconds}; sleep ${seconds}`;
  await screen.run(`(setsid sh -c '${hidden}' &); sh -c '${hidden}' & sleep ${seconds} & :`);
  await until('all processes are running', async () => (await pidsWith(seconds)).length >= 5);
  await screen.pty.close();
  await untilNoneWith(seconds);
});

test('a terminal and its processes end when the daemon dies', async (t) => {
  const screen = await openScreen(t);
  const seconds = uniqueSeconds();
  screen.type(`sleep ${seconds}\r`);
  await until('sleep is running', async () => (await pidsWith(seconds)).length === 1);
  // To the helper, a closed pipe looks the same as a dead daemon.
  screen.pty.input.destroy();
  await screen.ended;
  await untilNoneWith(seconds);
});

test('unread output blocks the program instead of growing a buffer', async (t) => {
  const screen = await openScreen(t, { argv: ['/bin/sh', '-c', 'echo pid $$; exec yes'] });
  const [, pid = ''] = await screen.waitFor(/pid (\d+)/);
  screen.pty.output.pause();
  // Fields 14 and 15 of /proc/PID/stat are CPU times, which stop increasing while the process is
  // blocked.
  const cpuOf = async () => {
    const fields = (await readFile(`/proc/${pid}/stat`, 'utf8')).split(' ');
    return `${fields[13]} ${fields[14]}`;
  };
  let last = '';
  await until('the program is blocked', async () => {
    const now = await cpuOf();
    const isSame = now === last;
    last = now;
    return isSame;
  });
  assert.ok(screen.pty.output.readableLength < 1 << 20);
  screen.pty.output.resume();
});

test('input that arrives faster than it is read is not lost and does not block output', async (t) => {
  const screen = await openScreen(t, {
    argv: [
      '/bin/sh',
      '-c',
      'stty raw -echo; echo ready; sleep 0.3; head -c 1000000 | sha256sum; exec cat',
    ],
  });
  await screen.waitFor(/ready/);
  const typed = 'x'.repeat(1_000_000);
  screen.type(typed);
  await screen.waitFor(new RegExp(createHash('sha256').update(typed).digest('hex')));
});

test('a missing program exits with status 127', async (t) => {
  const pty = await ptys.open(
    { argv: ['/no/such/program'], env: {}, directory: '/' },
    { columns: 80, rows: 24 },
  );
  t.after(() => pty.close());
  const { exitCode } = await pty.ended;
  assert.equal(exitCode, 127);
});

test('failing to open a terminal reports the cause and leaves no helper process', async () => {
  const command = { argv: ['/bin/sh'] as const, env: {}, directory: '/no/such/directory' };
  await assert.rejects(ptys.open(command, { columns: 80, rows: 24 }), {
    code: 'UNAVAILABLE',
    details: /ENOENT/,
  });
  const helpers = await pidsWith('__terminal');
  const parents = await Promise.all(
    helpers.map((pid) => readFile(`/proc/${pid}/stat`, 'utf8').catch(() => '')),
  );
  assert.ok(!parents.some((stat) => stat.split(' ')[3] === String(process.pid)));
});

test('no terminal is left open in this process', async () => {
  const open = await readdir('/proc/self/fd');
  const links = await Promise.all(
    open.map((fd) => readlink(`/proc/self/fd/${fd}`).catch(() => '')),
  );
  assert.ok(links.every((target) => !target.includes('ptmx')));
});

test('the output of a command that exits before it is read is complete', async () => {
  const marker = uniqueSeconds();
  const command = { argv: ['/bin/sh', '-c', `echo ${marker}`], env: {}, directory: '/' } as const;
  const pty = await ptys.open({ ...command, hasPipes: true }, { columns: 80, rows: 24 });
  await pty.ended;
  await until('the helper has exited', () => pty.input.destroyed);
  assert.ok((await text(pty.output)).includes(marker));
});
