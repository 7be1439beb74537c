import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runtimeFlags, subprocessArguments } from './executable.ts';

test('the program starts its parts from the sources, and from the one file it was built into', () => {
  const module = 'file:///home/my%20name/muster/src/accounts/pam/helper.ts';
  const entry = '/home/my name/muster/src/main.ts';
  assert.deepEqual(subprocessArguments('__accounts', module), [
    ...runtimeFlags,
    entry,
    '__accounts',
  ]);
  assert.deepEqual(subprocessArguments('__daemon', 'file:///$bunfs/root/muster'), ['__daemon']);
});
