/** Tests `muster top` in a pseudo-terminal. */
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { musterCommand } from '../../../tests/support/muster-program.ts';
import { sendData, startTestNode } from '../../client/testing.ts';
import { testTopData } from '../../core/nodes/inventory/testing/top-data.ts';
import { shellWords } from '../../lib/command-text.ts';
import { cliEnvironment, runCli } from '../testing.ts';

const options = { skip: spawnSync('script', ['--version']).error ? 'script is missing' : false };

async function startNode(t: TestContext): Promise<string> {
  const data = testTopData(3, 2);
  const node = await startTestNode(({ url }, response) => {
    const name = url.pathname.split('/').at(-1);
    if (name === 'nodes') return sendData(response, data.nodes);
    if (name === 'gpus') return sendData(response, data.gpus);
    sendData(response, name === 'tasks' ? data.tasks : data.status);
  });
  t.after(() => node.close());
  return node.home;
}

/** Starts `muster top` in a 100 × 24 terminal. */
function startTop(home: string, ...flags: readonly string[]) {
  const words = shellWords([...musterCommand, 'top', ...flags]);
  const line = `stty cols 100 rows 24; ${words}; stty -a | grep -o -- '-\\?icanon'; echo ended $?`;
  const env = { ...cliEnvironment({ home }), TERM: 'xterm', SHELL: '/bin/sh' };
  const child = spawn('script', ['-qec', line, '/dev/null'], { env });
  let shown = '';
  const waiting = new Set<() => void>();
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    shown += text.replaceAll('\u001b', '^');
    for (const check of waiting) check();
  });
  const until = (pattern: RegExp) =>
    new Promise<void>((resolve) => {
      const check = () => {
        if (!pattern.test(shown)) return;
        waiting.delete(check);
        resolve();
      };
      waiting.add(check);
      check();
    });
  return { child, until, shown: () => shown };
}

for (const [key, name] of [
  ['q', 'q'],
  ['\u0003', 'Ctrl-C'],
] as const) {
  test(`top draws, handles keys, and restores the terminal on ${name}`, options, async (t) => {
    const top = startTop(await startNode(t), '--interval', '300ms', '--no-color');
    const ended = once(top.child, 'close');
    await top.until(/\^\[\?1049h\^\[\?25l[\s\S]*n2 +online[\s\S]*q quit/);
    top.child.stdin.write('/n1\r');
    await top.until(/filter: n1/);
    top.child.stdin.write('1');
    await top.until(/\^\[H[^H]*NAME[^H]*n1 [^H]*q quit/);
    top.child.stdin.write(key);
    await ended;
    assert.match(top.shown(), /\^\[\?25h\^\[\?1049licanon\r\nended 0/);
  });
}

test('without a terminal top prints one snapshot, and JSON contains all data', async (t) => {
  const home = await startNode(t);
  const { stdout, code } = await runCli(['top'], { home });
  assert.equal(code, 0);
  assert.match(stdout, /^home.*\n\nNAME +STATE[\s\S]*\nn2 +online[\s\S]*\nGPU +MODEL[\s\S]*\nTASK/);
  assert.ok(!stdout.includes('\u001b'));
  const json = await runCli(['top', '--format', 'json'], { home });
  assert.deepEqual(Object.keys(JSON.parse(json.stdout)), ['status', 'nodes', 'gpus', 'tasks']);
});
