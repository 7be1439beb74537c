/** Checks what `muster run` loads before it submits its task, because loading delays every command. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { parseSync } from 'oxc-parser';
import { startCluster } from '../../daemon/testing/setup.ts';

const sources = join(import.meta.dirname, '..', '..');
/** Ajv takes 10 ms to load, and node:stream, node:net, node:zlib and node:crypto take several each. */
const allowed = new Set([
  'commander',
  'eventsource-parser',
  ...['child_process', 'fs', 'fs/promises', 'os', 'path', 'timers/promises', 'tty'].map(
    (name) => `node:${name}`,
  ),
]);

const { cluster } = await startCluster();

test('muster run loads only light packages and built-in modules', async () => {
  const preload = join(cluster.home, 'list-modules.cjs');
  const list = `process.on('exit', () => console.error(Object.keys(require.cache).join('\\n')));`;
  writeFileSync(preload, list);
  const command = ['run', '--detach', '--no-stdin', '--queue-if-unsatisfiable', '--', 'true'];
  const { stderr } = await promisify(execFile)(
    process.execPath,
    ['--preload', preload, join(sources, 'main.ts'), ...command],
    { env: { MUSTER_HOME: cluster.home } },
  );
  const loaded = stderr.split('\n').filter((path) => path.startsWith(`${sources}/`));
  assert.ok(loaded.includes(join(sources, 'cli/tasks/run.ts')), stderr);
  const heavy = loaded.flatMap((path) =>
    parseSync(path, readFileSync(path, 'utf8'))
      .program.body.flatMap((node) =>
        node.type === 'ImportDeclaration' && node.importKind !== 'type' ? [node.source.value] : [],
      )
      .filter((name) => !name.startsWith('.') && !allowed.has(name))
      .map((name) => `${relative(sources, path)} imports ${name}`),
  );
  assert.deepEqual(heavy, [], 'move what the command needs from that file into a separate one');
});
