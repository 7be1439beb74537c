/** Tests the templates of `--format`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { renderTemplate } from './template.ts';

const rows = [{ name: 'web', state: 'running', exit_code: 0, spec: { env: { A: '1' } } }];

test('a template selects fields by the names of Docker or Muster', () => {
  assert.equal(
    renderTemplate('{{.State.Status}} {{ .ExitCode }} {{json .spec.env}}', rows),
    'running 0 {"A":"1"}\n',
  );
  assert.equal(
    renderTemplate('table {{.Names}}\\t{{.Status}}', rows),
    'NAMES\tSTATUS\nweb\trunning\n',
  );
});

test('an unknown field or action is an error instead of empty output', () => {
  for (const template of ['{{.Size}}', '{{range .Mounts}}'])
    assert.throws(() => renderTemplate(template, rows), /cannot evaluate/);
});
