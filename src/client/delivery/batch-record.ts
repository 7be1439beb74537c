/**
 * The record of what made each result in a directory, which `muster map --reuse` reads.
 *
 * `.muster/record` has one line for each entry: the CRC-32 of its JSON, a space and that JSON. Batches only
 * append, and a later line replaces an earlier one with the same key. Whatever happens to the file, such as
 * damage or the compaction by a concurrent batch, can only lose entries, whose items then run again.
 */
import { hash, randomUUID } from 'node:crypto';
import * as fs from 'node:fs';
import { crc32 } from 'node:zlib';
import { ownDirectoryIn } from '../own-directory.ts';
import type { FileState } from './file-states.ts';
import { createOwnDirectory } from './local-directory.ts';

export interface RecordEntry {
  /** Identifies an item of a recipe, or a set of dependencies that several items share. */
  readonly key: string;
  /** Identifies the command, its settings and its common inputs. */
  readonly recipe: string;
  /** Relative to the directory in which the command was typed. */
  readonly inputs: readonly FileState[];
  /** Relative to the directory of the record. */
  readonly results: readonly FileState[];
  /** The paths of the results that were among the synced files before the item ran. */
  readonly edited?: readonly string[];
  /** The paths of the results that the item has appended to. They stay valid while they only grow. */
  readonly appended?: readonly string[];
  /** The digests of the parts of a synced directory that the item depends on. See `SyncedTree.digests`. */
  readonly digests?: Readonly<Record<string, string>>;
  /** The key of an entry with further dependencies. */
  readonly uses?: string;
  /** Identifies the versions of the packages. */
  readonly packages?: string;
  /** Base64 for short output, and otherwise the hash of a file in `.muster/stdout`. */
  readonly stdout?: { readonly base64: string } | { readonly sha256: string };
}

const inlineBytesMax = 1024;
/** The file is compacted when it has this many more lines than twice its entries. */
const slackLines = 1000;

const lineOf = (entry: RecordEntry) => {
  const json = JSON.stringify(entry);
  return `${crc32(json)} ${json}\n`;
};

/** No method throws because of the disk: an unreadable or unwritable record only costs work. */
export class BatchRecord {
  readonly #directory: string;
  readonly #own: string;

  constructor(directory: string) {
    this.#directory = directory;
    this.#own = `${directory}/${ownDirectoryIn(directory)}`;
  }

  /** Returns the entries by their keys, oldest first. */
  read(): ReadonlyMap<string, RecordEntry> {
    const entries = new Map<string, RecordEntry>();
    const bytes = attempt(() => fs.readFileSync(`${this.#own}/record`)) ?? Buffer.alloc(0);
    let lineCount = 0;
    for (let at = 0, end = bytes.indexOf(10); end >= 0; at = end + 1, end = bytes.indexOf(10, at)) {
      const start = bytes.indexOf(32, at) + 1;
      lineCount += 1;
      if (start === 0) break;
      if (
        start > end ||
        bytes.toString('latin1', at, start - 1) !== `${crc32(bytes.subarray(start, end))}`
      )
        continue;
      // The checksum shows that `lineOf` wrote the line.
      const entry = attempt(() => JSON.parse(bytes.toString('utf8', start, end)) as RecordEntry);
      if (!Array.isArray(entry?.inputs) || !Array.isArray(entry.results)) continue;
      entries.delete(entry.key);
      entries.set(entry.key, entry);
    }
    const live = lineCount > slackLines ? liveEntries(entries) : undefined;
    if (live && lineCount > 2 * live.length + slackLines) attempt(() => this.#rewrite(live));
    return entries;
  }

  async append(entries: readonly RecordEntry[]): Promise<void> {
    if (entries.length === 0) return;
    // The first line break ends a line that an interrupted write has left incomplete.
    await this.#write('record', `\n${entries.map(lineOf).join('')}`, 'a');
  }

  /** Returns the value for `RecordEntry.stdout`. */
  async saveStdout(bytes: Buffer): Promise<NonNullable<RecordEntry['stdout']>> {
    if (bytes.length <= inlineBytesMax) return { base64: bytes.toString('base64') };
    const sha256 = hash('sha256', bytes);
    await this.#write(`stdout/${sha256}`, bytes, 'w');
    return { sha256 };
  }

  /** Returns undefined if the output is missing or damaged. */
  readStdout({ stdout }: RecordEntry): Buffer | undefined {
    if (stdout === undefined || 'base64' in stdout)
      return Buffer.from(stdout?.base64 ?? '', 'base64');
    const bytes = attempt(() => fs.readFileSync(`${this.#own}/stdout/${stdout.sha256}`));
    return bytes && hash('sha256', bytes) === stdout.sha256 ? bytes : undefined;
  }

  async #write(path: string, content: string | Buffer, flag: 'a' | 'w'): Promise<void> {
    const own = await createOwnDirectory(this.#directory).catch(() => undefined);
    const { O_APPEND, O_CREAT, O_NOFOLLOW, O_TRUNC, O_WRONLY } = fs.constants;
    attempt(() => {
      if (own === undefined) return;
      if (path.includes('/')) fs.mkdirSync(`${own}/stdout`, { recursive: true });
      const flags = O_WRONLY | O_CREAT | O_NOFOLLOW | (flag === 'a' ? O_APPEND : O_TRUNC);
      // The output of a task may be private.
      const fd = fs.openSync(`${own}/${path}`, flags, 0o600);
      attempt(() => fs.writeFileSync(fd, content));
      fs.closeSync(fd);
    });
  }

  #rewrite(entries: readonly RecordEntry[]): void {
    const temporary = `${this.#own}/record.${randomUUID()}`;
    fs.writeFileSync(temporary, entries.map(lineOf).join(''), { mode: 0o600, flag: 'wx' });
    fs.renameSync(temporary, `${this.#own}/record`);
    const used = new Set(
      entries.map(({ stdout }) => stdout && 'sha256' in stdout && stdout.sha256),
    );
    for (const name of fs.readdirSync(`${this.#own}/stdout`))
      if (/^[0-9a-f]{64}$/.test(name) && !used.has(name)) fs.rmSync(`${this.#own}/stdout/${name}`);
  }
}

/** Drops the entries whose results later items have all replaced, and what only those needed. */
function liveEntries(entries: ReadonlyMap<string, RecordEntry>): readonly RecordEntry[] {
  const writers = new Map<string, RecordEntry>();
  for (const entry of entries.values())
    for (const [path] of entry.results) writers.set(path, entry);
  const appenders = entries.values().filter(({ appended }) => appended !== undefined);
  const current = new Set([...writers.values(), ...appenders]);
  const recipes = new Set(current.values().map(({ recipe }) => recipe));
  return [...entries.values()].filter(
    (entry) => current.has(entry) || (entry.results.length === 0 && recipes.has(entry.recipe)),
  );
}

function attempt<Result>(work: () => Result): Result | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}
