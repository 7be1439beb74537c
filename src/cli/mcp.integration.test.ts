/** Tests `muster mcp` with the official MCP client. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Client } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import { musterCommand } from '../../tests/support/muster-program.ts';
import { type TestCluster, testCluster } from '../daemon/testing/cluster.ts';
import { outputTail, TestWorker } from '../daemon/testing/worker.ts';
import { cliEnvironment, runCli } from './testing.ts';

let cluster: TestCluster;
let worker: TestWorker;

before(async () => {
  cluster = await testCluster();
  worker = new TestWorker(cluster, await cluster.join('nas'));
});
after(async () => {
  await worker.http.close();
  await cluster.stop();
});

/** Connects the official MCP client to a real `muster mcp` process, as an assistant would. */
async function assistant(mode: 'auto' | 'legacy', ...flags: readonly string[]) {
  const [command, ...entry] = musterCommand;
  const transport = new StdioClientTransport({
    command,
    args: [...entry, 'mcp', ...flags],
    env: cliEnvironment({ home: cluster.home }),
  });
  const client = new Client({ name: 'test', version: '1' }, { versionNegotiation: { mode } });
  await client.connect(transport);
  return client;
}

const textsOf = ({ content }: { readonly content?: unknown }) => JSON.stringify(content);

test('an MCP client can run a task and read its output', async () => {
  const client = await assistant('legacy', '--write');
  assert.equal(client.getServerVersion()?.name, 'muster');
  assert.match(client.getInstructions() ?? '', /cluster_status/);
  const args = { command: ['echo', 'hi'], wait_seconds: 30 };
  const running = client.callTool({ name: 'run_command', arguments: args });
  worker.end(await worker.run(), { stdout: outputTail('hi\n'), stderr: outputTail('') });
  assert.match(textsOf(await running), /completed.*all 3 bytes.*hi/);
  const { contents } = await client.readResource({ uri: 'muster://status' });
  assert.match(JSON.stringify(contents), /nodes/);
  const { resourceTemplates } = await client.listResourceTemplates();
  assert.equal(resourceTemplates.length, 3);
  await client.close();
});

test('--read-only offers only read-only tools, also with the newest protocol revision', async () => {
  const client = await assistant('auto', '--read-only');
  const { tools } = await client.listTools();
  assert.ok(tools.length > 5);
  assert.ok(tools.every(({ annotations }) => annotations?.readOnlyHint === true));
  await client.close();
});

test('a rejected call returns a tool error, and later calls still work', async () => {
  const client = await assistant('legacy');
  const refused = await client.callTool({ name: 'show_task', arguments: { task: 'nothing' } });
  assert.equal(refused.isError, true);
  assert.match(textsOf(refused), /NOT_FOUND/);
  const fine = await client.callTool({ name: 'list_nodes', arguments: {} });
  assert.notEqual(fine.isError, true);
  await client.close();
});

test('without a node the command exits immediately with an error', async () => {
  const { code, stdout, stderr } = await runCli(['mcp'], { stdin: { open: true } });
  assert.equal(code, 4, stderr);
  assert.equal(stdout, '');
  assert.match(stderr, /muster up/);
});
