/** Tests which local reads of a Compose project count as outside its directory. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { type LocalUse, localAccessOf } from './local-access.ts';

test('paths count as outside by their targets, and variables unless they select the project', (t) => {
  const home = realpathSync(mkdtempSync(join(tmpdir(), 'compose-access-')));
  t.after(() => rmSync(home, { recursive: true }));
  const key = join(home, 'key');
  const project = join(home, 'shop');
  const inside = (path: string) => join(project, path);
  for (const name of ['conf', 'plain', 'binary']) mkdirSync(inside(name), { recursive: true });
  for (const path of [key, inside('compose.yaml')]) writeFileSync(path, '');
  symlinkSync('../../key', inside('conf/link'));
  symlinkSync(key, Buffer.concat([Buffer.from(inside('binary/')), Buffer.from([0xff])]));
  symlinkSync('../compose.yaml', inside('plain/link'));
  symlinkSync('.', inside('plain/cycle'));
  const nothing = { fileFlags: [project], envFileFlags: [], read: [], copied: [], variables: [] };
  const accessOf = (use: Partial<LocalUse>) =>
    localAccessOf({ ...nothing, ...use }).map(({ name }) => name);

  for (const use of [
    { read: [key] },
    { read: [inside('conf/link')] },
    { copied: [inside('conf')] },
  ])
    assert.deepEqual(accessOf(use), [`file:${key}`]);
  assert.equal(accessOf({ copied: [inside('binary')] }).length, 1);
  assert.deepEqual(accessOf({ read: [inside('conf')], copied: [inside('plain')] }), []);
  assert.deepEqual(accessOf({ read: [key], envFileFlags: [key] }), []);
  assert.deepEqual(accessOf({ variables: ['PWD', 'TOKEN'] }), ['env:TOKEN']);
  assert.deepEqual(accessOf({ fileFlags: ['/'], read: [key] }), [`file:${key}`]);
});
