/** Tests the recovery of the item ledger, and the copying of small files against hostile items. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Directory } from '../../../lib/linux/directory.ts';
import { temporaryDirectory } from '../../../platform/store/testing/sqlite-store.ts';
import { type ItemEnd, ItemLedger } from './item-ledger.ts';
import { listSmallTree, readSmallTree, writeSmallTree } from './small-trees.ts';

test('results survive a torn line and a reboot, without new files', async (t) => {
  const root = temporaryDirectory(t);
  const file = join(root, 'items');
  const active = join(root, 'active');
  fs.mkdirSync(active);
  const ledger = new ItemLedger(root);
  t.after(() => ledger.close());
  await ledger.recover();
  for (const name of ['ended', 'waiting', 'retired'])
    assert.ok(ledger.add(join(active, name), { name }));
  const end = { stdout: btoa('result') } as ItemEnd; // The ledger only stores it.
  ledger.update(join(active, 'ended'), { spare: join(root, 'spare'), end });
  ledger.remove(join(active, 'retired'));
  const restart = async (change: (text: string) => string) => {
    ledger.close();
    fs.writeFileSync(file, change(fs.readFileSync(file, 'utf8')));
    await ledger.recover();
    return ledger.entries().map(([, item]) => item.end);
  };
  assert.deepEqual(await restart((text) => `${text}["torn`), [end, undefined]);
  assert.deepEqual(fs.readdirSync(active), []);
  assert.deepEqual(await restart((text) => text.replaceAll('"bootId":"', '$&old')), [end]);
  assert.deepEqual(
    fs.readdirSync(active),
    ['waiting'],
    'it may have started, so it is adopted as usual',
  );
});

test('only a few small, ordinary files are copied', (t) => {
  for (const script of [
    'ln -s /etc/passwd a',
    'touch a; ln a b',
    'mkfifo a',
    'truncate -s 1M a',
    'touch $(seq 17)',
  ]) {
    const cwd = temporaryDirectory(t);
    using work = Directory.open(cwd);
    assert.deepEqual(listSmallTree(work, 'work'), []);
    execFileSync('sh', ['-ec', script], { cwd });
    assert.equal(listSmallTree(work, 'work'), undefined, script);
  }
});

test('a link that appears later is never followed', (t) => {
  const path = temporaryDirectory(t);
  const outside = temporaryDirectory(t);
  using work = Directory.open(path);
  const file = { path: 'd/a', mode: 0o644, modifiedAt: 1000, base64: btoa('a') };
  writeSmallTree(work, [file]);
  const entries = listSmallTree(work, 'work') ?? [];
  assert.deepEqual(readSmallTree(work, entries).at(-1), file);
  fs.renameSync(join(path, 'd'), join(outside, 'd'));
  fs.symlinkSync(join(outside, 'd'), join(path, 'd'));
  assert.throws(() => readSmallTree(work, entries));
  for (const name of ['d/b', '../b'])
    assert.throws(() => writeSmallTree(work, [{ ...file, path: name }]));
  assert.deepEqual(fs.readdirSync(join(outside, 'd')), ['a']);
});
