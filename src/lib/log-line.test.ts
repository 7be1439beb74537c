/** Tests the parsing, filtering and formatting of log lines. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import {
  logFieldsText,
  logLineJson,
  logLineView,
  matchesLogQuery,
  parseLogLine,
} from './log-line.ts';

test('a line round-trips with secrets redacted, and other text is rejected', async () => {
  const line = logLineView(5000, 'warn', 'a word', { node: 'nas', Token: 't0p', size: 3 });
  assert.deepEqual(line.fields, { node: 'nas', Token: '[Redacted]', size: 3 });
  assert.deepEqual(parseLogLine(logLineJson(line)), line);
  await fc.assert(
    fc.property(fc.oneof(fc.string(), fc.json()), (text) => {
      assert.equal(parseLogLine(text), null);
    }),
  );
  assert.equal(parseLogLine('{"level":"loud","time":"2026-01-01T00:00:00Z","msg":"x"}'), null);
  assert.equal(parseLogLine('{"level":"info","time":"soon","msg":"x"}'), null);
});

test('terminal escape sequences in fields are escaped', () => {
  const line = logLineView(0, 'info', 'x', { name: '\u001b[31m', path: '/a b', n: undefined });
  assert.equal(logFieldsText(line), 'name=\\x1b[31m path="/a b"');
});

test('lines are filtered by level and age', () => {
  const line = logLineView(1000, 'info', 'x', {});
  const matches = (level: 'debug' | 'info' | 'warn', sinceMs: number | null) =>
    matchesLogQuery(line, { level, sinceMs }, 3000);
  assert.ok(matches('debug', null) && matches('info', 2000));
  assert.ok(!matches('warn', null) && !matches('info', 1999));
});
