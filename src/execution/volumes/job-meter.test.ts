/** Tests the progress reports of volume jobs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { JobMeter } from './job-meter.ts';
import type { JobProgress } from './model/jobs.ts';
import { parseStatus } from './model/restic-output.ts';

function newMeter() {
  let tick = () => {};
  const after = (_ms: number, callback: () => void) => {
    tick = callback;
    return () => {};
  };
  const reports: JobProgress[] = [];
  const meter = new JobMeter({ after }, (progress) => reports.push(progress));
  /** Passes the status lines of one second. */
  const second = (...lines: readonly string[]) => {
    for (const line of lines) meter.readRestic(parseStatus(line));
    tick();
  };
  return { meter, reports, second };
}

test('a job reports its output and an estimate, or the last status line of restic', () => {
  const { meter, reports, second } = newMeter();
  meter.add(5);
  meter.estimateTotal(({ output }) => output(Buffer.from('20\t/data')));
  second();
  second(
    '[0:00] 0 files 0 B, total 1 files 150.000 MiB, 0 errors',
    '[0:01] 52.08%  0 files 1.500 KiB, total 2 files 2.000 GiB, 1 errors ETA 0:01',
    '/data/a',
  );
  meter.readRestic(parseStatus('Added to the repository: 3.000 KiB (2.000 KiB stored)'));
  assert.deepEqual(reports, [
    { bytes: 5, total_bytes: 20 },
    { bytes: 1536, total_bytes: 2 ** 31, activity: 2 },
    { added_bytes: 2048 },
  ]);
});

test('scanning and reading are activity although the rounded size stays, and waiting is not', () => {
  const { reports, second } = newMeter();
  const status = (files: number) =>
    `[0:01] 7 files 1.000 TiB, total ${files} files 2.000 TiB, 0 errors`;
  second(status(8), 'rchar: 100');
  second(status(9), 'rchar: 200');
  second(status(9), 'rchar: 50000');
  second(status(9), 'rchar: 50100');
  assert.deepEqual(
    reports.map(({ activity }) => activity),
    [1, 2, 3, 3],
  );
});
