/** Tests the polling of logs with real files. */
import assert from 'node:assert/strict';
import { appendFileSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { LogWatch } from './log-watch.ts';

function setUp(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), 'log-watch-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const write = (text: string) => appendFileSync(join(directory, 'stderr'), text);
  return { watch: new LogWatch(directory), write, index: join(directory, 'stderr.times') };
}

test('the time index is opened only after the log has grown', async (t) => {
  const { watch, write, index } = setUp(t);
  for (const line of ['one\n', 'two\n']) {
    write(line);
    await watch.poll({ outputBytes: 100 });
    // Opening the index would create it again.
    rmSync(index);
    await watch.poll({ outputBytes: 100 });
    assert.equal(existsSync(index), false);
  }
});

test('a long log is reported on every poll for a task, and after each write for a service', async (t) => {
  for (const isService of [false, true]) {
    const { watch, write } = setUp(t);
    const reports: boolean[] = [];
    for (const text of ['1234', '5', '', '6']) {
      write(text);
      reports.push(await watch.poll({ outputBytes: 4, ...(isService && { isService }) }));
    }
    assert.deepEqual(reports, [false, true, !isService, true]);
  }
});
