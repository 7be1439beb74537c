import assert from 'node:assert/strict';
import { test } from 'node:test';
import { doctorText } from './cli.ts';

test('one line per check, more for what is wrong, and nothing that moves the cursor', () => {
  const text = doctorText(
    {
      healthy: false,
      findings: [
        { check: 'a', level: 'ok', summary: 'fine', details: ['not shown'], suggestion: null },
        {
          check: 'peer:x',
          level: 'blocker',
          summary: 'x\u001b[2J is away',
          details: ['no\nanswer'],
          suggestion: 'look there',
        },
      ],
    },
    (_, word) => word,
  );
  const lines = [
    'ok       fine',
    'BLOCKER  x\\x1b[2J is away',
    '         no\\nanswer',
    '         → look there',
    '',
    '1 thing stands in the way.',
    '',
  ];
  assert.equal(text, lines.join('\n'));
});
