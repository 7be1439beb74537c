import assert from 'node:assert/strict';
import { createPublicKey, verify } from 'node:crypto';
import { chmod, mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { afterEach, beforeEach } from 'node:test';
import {
  identityDirectory,
  keepMovedIdentity,
  openIdentity,
  replaceIdentity,
} from './identity-directory.ts';

const here = { 'machine-id': ['a'.repeat(32)] };
const elsewhere = { 'machine-id': ['b'.repeat(32)] };
let home: string;

beforeEach(async () => {
  home = join(await mkdtemp(join(tmpdir(), 'trust-identity-')), 'home');
});
afterEach(() => rm(join(home, '..'), { recursive: true, force: true }));

async function modeOf(path: string): Promise<string> {
  return ((await stat(path)).mode & 0o777).toString(8);
}

test('a node makes its identity once, and has it from then on', async () => {
  const first = await openIdentity(home, here);
  assert.equal(first.kind, 'created');
  const second = await openIdentity(home, here);
  assert.equal(second.kind, 'ready');
  assert.equal(second.identity.nodeId, first.identity.nodeId);
  assert.equal(second.identity.tlsKeyPem, first.identity.tlsKeyPem);
  assert.match(first.identity.nodeId, /^[0-9a-f]{32}$/);
});

test('the identity key signs, and its public key verifies', async () => {
  const { identity } = await openIdentity(home, here);
  const x = Buffer.from(identity.publicKey).toString('base64url');
  const key = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' });
  assert.ok(verify(null, Buffer.from('beacon'), key, identity.sign(Buffer.from('beacon'))));
});

test('nobody else can read the keys, also after a copy made them readable', async () => {
  await openIdentity(home, here);
  const directory = identityDirectory(home);
  assert.equal(await modeOf(directory), '700');
  assert.deepEqual((await readdir(directory)).toSorted(), ['identity.key', 'machine', 'tls.key']);
  for (const name of await readdir(directory))
    assert.equal(await modeOf(join(directory, name)), '600');
  await chmod(join(directory, 'tls.key'), 0o644);
  await openIdentity(home, here);
  assert.equal(await modeOf(join(directory, 'tls.key')), '600');
});

test('processes that start at the same time agree on one identity and leave nothing behind', async () => {
  const opened = await Promise.all(Array.from({ length: 8 }, () => openIdentity(home, here)));
  assert.equal(new Set(opened.map(({ identity }) => identity.nodeId)).size, 1);
  assert.equal(opened.filter(({ kind }) => kind === 'created').length, 1);
  assert.deepEqual(await readdir(home), ['identity']);
});

test('a copied folder is noticed, and gets a new identity beside the old one', async () => {
  const { identity: old } = await openIdentity(home, here);
  const moved = await openIdentity(home, elsewhere);
  assert.equal(moved.kind, 'moved');
  assert.equal(moved.identity.nodeId, old.nodeId);
  const time = Date.UTC(2030, 0, 2, 3, 4, 5);
  await mkdir(join(home, 'memory'));
  const fresh = await replaceIdentity(home, elsewhere, time);
  assert.notEqual(fresh.nodeId, old.nodeId);
  assert.equal((await openIdentity(home, elsewhere)).kind, 'ready');
  const names = (await readdir(home)).toSorted();
  assert.deepEqual(names, ['identity', 'identity.old-2030-01-02T03-04-05-000Z']);
});

test('a moved identity can be kept on purpose', async () => {
  await openIdentity(home, here);
  await keepMovedIdentity(home, elsewhere);
  assert.equal((await openIdentity(home, elsewhere)).kind, 'ready');
  assert.equal((await openIdentity(home, here)).kind, 'moved');
});

test('a machine that cannot be told from another, or a damaged mark, is taken as the same', async () => {
  await openIdentity(home, here);
  assert.equal((await openIdentity(home, {})).kind, 'ready');
  for (const text of ['', '{', '{"salt":1}', 'null']) {
    await writeFile(join(identityDirectory(home), 'machine'), text);
    assert.equal((await openIdentity(home, elsewhere)).kind, 'ready', text);
  }
});

test('the file of the machine tells nothing about it', async () => {
  await openIdentity(home, here);
  const text = await readFile(join(identityDirectory(home), 'machine'), 'utf8');
  assert.ok(!text.includes('a'.repeat(32)));
});

test('a damaged or missing key is named with its folder', async () => {
  await openIdentity(home, here);
  const path = join(identityDirectory(home), 'identity.key');
  const tlsKey = await readFile(join(identityDirectory(home), 'tls.key'), 'utf8');
  for (const text of ['', 'damaged', tlsKey]) {
    await writeFile(path, text);
    await assert.rejects(openIdentity(home, here), (error) => {
      assert.ok(error instanceof Error && 'code' in error && 'details' in error);
      assert.equal(error.code, 'INVALID_CONFIG');
      assert.match(String(error.details), new RegExp(identityDirectory(home)));
      return true;
    });
  }
  await rm(path);
  await assert.rejects(openIdentity(home, here), { code: 'INVALID_CONFIG' });
});
