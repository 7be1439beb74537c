/** Tests that commands refuse a data directory of another format before they change it. */
import assert from 'node:assert/strict';
import { lstatSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { runCli } from '../cli/testing.ts';
import { openIdentity } from '../cluster/membership/identity/identity-directory.ts';
import { formatFileName } from '../lib/system/data-format.ts';
import { temporaryDirectory } from '../platform/store/testing/sqlite-store.ts';

/** The change time also reveals a new owner or mode, and a file that was created and deleted again. */
function changeTimes(home: string) {
  const paths = ['.', ...readdirSync(home, { recursive: true, encoding: 'utf8' })];
  return paths.map((path) => [path, lstatSync(join(home, path)).ctimeMs]);
}

const commands = [
  'up --detach',
  '__daemon',
  'join 127.0.0.1:1 --new-identity',
  'system restart',
  'lend off',
  'admin restore /usr',
  'store migrate sqlite',
  ...(process.getuid?.() === 0 ? ['setup --dry-run'] : []),
];

for (const command of commands) {
  test(`muster ${command} leaves an incompatible data directory unchanged, and names its volumes`, async (t) => {
    const home = temporaryDirectory(t);
    await openIdentity(home, {});
    rmSync(join(home, 'identity', formatFileName));
    mkdirSync(join(home, 'attempts/volumes/photos/files'), { recursive: true });
    const before = changeTimes(home);
    const { code, stderr } = await runCli(command.split(' '), { home });
    assert.notEqual(code, 0);
    assert.match(stderr, /the data directory is from an incompatible version of Muster/);
    assert.ok(stderr.includes(`${home}/attempts/volumes/NAME/files`), stderr);
    assert.ok(stderr.includes(`mv ${home} ${home}.old`), stderr);
    assert.deepEqual(changeTimes(home), before);
  });
}
