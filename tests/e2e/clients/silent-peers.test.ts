/** Tests that the client libraries distinguish a silent memory server from a slow one. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { cutConnections, signalMemoryServer, startCallers } from '../support/callers.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

describe('a memory server that does not respond', () => {
  let nas: MusterNode;
  let callers: Awaited<ReturnType<typeof startCallers>>;

  useTestBed(async (bed) => {
    const nodes = await bed.cluster(['first', 'nas'], { env: { MUSTER_MEMORY_LEND: '50m' } });
    [, nas] = nodes;
    callers = await startCallers(...nodes, 120);
    for (const line of ['alloc', 'write hello']) await expectEach(callers, line, 'ok');
  });

  async function expectEach(some: typeof callers, line: string, expected: string): Promise<void> {
    await Promise.all(
      Object.entries(some).map(async ([language, caller]) =>
        assert.equal(await caller.call(line), expected, language),
      ),
    );
  }

  test('a server that is only slow keeps its connections', async () => {
    // Pause the daemon first, because it would resume the stopped memory server.
    await nas.pause();
    await signalMemoryServer(nas, '-STOP');
    // This request would not be repeated after a lost connection.
    const added = expectEach(callers, 'add', '1');
    await Promise.race([added, delay(45_000)]);
    await signalMemoryServer(nas, '-CONT');
    await nas.resume();
    await added;
  });

  test('a read on a connection whose packets are dropped is repeated on a new one', async () => {
    // The TypeScript client detects only an unreachable address. See ../outages/changes.test.ts.
    const { typescript: _, ...others } = callers;
    await cutConnections(nas, 'drop');
    await expectEach(others, 'read', 'hello');
  });
});
