/** The recovery times that the documentation promises, which the soak enforces. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { isSoak } from './soak.ts';

/** Each bound is read from its page, so that the tests and the documentation cannot disagree. */
const promises = {
  'controller failover': ['guides/high-availability.md', /takes over within (\d+) seconds/],
  'network recovery': ['guides/high-availability.md', /Work resumes within (\d+) seconds/],
  handover: ['guides/high-availability.md', /hands over within (\d+) seconds/],
  'region failover with the leader': [
    'guides/remote-memory.md',
    /also the leader, this takes at most (\d+) seconds/,
  ],
  'region failover': ['guides/remote-memory.md', /serves the same handle within (\d+) seconds/],
  'replica substitution': [
    'guides/services.md',
    /substitutes for its replicas within (\d+) seconds/,
  ],
  'volume failover': ['guides/replication.md', /responds again within (\d+) seconds/],
  'volume failover with the leader': [
    'guides/replication.md',
    /the failover takes at most (\d+) seconds/,
  ],
  'task rescheduling': ['concepts/scheduling.md', /Until its lease expires \((\d+) seconds\)/],
} as const;

/**
 * Reports a recovery time. In the soak, it also asserts the documented bound. Other tiers share the machine
 * between tests, so their times depend on the load.
 */
export function checkRecovery(
  context: TestContext,
  event: keyof typeof promises,
  elapsedMs: number,
): void {
  const [page, sentence] = promises[event];
  const text = readFileSync(new URL(`../../docs/${page}`, import.meta.url), 'utf8');
  const boundS = Number(sentence.exec(text.replaceAll('\n', ' '))?.[1]);
  assert.ok(boundS > 0, `docs/${page} no longer contains ${sentence}`);
  const message = `${event} took ${(elapsedMs / 1000).toFixed(1)} s; docs/${page} promises ${boundS} s`;
  context.diagnostic(message);
  // Failing at once would leave a machine off, and with it fail the later tests of the file.
  if (isSoak) context.after(() => assert.ok(elapsedMs <= boundS * 1000, message));
}
