/** Measures the disk of a controller, and limits its write cache if large writes could stall commits. */
import { randomBytes } from 'node:crypto';
import { open, rm, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { errorText } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';

const sampleBytes = 4 << 20;
const samplesMax = 5;
/** 30 MB/s, which is below any hard disk or SSD. */
const slowBytesPerMs = 30_000;
/** A disk may only have been busy, as during a boot, so a slow one is measured again at growing intervals. */
const recheckMs = 600_000;
const recheckMsMax = 7 * 86_400_000;

interface Deps {
  readonly home: string;
  readonly clock: Clock;
  readonly log: Log;
  /** Whether `controllers.write_cache_max` is set, which replaces the measurement. */
  readonly isConfigured: boolean;
  limitWriteCache(isSlow?: boolean): Promise<void>;
}

export class SlowDiskGuard {
  /** Whether the disk needs a limit that cannot be set. */
  isUnprotected = false;
  readonly #loop: Repeater;

  constructor(deps: Deps) {
    const { home, clock, log, isConfigured } = deps;
    let slowCount = 0;
    const step = async () => {
      const isSlow = !isConfigured && (await isSlowDisk(home, clock).catch(() => slowCount > 0));
      try {
        if (isSlow || !this.isUnprotected)
          await deps.limitWriteCache(isSlow || slowCount > 0 ? isSlow : undefined);
        this.isUnprotected = false;
        if (isSlow) log.info('limited the write cache of a slow disk');
      } catch (error) {
        this.isUnprotected = true;
        log.warn('cannot limit the write cache, so large writes can stall this controller', {
          problem: errorText(error),
        });
      }
      if (!isSlow) this.stop();
      return Math.min(recheckMs * 6 ** slowCount++, recheckMsMax);
    };
    this.#loop = repeat(clock, step, () => recheckMs);
  }

  /** Does not wait for a measurement, which never ends on a hung disk. */
  stop(): void {
    void this.#loop.stop();
  }
}

/** One fast sample proves a fast disk. The time of a small write is subtracted, because load delays both. */
async function isSlowDisk(directory: string, clock: Clock): Promise<boolean> {
  const { bavail, bsize } = await statfs(directory);
  if (bavail * bsize < 64 * sampleBytes) return false;
  const path = join(directory, 'disk-speed');
  await using file = await open(path, 'w', 0o600);
  await rm(path);
  // Random data defeats compression.
  const block = randomBytes(128 << 10);
  const timeOf = async (bytes: number) => {
    const startMs = clock.now();
    await file.writev(
      Array.from({ length: bytes / block.length }, () => block),
      0,
    );
    await file.datasync();
    return clock.now() - startMs;
  };
  let latencyMs = Number.POSITIVE_INFINITY;
  let bestMs = Number.POSITIVE_INFINITY;
  for (let count = 0; count < samplesMax; count++) {
    latencyMs = Math.min(latencyMs, await timeOf(block.length));
    bestMs = Math.min(bestMs, await timeOf(sampleBytes));
    if (bestMs < sampleBytes / slowBytesPerMs) return false;
  }
  return bestMs - latencyMs > sampleBytes / slowBytesPerMs;
}
