/** Remembers which attempts have used the trees that this daemon has built, to find those that none needs. */
import { basename, dirname } from 'node:path/posix';
import type { AttemptKey } from '../../execution/ports.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { AttemptDirectories } from './ports/attempt-directories.ts';
import type { WorkKey } from './ports/work-files.ts';

/** A tree beyond these limits is forgotten, and so always counts as needed. */
const treesMax = 32;
const usersMax = 256;

interface Tree {
  readonly name: string;
  readonly account: string | undefined;
  readonly users: Set<AttemptKey>;
}

export class TreeUsers {
  readonly #directories: Pick<AttemptDirectories, 'locate' | 'findRetained'>;
  /** Oldest first. */
  readonly #trees = new Map<string, Tree>();

  constructor(directories: Pick<AttemptDirectories, 'locate' | 'findRetained'>) {
    this.#directories = directories;
  }

  /** @param isNew Whether the attempt has built the tree. An older tree may have unknown users. */
  add(name: string, { account, taskId, attempt }: WorkKey, isNew: boolean): void {
    const key = `${name} ${account}`;
    const tree = this.#trees.get(key) ?? (isNew ? { name, account, users: new Set() } : undefined);
    this.#trees.delete(key);
    if (tree && tree.users.add({ taskId, attempt }).size <= usersMax) this.#trees.set(key, tree);
    const [oldest = ''] = this.#trees.keys();
    if (this.#trees.size > treesMax) this.#trees.delete(oldest);
  }

  /** Resolves with the trees of which no user is running or has retained files. Some may not exist. */
  async unneeded(account: string | undefined): Promise<readonly string[]> {
    const own = () => [...this.#trees.values()].filter((tree) => tree.account === account);
    for (const { users } of own())
      for (const user of users) {
        if (await this.#needsFiles(user)) break;
        users.delete(user);
      }
    return own().flatMap(({ name, users }) => (users.size === 0 ? name : []));
  }

  async #needsFiles(key: AttemptKey): Promise<boolean> {
    const directory = await this.#directories.locate(key);
    if (directory === undefined) return false;
    if (basename(dirname(directory)) === 'active') return true;
    return await this.#directories.findRetained(key).then(
      () => true,
      (error: unknown) => toMusterError(error).code !== 'NOT_FOUND',
    );
  }
}
