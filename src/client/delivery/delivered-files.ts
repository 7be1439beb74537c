/**
 * Remembers which task's result each file in a directory is, so that a later run can tell its own earlier
 * results from the user's files.
 *
 * `.muster/delivered` has a line of JSON for each file, and a later line replaces an earlier one with the
 * same path. A lost line only turns a replacement into a conflict. `_merge.py` uses the same file.
 */
import { hash, randomUUID } from 'node:crypto';
import * as fs from 'node:fs';
import { type Static, Type } from '../../lib/schema.ts';
import { matches } from '../../lib/validate.ts';
import { ownDirectoryIn } from '../own-directory.ts';
import { createOwnDirectory } from './local-directory.ts';

const DeliveredFile = Type.Object({
  /** Escaped as in byte-names.ts. */
  path: Type.String(),
  fingerprint: Type.String(),
  /** The id of the task, or `ARRAY.INDEX`. */
  source: Type.String(),
  /** See `keyOf`. The first is that of the command, and the second that of what the command processed. */
  keys: Type.Array(Type.String()),
  ended_at: Type.String(),
  /** The task had not received a file at this path. */
  is_new: Type.Optional(Type.Boolean()),
  is_partial: Type.Optional(Type.Boolean()),
});
export type DeliveredFile = Static<typeof DeliveredFile>;

/** The file is compacted when it has this many more lines than twice its entries. */
const slackLines = 1000;

export const keyOf = (words: readonly string[]): string =>
  hash('sha256', words.join('\0')).slice(0, 16);

/** Returns the files in a directory that an earlier run of exactly this command has delivered. */
export function resultsOfCommand(
  directory: string,
  command: readonly string[],
): readonly DeliveredFile[] {
  const key = keyOf(command);
  try {
    // A search is far cheaper than parsing the entries of a large batch.
    if (!fs.readFileSync(`${directory}/${ownDirectoryIn(directory)}/delivered`).includes(key))
      return [];
  } catch {
    return [];
  }
  return [...new DeliveredFiles(directory).entries.values()].filter(({ keys }) => keys[0] === key);
}

/** No method throws because of the disk. */
export class DeliveredFiles {
  readonly #directory: string;
  readonly #unsaved: DeliveredFile[] = [];
  #entries: Map<string, DeliveredFile> | undefined;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** By path. The file is read on first use. */
  get entries(): ReadonlyMap<string, DeliveredFile> {
    return (this.#entries ??= this.#read());
  }

  add(entry: DeliveredFile): void {
    this.#unsaved.push(entry);
    this.#entries?.set(entry.path, entry);
  }

  async save(): Promise<void> {
    if (this.#unsaved.length === 0) return;
    // The first line break ends a line that an interrupted write has left incomplete.
    const text = `\n${linesOf(this.#unsaved.splice(0))}`;
    const { O_APPEND, O_CREAT, O_NOFOLLOW, O_WRONLY } = fs.constants;
    try {
      const path = `${await createOwnDirectory(this.#directory)}/delivered`;
      const fd = fs.openSync(path, O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW, 0o600);
      try {
        fs.writeFileSync(fd, text);
      } finally {
        fs.closeSync(fd);
      }
    } catch {
      // The results themselves are in place.
    }
  }

  #read(): Map<string, DeliveredFile> {
    const entries = new Map<string, DeliveredFile>();
    const path = `${this.#directory}/${ownDirectoryIn(this.#directory)}/delivered`;
    try {
      const lines = fs.readFileSync(path, 'utf8').split('\n');
      for (const entry of lines.map(parse)) if (entry) entries.set(entry.path, entry);
      if (lines.length > 2 * entries.size + slackLines) {
        const temporary = `${path}.${randomUUID()}`;
        fs.writeFileSync(temporary, linesOf([...entries.values()]), { mode: 0o600, flag: 'wx' });
        fs.renameSync(temporary, path);
      }
    } catch {
      // The directory has no results yet, or is read-only.
    }
    for (const entry of this.#unsaved) entries.set(entry.path, entry);
    return entries;
  }
}

const linesOf = (entries: readonly DeliveredFile[]) =>
  entries.map((entry) => `${JSON.stringify(entry)}\n`).join('');

function parse(line: string): DeliveredFile | undefined {
  try {
    const entry: unknown = line === '' ? undefined : JSON.parse(line);
    return matches(DeliveredFile, entry) ? entry : undefined;
  } catch {
    return undefined;
  }
}
