import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runCli } from '../../cli/testing/run-cli.ts';
import { sendData, startTestNode } from '../../client/testing/fake-node.ts';

test('who waits for a task or a group goes on when the node restarts', async (context) => {
  let asked = 0;
  const node = await startTestNode(({ url }, response) => {
    asked += 1;
    // Each is running, cuts the connection until it is asked again and again, and ends.
    const isDown = asked > 1 && asked < 6;
    const isOver = asked > 5;
    if (isDown) response.destroy();
    else if (url.pathname.includes('/groups/'))
      sendData(response, { id: 'g', state: 'completed', ended_at: isOver ? '' : null, count: 1 });
    else sendData(response, { id: 'one', state: isOver ? 'completed' : 'running', exit_code: 0 });
  });
  context.after(() => node.close());
  for (const id of ['7t3k9q2m5x8w1v4n6b0c', 'g1']) {
    asked = 0;
    const { code, stderr } = await runCli(['tasks', 'wait', id], { home: node.home });
    assert.deepEqual([code, stderr], [0, ''], id);
    assert.equal(asked, 6, id);
  }
});
