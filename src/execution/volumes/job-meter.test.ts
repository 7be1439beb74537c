/** Tests the progress reports of volume jobs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { JobMeter } from './job-meter.ts';

test('a job reports its output and an estimate, or the last status line of restic', async () => {
  let tick = () => {};
  const after = (_ms: number, callback: () => void) => {
    tick = callback;
    return () => {};
  };
  const reports: unknown[] = [];
  await using meter = new JobMeter({ after }, (progress) => reports.push(progress));
  meter.add(5);
  meter.estimateTotal(({ output }) => output(Buffer.from('20\t/data')));
  tick();
  meter.readRestic(
    '[0:00] 0 files 0 B, total 1 files 150.000 MiB, 0 errors\n' +
      '[0:01] 52.08%  0 files 1.500 KiB, total 2 files 2.000 GiB, 1 errors ETA 0:01\n/data/a\n',
  );
  tick();
  meter.readRestic('Added to the repository: 3.000 KiB (2.000 KiB stored)');
  assert.deepEqual(reports, [
    { bytes: 5, total_bytes: 20 },
    { bytes: 1536, total_bytes: 2 ** 31 },
    { added_bytes: 2048 },
  ]);
});
