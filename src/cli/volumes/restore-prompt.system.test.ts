/** Tests the questions of `muster restore` in a pseudo-terminal, which script(1) provides. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { test } from 'node:test';
import { musterCommand } from '../../../tests/support/muster-program.ts';
import { until } from '../../../tests/support/until.ts';
import { storageNode } from '../../apps/backups/testing.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { shellWords } from '../../lib/command-text.ts';
import { cliEnvironment, runCliToCompletion } from '../testing.ts';

const { cluster, client } = await startCluster();
const { home } = cluster;
const node = await storageNode(cluster, 'nas');
const muster = async (line: string) => (await runCliToCompletion(line.split(' '), { home })).stdout;

/** Types an answer at each prompt, and returns the output. */
async function restore(...answers: readonly string[]): Promise<string> {
  const line = shellWords([...musterCommand, 'restore', 'db']);
  const env = { ...cliEnvironment({ home }), SHELL: '/bin/sh' };
  const child = spawn('script', ['-qec', line, '/dev/null'], { env });
  let output = '';
  let typed = 0;
  for await (const chunk of child.stdout) {
    output += String(chunk);
    if (new Set(output.match(/\[(1\/2\/Cancel|y\/N)\]/g)).size > typed)
      child.stdin.write(`${answers[typed++] ?? ''}\r`);
  }
  return output;
}

test('a restore uses the snapshot that the user chooses, and none by default', async () => {
  const json = { name: 'RESTIC_PASSWORD', value: 'pw' };
  await client.call('POST', '/api/v1/secrets', { key: await cluster.key('admin'), json });
  await muster('deploy db --detach --cpus 0.1 --memory 16m --volume data:/data -- db');
  await until('the volume exists', () => cluster.modules.volumes.volumes.findUsed('data'));
  for (const bytes of [100 << 20, 1024]) {
    node.facts.set('data', { bytes });
    await muster('backup db --to /usb');
  }
  const [sound, shrunk] = (await muster('snapshots db -q')).split('\n');

  assert.match(await restore(''), /1: restore the last sound.*2: restore the newest.*ERROR/s);
  assert.match(await restore('2', 'n'), new RegExp(`Snapshot ${shrunk}.*cancelled`, 's'));
  assert.ok(!node.jobs.some(({ action }) => action === 'fetch'));
  assert.match(await restore('1', 'y'), new RegExp(`restored db from the snapshot ${sound}`));
});
