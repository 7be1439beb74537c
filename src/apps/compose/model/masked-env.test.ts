/** Tests for hiding the secrets of an environment file. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { maskEnvFile, unmaskEnvFile } from './masked-env.ts';

const stored = [
  '\uFEFFTITLE=Wiki\r',
  'SALT=pepper # keep',
  'export PW="${SALT}first',
  'TZ=inside"',
  'TOKEN: s3cret\r',
  '# the token was s3cret',
  'URL=postgres://app:s3cret@db',
  'TZ=Asia/Tokyo',
  '',
].join('\n');
const variables = ['PW', 'TOKEN'];
const masked = maskEnvFile(stored, variables) ?? '';

test('secrets, their sources and their copies are hidden, and other lines are shown', () => {
  assert.deepEqual(masked.split('\n'), [
    '\uFEFFTITLE=Wiki\r',
    'SALT=<hidden>',
    'PW=<hidden>',
    'TOKEN=<hidden>',
    '# <hidden>',
    'URL=<hidden>',
    'TZ=Asia/Tokyo',
    '',
  ]);
});

test('an edit changes only the edited lines', () => {
  assert.equal(unmaskEnvFile(masked, stored, variables), stored);
  const edited = masked.replace('Wiki', 'New').replace('TOKEN=<hidden>', 'TOKEN=other');
  assert.equal(
    unmaskEnvFile(edited, stored, variables),
    stored.replace('Wiki', 'New').replace('TOKEN: s3cret\r', 'TOKEN=other'),
  );
});

test('a hidden value cannot move to another variable', () => {
  assert.throws(() => unmaskEnvFile('SHOWN=<hidden>', stored, variables), /no value for SHOWN/);
});
