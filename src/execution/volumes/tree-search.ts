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
    exec find "$1" -regextype posix-extended -ignore_readdir_race ${expression}`;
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

/** Returns the disk space of a path in bytes, without the matches. Reports sockets, which restic skips. */
export async function measureTree(
  search: Search,
  path: string,
  { warn, signal }: JobStreams,
): Promise<number> {
  const expression = String.raw`\( -name '${workspacePrefix}*' -o -regex "$matches" \) -prune -o \
    -type s -printf './%P\0' -o -type f -links +1 -printf '%k %i\0' -o -printf '%k\0'`;
  const linked = new Set<string>();
  let kibibytes = 0;
  const output = inRecords((records) => {
    for (const record of records) {
      if (record.startsWith('.')) warn?.(`${path}${record.slice(1)}: socket ignored`);
      else if (!linked.has(record)) kibibytes += Number.parseInt(record, 10);
      if (record.includes(' ')) linked.add(record);
    }
  });
  await runSandboxed(find(search, expression, path), { output, signal });
  return kibibytes * 1024;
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

/** Deletes everything but the matches and the directories that lead to them. */
export function deleteOthers(search: Search, signal: AbortSignal): Promise<void> {
  const expression = String.raw`-mindepth 1 ! -regex "$matches(/.*)?" \( ! -type d -o -empty \) -delete`;
  return runSandboxed({ ...find(search, expression), setsOwners: true }, { signal });
}
