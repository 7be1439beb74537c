/** Tests for the arguments that start Muster's subprocesses. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runtimeFlags, subprocessArguments } from './subprocess.ts';

test('subprocess arguments are correct both from source and in the standalone executable', () => {
  const module = 'file:///home/my%20name/muster/src/cluster/accounts/pam/helper.ts';
  const entry = '/home/my name/muster/src/main.ts';
  assert.deepEqual(subprocessArguments('__accounts', module), [
    ...runtimeFlags,
    entry,
    '__accounts',
  ]);
  assert.deepEqual(subprocessArguments('__daemon', 'file:///$bunfs/root/muster'), ['__daemon']);
});
