/** Writes root's record of the lending rules. Only the CLI and the start of a node run this code. */
import { join } from 'node:path';
import {
  changedProjects,
  changedShares,
  type OwnerChange,
} from '../core/nodes/lending/model/approval.ts';
import { parseRules } from '../core/nodes/lending/rules-file.ts';
import { HostDirectories } from '../core/nodes/lending/shared-directories.ts';
import { changedRules } from '../domain/nodes/lending-change.ts';
import { type LendingRules, unrestrictedLending } from '../domain/nodes/lending-rules.ts';
import { Directory } from '../lib/linux/directory.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { assertDataFormat } from '../lib/system/data-format.ts';
import { findProgram, runProgram } from '../lib/system/programs.ts';
import { isDivided } from '../lib/system/service-users.ts';
import { approvedRulesFile } from './approved-rules.ts';
import { runDirectory } from './paths.ts';

type Rules = Partial<LendingRules>;

const fileName = 'lending.json';
const lockName = 'lending.lock';
const fileBytesMax = 1 << 20;
/**
 * An unlimited capacity. Only the daemon knows the machine's real capacity, and checks a change against
 * it.
 */
const anyMachine = { milliCpus: Infinity, memoryBytes: Infinity };

/**
 * Records a change as approved, and then calls `apply`, which sends the change to the daemon. Withdraws
 * the approval if `apply` rejects, apart from what `revocationsIn` returns. Without root, or on a node
 * without root, only calls `apply`.
 */
export async function withApproval<Result>(
  home: string,
  change: OwnerChange,
  apply: () => Promise<Result>,
): Promise<Result> {
  await assertDataFormat(home);
  const hasRecord = process.getuid?.() === 0 && (await isDivided(home));
  const isProject = 'project' in change && process.platform === 'linux';
  if (!hasRecord && !(isProject && Directory.exists(home))) return await apply();
  await using _ = await lock(hasRecord ? runDirectory(home) : home);
  if (!hasRecord) return await apply();
  await adoptRules(home, false);
  const file = approvedRulesFile(home);
  // Treat an unreadable file as empty, so that setting a rule repairs it.
  const before = await file.read().catch(() => undefined);
  await file.write(await changed(home, before ?? {}, change));
  try {
    return await apply();
  } catch (error) {
    let kept = before ?? { is_on: false };
    for (const revocation of revocationsIn(change)) kept = await changed(home, kept, revocation);
    await file.write(kept);
    throw error;
  }
}

/** Keeps concurrent deployments from overwriting each other's confirmations, if flock(1) is installed. */
async function lock(path: string): Promise<AsyncDisposable> {
  using directory = Directory.open(path);
  const file = await directory
    .createFile(lockName, 0o600)
    .catch(() => directory.openFile(lockName));
  try {
    if (findProgram('flock')) await runProgram('flock', ['3'], { descriptors: [file.fd] });
    return file;
  } catch (error) {
    await file.close();
    throw error;
  }
}

/**
 * Returns the parts of a change that revoke access. A compromised daemon must not undo them by
 * rejecting the change.
 */
function revocationsIn(change: OwnerChange): readonly OwnerChange[] {
  if ('project' in change) return change.digest === null ? [change] : [];
  if (!('rules' in change)) return 'unshare' in change ? [change] : [];
  const { is_on: isOn, off_for_ms: offForMs, privileged } = change.rules;
  // A timed pause does not count as a revocation, because it could shorten an earlier pause.
  return [
    ...(isOn === false && offForMs === undefined ? [{ rules: { is_on: false } }] : []),
    ...(privileged === false ? [{ rules: { privileged } }] : []),
  ];
}

async function changed(home: string, rules: Rules, change: OwnerChange): Promise<Rules> {
  if ('project' in change) return { ...rules, ...changedProjects(rules, change) };
  if ('unshare' in change) return { ...rules, ...changedShares(rules, change) };
  if ('share' in change) {
    const share = await new HostDirectories([home]).shareable(change.share, change.isWritable);
    return { ...rules, ...changedShares(rules, { ...change, share }) };
  }
  const now = createSystemClock().wallNow();
  const { off_until } = changedRules(unrestrictedLending, change.rules, now, anyMachine);
  const { off_for_ms: _duration, ...values } = change.rules;
  return {
    ...rules,
    ...values,
    ...(values.privileged === false && { confirmed_projects: {} }),
    ...(values.is_on !== undefined && { off_until }),
  };
}

/**
 * Creates root's record from the daemon's file, if there is no record yet.
 * @param isTrusted Whether root wrote the whole data directory, as in `muster restore`. Otherwise no
 *   directory stays shared.
 */
export async function adoptRules(home: string, isTrusted: boolean): Promise<void> {
  using data = Directory.open(home);
  using run = Directory.open(runDirectory(home));
  if (run.stat(fileName) && !isTrusted) return;
  const read = async (directory: Directory, name: string) =>
    String((await directory.read(name, fileBytesMax))?.bytes ?? '');
  const rules = data.stat(fileName)
    ? rulesOrOff(await read(data, fileName), join(home, fileName))
    : {};
  const directories = isTrusted ? (rules.directories ?? []) : [];
  const {
    writable_directories: _writable,
    no_locks_directories: _unlocked,
    served_directories: _served,
    privileged: _privileged,
    confirmed_projects: _projects,
    project_paths: _paths,
    ...readOnly
  } = rules;
  await approvedRulesFile(home).write({ ...(isTrusted ? rules : readOnly), directories });
}

/**
 * Returns the rules, or turns lending off if they are unreadable, because they may have forbidden it.
 * The daemon reports the error.
 */
function rulesOrOff(text: string, path: string): Rules {
  try {
    return parseRules(text, path);
  } catch {
    return { is_on: false };
  }
}
