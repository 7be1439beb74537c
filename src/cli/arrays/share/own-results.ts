/**
 * Lists the files that a batch has written, so that its patterns never match them. The record for `--reuse`
 * is not enough: it lacks the files of failed items, and may lose entries.
 *
 * `.muster/results/NAME.LISTS.COMMAND` is named after three hashes. A batch reads every list that has one of
 * its own three, so it keeps its results when it is edited, but can process those of an unrelated batch.
 *
 * An entry is a path, or `/NAME/SIZE/HASH`, by which a result is recognised after its directory is renamed.
 */
import { createHash, hash } from 'node:crypto';
import * as fs from 'node:fs';
import { posix } from 'node:path';
import { openInput } from '../../../client/files.ts';
import { isOwnDirectory, ownDirectoryIn } from '../../../client/own-directory.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { borrowBuffer } from '../../../lib/buffer-pool.ts';
import { localPath, textOfPath } from '../../../lib/byte-names.ts';
import { statOf } from '../../tasks/implied-inputs.ts';
import type { Exclusions } from './patterns.ts';

export class OwnResults implements Exclusions {
  readonly #keys: readonly string[];
  readonly #destination: string;
  /** Relative to the current directory, and escaped as in byte-names.ts. */
  readonly #found = new Set<string>();
  /** By name and size, the hashes of the results. */
  readonly #contents = new Map<string, Set<string>>();
  readonly #names = new Set<string>();
  readonly #loaded = new Set<string>();
  /** The content of the batch's own list. */
  #listed: Set<string> | undefined;

  /** @param destination The directory that receives the results. It has Muster's own directory. */
  constructor({ name, command, share_batch: batch }: TaskSpec, destination: string) {
    this.#keys = [name ?? batch?.lists, batch?.lists, command].map((part) =>
      hash('sha256', JSON.stringify(part)).slice(0, 16),
    );
    this.#destination = destination;
  }

  load(directory: string): void {
    if (this.#loaded.has(directory) || !isReadable(directory || '.')) return;
    this.#loaded.add(directory);
    for (const own of fs.readdirSync(directory || '.').filter(isOwnDirectory))
      this.#loadLists(posix.join(directory, own, 'results'), directory && textOfPath(directory));
  }

  #loadLists(lists: string, prefix: string): void {
    if (!isReadable(lists)) return;
    for (const name of fs.readdirSync(lists))
      if (
        name.split('.').some((key, at) => key === this.#keys[at]) &&
        isReadable(`${lists}/${name}`)
      )
        for (const entry of readList(`${lists}/${name}`)) this.#loadEntry(entry, prefix);
  }

  #loadEntry(entry: string, prefix: string): void {
    if (!entry.startsWith('/')) return void this.#found.add(prefix + entry);
    const [, name = '', size, sha256 = ''] = entry.split('/');
    const key = `${name}/${size}`;
    this.#names.add(name);
    this.#contents.set(key, (this.#contents.get(key) ?? new Set()).add(sha256));
  }

  has(path: string): boolean {
    const escaped = path.includes('\\') ? textOfPath(path) : path;
    if (this.#found.has(escaped)) return true;
    const name = escaped.slice(escaped.lastIndexOf('/') + 1);
    if (!this.#names.has(name)) return false;
    const hashes = this.#contents.get(`${name}/${statOf(path)?.size}`);
    return hashes !== undefined && isReadable(path) && hashes.has(hashOf(path));
  }

  /** Adds the content of results in the destination. */
  addContents(files: readonly { readonly path: string; readonly sha256: string }[]): void {
    this.add(
      files.flatMap(({ path, sha256 }) => {
        const found = fs.statSync(localPath(this.#destination, path), { throwIfNoEntry: false });
        return found ? `/${posix.basename(path)}/${found.size}/${sha256}` : [];
      }),
    );
  }

  /**
   * Adds paths in the destination, and returns when they would survive a power cut. A final slash covers a
   * whole directory.
   */
  add(paths: readonly string[]): void {
    const lists = posix.join(this.#destination, ownDirectoryIn(this.#destination), 'results');
    const file = `${lists}/${this.#keys.join('.')}`;
    const listed = (this.#listed ??= new Set(fs.existsSync(file) ? readList(file) : []));
    const added = paths.filter((path) => !listed.has(path) && listed.add(path));
    if (added.length === 0) return;
    fs.mkdirSync(lists, { recursive: true });
    const { O_APPEND, O_CREAT, O_NOFOLLOW, O_WRONLY } = fs.constants;
    const fd = fs.openSync(file, O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW, 0o600);
    try {
      fs.writeFileSync(fd, added.map((path) => `\0${path}\n`).join(''));
      fs.fsyncSync(fd);
    } finally {
      fs.closeSync(fd);
    }
  }
}

function hashOf(path: string): string {
  const digest = createHash('sha256');
  using file = openInput(path);
  using buffer = borrowBuffer();
  for (
    let count = fs.readSync(file.fd, buffer.bytes);
    count > 0;
    count = fs.readSync(file.fd, buffer.bytes)
  )
    digest.update(buffer.bytes.subarray(0, count));
  return digest.digest('hex');
}

/** A list that another account has written is private. */
function isReadable(path: string): boolean {
  try {
    fs.accessSync(path, fs.constants.R_OK);
    return true;
  } catch {
    return false;
  }
}

/** An entry starts with NUL and ends with a line break, so an interrupted write adds no wrong path. */
function readList(file: string): readonly string[] {
  const entries = fs.readFileSync(file, 'utf8').split('\0');
  return entries.filter((it) => it.endsWith('\n')).map((it) => it.slice(0, -1));
}
