/** Tests which parts of a message are shown as code. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { messageParts } from './message-parts.ts';

test('commands become code, and no word changes', () => {
  const cases = {
    'run `muster volumes wait X` or `muster volumes cancel X`':
      'run [muster volumes wait X] or [muster volumes cancel X]',
    'run on that node: sudo muster upgrade; then see muster why web.':
      'run on that node: [sudo muster upgrade]; then see [muster why web].',
    'unknown option --port in muster.toml': 'unknown option --port in muster.toml',
  };
  for (const [message, expected] of Object.entries(cases)) {
    const parts = messageParts(message).map(({ text, isCode }) => (isCode ? `[${text}]` : text));
    assert.equal(parts.join(''), expected);
  }
});
