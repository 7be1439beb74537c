/** The entry point of the executable. It runs either the CLI or one of Muster's subprocesses. */
import { entryPoints } from './entry-points.ts';
import type { Subprocess, SubprocessMain } from './lib/subprocess-table.ts';

const [firstArgument = '', ...rest] = process.argv.slice(2);
if (isSubprocess(firstArgument)) {
  const entry: { readonly main?: SubprocessMain; readonly [name: string]: unknown } =
    await entryPoints[firstArgument]();
  // oxlint-disable-next-line eslint/no-restricted-properties -- the entry point passes on the environment
  const exitCode = await entry.main?.(rest, process.env);
  // oxlint-disable-next-line eslint/no-restricted-properties -- a subprocess may leave handles open
  if (typeof exitCode === 'number') process.exit(exitCode);
} else {
  const { runCommandLine } = await import('./cli/command-line.ts');
  const { currentProcessContext: ownProcess } = await import('./cli/environment.ts');
  const environment = ownProcess({
    daemon: () => import('./daemon/main.ts'),
    root: () => import('./daemon/drop-privileges.ts'),
    commands: () => import('./daemon/commands.ts'),
    openHandover: async (...args) =>
      (await import('./core/task-files/handover-client.ts')).openHandover(...args),
    config: () => import('./platform/config/read-config.ts'),
  });
  const exitCode = await runCommandLine(process.argv.slice(2), environment);
  // oxlint-disable-next-line eslint/no-restricted-properties -- a command may leave handles open
  process.exit(exitCode);
}

function isSubprocess(text: string): text is Subprocess {
  return Object.hasOwn(entryPoints, text);
}
