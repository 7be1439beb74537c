/** Tests `muster run` against a fake node. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, open, readdir, readFile, rm, utimes, writeFile } from 'node:fs/promises';
import type { ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import {
  type SeenRequest,
  sendData,
  sendError,
  sendEvent,
  startTestNode,
} from '../../client/testing.ts';
import { runCli, runCliToCompletion, startCli } from '../testing.ts';

const id = '01hf3kzzzzzzzzzzzzzz';
const completed = { id, state: 'completed', exit_code: 0, signal: null, reason: null, outputs: [] };
const output = (offset: number, line: string, stream = 'stdout') => ({
  stream,
  attempt: 1,
  offset,
  text: line,
});

/** Overrides for how the fake node handles the test's task. */
interface Script {
  readonly logs?: (response: ServerResponse, connection: number) => void;
  readonly stdin?: (seen: SeenRequest, response: ServerResponse) => void;
  readonly submit?: (response: ServerResponse) => void;
  readonly cancel?: (signal: string) => void;
  readonly task?: object;
  readonly output?: (path: string) => string;
  /** Respond to the stdin upload without reading its body. */
  readonly stdinUnread?: boolean;
}

async function setup(t: TestContext, script: Script) {
  let connections = 0;
  const respond = (seen: SeenRequest, response: ServerResponse): void => {
    const { method } = seen;
    const path = seen.url.pathname.replace('/api/v1', '');
    if (method === 'POST' && path === '/tasks') {
      if (script.submit) script.submit(response);
      else sendData(response, { id, state: 'queued' });
    } else if (path === `/tasks/${id}` && script.task) sendData(response, script.task);
    else if (path === `/tasks/${id}/logs`) {
      if (script.logs) script.logs(response, ++connections);
      else end(response);
    } else if (path === `/tasks/${id}/stdin`) {
      if (script.stdin) script.stdin(seen, response);
      else sendData(response, { size_bytes: seen.body.length });
    } else if (path === `/tasks/${id}/cancel`) {
      sendData(response, { id });
      script.cancel?.(JSON.parse(String(seen.body)).signal);
    } else if (path.startsWith(`/tasks/${id}/outputs/`)) {
      response.end(script.output?.(decodeURIComponent(path.split('/outputs/')[1] ?? '')));
    } else if (method === 'PUT' && path.startsWith('/blobs/')) sendData(response, {});
    else sendError(response, 404, 'NOT_FOUND');
  };
  const unread = (path: string) => script.stdinUnread === true && path.endsWith('/stdin');
  const node = await startTestNode(respond, unread);
  const cwd = await mkdtemp(join(tmpdir(), 'cli-cwd-'));
  t.after(async () => {
    await node.close();
    await rm(cwd, { recursive: true, force: true });
  });
  const specs = () =>
    node.seen
      .filter(({ method, url }) => method === 'POST' && url.pathname === '/api/v1/tasks')
      .map(({ body }) => JSON.parse(String(body)));
  return { node, home: node.home, cwd, specs };
}

function end(response: ServerResponse, view: object = completed): void {
  sendEvent(response, 'end', view);
  response.end();
}

test('output is copied unchanged to the matching stream', async (t) => {
  const { home } = await setup(t, {
    logs(response) {
      sendEvent(response, 'log', output(0, 'out\n'));
      sendEvent(response, 'log', output(0, 'err\n', 'stderr'));
      sendEvent(response, 'log', { stream: 'stdout', attempt: 1, offset: 4, base64: '//4AGw==' });
      end(response);
    },
  });
  const { stdoutBytes, stderr, code } = await runCli(['run', '--', 'x'], { home });
  assert.equal(code, 0);
  assert.deepEqual([...stdoutBytes], [...Buffer.from('out\n'), 0xff, 0xfe, 0, 0x1b]);
  assert.equal(stderr, 'err\n');
});

test('everything after the flags is passed on as the command', async (t) => {
  const { home, specs } = await setup(t, {});
  await runCliToCompletion(
    ['run', '--cpus', '.5', '--', 'a', '--cpus', '3', '--', '-x', '', 'b c'],
    { home },
  );
  await runCliToCompletion(['run', 'ls', '-l', '--format', 'json'], { home });
  assert.deepEqual(specs(), [
    {
      command: ['a', '--cpus', '3', '--', '-x', '', 'b c'],
      resources: { cpus: 0.5 },
      outputs: ['.'],
    },
    { command: ['ls', '-l', '--format', 'json'], outputs: ['.'] },
  ]);
});

test('the exit code is the command’s, and other outcomes are explained on stderr', async (t) => {
  let view: object = {};
  const { home } = await setup(t, { logs: (response) => end(response, { ...completed, ...view }) });
  const cases: readonly (readonly [object, number, RegExp])[] = [
    [{ state: 'failed', exit_code: 42 }, 42, /^$/],
    [
      { state: 'failed', exit_code: null, signal: 'SIGKILL', reason: 'OOM killed: \x1b[31m' },
      137,
      /: failed \(OOM killed: \\x1b\[31m\)\n$/,
    ],
    [
      { state: 'timeout', exit_code: null, signal: 'SIGTERM' },
      8,
      /: timeout \(killed by SIGTERM\)\n$/,
    ],
    [{ state: 'cancelled', exit_code: null, reason: 'by key:ci' }, 1, /: cancelled \(by key:ci\)/],
    [
      { state: 'failed', exit_code: 127, reason_code: 'setup_failed' },
      127,
      /cannot use programs in home directories.*--input/,
    ],
    [{ state: 'failed', exit_code: null, reason: 'lost 20 times' }, 1, /lost 20 times/],
  ];
  for (const [one, expected, pattern] of cases) {
    view = one;
    const { code, stderr } = await runCliToCompletion(['run', '--', 'x'], { home });
    assert.equal(code, expected);
    assert.match(stderr, pattern);
  }
});

test('a pipe is sent as stdin and /dev/null is not, unless a flag overrides this', async (t) => {
  const { home, specs, node } = await setup(t, {});
  const sent = () =>
    node.seen.filter(({ method }) => method === 'PUT').map(({ body }) => String(body));
  await runCli(['run', '--', 'cat'], { home, stdin: 'hello' });
  await runCli(['run', '--', 'cat'], { home });
  await runCli(['run', '--no-stdin', '--', 'cat'], { home, stdin: 'hello' });
  assert.deepEqual(
    specs().map(({ stdin }) => stdin),
    ['stream', undefined, undefined],
  );
  assert.ok(sent().length <= 1);
  await runCli(['run', '--stdin', '--detach', '--', 'cat'], { home, stdin: 'all of it' });
  assert.equal(sent().at(-1), 'all of it');
  await runCli(['run', '--stdin', '--detach', '--', 'cat'], { home });
  assert.equal(sent().at(-1), '');
});

test('with --detach, an open pipe is not sent and does not block the command', async (t) => {
  const { home, specs } = await setup(t, {});
  const detached = await runCli(['run', '-d', '--', 'x'], { home, stdin: { open: true } });
  assert.deepEqual([detached.code, detached.stdout], [0, `${id}\n`]);
  assert.match(detached.stderr, /stdin is a pipe and is not sent .* --stdin to send it/);
  assert.equal(specs()[0].stdin, undefined);
});

test('with --detach, a file is sent as stdin only with --stdin', async (t) => {
  const { home, cwd, node } = await setup(t, {});
  await writeFile(join(cwd, 'in'), 'all of it');
  const file = await open(join(cwd, 'in'));
  const stdin = { fd: file.fd };
  const withoutFlag = await runCli(['run', '-d', '--', 'cat'], { home, stdin });
  assert.match(withoutFlag.stderr, /stdin is a file and is not sent/);
  assert.ok(!node.seen.some(({ method }) => method === 'PUT'));
  const { code } = await runCli(['run', '-d', '--stdin', '--', 'cat'], { home, stdin });
  await file.close();
  assert.equal(code, 0);
  assert.equal(String(node.seen.find(({ method }) => method === 'PUT')?.body), 'all of it');
});

test('a redirected file keeps its offset, and unread piped input produces a warning', async (t) => {
  const { home, cwd } = await setup(t, {
    logs: (response) => end(response, { ...completed, usage: { stdin_unread_bytes: 12 } }),
  });
  await writeFile(join(cwd, 'lines'), 'one\ntwo\nthree\n');
  const file = await open(join(cwd, 'lines'));
  const first = await runCli(['run', '--', 'x'], { home, stdin: { fd: file.fd } });
  const rest = execFileSync('cat', { stdio: [file.fd, 'pipe', 'inherit'], encoding: 'utf8' });
  await file.close();
  assert.deepEqual([first.code, first.stderr, rest], [0, '', 'one\ntwo\nthree\n']);
  const piped = await runCli(['run', '--', 'x'], { home, stdin: 'two\nthree\n' });
  assert.match(piped.stderr, /ignored 12 B read from stdin.*--no-stdin/);
});

test('an open stdin does not block the command after the task ends', async (t) => {
  const { home } = await setup(t, { stdin: () => {}, stdinUnread: true });
  const { code } = await runCli(['run', '--', 'head', '-1'], { home, stdin: { open: true } });
  assert.equal(code, 0);
});

test('a failed stdin upload cancels the task', async (t) => {
  const cancelled = Promise.withResolvers<void>();
  const { home } = await setup(t, {
    stdinUnread: true,
    stdin: (_, response) => response.destroy(),
    // The log request may arrive after the cancellation.
    logs: (response) =>
      void cancelled.promise.then(() => {
        end(response, { ...completed, state: 'cancelled', exit_code: null });
      }),
    cancel: () => cancelled.resolve(),
  });
  const { code, stderr } = await runCli(['run', '--', 'wc'], { home, stdin: 'x'.repeat(1e6) });
  assert.equal(code, 1);
  assert.match(stderr, /sending stdin failed .*cancelling the task/);
});

test('the errors of a node that could not start the task are attributed to it', async (t) => {
  const attempts = [
    { attempt: 1, node: 'pi', started_at: null },
    { attempt: 2, node: 'nas', started_at: '2027-01-01T00:00:00Z' },
  ];
  const task = { ...completed, attempt: 2, node: 'nas' };
  const { home } = await setup(t, {
    task: { ...task, attempts },
    logs(response) {
      sendEvent(response, 'log', output(0, 'no such package\n', 'stderr'));
      end(response, task);
    },
  });
  const { stderr } = await runCli(['run', '--', 'x'], { home });
  assert.match(
    stderr,
    /^no such package\nmuster: the task could not start on pi, .* moved to nas\n$/,
  );
});

test('a broken connection resumes without losing or repeating output', async (t) => {
  const { home } = await setup(t, {
    logs(response, connection) {
      sendEvent(response, 'log', output(0, 'one '));
      if (connection === 1) return void response.write(': \n', () => response.destroy());
      sendEvent(response, 'log', output(4, 'two\n'));
      end(response);
    },
  });
  const { stdout, stderr, code } = await runCli(['run', '--', 'x'], { home });
  assert.deepEqual([code, stdout, stderr], [0, 'one two\n', '']);
});

test('Ctrl-C cancels the task with SIGINT and waits for it to end', async (t) => {
  let finish = (): void => {};
  const signals: string[] = [];
  const { home } = await setup(t, {
    logs(response) {
      sendEvent(response, 'log', output(0, 'started\n'));
      finish = () => {
        sendEvent(response, 'log', output(8, 'cleaned up\n'));
        end(response, { ...completed, state: 'cancelled', exit_code: null, signal: 'SIGINT' });
      };
    },
    cancel(signal) {
      signals.push(signal);
      finish();
    },
  });
  const child = startCli(['run', '--', 'x'], { home });
  child.stdout?.once('data', () => child.kill('SIGINT'));
  const ended = once(child, 'close');
  const shown = await text(child.stdout as NodeJS.ReadableStream);
  await ended;
  assert.deepEqual([child.exitCode, shown, signals], [130, 'started\ncleaned up\n', ['SIGINT']]);
});

test('a second Ctrl-C exits immediately and shows how to follow the task', async (t) => {
  let child: ReturnType<typeof startCli> | undefined;
  const { home } = await setup(t, {
    logs: (response) => sendEvent(response, 'log', output(0, 'started\n')),
    cancel: () => child?.kill('SIGINT'),
  });
  child = startCli(['run', '--', 'x'], { home });
  child.stdout?.once('data', () => child?.kill('SIGINT'));
  const ended = once(child, 'close');
  const shown = await text(child.stderr as NodeJS.ReadableStream);
  await ended;
  assert.equal(child.exitCode, 130);
  assert.match(shown, new RegExp(`tasks logs ${id} --follow`));
});

test('one SIGTERM is enough when the controller is unreachable', async (t) => {
  const { home, node } = await setup(t, {
    logs: (response) => sendEvent(response, 'log', output(0, 'started\n')),
  });
  const child = startCli(['run', '--', 'x'], { home });
  child.stdout?.once('data', async () => {
    await node.close();
    child.kill('SIGTERM');
  });
  const ended = once(child, 'close');
  const shown = await text(child.stderr as NodeJS.ReadableStream);
  await ended;
  assert.equal(child.exitCode, 130, shown);
  assert.match(shown, /the controller is not responding; the task may still be running/);
  assert.match(shown, new RegExp(`tasks logs ${id} --follow`));
});

test('closing the output pipe cancels the task', async (t) => {
  const signals: string[] = [];
  const { home } = await setup(t, {
    logs(response) {
      const more = setInterval(() => {
        if (response.destroyed) clearInterval(more);
        else sendEvent(response, 'log', output(offset, 'y\n'));
        offset += 2;
      }, 1);
      let offset = 0;
    },
    cancel: (signal) => signals.push(signal),
  });
  const child = startCli(['run', '--', 'yes'], { home });
  child.stdout?.once('data', () => child.stdout?.destroy());
  await once(child, 'exit');
  assert.equal(child.exitCode, 141);
  assert.equal(signals.length, 1);
});

test('inputs are uploaded once, before the task is submitted', async (t) => {
  const { home, cwd, node, specs } = await setup(t, {});
  await writeFile(join(cwd, 'data.csv'), 'a,b\n', { mode: 0o640 });
  await utimes(join(cwd, 'data.csv'), 1, 1.5);
  const sha256 = createHash('sha256').update('a,b\n').digest('hex');
  await runCli(['run', '--input', './data.csv:in/d.csv', '--', 'x'], { home, cwd });
  assert.deepEqual(specs()[0].inputs, [
    { path: 'in/d.csv', mode: 0o640, sha256, size_bytes: 4, modified_at_ms: 1500 },
  ]);
  assert.deepEqual(
    node.seen.slice(0, 2).map(({ method, url }) => `${method} ${url.pathname}`),
    [`HEAD /api/v1/blobs/${sha256}`, `PUT /api/v1/blobs/${sha256}`],
  );
});

test('only the requested outputs are downloaded', async (t) => {
  const content = 'result';
  const sha256 = createHash('sha256').update(content).digest('hex');
  const file = (path: string) => ({ path, sha256, size_bytes: content.length, mode: 0o644 });
  const outputs = [file('out/a'), file('out/b c'), file('.bashrc')];
  const { home, cwd } = await setup(t, {
    logs: (response) => end(response, { ...completed, outputs }),
    output: () => content,
  });
  const { code, stderr } = await runCli(['run', '-o', 'out/*', '--', 'x'], { home, cwd });
  assert.deepEqual([code, stderr], [0, '']);
  assert.deepEqual((await readdir(cwd, { recursive: true })).toSorted(), [
    'out',
    'out/a',
    'out/b c',
  ]);
  assert.equal(await readFile(join(cwd, 'out/b c'), 'utf8'), content);
});

test('each missing output is reported, even without a terminal', async (t) => {
  const { home, cwd, specs } = await setup(t, {});
  const flags = ['-o', './out/', '-o', 'missing.csv'];
  const { code, stderr } = await runCli(['run', ...flags, '--', 'x'], { home, cwd });
  assert.equal(code, 0);
  assert.match(stderr, /no output file matches out\n.*no output file matches missing\.csv\n/);
  assert.deepEqual(specs()[0].outputs, ['out', 'missing.csv']);
});

test('an unwritable output directory is rejected before the task is submitted', async (t) => {
  const { home, cwd, node } = await setup(t, {});
  await writeFile(join(cwd, 'bin'), '');
  const flags = ['-o', 'x', '--output-dir', 'bin'];
  const { code, stderr } = await runCli(['run', ...flags, '--', 'x'], { home, cwd });
  assert.equal(code, 2);
  assert.match(stderr, /cannot write to the output directory[^]*--output-dir DIRECTORY/);
  assert.equal((await runCli(['run', '-d', ...flags, '--', 'x'], { home, cwd })).code, 2);
  assert.equal(node.seen.length, 0);
});

test('when a download fails, the error shows how to fetch the files later', async (t) => {
  const outputs = [{ path: 'x', sha256: '0'.repeat(64), size_bytes: 1 }];
  const { home, cwd } = await setup(t, {
    logs: (response) => end(response, { ...completed, outputs }),
    output: () => 'y',
  });
  const { stderr } = await runCli(['run', '-o', 'x', '--', 'x'], { home, cwd });
  assert.match(stderr, new RegExp(`corrupted in transit[^]*fetch ${id}`));
});

test('an output path outside the directory is rejected', async (t) => {
  const sha256 = createHash('sha256').update('x').digest('hex');
  const outputs = [{ path: 'x/../../evil', sha256, size_bytes: 1 }];
  const { home, cwd } = await setup(t, {
    logs: (response) => end(response, { ...completed, outputs }),
    output: () => 'x',
  });
  const { code, stderr } = await runCli(['run', '-o', 'x', '--', 'x'], { home, cwd });
  assert.equal(code, 7);
  assert.match(stderr, /outside the output directory/);
  assert.deepEqual(await readdir(cwd), []);
});

test('with --detach, the ID is printed and the task is not followed', async (t) => {
  const { home, node } = await setup(t, {});
  const { stdout, code } = await runCliToCompletion(['run', '-d', '--', 'x'], { home });
  assert.deepEqual([stdout, code], [`${id}\n`, 0]);
  assert.equal(node.seen.length, 1);
  const json = await runCliToCompletion(['run', '-d', '--format', 'json', '--', 'x'], { home });
  assert.equal(JSON.parse(json.stdout).id, id);
});

test('if the response to a submission is lost, the error says that the task may exist', async (t) => {
  const { home } = await setup(t, { submit: (response) => response.destroy() });
  const { code, stderr } = await runCli(['run', '--', 'x'], { home });
  assert.equal(code, 4);
  assert.match(stderr, /may have been submitted/);
});

test('a shell command line gets a hint, and a local script is uploaded', async (t) => {
  const failed = { ...completed, state: 'failed', exit_code: 127, reason: 'not started' };
  const { home, cwd, specs } = await setup(t, { logs: (response) => end(response, failed) });
  const { stderr } = await runCli(['run', 'ls | wc -l'], { home, cwd });
  assert.match(stderr, /this command needs a shell: .*run -- sh -c 'ls \| wc -l'/);
  await writeFile(join(cwd, 's.sh'), '#!/bin/sh\n', { mode: 0o755 });
  await runCli(['run', './s.sh'], { home, cwd });
  const [sent] = specs().slice(-1);
  assert.equal(sent.inputs[0].path, 's.sh');
});

test('a missing command is taken for an image only if this machine lacks it too', async (t) => {
  const { home } = await setup(t, {
    logs: (response) => end(response, { ...completed, state: 'failed', exit_code: 127 }),
  });
  const stderrOf = async (word: string) => (await runCli(['run', word], { home })).stderr;
  assert.match(await stderrOf('hello-world'), /muster docker run hello-world/);
  assert.doesNotMatch(await stderrOf('sort'), /is an image/);
});

test('map uploads a local script too', async (t) => {
  const { home, cwd, node } = await setup(t, {});
  await writeFile(join(cwd, 's.py'), '');
  for (const words of [
    ['python3 s.py {}', ':::', '1'],
    ['--array', '1-2', './s.py'],
  ]) {
    await runCli(['map', ...words], { home, cwd });
    assert.equal(JSON.parse(String(node.seen.at(-1)?.body)).spec.inputs[0].path, 's.py');
  }
});
