/** Tests for locating the data directory and the node's socket. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { musterHome, nodeSocketPath } from './data-directory.ts';

test('the data directory is MUSTER_HOME if set, otherwise the default for root or the user', () => {
  assert.equal(musterHome({ MUSTER_HOME: '/srv/m', HOME: '/root' }, 0), '/srv/m');
  assert.equal(musterHome({ HOME: '/root' }, 0), '/var/lib/muster');
  assert.equal(musterHome({ XDG_DATA_HOME: '/data', HOME: '/home/a' }, 1000), '/data/muster');
  assert.equal(
    musterHome({ XDG_DATA_HOME: 'data', HOME: '/home/a' }, 1000),
    '/home/a/.local/share/muster',
  );
  assert.equal(
    musterHome({ MUSTER_HOME: '', HOME: '/home/a' }, undefined),
    '/home/a/.local/share/muster',
  );
});

test('musterHome fails if neither MUSTER_HOME nor HOME is set', () => {
  assert.throws(() => musterHome({}, 1000), { code: 'INVALID_CONFIG' });
});

test('a data directory under /proc is rejected', () => {
  for (const home of ['/proc', '/proc/x/y', '//proc/1']) {
    assert.throws(() => musterHome({ MUSTER_HOME: home }, 0), { code: 'INVALID_CONFIG' });
  }
  assert.equal(musterHome({ MUSTER_HOME: '/process' }, 0), '/process');
});

test('a socket path that is too long is rejected with its length and the maximum', () => {
  const longest = `/${'x'.repeat(94)}`;
  assert.equal(nodeSocketPath(longest), `${longest}/muster.sock`);
  const tooLong = { code: 'INVALID_CONFIG', details: /108 bytes long; the maximum is 107/ };
  assert.throws(() => nodeSocketPath(`${longest}x`), tooLong);
  assert.throws(() => nodeSocketPath(`/${'x'.repeat(93)}ü`), tooLong);
});
