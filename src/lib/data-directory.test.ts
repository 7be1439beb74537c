import assert from 'node:assert/strict';
import { test } from 'node:test';
import { musterHome, nodeSocketPath } from './data-directory.ts';

test('the state folder is MUSTER_HOME, else root’s, else the user’s', () => {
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

test('without any home the error names the variable to set', () => {
  assert.throws(() => musterHome({}, 1000), { code: 'INVALID_CONFIG' });
});

test('a folder that can hold no files is refused', () => {
  for (const home of ['/proc', '/proc/x/y', '//proc/1']) {
    assert.throws(() => musterHome({ MUSTER_HOME: home }, 0), { code: 'INVALID_CONFIG' });
  }
  assert.equal(musterHome({ MUSTER_HOME: '/process' }, 0), '/process');
});

test('a folder whose path is too long for a socket is refused with what is possible', () => {
  const longest = `/${'x'.repeat(94)}`;
  assert.equal(nodeSocketPath(longest), `${longest}/muster.sock`);
  const refused = { code: 'INVALID_CONFIG', details: /has 108 bytes; at most 107/ };
  assert.throws(() => nodeSocketPath(`${longest}x`), refused);
  assert.throws(() => nodeSocketPath(`/${'x'.repeat(93)}ü`), refused);
});
