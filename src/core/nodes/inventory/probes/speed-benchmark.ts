/**
 * Measures the speed of one CPU by compressing text. That mixes branches, arithmetic and memory access like
 * ordinary programs, whereas SHA and AES mostly show whether the CPU has instructions for them.
 */
import { deflateRawSync } from 'node:zlib';
import type { Clock } from '../../../../lib/ports/clock.ts';

/**
 * A round takes under a millisecond on a desktop, so even on a busy machine some rounds are not interrupted.
 */
const wordCount = 12_000;
const rounds = 24;
/** The throughput that counts as a speed of 1. */
const unitBytesPerMs = 100_000;

/** Resolves with the speed of the best round. It blocks the event loop for only one round at a time. */
export async function measureSpeed(clock: Clock): Promise<number> {
  const text = sampleText();
  let bestMs = Number.POSITIVE_INFINITY;
  for (let round = 0; round < rounds; round++) {
    await new Promise<void>((resolve) => clock.after(0, resolve));
    const startMs = clock.now();
    deflateRawSync(text, { level: 6 });
    bestMs = Math.min(bestMs, clock.now() - startMs);
  }
  return text.length / bestMs / unitBytesPerMs;
}

/** The same words on every node, from the MINSTD generator. */
function sampleText(): Buffer {
  let state = 1;
  const words = Array.from({ length: wordCount }, () => {
    state = (state * 48_271) % 2_147_483_647;
    return (state % 5000).toString(36);
  });
  return Buffer.from(words.join(' '));
}
