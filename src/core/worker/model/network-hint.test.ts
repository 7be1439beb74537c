/** Tests the hint about network access against real error messages. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { networkHint } from './network-hint.ts';

test('a failed name lookup or connection gets a hint', () => {
  for (const stderr of [
    'curl: (6) Could not resolve host: example.org',
    'socket.gaierror: [Errno -3] Temporary failure in name resolution',
    'Error: getaddrinfo ENOTFOUND example.org',
    'dial tcp: lookup example.org: no such host',
    'OSError: [Errno 101] Network is unreachable',
  ])
    assert.match(networkHint(stderr) ?? '', /^hint: .*--network/, stderr);
});

test('ordinary failures get no hint', () => {
  for (const stderr of [
    "ModuleNotFoundError: No module named 'torchx'",
    "FileNotFoundError: [Errno 2] No such file or directory: 'x'",
    'java.io.FileNotFoundException: data.csv',
    'error: Could not resolve "./missing.js"',
    'npm error Could not resolve dependency:',
    'error: name resolution failed for the type Foo',
    'ConnectionRefusedError: [Errno 111] Connection refused',
  ])
    assert.equal(networkHint(stderr), undefined, stderr);
});
