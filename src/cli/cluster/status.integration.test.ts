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
  assert.match(
    await muster('status'),
    /one +no: .*\n +two +no: .*\n +run: muster nodes invite\n\n/,
  );
});

test('status counts and lists the problems before an alert fires', async () => {
  const text = await muster('status');
  assert.match(text, /^ALERTS +none\nPROBLEMS +3$/m);
  assert.match(text, /\nNEEDS ATTENTION\n +first is suspect\n.*muster doctor.*\n +Service one: /);
});
