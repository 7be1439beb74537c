/**
 * Records when the logs of an attempt grew. Drivers call this once per second. Sampling works for every
 * runtime, including engines that write to the logs themselves, and costs short tasks nothing.
 */
import { closeSync, constants, fstatSync, readSync, writeSync } from 'node:fs';
import {
  decodeMarks,
  encodeMarks,
  markBytes,
  marksMax,
  thinMarks,
} from '../../../domain/tasks/log-times.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { OutputStream } from './oldest-output.ts';

/** Never rejects. After a failure, such as a full disk, the lines get the time of a later mark. */
export async function markLogs(directory: string): Promise<void> {
  await Promise.allSettled([markLog(directory, 'stdout'), markLog(directory, 'stderr')]);
}

async function markLog(directory: string, stream: OutputStream): Promise<void> {
  using attempt = Directory.open(directory);
  const { size = 0, mtimeMs = 0 } = attempt.stat(stream) ?? {};
  if (size === 0) return;
  using opened = new DisposableStack();
  const name = `${stream}.times`;
  const fd = opened.adopt(
    attempt.openDescriptor(name, 'file', constants.O_CREAT | constants.O_RDWR),
    closeSync,
  );
  const count = Math.min(marksMax, Math.floor(fstatSync(fd).size / markBytes));
  const last = Buffer.alloc(markBytes);
  readSync(fd, last, 0, markBytes, Math.max(0, count - 1) * markBytes);
  if (decodeMarks(last)[0]?.[0] === size) return;
  writeSync(fd, encodeMarks([[size, Math.ceil(mtimeMs)]]), 0, markBytes, count * markBytes);
  if (count + 1 < marksMax) return;
  const all = Buffer.alloc(marksMax * markBytes);
  readSync(fd, all, 0, all.length, 0);
  await attempt.replaceFile(name, encodeMarks(thinMarks(decodeMarks(all), marksMax / 2)), 0o600);
}
