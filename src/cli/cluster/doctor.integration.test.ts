/** Tests the text of the doctor report. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { doctorText } from './doctor.ts';

test('the report has one line per check, adds details for problems and escapes control characters', () => {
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
    '1 blocker found.',
    '',
  ];
  assert.equal(text, lines.join('\n'));
});
