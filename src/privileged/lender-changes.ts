/** Stores a lender's change of the rules in the file that the daemon cannot write. Only the CLI runs this. */

import { withShareChange } from '../core/nodes/lending/model/share-changes.ts';
import { HostDirectories } from '../core/nodes/lending/shared-directories.ts';
import { changedRules, type LendingChange } from '../domain/nodes/lending-change.ts';
import type { LendingRules } from '../domain/nodes/lending-rules.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { assertDataFormat } from '../lib/system/data-format.ts';
import { isLentMachine, writeRootsLendingRules } from '../lib/system/machine-mode.ts';
import { isDivided } from '../lib/system/service-users.ts';
import { readStoredRules } from './lending-rules.ts';

/**
 * An unlimited capacity. Only the daemon knows the machine's real capacity, and checks a change against
 * it.
 */
const anyMachine = { milliCpus: Infinity, memoryBytes: Infinity };

/**
 * Stores a change, and then calls `apply`, which has the daemon validate and load it. If `apply` rejects,
 * only the revocations remain. On a managed machine or without root, only calls `apply`.
 */
export async function withLenderChange<Result>(
  home: string,
  change: LendingChange,
  apply: () => Promise<Result>,
): Promise<Result> {
  await assertDataFormat(home);
  if (process.getuid?.() !== 0 || !isLentMachine(home) || !(await isDivided(home)))
    return await apply();
  // Treat an unreadable file as empty, so that setting a rule repairs it.
  const before = await readStoredRules(home).catch(() => undefined);
  await store(home, before ?? {}, change);
  try {
    return await apply();
  } catch (error) {
    await store(home, before ?? { is_on: false }, revocationsIn(change));
    throw error;
  }
}

/** A compromised daemon must not undo these by rejecting a change. A timed pause could shorten another. */
function revocationsIn({
  is_on: isOn,
  off_for_ms: offForMs,
  unshare,
}: LendingChange): LendingChange {
  return {
    ...(isOn === false && offForMs === undefined && { is_on: false }),
    ...(unshare !== undefined && { unshare }),
  };
}

async function store(
  home: string,
  before: Partial<LendingRules>,
  change: LendingChange,
): Promise<void> {
  const changed = changedRules(before, change, createSystemClock().wallNow(), anyMachine);
  const rules = await withShareChange(changed, change, new HostDirectories([home]));
  await writeRootsLendingRules(home, `${JSON.stringify(rules, null, 1)}\n`);
}
