/** Tests the recovery of the item ledger, and the copying of small files against hostile items. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Directory } from '../../../lib/linux/directory.ts';
import { descriptor } from '../../../lib/linux/mount-api.ts';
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
  const end = { stdout: btoa('result'), files: [] } as Partial<ItemEnd> as ItemEnd; // The ledger only stores it.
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

test('only a few ordinary files are copied', (t) => {
  for (const script of [
    'ln -s /etc/passwd a',
    'touch a; ln a b',
    'mkfifo a',
    'truncate -s 65M a',
    'touch $(seq 17)',
  ]) {
    const cwd = temporaryDirectory(t);
    using work = Directory.open(cwd);
    assert.deepEqual(listSmallTree(work, 'work'), []);
    execFileSync('sh', ['-ec', script], { cwd });
    assert.equal(listSmallTree(work, 'work'), undefined, script);
  }
});

test('a held file outlasts a restart and moves into a late directory, but not a reboot', async (t) => {
  const root = temporaryDirectory(t);
  const content = randomBytes(100_000);
  const ledger = new ItemLedger(root);
  t.after(() => ledger.close());
  fs.mkdirSync(join(root, 'active'));
  await ledger.recover();
  const [inspected = '', retired = '', lost = ''] = ['a', 'b', 'c'].map((name) => {
    const directory = join(root, 'active', name);
    const path = temporaryDirectory(t);
    using work = Directory.open(path);
    fs.writeFileSync(join(path, 'out'), content);
    const heldPath = (index: number) => ledger.heldPath(directory, index);
    const files = readSmallTree(work, listSmallTree(work, 'work') ?? [], heldPath);
    const end = { stdout: '', stderr: '', files, record: { launchedAt: 1000 } };
    ledger.add(directory, { name });
    ledger.update(directory, { end: end as Partial<ItemEnd> as ItemEnd }); // The rest is only stored.
    return directory;
  });
  fs.writeFileSync(ledger.heldPath('unrecorded', 0), '');
  ledger.close();
  await ledger.recover();
  using opened = descriptor(ledger.openFile(inspected, 'out') ?? -1);
  assert.deepEqual(fs.readFileSync(opened.fd), content);
  ledger.giveDirectory(inspected);
  assert.equal(ledger.openFile(inspected, 'out'), undefined);
  assert.deepEqual(fs.readFileSync(join(inspected, 'work/out')), content);
  ledger.remove(retired);
  assert.deepEqual(fs.readdirSync(join(root, 'items.files')), ['c.0']);

  ledger.close();
  const text = fs.readFileSync(join(root, 'items'), 'utf8');
  fs.writeFileSync(join(root, 'items'), text.replaceAll('"bootId":"', '$&old'));
  await ledger.recover();
  assert.deepEqual(ledger.entries(), []);
  assert.deepEqual(fs.readdirSync(lost).toSorted(), ['assignment.json', 'work']);
  assert.deepEqual(fs.readdirSync(join(root, 'items.files')), []);
});

test('a long log lasts as long as the controller may need it', async (t) => {
  const root = temporaryDirectory(t);
  const stdout = randomBytes(20_000);
  const ledger = new ItemLedger(root);
  t.after(() => ledger.close());
  for (const name of ['active', 'ended']) fs.mkdirSync(join(root, name));
  await ledger.recover();
  const pathOf = (name: string) => join(root, 'active', name);
  for (const name of ['inspected', 'retired', 'deleted', 'unrecorded', 'unretired']) {
    ledger.add(pathOf(name), { name });
    const logs = ledger.holdLogs(pathOf(name), { stdout, stderr: Buffer.from('short') });
    const end = { ...logs, files: [], record: { launchedAt: 1000 } };
    if (name === 'unrecorded') ledger.update(pathOf(name), { spare: join(root, 'spare') });
    else ledger.update(pathOf(name), { end: end as object as ItemEnd }); // The rest is only stored.
  }
  ledger.close();
  await ledger.recover();
  ledger.giveDirectory(pathOf('inspected'));
  assert.deepEqual(fs.readFileSync(join(pathOf('inspected'), 'stdout')), stdout);
  assert.equal(fs.readFileSync(join(pathOf('inspected'), 'stderr'), 'utf8'), 'short');
  ledger.remove(pathOf('retired'), { keepsLogs: true });
  ledger.remove(pathOf('deleted'));

  ledger.close();
  const text = fs.readFileSync(join(root, 'items'), 'utf8');
  fs.writeFileSync(join(root, 'items'), text.replaceAll('"bootId":"', '$&old'));
  await ledger.recover();
  assert.deepEqual(ledger.entries(), [], 'the log may not have reached the disk');
  assert.deepEqual(fs.readdirSync(join(root, 'ended')).toSorted(), ['retired', 'unretired']);
  assert.deepEqual(fs.readFileSync(join(root, 'ended/unretired/stdout')), stdout);
});

test('only a regular file of the announced size is accepted as the source of an input', (t) => {
  const outside = temporaryDirectory(t);
  const path = temporaryDirectory(t);
  const content = Buffer.concat([randomBytes(600_000), Buffer.alloc(20_000)]);
  fs.writeFileSync(join(outside, 'a'), content);
  using work = Directory.open(path);
  using source = descriptor(fs.openSync(join(outside, 'a'), 'r'));
  using device = descriptor(fs.openSync('/dev/zero', 'r'));
  const file = { path: 'a', mode: 0o600, sizeBytes: content.length, source: source.fd };
  writeSmallTree(work, [file]);
  assert.deepEqual(fs.readFileSync(join(path, 'a')), content);
  for (const change of [
    { path: 'b', sizeBytes: 1 },
    { path: 'c', source: device.fd },
  ])
    assert.throws(() => writeSmallTree(work, [{ ...file, ...change }]), /is not a file of/);
});

test('a link that appears later is never followed', (t) => {
  const path = temporaryDirectory(t);
  const outside = temporaryDirectory(t);
  using work = Directory.open(path);
  const file = { path: 'd/a', mode: 0o644, modifiedAt: 1000, base64: btoa('a') };
  writeSmallTree(work, [file]);
  const entries = listSmallTree(work, 'work') ?? [];
  assert.deepEqual(readSmallTree(work, entries, () => '').at(-1), file);
  fs.renameSync(join(path, 'd'), join(outside, 'd'));
  fs.symlinkSync(join(outside, 'd'), join(path, 'd'));
  assert.throws(() => readSmallTree(work, entries, () => ''));
  for (const name of ['d/b', '../b'])
    assert.throws(() => writeSmallTree(work, [{ ...file, path: name }]));
  assert.deepEqual(fs.readdirSync(join(outside, 'd')), ['a']);
});
