/** Tests that `muster tasks wait` survives a node restart. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sendData, startTestNode } from '../../client/testing.ts';
import { runCli } from '../testing.ts';

test('waiting for a task or job array continues across a node restart', async (context) => {
  let requests = 0;
  const node = await startTestNode(({ url }, response) => {
    requests += 1;
    // Respond once, drop the next four connections, then report the end.
    const isDown = requests > 1 && requests < 6;
    const hasEnded = requests > 5;
    if (isDown) response.destroy();
    else if (url.pathname.includes('/arrays/'))
      sendData(response, { id: 'g', state: 'completed', ended_at: hasEnded ? '' : null, count: 1 });
    else sendData(response, { id: 'one', state: hasEnded ? 'completed' : 'running', exit_code: 0 });
  });
  context.after(() => node.close());
  for (const id of ['7t3k9q2m5x8w1v4n6b0c', 'g1']) {
    requests = 0;
    const { code, stderr } = await runCli(['tasks', 'wait', id], { home: node.home });
    assert.deepEqual([code, stderr], [0, ''], id);
    assert.equal(requests, 6, id);
  }
});
