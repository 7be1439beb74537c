/** Tests the redaction of bug reports. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ok } from './finding.ts';
import { redactFindings } from './redact.ts';

test('a report keeps the errors of runtimes, but no names, addresses or private paths', () => {
  const error =
    'ada@nas.example: /home/ada/x: tcp://u:secret@host 10.0.0.2:53 [fd00::2] /dev/net/tun';
  const findings = [ok('containers', 'failed', [error]), ok('peer:pi', 'pi'), ok('new', 'secret')];
  assert.deepEqual(redactFindings(findings, ['ada', 'nas']), [
    {
      check: 'containers',
      level: 'ok',
      summary: 'failed',
      details: ['NAME@NAME: PATH: URL ADDRESS:53 [ADDRESS] /dev/net/tun'],
    },
    { check: 'peer', level: 'ok' },
    { check: 'new', level: 'ok' },
  ]);
});
