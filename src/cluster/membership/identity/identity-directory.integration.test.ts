/** Tests creating, loading and replacing a node identity on disk. */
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

const thisMachine = { 'machine-id': ['a'.repeat(32)] };
const otherMachine = { 'machine-id': ['b'.repeat(32)] };
let home: string;

beforeEach(async () => {
  home = join(await mkdtemp(join(tmpdir(), 'trust-identity-')), 'home');
});
afterEach(() => rm(join(home, '..'), { recursive: true, force: true }));

async function modeOf(path: string): Promise<string> {
  return ((await stat(path)).mode & 0o777).toString(8);
}

test('the identity is created once and then reused', async () => {
  const first = await openIdentity(home, thisMachine);
  assert.equal(first.kind, 'created');
  const second = await openIdentity(home, thisMachine);
  assert.equal(second.kind, 'ready');
  assert.equal(second.identity.nodeId, first.identity.nodeId);
  assert.deepEqual(second.identity.tlsKeys, first.identity.tlsKeys);
  assert.equal(new Set(Object.values(first.identity.tlsKeys)).size, 3);
  assert.match(first.identity.nodeId, /^[0-9a-f]{32}$/);
});

test('a signature by the identity key verifies with its public key', async () => {
  const { identity } = await openIdentity(home, thisMachine);
  const x = Buffer.from(identity.publicKey).toString('base64url');
  const key = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' });
  assert.ok(verify(null, Buffer.from('beacon'), key, identity.sign(Buffer.from('beacon'))));
});

test('key files are private, and loose permissions are repaired', async () => {
  await openIdentity(home, thisMachine);
  const directory = identityDirectory(home);
  assert.equal(await modeOf(directory), '700');
  assert.deepEqual((await readdir(directory)).toSorted(), ['format-9', 'identity.key', 'machine']);
  for (const name of await readdir(directory))
    assert.equal(await modeOf(join(directory, name)), '600');
  await chmod(join(directory, 'identity.key'), 0o644);
  await openIdentity(home, thisMachine);
  assert.equal(await modeOf(join(directory, 'identity.key')), '600');
});

test('concurrent opens agree on one identity and leave no temporary files', async () => {
  const opened = await Promise.all(
    Array.from({ length: 8 }, () => openIdentity(home, thisMachine)),
  );
  assert.equal(new Set(opened.map(({ identity }) => identity.nodeId)).size, 1);
  assert.equal(opened.filter(({ kind }) => kind === 'created').length, 1);
  assert.deepEqual(await readdir(home), ['identity']);
});

test('a copied directory is detected, and replacing its identity keeps a backup', async () => {
  const { identity: old } = await openIdentity(home, thisMachine);
  const moved = await openIdentity(home, otherMachine);
  assert.equal(moved.kind, 'moved');
  assert.equal(moved.identity.nodeId, old.nodeId);
  const time = Date.UTC(2030, 0, 2, 3, 4, 5);
  await mkdir(join(home, 'memory'));
  const fresh = await replaceIdentity(home, otherMachine, time, () =>
    rm(join(home, 'memory'), { recursive: true }),
  );
  assert.notEqual(fresh.nodeId, old.nodeId);
  assert.equal((await openIdentity(home, otherMachine)).kind, 'ready');
  const names = (await readdir(home)).toSorted();
  assert.deepEqual(names, ['identity', 'identity.old-2030-01-02T03-04-05-000Z']);
});

test('a moved identity can be bound to the new machine', async () => {
  await openIdentity(home, thisMachine);
  await keepMovedIdentity(home, otherMachine);
  assert.equal((await openIdentity(home, otherMachine)).kind, 'ready');
  assert.equal((await openIdentity(home, thisMachine)).kind, 'moved');
});

test('missing machine ids or a corrupt machine file do not count as a move', async () => {
  await openIdentity(home, thisMachine);
  assert.equal((await openIdentity(home, {})).kind, 'ready');
  for (const text of ['', '{', '{"salt":1}', 'null']) {
    await writeFile(join(identityDirectory(home), 'machine'), text);
    assert.equal((await openIdentity(home, otherMachine)).kind, 'ready', text);
  }
});

test('the machine file does not contain the raw machine id', async () => {
  await openIdentity(home, thisMachine);
  const text = await readFile(join(identityDirectory(home), 'machine'), 'utf8');
  assert.ok(!text.includes('a'.repeat(32)));
});

test('a corrupt or missing key is reported with its directory', async () => {
  const { identity } = await openIdentity(home, thisMachine);
  const path = join(identityDirectory(home), 'identity.key');
  const tlsKey = identity.tlsKeys.daemon;
  for (const text of ['', 'damaged', tlsKey]) {
    await writeFile(path, text);
    await assert.rejects(openIdentity(home, thisMachine), (error) => {
      assert.ok(error instanceof Error && 'code' in error && 'details' in error);
      assert.equal(error.code, 'INVALID_CONFIG');
      assert.match(String(error.details), new RegExp(identityDirectory(home)));
      return true;
    });
  }
  await rm(path);
  await assert.rejects(openIdentity(home, thisMachine), { code: 'INVALID_CONFIG' });
});
