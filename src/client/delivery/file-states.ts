/** Recognises unchanged local files: by their metadata if possible, and otherwise by their content. */
import { createHash } from 'node:crypto';
import { createReadStream, type Stats, statSync } from 'node:fs';
import { bytesOfPath } from '../../lib/byte-names.ts';
import { hashFile } from '../files.ts';
import { timestampResolutionMs } from '../hash-cache.ts';

/**
 * `path` is escaped as in byte-names.ts. `version` is that of `ScannedEntry`, after a `?` if the file could
 * have changed again without getting a new one. `content` is empty if it is not known.
 */
export type FileState = readonly [path: string, version: string, content: string];

const nativeOf = (path: string) => (path.includes('\\') ? Buffer.from(bytesOfPath(path)) : path);

function statOf(path: string): Stats | undefined {
  try {
    const found = statSync(nativeOf(path), { throwIfNoEntry: false });
    return found?.isFile() ? found : undefined;
  } catch {
    return undefined;
  }
}

const versionOf = ({ ino, mtimeMs, ctimeMs }: Stats) => `${ino} ${mtimeMs} ${ctimeMs}`;

export function settledVersion(version: string, changedAtMs: number, nowMs: number): string {
  return changedAtMs < nowMs - timestampResolutionMs ? version : `?${version}`;
}

/** Like Git, this keeps only the executable bit of the mode. */
export function contentOf(sizeBytes: number, mode: number, sha256: string): string {
  return `${sizeBytes} ${mode & 0o100 ? 'x' : '-'} ${sha256}`;
}

export const hashIn = ([, , content]: FileState): string => content.slice(-64);

/** Returns the state of a file that is about to be read. */
export function observe(path: string, nowMs: number): FileState {
  const stats = statOf(path);
  return [path, stats ? settledVersion(versionOf(stats), stats.ctimeMs, nowMs) : '?', ''];
}

/** Returns the state of a result that has just been saved. An edit would replace the node's timestamp. */
export function resultState(directory: string, path: string, sha256: string): FileState {
  const stats = statOf(`${directory}/${path}`);
  return stats
    ? [path, versionOf(stats), contentOf(stats.size, stats.mode, sha256)]
    : [path, '?', ''];
}

/** Whether the metadata of a file shows that it is unchanged. */
export function hasVersion([path, version]: FileState, directory = '.'): boolean {
  const stats = statOf(directory === '.' ? path : `${directory}/${path}`);
  return stats !== undefined && versionOf(stats) === version;
}

/** Reads each file at most once. */
export class FileChecker {
  readonly #hashes = new Map<string, Promise<string>>();

  /** Adds the content to a state, if the file still has that version. */
  async completed(state: FileState): Promise<FileState> {
    const [path, version, content] = state;
    const stats = content === '' ? statOf(path) : undefined;
    if (!stats || versionOf(stats) !== version.replace('?', '')) return state;
    return [path, version, await this.#contentOf(path, stats)];
  }

  /**
   * Returns the same state if the metadata shows that the file is unchanged, which needs no promise.
   * Otherwise resolves with a newer state if the content is unchanged, or with undefined.
   */
  check(state: FileState, directory = '.'): FileState | Promise<FileState | undefined> | undefined {
    const [path, version, content] = state;
    const local = directory === '.' ? path : `${directory}/${path}`;
    const stats = statOf(local);
    if (stats && versionOf(stats) === version) return state;
    if (!stats || !content.startsWith(contentOf(stats.size, stats.mode, ''))) return undefined;
    const current = settledVersion(versionOf(stats), stats.ctimeMs, Date.now());
    return this.#contentOf(local, stats).then((found) =>
      found === content ? [path, current, content] : undefined,
    );
  }

  /** Like `check`, for a file that may have grown. Resolves with the same state if it still begins so. */
  async checkStart(state: FileState, directory: string): Promise<FileState | undefined> {
    const [path, , content] = state;
    const local = `${directory}/${path}`;
    const sizeBytes = Number.parseInt(content, 10);
    if (statOf(local) === undefined) return undefined;
    const read = async () => {
      const hash = createHash('sha256');
      // Without an encoding, the stream yields buffers.
      const chunks: AsyncIterable<Buffer> | [] =
        sizeBytes > 0 ? createReadStream(nativeOf(local), { end: sizeBytes - 1 }) : [];
      for await (const chunk of chunks) hash.update(chunk);
      return hash.digest('hex');
    };
    const key = `${sizeBytes}\0${local}`;
    const found = this.#hashes.get(key) ?? read().catch(() => 'unreadable');
    this.#hashes.set(key, found);
    return (await found) === hashIn(state) ? state : undefined;
  }

  #contentOf(path: string, stats: Stats): Promise<string> {
    const key = `${versionOf(stats)} ${path}`;
    const read = async () => {
      const { sha256 = '' } = await hashFile(nativeOf(path)).catch(() => ({ sha256: undefined }));
      const after = statOf(path);
      const isStable = sha256 !== '' && after && versionOf(after) === versionOf(stats);
      return isStable ? contentOf(stats.size, stats.mode, sha256) : '';
    };
    const content = this.#hashes.get(key) ?? read();
    this.#hashes.set(key, content);
    return content;
  }
}
