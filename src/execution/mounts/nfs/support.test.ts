/** Tests the advice for a served directory whose programs can be setuid. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Mount } from '../../../lib/linux/mount-table.ts';
import { nosuidRemedy } from './support.ts';

const disk = { device: '8:1', root: '/', isNosuid: false, type: 'ext4', source: '/dev/sda1' };
const remedy = (directory: string, ...others: readonly Partial<Mount>[]) =>
  nosuidRemedy(
    directory,
    [{}, ...others].map((it) => ({ ...disk, mountPoint: '/', ...it })),
  ) ?? 'none';

test('only the topmost mount around a directory counts', () => {
  const safe = { mountPoint: '/srv', isNosuid: true };
  assert.equal(remedy('/srv/lab', safe), 'none');
  assert.match(remedy('/srv/lab', safe, { mountPoint: '/srv' }), /mount --bind/);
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
