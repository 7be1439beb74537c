/** Reads the files with which a task has started. Another user may have chosen their names. */

import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { buffer } from 'node:stream/consumers';
import type { TaskView } from '../../client/client.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { isRegularFile } from '../../domain/tasks/file-tree.ts';
import { isRelativePath } from '../../domain/tasks/spec.ts';
import { textOfName } from '../../lib/byte-names.ts';
import { unpackTimes } from '../../lib/packed-times.ts';
import { readTar } from '../../lib/tar-reader.ts';

/** A regular file or a symbolic link. */
export interface RunInput {
  /** See byte-names.ts. */
  readonly path: string;
  readonly sizeBytes: number;
  readonly mode: number;
  readonly modifiedAtMs: number | undefined;
  readonly link: string | undefined;
  /** Known without reading the content, unless the file is in an archive. */
  readonly sha256?: string;
  /** Valid until the next input is requested. */
  content(): AsyncIterable<Uint8Array>;
}

type Spec = NonNullable<TaskView['spec']>;
type Archives = NonNullable<Spec['sync']>;

const textOfBytes = (latin1: string): string => textOfName(Buffer.from(latin1, 'latin1'));

/** Yields each path once, with the task's file at that path. Rejects with NOT_FOUND after their expiry. */
export async function* inputsOf(
  client: MusterClient,
  { id, spec }: TaskView,
): AsyncGenerator<RunInput> {
  const open = (sha256: string) => client.readInput(id, sha256);
  const seen = new Set<string>();
  async function* all(): AsyncGenerator<RunInput> {
    for (const entry of spec?.inputs ?? []) {
      if (entry.directory) continue;
      const {
        path,
        sha256,
        size_bytes: sizeBytes,
        mode = 0o644,
        link,
        modified_at_ms: modifiedAtMs,
      } = entry;
      const content = async function* (): AsyncGenerator<Uint8Array> {
        if (isRegularFile(entry) && sizeBytes > 0) yield* await open(sha256);
      };
      yield { path, sizeBytes, mode, modifiedAtMs, link, sha256, content };
    }
    for (const directory of spec?.input_directories ?? [])
      yield* archived(open, directory, directory.path);
    if (spec?.sync) yield* archived(open, spec.sync, '.');
  }
  for await (const input of all()) {
    if (seen.has(input.path) || !isRelativePath(input.path)) continue;
    seen.add(input.path);
    yield input;
  }
}

async function* archived(
  open: (sha256: string) => Promise<AsyncIterable<Uint8Array>>,
  { archives, times }: Archives,
  directory: string,
): AsyncGenerator<RunInput> {
  const timesOf = times ? unpackTimes(await buffer(await open(times.sha256)), archives.length) : [];
  for (const [index, { sha256 }] of archives.entries()) {
    await using parts = readTar(await open(sha256));
    let next = await parts.next();
    const content = async function* (): AsyncGenerator<Uint8Array> {
      for (; next.value instanceof Uint8Array; next = await parts.next()) yield next.value;
    };
    for (let position = 0; !next.done;) {
      const entry = next.value;
      next = await parts.next();
      if (entry instanceof Uint8Array) continue;
      const modifiedAtMs = timesOf[index]?.[position];
      position += 1;
      if (entry.type !== '0' && entry.type !== '2') continue;
      const { sizeBytes, mode } = entry;
      const link = entry.type === '2' ? textOfBytes(entry.link) : undefined;
      yield {
        path: posix.join(directory, textOfBytes(entry.name)),
        sizeBytes,
        mode,
        modifiedAtMs,
        link,
        content,
      };
    }
  }
}

export interface ListedInput {
  readonly path: string;
  readonly size_bytes: number;
  /** Null for a link. */
  readonly sha256: string | null;
  readonly link: string | null;
}

/** Resolves with the inputs, sorted by path. */
export async function listInputs(
  client: MusterClient,
  task: TaskView,
): Promise<readonly ListedInput[]> {
  const listed: ListedInput[] = [];
  for await (const input of inputsOf(client, task)) {
    const { path, sizeBytes, link = null } = input;
    const sha256 = link === null ? (input.sha256 ?? (await hashOf(input.content()))) : null;
    listed.push({ path, size_bytes: sizeBytes, sha256, link });
  }
  return listed.sort((a, b) => (a.path < b.path ? -1 : 1));
}

export async function hashOf(content: AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of content) hash.update(chunk);
  return hash.digest('hex');
}
