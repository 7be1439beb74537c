/** Tests the advice for a served directory whose programs can be setuid. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Mount } from '../../../lib/linux/mount-table.ts';
import { nosuidRemedy } from './support.ts';

const disk = {
  root: '/',
  isNosuid: false,
  isWritable: true,
  superOptions: [],
  type: 'ext4',
  source: '/dev/sda1',
};
const remedy = (directory: string, ...others: readonly Partial<Mount>[]) =>
  nosuidRemedy(
    directory,
    [{}, ...others].map((it, at) => ({ ...disk, device: `8:${at}`, mountPoint: '/', ...it })),
  ) ?? 'none';

test('only the topmost mount around a directory counts', () => {
  const safe = { mountPoint: '/srv', isNosuid: true };
  assert.equal(remedy('/srv/lab', safe), 'none');
  assert.match(remedy('/srv/lab', safe, { mountPoint: '/srv' }), /mount --bind/);
});

test('every visible path to the files needs nosuid', () => {
  const bind = (root: string, mountPoint: string, isNosuid = true) => ({
    device: '8:0',
    root,
    mountPoint,
    isNosuid,
  });
  const served = bind('/tank/data', '/export/data');
  assert.match(
    remedy('/export/data', served),
    /^run `sudo mount --bind -o nosuid \/tank\/data .*reboot$/,
  );
  const both = [served, bind('/tank/data', '/tank/data')];
  assert.equal(remedy('/export/data', ...both, bind('/tank/data2', '/other', false)), 'none');
  const inner = bind('/tank/data/bin', '/opt/bin', false);
  assert.match(remedy('/export/data', ...both, inner), /remount,nosuid \/opt\/bin/);
});

test('a path is quoted for the shell and escaped for /etc/fstab', () => {
  assert.match(remedy('/a b'), /nosuid '\/a b' '\/a b'.*`\/a\\040b \/a\\040b none bind,nosuid/);
});

test('the advice neither hides inner mounts nor lists a mount point twice', () => {
  assert.match(remedy('/srv', { mountPoint: '/srv/usb' }), /--rbind .* none rbind,/);
  assert.match(remedy('/srv', { mountPoint: '/srv' }), /remount,nosuid \/srv/);
  const dataset = { mountPoint: '/srv', type: 'zfs', source: 'tank/srv' };
  assert.match(remedy('/srv', dataset), /zfs set setuid=off tank\/srv/);
});
