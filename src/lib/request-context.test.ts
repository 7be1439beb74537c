/** Tests the parsing of W3C trace context. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseTraceContext, traceHeaders } from './request-context.ts';

const traceId = 'ab'.repeat(16);
const spanId = 'cd'.repeat(8);
const traceparent = `00-${traceId}-${spanId}-01`;

test('a valid trace context is passed on unchanged', () => {
  const context = parseTraceContext(traceparent, 'a=1,b=2');
  assert.ok(context);
  assert.deepEqual(traceHeaders(context), { traceparent, tracestate: 'a=1,b=2' });
  assert.equal(parseTraceContext(`00-${traceId}-${spanId}-02`)?.isSampled, false);
});

test('a later version may have more fields', () => {
  assert.equal(parseTraceContext(`01-${traceId}-${spanId}-01-more`)?.traceId, traceId);
});

test('an invalid traceparent or tracestate is ignored', () => {
  for (const invalid of [
    undefined,
    [traceparent],
    traceparent.toUpperCase(),
    `${traceparent}-more`,
    `${traceparent}\n`,
    `${traceparent}, ${traceparent}`,
    `ff-${traceId}-${spanId}-01`,
    `00-${'0'.repeat(32)}-${spanId}-01`,
    `00-${traceId}-${'0'.repeat(16)}-01`,
  ])
    assert.equal(parseTraceContext(invalid), undefined, String(invalid));
  for (const state of ['a=\n', 'a=é', `a=${'x'.repeat(511)}`])
    assert.deepEqual(parseTraceContext(traceparent, state), { traceId, spanId, isSampled: true });
});
