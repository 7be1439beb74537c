/**
 * Stores the versions that have been chosen for each account's packages.
 *
 * A *family* is one list of packages of one account and role. It has a lock for each platform and *revision*.
 * Admission writes the current revision into a spec, so a new revision makes every node install again.
 */

import { hash } from 'node:crypto';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { canonicalJson } from '../../lib/canonical-json.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { Collection, type Step } from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import { packageLimits } from './limits.ts';
import { installationOf, installerVariable } from './model/installation.ts';
import type { InstalledList, PackageLock } from './model/link-messages.ts';

/** A lock, or with the family as its key, that family's current revision. */
interface LockRecord {
  readonly account: string;
  readonly lock: PackageLock;
  /** Wall-clock time in ms. */
  readonly createdAt: number;
  readonly revision?: number;
  readonly family?: string;
  readonly platform?: string;
  /** A node with its own Python and uv installs fewer packages than one without. */
  readonly installed?: readonly InstalledList[];
}

/** The owner and the packages of a task. */
export interface Family {
  readonly id: string;
  readonly account: string;
  /** Returns the key of a lock. */
  keyOf(platform: string, revision: number | undefined): string;
}

/** One lock of a family. */
export interface LockAddress {
  readonly family: Family;
  readonly platform: string;
  readonly revision: number | undefined;
}

const installedListsMax = 4;
const digestOf = (value: unknown) => hash('sha256', canonicalJson(value)).slice(0, 40);
const sizeOf = (value: unknown) => JSON.stringify(value).length;

export const keyOf = ({ family, platform, revision }: LockAddress) =>
  family.keyOf(platform, revision);

export function familyOf(
  spec: TaskSpec,
  { account, role }: { readonly account: string; readonly role?: string | undefined },
): Family {
  const { revision: _revision, ...installation } = installationOf(spec);
  // A secret can name another index, which has other versions.
  const secrets = Object.entries(spec.secrets ?? {})
    .filter(([, target]) => installerVariable.test(target))
    .sort();
  return {
    id: digestOf([account, role, installation, secrets]),
    account,
    keyOf: (platform, revision) =>
      digestOf([account, role, { ...installation, revision }, secrets, platform]),
  };
}

/** Its changes are steps, which the caller commits. */
export class PackageLocks {
  readonly #rows = new Collection<LockRecord>('package_locks');
  readonly #clock: Pick<Clock, 'wallNow'>;

  constructor(clock: Pick<Clock, 'wallNow'>) {
    this.#clock = clock;
  }

  load(store: Store): Promise<void> {
    return this.#rows.load(store);
  }

  lockOf(key: string): PackageLock {
    return this.#rows.get(key)?.lock ?? {};
  }

  revisionOf({ id }: Family): number | undefined {
    return this.#rows.get(id)?.revision;
  }

  /** Lists what nodes have installed for a family, in all revisions that are still stored. */
  installedOf(family: Family) {
    const current = this.revisionOf(family);
    return this.#rows
      .all()
      .flatMap(([, { family: id, platform = '', revision, installed = [] }]) =>
        id === family.id
          ? installed.map((list) => ({ platform, ...list, is_current: revision === current }))
          : [],
      );
  }

  /** Adds to a lock. The first choice of each installer stands. */
  record(address: LockAddress, offered: PackageLock, list?: InstalledList): readonly Step[] {
    const known = this.#rows.get(keyOf(address));
    const lock = { ...offered, ...known?.lock };
    const lists = known?.installed ?? [];
    const isNewList =
      list && lists.length < installedListsMax && !lists.some((it) => it.sha256 === list.sha256);
    if (!isNewList && Object.keys(lock).length === Object.keys(known?.lock ?? {}).length) return [];
    if (sizeOf([offered, list]) > 2 * packageLimits.lockBytesMax) return [];
    const row = this.#rowOf(address, lock, isNewList ? [...lists, list] : lists);
    return this.#put(address.family, [[keyOf(address), row]]);
  }

  /** Starts a revision, whose versions are chosen again. */
  upgrade(family: Family): readonly Step[] {
    return this.#put(family, [this.#nextRevision(family)]);
  }

  /** Replaces a lock that cannot be installed. A new revision moves the nodes that had installed it. */
  replace(address: LockAddress, lock: PackageLock, list?: InstalledList): readonly Step[] {
    if (sizeOf([lock, list]) > 2 * packageLimits.lockBytesMax) return [];
    const { family } = address;
    const entryOf = (at: LockAddress, lists: readonly InstalledList[]) =>
      [keyOf(at), this.#rowOf(at, lock, lists)] as const;
    const added = list ? [list] : [];
    const earlier = this.#rows.get(keyOf(address))?.installed ?? [];
    const own = entryOf(address, [...added, ...earlier].slice(0, installedListsMax));
    if (address.revision !== this.revisionOf(family)) return this.#put(family, [own]);
    const next = this.#nextRevision(family);
    const successor = entryOf({ ...address, revision: next[1].revision }, added);
    return this.#put(family, [own, next, successor]);
  }

  #nextRevision(family: Family) {
    const createdAt = this.#clock.wallNow();
    // A time stays unique after the row of an earlier revision has been evicted.
    const revision = Math.max(Math.floor(createdAt), (this.revisionOf(family) ?? 0) + 1);
    return [family.id, { account: family.account, lock: {}, createdAt, revision }] as const;
  }

  #rowOf(
    { family: { id, account }, platform, revision }: LockAddress,
    lock: PackageLock,
    installed: readonly InstalledList[],
  ): LockRecord {
    const row = {
      account,
      lock,
      createdAt: this.#clock.wallNow(),
      family: id,
      platform,
      installed,
    };
    return { ...row, ...(revision !== undefined && { revision }) };
  }

  /** Evicts the oldest locks first. Without its revision, a family would return to older versions. */
  #put({ account }: Family, entries: readonly (readonly [string, LockRecord])[]): readonly Step[] {
    const isRevision = (row: LockRecord) => Number(row.revision !== undefined && !row.family);
    let totalBytes = sizeOf(entries);
    const evicted = this.#rows
      .all()
      .filter(([id, row]) => row.account === account && !entries.some(([key]) => key === id))
      .toSorted(([, a], [, b]) => isRevision(b) - isRevision(a) || b.createdAt - a.createdAt)
      .filter(([, row]) => (totalBytes += sizeOf(row)) > packageLimits.accountLocksBytesMax);
    return [
      ...entries.map(([key, row]) => this.#rows.put(key, row)),
      ...evicted.map(([id]) => this.#rows.delete(id)),
    ];
  }
}
