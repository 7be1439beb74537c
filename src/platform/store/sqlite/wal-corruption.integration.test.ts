/** Tests the detection of corruption in the write-ahead log. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import { storeAt, temporaryDirectory } from '../testing/sqlite-store.ts';
import { createSqliteStore } from './store.ts';
import { checkWalIntegrity } from './wal-corruption.ts';

const writer = new URL('../testing/crash-writer.ts', import.meta.url).pathname;

/** Returns the path of a database whose writer was killed, leaving its write-ahead log behind. */
async function killed(context: TestContext): Promise<string> {
  const path = join(temporaryDirectory(context), 'muster.db');
  const child = spawn(process.execPath, [writer, path, '0'], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  let count = 0;
  for await (const line of createInterface({ input: child.stdout })) {
    if (line !== '') count += 1;
    if (count === 1500) child.kill('SIGKILL');
  }
  return path;
}

function flip(path: string, position: number): void {
  const bytes = readFileSync(path);
  bytes[position] = (bytes[position] ?? 0) ^ 1;
  writeFileSync(path, bytes);
}

test('a corrupt log is rejected unless data loss is accepted, and a torn tail is tolerated', async (context) => {
  const path = await killed(context);
  const log = `${path}-wal`;
  const whole = readFileSync(log);
  checkWalIntegrity(path);
  truncateSync(log, whole.length / 2 - 100);
  checkWalIntegrity(path);
  const damaged = { code: 'INVALID_CONFIG', message: /log of the store is damaged/ };
  for (const position of [5, 17, 40, 200, Math.floor(whole.length / 4)]) {
    writeFileSync(log, whole);
    flip(log, position);
    assert.throws(() => checkWalIntegrity(path), damaged, `at ${position}`);
  }
  await assert.rejects(storeAt(context, path).open(), damaged);
  await assert.rejects(storeAt(context, path).open(), damaged, 'the log is left unchanged');
  const store = createSqliteStore({ path, acceptsLoss: true });
  await store.open();
  await store.close();
  await storeAt(context, path).open();
});
