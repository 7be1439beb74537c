/** The leader's record of which controllers lack which task files. */

export interface ListedFile {
  readonly sha256: string;
  /** Wall-clock ms. */
  readonly usedAt: number;
}

/** When a file must have its second copy. */
export type SecondCopy =
  /** Before the file is acknowledged. */
  | 'required'
  /** Before the file is acknowledged if the other controller is reachable, and otherwise later. */
  | 'preferred'
  | 'background';

/** @param isFailoverAutomatic Whether one of two controllers can take over by itself. */
export function secondCopyFor(controllerCount: number, isFailoverAutomatic: boolean): SecondCopy {
  if (controllerCount >= 3) return 'required';
  return controllerCount === 2 && isFailoverAutomatic ? 'preferred' : 'background';
}

/** Returns the latest use of each file on any controller. */
export function latestUses(listings: Iterable<readonly ListedFile[]>): Map<string, number> {
  const uses = new Map<string, number>();
  for (const files of listings)
    for (const { sha256, usedAt } of files)
      uses.set(sha256, Math.max(usedAt, uses.get(sha256) ?? 0));
  return uses;
}

/**
 * Tracks the copies on the controllers that listed their files, including the leader. Other controllers
 * count as having none.
 */
export class FileCopies {
  readonly #missing = new Map<string, Set<string>>();

  /** @param listings The files of each controller, by node id. */
  constructor(listings: ReadonlyMap<string, readonly ListedFile[]>) {
    const all = new Set(latestUses(listings.values()).keys());
    for (const [nodeId, files] of listings)
      this.#missing.set(nodeId, all.difference(new Set(files.map(({ sha256 }) => sha256))));
  }

  get nodeIds(): readonly string[] {
    return [...this.#missing.keys()];
  }

  /** Undefined if that controller did not list its files. */
  missingOn(nodeId: string): ReadonlySet<string> | undefined {
    return this.#missing.get(nodeId);
  }

  holdersOf(sha256: string): readonly string[] {
    return this.nodeIds.filter((id) => !this.#missing.get(id)?.has(sha256));
  }

  /** The files that only one controller holds. Meaningless if only the leader is covered. */
  singleCopies(): readonly string[] {
    const incomplete = new Set([...this.#missing.values()].flatMap((hashes) => [...hashes]));
    return [...incomplete].filter((sha256) => this.holdersOf(sha256).length === 1);
  }

  /** Records a new file, which only these controllers hold. */
  add(sha256: string, holderIds: readonly string[]): void {
    for (const [nodeId, missing] of this.#missing)
      if (holderIds.includes(nodeId)) missing.delete(sha256);
      else missing.add(sha256);
  }

  copied(sha256: string, nodeId: string): void {
    this.#missing.get(nodeId)?.delete(sha256);
  }

  forget(sha256: string): void {
    for (const missing of this.#missing.values()) missing.delete(sha256);
  }
}
