/** Tests for reading processes from procfs, and for descriptor inheritance. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, open, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import test from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import * as fc from '../../../tests/support/properties.ts';
import {
  descendants,
  environmentValues,
  isAlive,
  listPids,
  parseProcessMemory,
  parseProcessStat,
  processUid,
  readBootId,
  readEnvironment,
  readProcessMemory,
  readProcessStat,
  readProcessTable,
  threadsByUid,
} from './process-table.ts';

test('/proc/PID/stat is parsed for any command name', async () => {
  const rest = 'S 77 5 6 0 -1 4194304 0 0 0 0 100 50 25 25 20 0 1 0 236404 1 2';
  const plainName = fc.string({ maxLength: 16 }).filter((name) => !name.includes('\n'));
  await fc.assert(
    fc.property(plainName, (name) => {
      assert.deepEqual(parseProcessStat(`12 (${name}) ${rest}`), {
        pid: 12,
        parentPid: 77,
        session: 6,
        cpuMs: 2000,
        startTicks: 236_404,
        isZombie: false,
        isStopped: false,
      });
    }),
  );
  assert.equal(parseProcessStat('12 (a) Z 1 2 3'), undefined);
  assert.equal(parseProcessStat(''), undefined);
});

test('descendants includes children and grandchildren', async (t) => {
  const child = spawn('sh', ['-c', 'sh -c "sleep 60; :" & echo ready; wait'], {
    stdio: ['ignore', 'pipe', 'ignore'],
    detached: true,
  });
  const pid = child.pid ?? 0;
  t.after(() => process.kill(-pid, 'SIGKILL'));
  await once(child.stdout, 'data');
  let below: number[] = [];
  while (below.length < 2) {
    below = descendants(await readProcessTable(), pid);
    await delay(5);
  }
  assert.ok(!below.includes(pid));
  assert.ok(descendants(await readProcessTable(), process.pid).includes(pid));
  assert.equal(readProcessStat(pid)?.parentPid, process.pid);
});

test('a process is found by an environment variable', async (t) => {
  const child = spawn('sleep', ['60'], { env: { MUSTER_TEST_MARK: String(process.pid) } });
  t.after(() => child.kill('SIGKILL'));
  await once(child, 'spawn');
  const values = await environmentValues(await listPids(), 'MUSTER_TEST_MARK');
  assert.deepEqual([...values], [[child.pid, String(process.pid)]]);
});

test('a process is found while it calls exec repeatedly', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-process-'));
  const script = join(directory, 'again');
  await writeFile(script, `exec sh ${script}\n`);
  const child = spawn('sh', [script], { env: { ...process.env, MUSTER_TEST_MARK: 'again' } });
  t.after(async () => {
    child.kill('SIGKILL');
    await rm(directory, { recursive: true });
  });
  await once(child, 'spawn');
  const { pid = 0 } = child;
  for (let round = 0; round < 1000; round++) {
    assert.equal((await environmentValues([pid], 'MUSTER_TEST_MARK')).get(pid), 'again');
  }
});

test('an empty environment reads as empty, and a missing process as undefined', async (t) => {
  const child = spawn('sleep', ['60'], { env: {} });
  t.after(() => child.kill('SIGKILL'));
  await once(child, 'spawn');
  assert.equal(await readEnvironment(child.pid ?? 0), '');
  assert.equal(await readEnvironment(2 ** 22 + 1), undefined);
});

test('an identity matches only the same process in the same boot', async () => {
  const bootId = await readBootId();
  const { startTicks = 0 } = readProcessStat(process.pid) ?? {};
  const identity = { pid: process.pid, startTicks, bootId };
  assert.equal(isAlive(identity, bootId), true);
  assert.equal(isAlive({ ...identity, startTicks: startTicks + 1 }, bootId), false);
  assert.equal(isAlive(identity, 'another boot'), false);
  assert.equal(isAlive({ ...identity, pid: 2 ** 22 + 1 }, bootId), false);
});

test('memory is read in bytes, and a kernel thread has none', () => {
  const status = 'Name:\tx\nVmHWM:\t    2048 kB\nVmRSS:\t    1024 kB\n';
  assert.deepEqual(parseProcessMemory(status), {
    residentBytes: 1 << 20,
    anonBytes: 0,
    peakBytes: 2 << 20,
  });
  assert.equal(parseProcessMemory('Name:\tkthreadd\n'), undefined);
  assert.ok((readProcessMemory(process.pid)?.residentBytes ?? 0) > 1e7);
});

test('threads are counted per uid', async () => {
  const uid = process.getuid?.() ?? 0;
  assert.equal(processUid(process.pid), uid);
  assert.ok(((await threadsByUid()).get(uid) ?? 0) >= 5);
});

test('a child does not inherit stray file descriptors', async (t) => {
  const file = await open('/dev/null');
  t.after(() => file.close());
  const probe =
    "console.log(require('node:child_process').execFileSync('sh', ['-c', 'ls /proc/$$/fd']).toString())";
  const upTo29 = Array.from({ length: 27 }, () => 'ignore' as const);
  const child = spawn(process.execPath, ['-e', probe], {
    stdio: ['ignore', 'pipe', 'ignore', ...upTo29, file.fd],
  });
  const { stdout } = child;
  assert.ok(stdout);
  assert.deepEqual((await text(stdout)).trim().split('\n'), ['0', '1', '2']);
});
