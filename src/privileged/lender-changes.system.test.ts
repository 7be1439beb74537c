/** Tests how root's record of the lending rules is created and changed. */
import assert from 'node:assert/strict';
import { chmod, chown, mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { serviceUids } from '../lib/system/service-users.ts';
import { adoptRules, withApproval } from './approve-rules.ts';
import { approvedRulesFile } from './approved-rules.ts';

async function homeWith(t: TestContext, rules: string): Promise<string> {
  const home = await mkdtemp(join(tmpdir(), 'approved-'));
  t.after(() => rm(home, { recursive: true }));
  await mkdir(join(home, 'run'));
  await writeFile(join(home, 'lending.json'), rules);
  return home;
}

test("the daemon's rules are adopted once, without their shared directories", async (t) => {
  const home = await homeWith(t, '{"cpus":2,"directories":["/etc","/mnt"]}');
  await adoptRules(home, false);
  await writeFile(join(home, 'lending.json'), '{}');
  await adoptRules(home, false);
  assert.deepEqual(await approvedRulesFile(home).read(), { cpus: 2, directories: [] });
  assert.deepEqual(await readdir(join(home, 'run')), ['lending.json']);
});

test('rules that root wrote are adopted whole, and unreadable rules turn lending off', async (t) => {
  for (const [text, expected] of [
    ['{"directories":["/mnt"]}', { directories: ['/mnt'] }],
    ['{', { is_on: false, directories: [] }],
  ] as const) {
    const home = await homeWith(t, text);
    await adoptRules(home, true);
    assert.deepEqual(await approvedRulesFile(home).read(), expected);
  }
});

test('a change that the daemon rejects is not approved', {
  skip: process.getuid?.() !== 0 && 'needs root',
}, async (t) => {
  const home = await homeWith(t, '{}');
  await chown(home, 0, serviceUids.daemon);
  await chmod(home, 0o1771);
  await withApproval(home, { rules: { cpus: 1 } }, async () => {});
  await assert.rejects(
    withApproval(home, { rules: { cpus: 999 } }, () => Promise.reject(new Error('no'))),
  );
  assert.equal((await approvedRulesFile(home).read()).cpus, 1);
});

test('a daemon cannot keep an access by rejecting its revocation', {
  skip: process.getuid?.() !== 0 && 'needs root',
}, async (t) => {
  const home = await homeWith(t, '{"privileged":true,"directories":["/mnt"]}');
  await adoptRules(home, true);
  await chown(home, 0, serviceUids.daemon);
  await chmod(home, 0o1771);
  for (const change of [{ rules: { is_on: false, privileged: false } }, { unshare: '/mnt' }])
    await assert.rejects(withApproval(home, change, () => Promise.reject(new Error('no'))));
  const { is_on: isOn, privileged, directories } = await approvedRulesFile(home).read();
  assert.deepEqual([isOn, privileged, directories], [false, false, []]);
});
