/** Tests the choice between the bundled and the installed etcd. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { runProgram } from '../../lib/system/programs.ts';
import { etcdEnvironment, selectEtcd } from './etcd-program.ts';

async function homeWithBundle(t: TestContext, script = 'echo etcd Version: 3.5.99') {
  const home = await mkdtemp(join(tmpdir(), 'muster-etcd-'));
  t.after(() => rm(home, { recursive: true }));
  await writeFile(join(home, `${process.arch}.gz`), gzipSync(`#!/bin/sh\n${script}`));
  return home;
}

test('a new member runs the bundled etcd, unless the leader has another version', async (t) => {
  const home = await homeWithBundle(t);
  assert.equal(await selectEtcd(home, undefined, home), '3.5');
  assert.match(await runProgram('etcd', ['--version'], { env: etcdEnvironment(home) }), /3\.5\.99/);
  await assert.rejects(selectEtcd(home, '3.77', home), { message: 'etcd 3.77 is not installed' });
  assert.ok(!existsSync(join(home, 'etcd/bin/etcd')));
});

test('the bundled etcd is not used if it cannot run, or if the member already has data', async (t) => {
  const member = await homeWithBundle(t);
  await mkdir(join(member, 'etcd'));
  await writeFile(join(member, 'etcd/member.json'), '{}');
  for (const home of [member, await homeWithBundle(t, 'exit 127')]) {
    await selectEtcd(home, undefined, home).catch(() => undefined);
    assert.ok(!existsSync(join(home, 'etcd/bin/etcd')), home);
  }
});
