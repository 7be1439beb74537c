/** Tests the identities of work in shares. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { grantedShareOf, writerIdentityOf } from './share-identity.ts';

const directories = ['/home', '/home/ben'];
const shares = {
  directories,
  writable_directories: directories,
  named_directories: { ben: '/home/ben' },
  served_directories: { '/home/ben': { users: ['user:ben'] } },
};

test('a grant on an inner share does not give the owner of an outer one', () => {
  const shareFor = (...grants: string[]) =>
    grantedShareOf(shares, '/home/ben/a', { is_admin: false, grants });
  assert.equal(shareFor('ben'), '/home/ben');
  assert.equal(shareFor('ben', '/home'), '/home');
  assert.equal(shareFor('unknown', '/home/ben/a'), undefined);
  assert.equal(grantedShareOf(shares, '/home/ben/a'), undefined);
});

test('only an admin or the user of a home has more than the ids of the directory', () => {
  const account = { home: '/home/ben', groups: [7, 0, 8] };
  const identity = (owned: object, work: object = {}) => {
    const { kind, uid, gid, groups } = writerIdentityOf(
      shares,
      { directory: '/home/ben', uid: 7, gid: 7, account, ...owned },
      { isAdmin: false, isLent: false, ...work },
    );
    return [kind, uid, gid, ...groups].join(' ');
  };
  assert.equal(identity({}), 'home 7 7 8');
  assert.equal(identity({ gid: 33 }), 'home 7 7 8');
  assert.equal(identity({ account: { ...account, home: '/elsewhere' } }), 'writer 7 7');
  assert.equal(identity({}, { isAdmin: true }), 'admin 7 7 0 8');
  assert.equal(identity({}, { isAdmin: true, isLent: true }), 'writer 7 7');
  assert.equal(identity({ uid: 0, gid: 0 }), 'writer 65534 65534');
});
