/** Tests the wheel of `muster python-client`. tests/package installs it with pip. */
import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { test } from 'node:test';
import { unzipped } from '../../lib/testing/unzip.ts';
import { runCliToCompletion } from '../testing.ts';

test('the wheel has every file of the Python client, and names its dependency', async (t) => {
  const path = (await runCliToCompletion(['python-client'])).stdout.trim();
  const [, name] =
    /\/muster-client-\w+\/(muster_client-[\w.]+)-py3-none-any\.whl$/.exec(path) ??
    assert.fail(path);
  t.after(() => rmSync(dirname(path), { recursive: true }));
  const files = unzipped(readFileSync(path));
  const root = join(import.meta.dirname, '../../../clients/python');
  for (const file of readdirSync(root, { recursive: true, encoding: 'utf8' }))
    if (/^(muster|ether)\/.*\.(py|typed)$/.test(file))
      assert.equal(
        files[file],
        readFileSync(join(root, file), 'utf8'),
        `add ${file} to sources.ts`,
      );
  const metadata = files[`${name}.dist-info/METADATA`] ?? '';
  assert.match(metadata, /^Requires-Dist: cloudpickle/m);
  assert.doesNotMatch(metadata, /undefined/);
});

test('a relative directory gives a relative path, which a lock file can keep', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'muster-wheel-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const { stdout } = await runCliToCompletion(['python-client', relative('.', directory)]);
  assert.match(stdout, /^\.\/.*\.whl\n$/);
  assert.ok(existsSync(stdout.trim()));
});
