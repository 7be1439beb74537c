/** Tests how root changes the lending rules of a lent machine. */
import assert from 'node:assert/strict';
import { chmod, chown, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { markLent } from '../lib/system/machine-mode.ts';
import { serviceUids } from '../lib/system/service-users.ts';
import { withLenderChange } from './lender-changes.ts';
import { readStoredRules } from './lending-rules.ts';

async function homeWith(t: TestContext, rules: string): Promise<string> {
  const home = await mkdtemp(join(tmpdir(), 'approved-'));
  t.after(() => rm(home, { recursive: true }));
  await chown(home, 0, serviceUids.daemon);
  await chmod(home, 0o1771);
  await writeFile(join(home, 'lending.json'), rules);
  await markLent(home);
  return home;
}

const asRoot = { skip: process.getuid?.() !== 0 && 'needs root' };
const reject = () => Promise.reject(new Error('no'));

test('rules that the daemon of a lent machine has planted turn lending off', asRoot, async (t) => {
  const home = await homeWith(t, '{"directories":["/etc"]}');
  await chown(join(home, 'lending.json'), serviceUids.daemon, 0);
  assert.deepEqual(await readStoredRules(home), { is_on: false });
});

test('a change that the daemon rejects is not stored', asRoot, async (t) => {
  const home = await homeWith(t, '{}');
  await withLenderChange(home, { cpus: 1 }, async () => {});
  await assert.rejects(withLenderChange(home, { cpus: 999 }, reject));
  assert.deepEqual(await readStoredRules(home), { cpus: 1 });
});

test('a daemon cannot keep an access by rejecting its revocation', asRoot, async (t) => {
  const home = await homeWith(t, '{"directories":["/mnt"]}');
  for (const change of [{ is_on: false }, { unshare: '/mnt' }])
    await assert.rejects(withLenderChange(home, change, reject));
  const { is_on: isOn, directories } = await readStoredRules(home);
  assert.deepEqual([isOn, directories], [false, []]);
});
