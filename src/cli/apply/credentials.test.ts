/** Tests the recognition of credentials in variables and files. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { credentialsIn, looksSecret } from './credentials.ts';

test('a credential is recognised whatever the name of its variable', () => {
  for (const value of [
    'u:p@tcp(db)/x',
    '{"password":"p"}',
    `ghp_${'a'.repeat(30)}`,
    '--requirepass p',
    'pg://u:p$@db',
  ])
    assert.ok(looksSecret('A', value), value);
  for (const value of ['info', 'http://db:80/a', '--tls-key /etc/key'])
    assert.ok(!looksSecret('A', value), value);
});

test('literal values and defaults in a file are reported, but not references', () => {
  const text = `db__password: p\nA_TOKEN: \${T:-p}\nB_TOKEN: \${T}\nsecrets: [a]\ncommand:\n  - --api-key\n  - p`;
  assert.deepEqual(credentialsIn(text).toSorted(), ['--api-key', 'A_TOKEN', 'db__password']);
});

test('the declaration of a Compose secret is no credential', () => {
  assert.deepEqual(credentialsIn('secrets: {token: {file: ./token.txt}}'), []);
});
