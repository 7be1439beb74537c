/** Restores a project's directory on the NFS server that ../backups.test.ts has started. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { adminOf } from '../../../src/execution/mounts/share-identity.ts';
import { checkDirectRestore, newNode, shell } from '../../../src/execution/volumes/testing.ts';

const mountWith = (option: string) =>
  `exportfs -i -o rw,fsid=0,${option} 127.0.0.1:/srv/nfs; mount -t nfs4 127.0.0.1:/ shop`;

test('a private directory is saved, and restored in place', (t) =>
  checkDirectRestore(t, mountWith('no_root_squash')));

test("with root squashed, another user's files fail a restore before it deletes any", async (t) => {
  shell(
    `chmod 777 nfs; install -d -o 999 nfs/other; mkdir shop; ${mountWith('root_squash')}`,
    '/srv',
  );
  const path = { source: '/srv/shop', project: 'shop', identity: adminOf('/srv/shop') };
  const targets = [
    { part: 'p', aside: 'old', is_file: false, is_direct: true, in_place: 'delete', ...path },
  ] as const;
  await assert.rejects(
    newNode(t).run({ action: 'restore', phase: 'prepare', id: 'r', volumes: [], targets }),
    { details: /may not replace/ },
  );
});
