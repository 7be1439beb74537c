/** Walks the files at /source with find(1), in a job's sandbox. */
import { type JobStreams, runSandboxed, type SandboxedCommand } from './job-sandbox.ts';
import { regexOf, workspacePrefix } from './model/patterns.ts';

interface Search {
  readonly mounts: readonly string[];
  readonly patterns: readonly string[];
}

/** @param expression Shell code, in which `$matches` is the regular expression of the patterns. */
function find({ mounts, patterns }: Search, expression: string, path = ''): SandboxedCommand {
  const script = `matches=/source$(printf %b "$2")
    find "$1" -regextype posix-extended -ignore_readdir_race ${expression}`;
  return {
    command: ['sh', '-c', script, 'sh', path ? `/source/${path}` : '/source', regexOf(patterns)],
    program: 'find',
    mounts,
    tolerated: { status: 1, lines: /No such file or directory$/ },
  };
}

/** Splits an output at NUL. The records have one character per byte. */
function inRecords(take: (records: readonly string[]) => unknown) {
  let rest = '';
  return async (chunk: Buffer) => {
    const records = (rest + chunk.toString('latin1')).split('\0');
    rest = records.pop() ?? '';
    await take(records);
  };
}

/**
 * Returns the disk space of a path without the matches, and how much of it also has hard links elsewhere.
 * Reports sockets, which restic skips. `hasFiles` is false if the path is missing, or has only directories.
 */
export async function measureTree(
  search: Search,
  path: string,
  { warn, meter, signal }: JobStreams,
) {
  const expression = String.raw`\( -name '${workspacePrefix}*' -o -regex "$matches" \) -prune -o \
    -type s -printf './%P\0' -o -type f -links +1 -printf '%k %n %i\0' -o \
    -type d -printf '%k d\0' -o -printf '%k\0'`;
  /** For the record of each file with several names, the number of names that have not been seen. */
  const unseen = new Map<string, number>();
  let kibibytes = 0;
  const found = { hasFiles: false, hasDirectories: false };
  const output = inRecords((records) => {
    meter?.touch();
    for (const record of records) {
      if (record.startsWith('.')) {
        warn?.(`${path}${record.slice(1)}: socket ignored`);
        continue;
      }
      found[record.endsWith('d') ? 'hasDirectories' : 'hasFiles'] = true;
      const [size = 0, names] = record.split(' ').map(Number);
      if (!unseen.has(record)) kibibytes += size;
      if (names) unseen.set(record, (unseen.get(record) ?? names) - 1);
    }
  });
  await runSandboxed(find(search, expression, path), { output, signal });
  let linkedBytes = 0;
  for (const [record, names] of unseen)
    if (names > 0) linkedBytes += Number.parseInt(record, 10) * 1024;
  return { bytes: kibibytes * 1024, linkedBytes, ...found };
}

/** Visits the outermost matches. Their relative paths have one character per byte. */
export function forEachMatch(
  search: Search,
  signal: AbortSignal,
  visit: (path: string) => Promise<void>,
): Promise<void> {
  const output = inRecords(async (paths) => {
    for (const path of paths) await visit(path);
  });
  const expression = String.raw`-mindepth 1 -regex "$matches" -prune -printf '%P\0'`;
  return runSandboxed(find(search, expression), { output, signal });
}

/** Applies an expression of find(1) to all at a path that is not in a match, to a directory last. */
export function changeOthers(
  search: Search,
  action: string,
  signal: AbortSignal,
  path = '',
): Promise<void> {
  const expression = `-depth ! -path /source ! -regex "$matches(/.*)?" ${action}`;
  return runSandboxed({ ...find(search, expression, path), setsOwners: true }, { signal });
}

/** Deletes everything but the matches and the directories that lead to them. */
export const deleteOthers = (search: Search, signal: AbortSignal, path = ''): Promise<void> =>
  changeOthers(search, String.raw`\( ! -type d -o -empty \) -delete`, signal, path);
