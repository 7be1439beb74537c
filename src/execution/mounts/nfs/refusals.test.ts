/** Tests of the replies to an abandoned mount. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createRefuser } from './refusals.ts';

test('each call gets one SYSTEM_ERR, wherever the stream is divided', () => {
  const xids = ['fffffff1', '00000002'];
  const calls = Buffer.from(xids.map((xid) => `8000000c${xid}${'00'.repeat(8)}`).join(''), 'hex');
  const expected = xids.map((xid) => `80000018${xid}00000001${'00'.repeat(12)}00000005`).join('');
  for (let cut = 0; cut <= calls.length; cut++) {
    const replies = [calls.subarray(0, cut), calls.subarray(cut)].map(createRefuser());
    assert.equal(Buffer.concat(replies).toString('hex'), expected);
  }
});
