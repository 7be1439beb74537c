/** End-to-end test of `muster mcp` with the official MCP client and a real node. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Client } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import { musterCommand } from '../../support/muster-program.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

describe('the MCP server', () => {
  let node: MusterNode;
  useTestBed(async (bed) => {
    [node] = await bed.cluster(['nas']);
  });

  test('runs a command on a node and returns its output', async (t) => {
    const [command, ...entry] = musterCommand;
    const client = new Client({ name: 'test', version: '1' });
    t.after(() => client.close());
    await client.connect(
      new StdioClientTransport({
        command,
        args: [...entry, 'mcp', '--write'],
        env: { ...node.env },
      }),
    );
    const { content } = await client.callTool({
      name: 'run_command',
      arguments: { command: ['sh', '-c', 'echo "$((6 * 7)) on $MUSTER_NODE"'], wait_seconds: 30 },
    });
    assert.match(JSON.stringify(content), /completed.*42 on nas/);
  });
});
