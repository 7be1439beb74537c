/** Tests PostgreSQL URLs, and their validation in the `store` setting. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { loadConfig } from '../config/model/config.ts';
import { parsePostgresUrl } from './model.ts';

const fromEnvironment = (url: string) =>
  loadConfig({ flags: {}, env: { MUSTER_STORE: url }, file: null }).store;

test('a URL is decoded into its parts', () => {
  assert.deepEqual(
    parsePostgresUrl('postgresql://a%40b:p%2Fw@[fd00::1]:6432/my%20db?sslrootcert=/ca.pem'),
    {
      host: 'fd00::1',
      port: 6432,
      database: 'my db',
      user: 'a@b',
      password: 'p/w',
      sslMode: 'verify-full',
      sslRootCert: '/ca.pem',
    },
  );
});

test('the server certificate is verified by default, except on loopback', () => {
  const modeOf = (host: string) => parsePostgresUrl(`postgres://muster@${host}/muster`).sslMode;
  for (const host of ['db', '10.0.0.1', '127.0.0.1.example.org'])
    assert.equal(modeOf(host), 'verify-full');
  for (const host of ['localhost', '127.0.0.1', '[::1]']) assert.equal(modeOf(host), 'disable');
});

test('an invalid store setting is rejected without showing the password', () => {
  for (const url of [
    'mysql://muster:hunter2@db/muster',
    'postgres://muster:hunter2@db',
    'postgres://muster:hunter2@db:99999/muster',
    'postgres://:hunter2@db/muster',
    'postgres://muster:hunter2%zz@db/muster',
    'postgres://muster:1/hunter2@db/muster',
    'postgres://muster:hunter2#@db/muster',
    'postgres://muster@db/muster?password=hunter2',
    'postgres://muster:hunter2@db/muster?sslmode=prefer',
    'postgres://muster:hunter2@db/muster?sslmode=require&sslrootcert=/ca.pem',
    'postgres://muster:hunter2@a,b/muster',
  ]) {
    assert.throws(
      () => fromEnvironment(url),
      (error) => /store is not valid/.test(inspect(error)) && !inspect(error).includes('hunter2'),
      url,
    );
  }
});

test('a password is accepted only from the environment, and is marked as secret', () => {
  const url = 'postgres://muster:hunter2@db/muster';
  assert.equal(fromEnvironment(url).isSecret, true);
  assert.equal(fromEnvironment('postgres://muster@db/muster').isSecret, undefined);
  const file = { path: 'muster.toml', text: `store = "${url}"` };
  assert.throws(() => loadConfig({ flags: {}, env: {}, file }), /use store_password_file/);
});
