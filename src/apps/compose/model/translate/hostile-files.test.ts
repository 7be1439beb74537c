/** Tests that a hostile Compose file cannot stall the controller, which translates it synchronously. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { volumesOf } from '../../../../domain/tasks/storage-spec.ts';
import { translated } from '../../testing/workspace.ts';

const repeated = (count: number, line: (index: number) => string) =>
  Array.from({ length: count }, (_, index) => line(index)).join('');
const app = (fields: string) => `services:\n  app: {image: app, ${fields}}\n`;

test('a Compose file that would take minutes to translate is rejected', () => {
  const files = [
    ['}\n'.repeat(400_000), /the file is too large/],
    [`x-list: [${'1,'.repeat(500_000)}]`, /the file is too large/],
    [app(`ports: [${'1-1024,'.repeat(5000)}]`), /the project is too large/],
    [app('ports: [1-1000, 1001-2000]'), /at most 1024 items/],
    [app(`tmpfs: [${repeated(12_000, (index) => `/v${index},`)}]`), /at most 1024 items/],
    [`name: a${'-'.repeat(500_000)}a\n${app('')}`, /maxLength|not a valid host name/],
  ] as const;
  for (const [text, problem] of files)
    assert.match(translated(text).problems.join('\n'), problem, text.slice(0, 60));
});

test('volumes_from inherits each mount point once', () => {
  const chain = repeated(
    40,
    (index) => `  s${index + 1}: {image: app, volumes_from: [s${index}, "s${index}:ro"]}\n`,
  );
  const { specs, problems } = translated(`services:\n  s0: {image: app, volumes: [/a]}\n${chain}`);
  assert.deepEqual(problems, []);
  assert.deepEqual(
    volumesOf(specs['s40']).map(({ target, read_only }) => [target, read_only]),
    [['/a', true]],
  );
});
