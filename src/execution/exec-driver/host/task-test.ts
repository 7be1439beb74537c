/** The task that `muster doctor` runs: it executes an input file where real attempts have theirs. */
import { fstatSync } from 'node:fs';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import type { StorageTest } from '../../../domain/runtimes/self-test.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { explain, runProbe } from './self-test.ts';

const parent = 'active';
const script = `sh input || exit
./input 2>/dev/null || { echo "a task cannot execute its own files; mount the file system of $0 without noexec, or exempt it in fapolicyd or SELinux" >&2; exit 1; }`;

export async function testTask(
  deps: Parameters<typeof runProbe>[0],
  level: IsolationLevel,
): Promise<StorageTest> {
  const { attemptsDirectory } = deps.host;
  const { exit, stderr } = await runProbe(deps, level, ['sh', '-c', script, attemptsDirectory], {
    parent,
    before: (work) => work.writeFile('input', 'echo >output\n', 0o755),
  });
  if (exit.exitCode === 0) return { feature: 'tasks', problems: [] };
  const closed = [attemptsDirectory, `${attemptsDirectory}/${parent}`]
    .filter(isClosed)
    .map((path) => `the users of tasks cannot enter ${path}; run: chmod 711 ${path}`);
  return { feature: 'tasks', problems: [...closed, explain(exit, stderr)] };
}

function isClosed(path: string): boolean {
  using directory = Directory.open(path);
  return (fstatSync(directory.fd).mode & 0o001) === 0;
}
