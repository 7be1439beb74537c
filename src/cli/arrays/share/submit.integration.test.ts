/** Tests how the command line saves a batch in a share, and what it rejects. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { runCli } from '../../testing.ts';

const { cluster } = await startCluster();
const cwd = join(cluster.home, 'project');
mkdirSync(cwd);
for (const name of ['shrink.sh', 'a.jpg']) writeFileSync(join(cwd, name), name);
const env = { XDG_CACHE_HOME: join(cluster.home, 'cache') };
const muster = (line: string) => runCli(line.split(' '), { home: cluster.home, cwd, env });
const every = '--every @yearly --queue-if-unsatisfiable';

test('a saved batch has the local script, and leaves the files of its items to the share', async () => {
  const flags = `--share photos/2026/ --into small --input {.}.xmp -j 2 --reuse ${every}`;
  const { code, stdout, stderr } = await muster(`map ${flags} ./shrink.sh {} ::: *.jpg`);
  assert.equal(code, 0, stderr);
  const { spec } = cluster.modules.schedules.schedules.find(stdout.trim()) ?? assert.fail(stdout);
  assert.deepEqual(
    spec.inputs?.map(({ path }) => path),
    ['shrink.sh'],
  );
  assert.deepEqual(spec.share_batch, {
    directory: 'photos/2026',
    destination: 'photos/2026/small',
    lists: [{ words: ['*.jpg'] }],
    item_inputs: ['{.}.xmp'],
    shell: true,
    max_running: 2,
  });
  assert.doesNotMatch(stderr, /as they are today/);
});

test('a schedule with local files reports that it keeps them as they are', async () => {
  const { stderr } = await muster(`run ${every} --input a.jpg -- wc a.jpg`);
  assert.match(stderr, /files of --input as they are today; .* muster map --share/);
});

test('a pattern that the local shell has expanded gets a warning', async () => {
  const { stderr } = await muster(`map --share photos ${every} wc ::: a.jpg`);
  assert.match(stderr, /put the pattern in quotes/);
});

test('flags that need this machine, or a share, are rejected', async () => {
  for (const [line, problem] of [
    [`map ${every} wc ::: a.jpg`, /scheduled batch requires --share/],
    ['map --share photos --sync wc ::: *.jpg', /cannot be used with --sync/],
    ['map --share photos --into ../out wc ::: *.jpg', /--output-share/],
    ['map --detach --into out wc ::: a.jpg', /cannot be used with --detach/],
  ] as const)
    assert.match((await muster(line)).stderr, problem);
});
