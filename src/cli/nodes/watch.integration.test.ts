/** Tests `muster nodes list --watch`. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { sendError, startTestNode } from '../../client/testing.ts';
import { runCli } from '../testing.ts';

const columns = ['id', 'name', 'state', 'roles', 'cpu_usage'];
const tables = { nodes: { columns, rows: [['n1', 'nas', 'online', ['worker'], 5]] } };
const busier = { nodes: { changed: { cpu_usage: { values: [80] } } } };
const offline = { nodes: { changed: { state: { values: ['offline'] } } } };

/** Starts a fake node that streams these events once and rejects the reconnection. */
async function setup(t: TestContext, snapshot: object, ...updates: readonly object[]) {
  let calls = 0;
  const node = await startTestNode((_, response) => {
    calls += 1;
    if (calls > 1) return sendError(response, 403, 'PERMISSION_DENIED');
    response.setHeader('content-type', 'text/event-stream');
    response.write(`event: snapshot\nid: a-1\ndata: ${JSON.stringify(snapshot)}\n\n`);
    for (const update of updates) {
      response.write(
        `event: device_update\nid: a-2\ndata: ${JSON.stringify({ tables: update })}\n\n`,
      );
    }
    response.end();
  });
  t.after(() => node.close());
  return node;
}

test('the list is reprinted only when a displayed value changes', async (t) => {
  const { home, seen } = await setup(t, { at: '', tables }, busier, offline);
  const { stdout, code } = await runCli(['nodes', 'list', '--watch'], { home });
  assert.deepEqual(
    stdout.match(/nas +\w+/g)?.map((line) => line.split(/ +/)),
    [
      ['nas', 'online'],
      ['nas', 'offline'],
    ],
  );
  assert.equal(seen.at(-1)?.headers['last-event-id'], 'a-2');
  assert.notEqual(code, 0);
});

test('with --format json, every change prints one line with all nodes', async (t) => {
  const { home } = await setup(t, { at: '', tables }, busier);
  const { stdout } = await runCli(['nodes', 'list', '--watch', '--format', 'json'], { home });
  const lines = stdout.trimEnd().split('\n');
  assert.deepEqual(
    lines.map((line) => JSON.parse(line)[0].cpu_usage),
    [5, 80],
  );
});

test('a note is printed when the data is a node’s local view', async (t) => {
  const { home } = await setup(t, { at: '', known_by: 'pi\u001b[2J', tables });
  const { stderr } = await runCli(['nodes', 'list', '--watch'], { home });
  assert.match(stderr, /the controller is unreachable; showing the local view of pi\\x1b\[2J/);
});
