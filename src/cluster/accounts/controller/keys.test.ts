/** Tests the storage, lookup and revocation of API keys. */

import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import { createSystemRandom } from '../../../lib/system/random.ts';
import { consentTo } from '../../../platform/removals/testing.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { audit, ManualClock } from '../../membership/enrolment/testing.ts';
import { Keys } from './keys.ts';

async function setup() {
  const store = createMemoryStore();
  await store.open();
  const clock = new ManualClock();
  const trusted = new Set<string>();
  const open = async () => {
    const keys = new Keys({
      store,
      clock,
      random: createSystemRandom(),
      authority: { fingerprint: 'ab'.repeat(32) },
      isTrustedNode: (id) => trusted.has(id),
    });
    await keys.start();
    return keys;
  };
  return { store, clock, trusted, open, keys: await open() };
}

const newKey = { name: 'ci', role: 'submitter', expiresInMs: null } as const;

test('key lookup ignores case and surrounding white space, and rejects near matches', async () => {
  const { keys } = await setup();
  const { key, record } = await keys.create(newKey, audit);
  for (const text of [key, key.toUpperCase(), ` ${key}\n`, key]) {
    assert.equal(keys.find(text)?.id, record.id);
  }
  const last = key.at(-1) === 'q' ? 'p' : 'q';
  for (const text of ['', key.slice(0, -1), key.slice(0, -1) + last, `${key}0`, 'x'.repeat(9999)]) {
    assert.equal(keys.find(text), undefined, text);
  }
});

test('a key is invalid after it expires or is removed by id or name', async () => {
  const { clock, keys } = await setup();
  const short = await keys.create({ ...newKey, name: 'short', expiresInMs: 1000 }, audit);
  const byName = await keys.create(newKey, audit);
  const byId = await keys.create({ ...newKey, name: 'other' }, audit);
  assert.ok(keys.find(short.key) && keys.find(byName.key) && keys.find(byId.key));
  clock.advance(1000);
  assert.equal(keys.find(short.key), undefined);
  await keys.remove('ci', await consentTo('key', keys.get('ci').id), audit);
  assert.equal(keys.find(byName.key), undefined);
  await keys.remove(byId.record.id, await consentTo('key', keys.get(byId.record.id).id), audit);
  assert.equal(keys.find(byId.key), undefined);
  await assert.rejects(keys.remove('ci', await consentTo('key', 'ci'), audit), {
    code: 'NOT_FOUND',
  });
});

test('keys survive a restart, and only their hashes are stored', async () => {
  const { store, keys, open } = await setup();
  const { key, record } = await keys.create(newKey, audit);
  assert.equal((await open()).find(key)?.name, 'ci');
  const stored = JSON.stringify(await store.documents('api_keys'));
  assert.ok(!stored.includes(key) && !stored.includes(key.split('_')[3] ?? 'none'));
  assert.ok(stored.includes(record.hash));
});

test('key names are unique, and a failed commit creates no key', async () => {
  const { store, keys } = await setup();
  const twice = await Promise.allSettled([keys.create(newKey, audit), keys.create(newKey, audit)]);
  assert.deepEqual(
    twice.map(({ status }) => status),
    ['fulfilled', 'rejected'],
  );
  await store.close();
  await assert.rejects(keys.create({ ...newKey, name: 'new' }, audit));
  assert.deepEqual(
    keys.list().map(({ name }) => name),
    ['ci'],
  );
});

test('lookup by name returns the current key, also after a restart', async () => {
  const { keys, open } = await setup();
  assert.equal(keys.findByName('ci'), undefined);
  const first = await keys.create(newKey, audit);
  assert.equal(keys.findByName('ci')?.id, first.record.id);
  const rollbacks = keys.end(first.record).map((step) => step.apply());
  assert.equal(keys.findByName('ci'), undefined);
  for (const rollBack of rollbacks) rollBack();
  assert.equal(keys.findByName('ci')?.id, first.record.id);
  await keys.remove('ci', await consentTo('key', keys.get('ci').id), audit);
  const second = await keys.create(newKey, audit);
  for (const one of [keys, await open()]) assert.equal(one.findByName('ci')?.id, second.record.id);
});

test('a node ticket is valid only while the node that it names is trusted', async () => {
  const { keys, trusted } = await setup();
  const { key } = await keys.create(newKey, audit);
  const [node, other] = ['a'.repeat(32), 'b'.repeat(32)] as const;
  const secret = Buffer.from(key.slice(40, 72));
  const mask = hash(
    'sha256',
    Buffer.concat([hash('sha256', secret, 'buffer'), Buffer.from(node)]),
    'buffer',
  );
  const proof = Buffer.from(secret.map((byte, index) => byte ^ mask.readUInt8(index)));
  const ticket = `${key.slice(0, 40)}${node}_${proof.toString('hex')}`;
  trusted.add(other);
  assert.equal(keys.find(ticket), undefined);
  assert.equal(keys.find(ticket.replace(node, other)), undefined);
  trusted.add(node);
  assert.equal(keys.find(ticket)?.role, 'submitter');
  trusted.delete(node);
  assert.equal(keys.find(ticket), undefined);
});
