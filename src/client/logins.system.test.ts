/** Tests that root saves a login with the rights of the user who ran sudo. */
import assert from 'node:assert/strict';
import {
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { loginsPath, saveLogin } from './logins.ts';

const skip = process.getuid?.() !== 0 && 'needs root';

test('under sudo, a login belongs to the invoking user, whose links gain nothing', {
  skip,
}, (t) => {
  const home = mkdtempSync(join(tmpdir(), 'logins-'));
  t.after(() => rmSync(home, { recursive: true }));
  chownSync(home, 1234, 1234);
  const env = { HOME: '/nonexistent', SUDO_UID: '1234', SUDO_GID: '1234', SUDO_HOME: home };
  const login = { key: 'key', cluster: { id: 'id', name: 'home' }, controllers: [] };
  const config = join(home, '.config');
  const ofRoot = join(home, 'of-root');
  mkdirSync(ofRoot);
  symlinkSync(ofRoot, config);
  assert.throws(() => saveLogin(env, login), { code: 'EACCES' });
  assert.deepEqual(readdirSync(ofRoot), []);
  rmSync(config);
  saveLogin(env, login);
  const { uid, mode } = statSync(loginsPath(env));
  assert.deepEqual([uid, mode & 0o777, process.geteuid?.()], [1234, 0o600, 0]);
});
