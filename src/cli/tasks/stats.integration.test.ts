/** Tests the tables of `muster stats` and `muster ps`. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { sendData, startTestNode } from '../../client/testing.ts';
import { runCliToCompletion } from '../testing.ts';

const task = (id: string, name: string, node: string, isReplica: boolean) => ({
  id,
  name,
  node,
  node_id: node,
  is_replica: isReplica,
  state: 'running',
  attempt: 2,
  array: null,
  index: null,
  reason: null,
  exit_code: null,
  execution_ms: 5,
  ...(isReplica ? { image: 'nginx:1@sha256:ab', command: [] } : { command: ['make'] }),
});
const load = (id: string, attempt: number) => ({
  task_id: id,
  attempt,
  cpu_percent: 20,
  memory_bytes: 2 ** 20,
});
const responses: Record<string, unknown> = {
  tasks: [
    task('a', 'web', 'nas', true),
    task('b', 'web', 'pi', true),
    task('c', 'build', 'pi', false),
  ],
  nas: { loads: [load('a', 2), load('c', 2)] },
  pi: { loads: [load('b', 2), load('c', 1)] },
};
const server = await startTestNode(({ url }, response) =>
  sendData(response, responses[url.pathname.split('/').at(-1) ?? ''] ?? []),
);
after(() => server.close());

async function muster(line: string): Promise<string> {
  const { code, stdout, stderr } = await runCliToCompletion(line.split(' '), { home: server.home });
  assert.equal(code, 0, stderr);
  return stdout;
}

test('stats sums the replicas of a service, and counts only the current attempt on its own node', async () => {
  assert.match(
    await muster('docker stats --no-stream'),
    /\nbuild +task +- +- +1 +pi\nweb +service +40\.0 % +2(\.0)? MiB +2 +nas,pi\n$/,
  );
});

test('ps starts with the name and ends with the image or the command, but CSV starts with the id', async () => {
  assert.match(
    await muster('ps --state running'),
    /^NAME +ID .*\n(web .* nginx:1\n){2}build .* make\n$/,
  );
  assert.match(await muster('ps --format csv'), /^id,state,/);
});
