/**
 * Places the results of a job array's items. A file stays at the path where it was written, unless two items
 * have different content for that path. Every item that wrote it then gets it in a directory of its own, and
 * the path is left as it was. The outcome does not depend on the order in which the items arrive.
 */
import { createReadStream, lstatSync, rmSync } from 'node:fs';
import { localPath } from '../../lib/byte-names.ts';
import { type SavedFile, saveOutput } from '../files.ts';
import type { Earlier, LocalDirectory, Replacement } from './local-directory.ts';

type NativePath = string | Buffer;

/** The items that have written the same content to a path. */
interface Claim {
  readonly sha256: string;
  readonly indexes: number[];
  /** Null if an earlier job array has placed the file. */
  readonly earlier: Earlier | null;
}

export class Clashes {
  readonly #directory: LocalDirectory;
  readonly #id: string;
  readonly #claims = new Map<string, Claim>();
  /** The paths that have clashed. */
  readonly paths = new Set<string>();
  /** The indexes of the items that have got a directory. The caller may clear this set. */
  readonly separated = new Set<number>();

  /** The results that were in place, and have then been moved to the directory of their item. */
  readonly moved: { readonly from: string; readonly to: string }[] = [];

  constructor(directory: LocalDirectory, id: string) {
    this.#directory = directory;
    this.#id = id;
  }

  /** The directory of an item, relative to the one that receives the results. */
  directoryOf(index: number): string {
    return `${this.#id}/${index}`;
  }

  /** Whether an item has written to this path. */
  has(path: string): boolean {
    return this.#claims.has(path) || this.paths.has(path);
  }

  /** Registers a result that is in place already, because its item did not have to run again. */
  claim(index: number, path: string, sha256: string): void {
    const claim = this.#claims.get(path) ?? { sha256, indexes: [], earlier: null };
    claim.indexes.push(index);
    this.#claims.set(path, claim);
  }

  /**
   * Moves or removes a downloaded file. Resolves with its path.
   * With `isAppended`, equal content clashes too, because a local run would have kept both additions.
   */
  async place(
    index: number,
    downloaded: NativePath,
    target: NativePath,
    { path, sha256 }: Required<Pick<SavedFile, 'path' | 'sha256'>>,
    { isAppended, ...replacement }: Replacement & { readonly isAppended: boolean },
  ): Promise<string> {
    const claim = this.#claims.get(path);
    // A retry replaces the item's own earlier file.
    const isAlone = claim === undefined || claim.indexes.every((one) => one === index);
    if (!this.paths.has(path) && (isAlone || (claim.sha256 === sha256 && !isAppended))) {
      const earlier = await this.#directory.replace(downloaded, target, path, sha256, replacement);
      if (!isAlone) claim.indexes.push(index);
      else this.#claims.set(path, { earlier, ...claim, sha256, indexes: [index] });
      return path;
    }
    if (claim) {
      for (const other of new Set(claim.indexes))
        if (other !== index) {
          const to = await this.#copy(
            localPath(this.#directory.root, path),
            other,
            path,
            claim.sha256,
          );
          this.moved.push({ from: path, to });
        }
      if (claim.earlier !== null) await this.#directory.withdraw(path, claim.earlier);
      this.#claims.delete(path);
      this.paths.add(path);
    }
    const own = await this.#copy(downloaded, index, path, sha256);
    rmSync(downloaded);
    return own;
  }

  /** The item's directory may be on another file system, and the source may have changed since it arrived. */
  async #copy(source: NativePath, index: number, path: string, sha256: string): Promise<string> {
    const { size, mode, mtimeMs } = lstatSync(source);
    const own = `${this.directoryOf(index)}/${path}`;
    const file = { path: own, sha256, size_bytes: size, mode, modified_at_ms: mtimeMs };
    await saveOutput(async () => createReadStream(source), file, this.#directory.root, {
      place: async (copy, target) =>
        void (await this.#directory.replace(copy, target, own, sha256)),
    });
    this.separated.add(index);
    return own;
  }
}
