/** Tests for reading the journal of a runner. */
import assert from 'node:assert/strict';
import test from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { parseEntry } from './journal.ts';

const before = '0m0.010000s 0m0.020000s\n0m1.000000s 0m0.00s\n';
const after = '0m0.010000s 0m0.020000s\n1m1.500000s 0m0.25s\n';
const claim = `claim a\n${before}`;

test('a report contains the status, flags, time of the exit and CPU time of children', () => {
  assert.deepEqual(
    parseEntry(`${claim}failed\nexpired\n${after}exit 137 12.34 terminated\n`, 'a')?.report,
    {
      status: 137,
      failed: true,
      leaseEnded: true,
      terminated: true,
      childrenCpuMs: 60_750,
      uptimeMs: 12_340,
    },
  );
  const plain = parseEntry(`${claim}${after}exit 0 -\n`, 'a')?.report;
  const { status, failed, leaseEnded, terminated, uptimeMs } = plain ?? {};
  assert.deepEqual(
    [status, failed, leaseEnded, terminated, uptimeMs],
    [0, false, false, false, undefined],
  );
});

test('the report survives a status line that a killed bwrap left incomplete', () => {
  const entry = parseEntry(`${claim}{ "child-pid": 412${after}exit 137 1.00\n`, 'a');
  assert.deepEqual([entry?.report?.status, entry?.report?.childrenCpuMs], [137, 60_750]);
});

test('an attempt never gets the lines of another one', () => {
  const next = `claim b\n${before}failed\n${after}exit 1 2.00\n`;
  assert.equal(parseEntry(next, 'a'), undefined);
  assert.equal(parseEntry(claim + next, 'a')?.report, undefined);
  // The second exit is that of the shared sandbox.
  const entry = parseEntry(`${claim}${after}exit 3 1.00 idle\n${after}exit 0 1.50\n${next}`, 'a');
  assert.deepEqual(
    [entry?.report?.status, entry?.report?.failed, entry?.hasSuccessor],
    [3, false, true],
  );
});

test('a truncated claim or report is rejected', () => {
  const text = `${claim}${after}exit 13 1.00\n`;
  for (let length = 0; length < text.length; length++) {
    const entry = parseEntry(text.slice(0, length), 'a');
    assert.deepEqual([entry !== undefined, entry?.report], [length >= claim.length, undefined]);
  }
});

test('arbitrary text is rejected without throwing', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary', maxLength: 200 }), (text) => {
      assert.equal(parseEntry(text, 'a'), undefined);
      assert.equal(parseEntry(claim + text, 'a')?.report, undefined);
    }),
  );
});
