/** Tests the advice in `muster status`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../daemon/testing/setup.ts';
import { runCliToCompletion } from '../testing.ts';

const { cluster } = await startCluster();

async function muster(line: string): Promise<string> {
  const { code, stdout, stderr } = await runCliToCompletion(line.split(' '), {
    home: cluster.home,
  });
  assert.equal(code, 0, stderr);
  return stdout;
}

test('status prints a command once for all applications that need it', async () => {
  for (const name of ['one', 'two'])
    await muster(`deploy ${name} --detach --queue-if-unsatisfiable -- serve`);
  assert.match(await muster('status'), /one +no: .*\n +two +no: .*\n +run: muster nodes invite\n$/);
});
