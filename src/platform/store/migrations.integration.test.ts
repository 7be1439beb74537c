import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { ownMigrations, pendingMigrations } from './sqlite/migrate.ts';

test('the steps of the schema are the numbered files of its folder, in order, with their SHA-256', () => {
  const directory = join(import.meta.dirname, 'sqlite', 'migrations');
  const files = readdirSync(directory).toSorted();
  assert.deepEqual(
    ownMigrations().map(({ number, name, sha256 }) => ({ number, name, sha256 })),
    files.map((file, index) => ({
      number: index + 1,
      name: file.replace(/\.sql$/, ''),
      sha256: createHash('sha256')
        .update(readFileSync(join(directory, file)))
        .digest('hex'),
    })),
  );
});

test('what is not applied yet is pending; a newer or a changed step is refused', () => {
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
    message: /changed/,
  });
});
