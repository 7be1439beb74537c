/** Tests the hints in the errors of remote functions. */
import assert from 'node:assert/strict';
import { relative } from 'node:path';
import { test } from 'node:test';
import { RemoteError } from './functions.ts';

test('only an error about an existing local file names the option that sends it', () => {
  const messageFor = (path: string) => {
    const message = `ENOENT: no such file or directory, open '${path}'`;
    return new RemoteError({ name: 'Error', message, stack: '' }).message;
  };
  assert.match(messageFor(relative('.', import.meta.filename)), /did not receive.*syncDirectory/);
  assert.doesNotMatch(messageFor('absent.csv'), /syncDirectory/);
});
