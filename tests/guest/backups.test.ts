/** Runs backups with the restic and rclone of Debian 13, and against the kernel's NFS server. */
import { after, before, describe, test } from 'node:test';
import { unpackedPackages } from '../machines/support/debian.ts';
import { Guest } from './support/guest.ts';
import { runTests, sources } from './support/run-tests.ts';

const packages = ['netbase', 'nfs-kernel-server', 'rclone', 'restic', 'rsync'];

describe('backups', () => {
  let guest: Guest;
  before(async () => {
    const programs = await unpackedPackages(
      'backups',
      { suite: 'trixie', architecture: 'amd64' },
      packages,
    );
    guest = await Guest.boot({ mounts: { ...sources, programs } });
    await guest.expect(
      'cd /mnt/programs; cp -rn --parents etc/netconfig etc/protocols etc/services usr/bin usr/sbin usr/lib/x86_64-linux-gnu /',
    );
  });
  after(() => guest.remove());

  test('a current restic reaches the repository of another node', () =>
    runTests(guest, 'src/execution/volumes/restoration.system.test.ts', "-t 'a peer stores'"));

  test('a project on NFS is saved and restored', async () => {
    await guest.expect(`modprobe nfsd; modprobe nfsv4; mount -t nfsd nfsd /proc/fs/nfsd
      mkdir -p /var/lib/nfs/v4recovery /srv/nfs; touch /var/lib/nfs/etab /var/lib/nfs/rmtab
      systemd-run rpc.mountd --foreground -N 3; rpc.nfsd -N 3 --grace-time 10 --lease-time 10`);
    await runTests(guest, 'tests/guest/inside/nfs-restore.ts');
  });
});
