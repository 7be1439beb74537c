/**
 * Records when the logs of an attempt grew, and detects when they exceed their limit. Sampling works for
 * every runtime, including engines that write to the logs themselves, and costs short tasks nothing.
 */
import { closeSync, constants, fstatSync, readSync, type Stats, writeSync } from 'node:fs';
import {
  decodeMarks,
  encodeMarks,
  markBytes,
  marksMax,
  thinMarks,
} from '../../../domain/tasks/log-times.ts';
import { succeeds } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { LaunchRecord } from '../launch/launch-record.ts';
import type { OutputStream } from './oldest-output.ts';

/** The logs of one attempt. Drivers poll it about once per second. A log that has not grown is not opened. */
export class LogWatch {
  readonly #directory: string;
  readonly #markedBytes = { stdout: 0, stderr: 0 };

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Marks new output, and resolves with whether the driver must enforce the limit. Never rejects. */
  async poll({
    outputBytes,
    isService,
  }: Pick<LaunchRecord, 'outputBytes' | 'isService'>): Promise<boolean> {
    using attempt = Directory.find(this.#directory);
    let isTooLong = false;
    for (const stream of ['stdout', 'stderr'] as const) {
      const log = attempt?.stat(stream);
      if (!attempt || !log?.isFile()) continue;
      const hasGrown = log.size !== this.#markedBytes[stream];
      // The size of a service's log includes the lines that have been discarded.
      isTooLong ||= log.size > outputBytes && (hasGrown || !isService);
      // After a failure, such as a full disk, the next poll tries again.
      if (hasGrown && (await succeeds(markLog(attempt, stream, log))))
        this.#markedBytes[stream] = log.size;
    }
    return isTooLong;
  }
}

async function markLog(
  attempt: Directory,
  stream: OutputStream,
  { size, mtimeMs }: Stats,
): Promise<void> {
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
