/**
 * Allocates the uids under which a daemon that runs as root executes attempts.
 *
 * Each account has its own ranges, which are recorded and never given to another account. An attempt can
 * therefore leave nothing, such as a file or a descriptor that it has passed on, that gives access to a
 * later attempt of another account.
 */
import { createHash } from 'node:crypto';
import { access, mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { shareGroupsMax } from '../../../domain/nodes/share-identity.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { MusterError, succeeds } from '../../../lib/errors.ts';
import { readPrivateFile, writePrivateFile } from '../../../lib/system/private-files.ts';
import { threadsByUid } from '../../../lib/system/process-table.ts';
import { containerRangeCount, rootIdOfRange } from '../../runtimes/runc/model/id-ranges.ts';

/** The first uid for attempts, above the ranges that systemd and container engines allocate. */
const firstUid = 2_000_000_000;
/** The highest uid for attempts. Some programs treat uids of 2^31 and above as negative. */
const lastUid = 2 ** 31 - 1;
export const attemptUids = { first: firstUid, last: lastUid } as const;

/**
 * The number of sub-ranges for each kind of attempt. Each start of the daemon uses the next one, so that a
 * new attempt cannot share a uid with a runner that the previous daemon was still starting.
 */
const generations = 2;
/** The second half of a range is for unsandboxed commands. */
const unsandboxedOffset = generations * taskLimits.attemptsPerNodeMax;
const uidsPerRange = 2 * unsandboxedOffset;
const rangeCount = Math.floor((lastUid - firstUid) / uidsPerRange);

/**
 * Daemons on the same machine must not share uids, so each claims its ranges here. A reboot clears
 * the claims.
 */
const claimsDirectory = '/run/muster-uids';

/**
 * The kinds of attempt that never share a uid, even within an account:
 * - `unsandboxed`: it can leave a setuid program that gives its uid to any local user.
 * - `sandbox`: it cannot set setuid bits, not even through a descriptor that it receives.
 * - `sandbox with groups`: it also holds the groups of `spareGroupsOf`.
 * - `container`: it can store setuid-root files in its directory, which only its uid's group can enter.
 * - `container with share`: it cannot set setuid bits, and no container that can may own its files.
 */
export type UidKind =
  'unsandboxed' | 'sandbox' | 'sandbox with groups' | 'container' | 'container with share';

/** Begins the keys of the ranges for `sandbox with groups`. */
const groupsPrefix = 'groups-';

interface Allocations {
  /** The first uid of each range, by a hash of its owner. */
  readonly ranges: Readonly<Record<string, number>>;
  /** The attempt uids that own the id ranges of containers, in the order of those ranges. */
  readonly containers: readonly number[];
}

export interface UidRangeSettings {
  readonly attemptsDirectory: string;
  /** Where the allocations and the generation are stored. */
  readonly driverDirectory: string;
  /** The first uid of the node's own range. By default, a range is claimed. */
  readonly ownBase?: number | undefined;
  readonly claims?: string;
}

export class UidRanges {
  /** The range of attempts without an account, such as the self-test. */
  readonly #ownBase: number;
  readonly #generationOffset: number;
  readonly #settings: UidRangeSettings;
  readonly #containerBases = new Set<number | undefined>();
  #allocations: Allocations;
  #changing: Promise<unknown> = Promise.resolve();

  private constructor(
    settings: UidRangeSettings,
    ownBase: number,
    generation: number,
    allocations: Allocations,
  ) {
    this.#settings = settings;
    this.#ownBase = ownBase;
    this.#generationOffset = generation * taskLimits.attemptsPerNodeMax;
    this.#allocations = allocations;
  }

  /** Claims the recorded ranges again, and advances the generation. */
  static async open(settings: UidRangeSettings): Promise<UidRanges> {
    const { attemptsDirectory, driverDirectory, claims = claimsDirectory } = settings;
    if (await succeeds(mkdir(claims, { recursive: true, mode: 0o700 })))
      await removeStaleClaims(claims);
    const stored = await readPrivateFile(allocationsFile(settings));
    // Only `#save` writes this file, and it does so atomically.
    const { ranges = {}, containers = [] } = JSON.parse(stored ?? '{}') as Partial<Allocations>;
    const kept: Record<string, number> = {};
    // After a reboot, another daemon may have been first. The owner then gets a new range.
    for (const [owner, base] of Object.entries(ranges))
      if (await claim(settings, base)) kept[owner] = base;
    const ownBase =
      settings.ownBase ?? (await claimRange(settings, attemptsDirectory, Object.values(kept)));
    const generation = await nextGeneration(join(driverDirectory, 'generation'));
    return new UidRanges(settings, ownBase, generation, { ranges: kept, containers });
  }

  /**
   * Returns the first of the `taskLimits.attemptsPerNodeMax` uids that this run of the daemon uses for an
   * account's attempts of one kind.
   *
   * @param shareRights See `Launch`.
   * @throws RESOURCE_EXHAUSTED if the machine has no unused range, or a system error
   */
  async firstUidOf(kind: UidKind, account?: string, shareRights = ''): Promise<number> {
    const offset = this.#generationOffset + (kind === 'unsandboxed' ? unsandboxedOffset : 0);
    const group = kind === 'unsandboxed' ? 'sandbox' : kind;
    if (account === undefined && group === 'sandbox') return this.#ownBase + offset;
    const digest = createHash('sha256')
      .update(`${group}\0${account}\0${shareRights}`)
      .digest('hex')
      .slice(0, 32);
    const owner = kind === 'sandbox with groups' ? groupsPrefix + digest : digest;
    const base = this.#allocations.ranges[owner] ?? (await this.#allocateRange(owner));
    if (kind.startsWith('container')) this.#containerBases.add(base);
    return base + offset;
  }

  /** Whether `firstUidOf` has returned the uid's range for containers. */
  isForContainers(uid: number): boolean {
    return this.#containerBases.has(this.#baseOf(uid));
  }

  /**
   * The supplementary groups of a uid's processes, as which the mount of a share shows the groups of an
   * account. They are from the unused half of the uid's range, and so own no file.
   */
  spareGroupsOf(uid: number): readonly number[] {
    const base = this.#baseOf(uid) ?? 0;
    const hasGroups = Object.entries(this.#allocations.ranges).some(
      ([owner, first]) => first === base && owner.startsWith(groupsPrefix),
    );
    const length = hasGroups ? shareGroupsMax : 0;
    return Array.from({ length }, (_, at) => base + unsandboxedOffset + at);
  }

  /** Whether a uid is in one of the ranges. */
  has(uid: number): boolean {
    return this.#baseOf(uid) !== undefined;
  }

  isUnsandboxed(uid: number): boolean {
    return uid - (this.#baseOf(uid) ?? uid) >= unsandboxedOffset;
  }

  /**
   * Returns the host id of root in the containers of an attempt uid. There are far fewer such ranges than
   * uids. Once all are allocated, a uid takes over the range of one that has no process.
   *
   * @throws RESOURCE_EXHAUSTED if every range is in use, or a system error
   */
  rootIdOf(uid: number): Promise<number> {
    return this.#inTurn(async () => {
      const { containers } = this.#allocations;
      let index = containers.indexOf(uid);
      if (index < 0) {
        index =
          containers.length < containerRangeCount ? containers.length : await idle(containers);
        await this.#save({ containers: containers.toSpliced(index, 1, uid) });
      }
      return rootIdOfRange(this.#ownBase + index);
    });
  }

  #baseOf(uid: number): number | undefined {
    if (uid < firstUid) return undefined;
    return this.#bases.find((base) => uid >= base && uid < base + uidsPerRange);
  }

  get #bases(): readonly number[] {
    return [this.#ownBase, ...Object.values(this.#allocations.ranges)];
  }

  #allocateRange(owner: string): Promise<number> {
    return this.#inTurn(async () => {
      const { ranges } = this.#allocations;
      if (ranges[owner] !== undefined) return ranges[owner];
      const seed = `${this.#settings.attemptsDirectory}\0${owner}`;
      const base = await claimRange(this.#settings, seed, this.#bases);
      await this.#save({ ranges: { ...ranges, [owner]: base } });
      return base;
    });
  }

  /** An allocation is on disk before it is used. */
  async #save(change: Partial<Allocations>): Promise<void> {
    const next = { ...this.#allocations, ...change };
    await writePrivateFile(allocationsFile(this.#settings), JSON.stringify(next));
    this.#allocations = next;
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#changing.then(work);
    this.#changing = result.catch(() => undefined);
    return result;
  }
}

function allocationsFile({ driverDirectory }: UidRangeSettings): string {
  return join(driverDirectory, 'uids.json');
}

/** Returns the index of a uid that has no process. */
async function idle(uids: readonly number[]): Promise<number> {
  const running = await threadsByUid();
  const index = uids.findLastIndex((uid) => !running.has(uid));
  if (index >= 0) return index;
  throw new MusterError('RESOURCE_EXHAUSTED', 'this node has no free id range for a container');
}

/**
 * Returns a hash that identifies this daemon among those on the machine, and is stable across
 * restarts.
 */
export function directoryDigest(attemptsDirectory: string): Buffer {
  return createHash('sha256').update(attemptsDirectory).digest();
}

/** Claims the range that `seed` selects, or the next free one, and returns its first uid. */
async function claimRange(
  settings: UidRangeSettings,
  seed: string,
  taken: readonly number[],
): Promise<number> {
  const preferred = directoryDigest(seed).readUInt32BE(0) % rangeCount;
  for (let range = preferred; range < preferred + rangeCount; range++) {
    const base = firstUid + (range % rangeCount) * uidsPerRange;
    if (!taken.includes(base) && (await claim(settings, base))) return base;
  }
  throw new MusterError(
    'RESOURCE_EXHAUSTED',
    'this machine has no unused uids for another account',
  );
}

/** Removes the claims of daemons whose attempts directory has been deleted. */
async function removeStaleClaims(directory: string): Promise<void> {
  for (const name of await readdir(directory)) {
    const owner = await readFile(join(directory, name), 'utf8').catch(() => undefined);
    // An empty claim is still being written.
    if (owner) await access(owner).catch(() => rm(join(directory, name), { force: true }));
  }
}

/** Resolves with false if another daemon has the range. Without a writable /run, no daemon has claims. */
async function claim(
  { attemptsDirectory, claims = claimsDirectory }: UidRangeSettings,
  base: number,
): Promise<boolean> {
  const file = join(claims, String(base));
  if (await succeeds(writeFile(file, attemptsDirectory, { flag: 'wx', mode: 0o600 }))) return true;
  return (await readFile(file, 'utf8').catch(() => attemptsDirectory)) === attemptsDirectory;
}

/** Advances the generation counter in `file`. */
async function nextGeneration(file: string): Promise<number> {
  const last = Number.parseInt(await readFile(file, 'latin1').catch(() => '0'), 10);
  const generation = ((Number.isInteger(last) ? last : 0) + 1) % generations;
  await writeFile(file, `${generation}\n`, { mode: 0o600 });
  return generation;
}
