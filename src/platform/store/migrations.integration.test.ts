/** Tests the list of schema migrations and the detection of pending ones. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { bundledMigrations, pendingMigrations } from './sqlite/migrate.ts';

test('the migrations match the numbered files in the directory, in order and by SHA-256', () => {
  const directory = join(import.meta.dirname, 'sqlite', 'migrations');
  const files = readdirSync(directory).toSorted();
  assert.deepEqual(
    bundledMigrations().map(({ number, name, sha256 }) => ({ number, name, sha256 })),
    files.map((file, index) => ({
      number: index + 1,
      name: file.replace(/\.sql$/, ''),
      sha256: createHash('sha256')
        .update(readFileSync(join(directory, file)))
        .digest('hex'),
    })),
  );
});

test('unapplied migrations are pending, and unknown or modified ones are rejected', () => {
  const step = (number: number) => ({
    number,
    name: `000${number}-x`,
    sha256: `hash ${number}`,
    sql: '',
  });
  const available = [step(1), step(2), step(3)];
  assert.deepEqual(pendingMigrations(available, []), available);
  assert.deepEqual(pendingMigrations(available, [step(1), step(2)]), [step(3)]);
  assert.deepEqual(pendingMigrations(available, available), []);
  assert.throws(() => pendingMigrations(available, [...available, step(4)]), {
    code: 'INVALID_CONFIG',
    message: /newer/,
  });
  assert.throws(() => pendingMigrations(available, [{ ...step(1), sha256: 'other' }]), {
    code: 'INVALID_CONFIG',
    message: /incompatible version/,
  });
});
