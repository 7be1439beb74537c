/** Tests the interpretation of messages that restic 0.14 and 0.18 have printed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { errorText, MusterError } from '../../../lib/errors.ts';
import { parseRetry, ResticErrors } from './restic-output.ts';

function reasonOf(...lines: readonly string[]) {
  const errors = new ResticErrors();
  for (const line of lines) errors.read(line);
  return errors.reason;
}

const refused = 'Head "http://nas/config": dial tcp 10.0.0.1:80: connect: connection refused';
const failedCheck = 'Fatal: repository contains errors';

test('a repository is missing only if its server has responded', () => {
  const unopened = 'Fatal: unable to open config file:';
  for (const cause of ['stat r/config: no such file or directory', '<config/> does not exist'])
    assert.equal(reasonOf(`${unopened} ${cause}`), 'repository_missing');
  for (const cause of [
    refused,
    'Head "http://nas/config": EOF',
    'unexpected HTTP response (401): 401 Unauthorized',
  ])
    assert.equal(reasonOf(`${unopened} ${cause}`), undefined);
});

test('a lost connection is not damage, but wrong content is', () => {
  const retry = `Load(<data/e19deb76a7>, 3145887, 0) returned error, retrying after 552ms:`;
  assert.equal(reasonOf(`${retry} ${refused}`, failedCheck), undefined);
  assert.equal(reasonOf(failedCheck), 'repository_damaged');
  assert.equal(
    reasonOf(`${retry} open r/data/e1: no such file or directory`),
    'repository_damaged',
  );
  assert.equal(
    reasonOf(`${retry} ${refused}`, 'ignoring error for /d/f: ciphertext verification failed'),
    'repository_damaged',
  );
});

test('an error has one line', () => {
  const error = new MusterError('CONFLICT', 'restic failed', { details: 'first\n\n  second' });
  assert.equal(errorText(new ResticErrors().explain(error)), 'restic failed: first; second');
});

test('a retry is recognised with its cause', () => {
  // Printed by restic 0.18.1.
  const line = `Stat(<config/>) returned error, retrying after 1.491702502s: ${refused}`;
  assert.deepEqual(parseRetry(line), { cause: refused, isOpening: true });
  assert.equal(parseRetry(line.replace('Stat(<config/>)', 'Save(<data/0a1b>)'))?.isOpening, false);
  assert.equal(parseRetry(failedCheck), undefined);
});
