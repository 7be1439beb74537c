/** Finds the temporary files that a command seems to share with the local machine. */
import { isWithin } from '../implied-inputs.ts';
import type { SimpleCommand } from '../shell-commands.ts';
import type { RunOptions } from '../spec.ts';

/**
 * Returns the paths below /tmp and /var/tmp that the commands name only once. A scratch file is named when it
 * is written and when it is read. Other absolute paths are read-only or absent, so the command reports them.
 */
export function temporaryPathsOf(
  commands: readonly SimpleCommand[],
  { mount = [], volume = [] }: Pick<RunOptions, 'mount' | 'volume'>,
): readonly string[] {
  const paths = commands
    .flatMap(({ words, redirections }) => [...words, ...redirections.map(({ path }) => path)])
    .flatMap((word) => /^(?:-\w|[\w-]+=)?((?:\/var)?\/tmp\/[^/].*?)\/?$/.exec(word)?.[1] ?? []);
  const targets = [...mount, ...volume].flatMap((flag) => flag.split(':'));
  const isRelated = (a: string, b: string) => isWithin(a, b) || isWithin(b, a);
  return paths.filter(
    (path, at) => ![...paths.toSpliced(at, 1), ...targets].some((other) => isRelated(path, other)),
  );
}
