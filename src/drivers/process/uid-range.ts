/** Allocates the range of uids under which a daemon that runs as root executes attempts. */
import { createHash } from 'node:crypto';
import { access, mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { succeeds } from '../../lib/errors.ts';

/** The first uid for attempts, above the ranges that systemd and container engines allocate. */
const firstUid = 2_000_000_000;
/** The highest uid for attempts. Some programs treat uids of 2^31 and above as negative. */
const lastUid = 2 ** 31 - 1;

/**
 * The number of uid sub-ranges. Each start of the daemon uses the next one, so that a new attempt
 * cannot share a uid with a runner that the previous daemon was still starting.
 */
const generations = 2;
/**
 * The first slot for unsandboxed commands, after all sandbox slots. An unsandboxed command can
 * leave a setuid program that gives its uid to any local user, so sandboxed attempts never use
 * these uids.
 */
export const unsandboxedSlotOffset = generations * taskLimits.attemptsPerNodeMax;
/** The size of one daemon's uid range. */
export const uidsPerDaemon = 2 * unsandboxedSlotOffset;
const rangeCount = Math.floor((lastUid - firstUid) / uidsPerDaemon);

/**
 * Daemons on the same machine must not share uids, so each claims its range here. A reboot clears
 * the claims.
 */
const claimsDirectory = '/run/muster-uids';

/**
 * Returns a hash that identifies this daemon among those on the machine, and is stable across
 * restarts.
 */
export function directoryDigest(attemptsDirectory: string): Buffer {
  return createHash('sha256').update(attemptsDirectory).digest();
}

/**
 * Claims a range of `uidsPerDaemon` uids and returns the first. The range is derived from the
 * directory's path, so a restarted daemon gets the same one. If another daemon has claimed it, the
 * next free range is used.
 */
export async function claimUidRange(
  attemptsDirectory: string,
  directory = claimsDirectory,
): Promise<number> {
  const preferred = directoryDigest(attemptsDirectory).readUInt32BE(0) % rangeCount;
  const baseOf = (range: number) => firstUid + (range % rangeCount) * uidsPerDaemon;
  const canClaim = await succeeds(mkdir(directory, { recursive: true, mode: 0o700 }));
  if (!canClaim) return baseOf(preferred);
  await removeStaleClaims(directory);
  for (let range = preferred; range < preferred + rangeCount; range++) {
    const base = baseOf(range);
    if (await claim(join(directory, String(base)), attemptsDirectory)) return base;
  }
  return baseOf(preferred);
}

/** Removes the claims of daemons whose attempts directory has been deleted. */
async function removeStaleClaims(directory: string): Promise<void> {
  for (const name of await readdir(directory)) {
    const owner = await readFile(join(directory, name), 'utf8').catch(() => undefined);
    if (owner === undefined) continue;
    await access(owner).catch(() => rm(join(directory, name), { force: true }));
  }
}

async function claim(file: string, attemptsDirectory: string): Promise<boolean> {
  try {
    await writeFile(file, attemptsDirectory, { flag: 'wx', mode: 0o600 });
    return true;
  } catch {
    return (await readFile(file, 'utf8').catch(() => undefined)) === attemptsDirectory;
  }
}

/**
 * Advances the generation counter in `file` and returns the first runner slot of the new
 * generation.
 */
export async function nextFirstSlot(file: string): Promise<number> {
  const last = Number.parseInt(await readFile(file, 'latin1').catch(() => '0'), 10);
  const generation = ((Number.isInteger(last) ? last : 0) + 1) % generations;
  await writeFile(file, `${generation}\n`, { mode: 0o600 });
  return generation * taskLimits.attemptsPerNodeMax;
}
