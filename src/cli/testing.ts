/** Test helpers that run the real CLI. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { canRunInProcess, runCliInProcess, scratchFor } from '../../tests/support/command-line.ts';
import { musterCommand } from '../../tests/support/muster-program.ts';

export interface CliResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
  readonly stdoutBytes: Buffer;
}

export interface CliOptions {
  /** MUSTER_HOME. Defaults to a directory that does not exist. */
  readonly home?: string;
  readonly env?: Readonly<Record<string, string>>;
  /**
   * A string is written to stdin, which is then closed. `open` is a pipe that stays open and `fd`
   * is an open file. Defaults to /dev/null.
   */
  readonly stdin?: string | { readonly open: true } | { readonly fd: number };
  readonly cwd?: string;
  /** Executable and leading arguments. Defaults to `musterCommand`. */
  readonly program?: readonly [string, ...string[]];
}

/** Builds the CLI's environment. Only PATH and HOME are inherited from the test process. */
export function cliEnvironment({ home, env }: CliOptions): Record<string, string> {
  const { PATH = '', HOME = '' } = process.env;
  // Skip the memory server process and container engine probing, unless a test overrides these.
  const lightweight = { MUSTER_MEMORY_LEND: '0', MUSTER_WORKER_ISOLATION_MAX: 'sandbox' };
  return {
    PATH,
    HOME,
    // Keeps the login that `muster up` saves out of the real home directory.
    ...(env?.['HOME'] === undefined && {
      XDG_CONFIG_HOME: join(tmpdir(), `muster-logins-${process.pid}`),
    }),
    MUSTER_HOME: home ?? '/tmp/cli-nobody-here',
    ...lightweight,
    ...env,
  };
}

/** Starts the CLI as a child process. */
export function startCli(args: readonly string[], options: CliOptions = {}) {
  const { stdin } = options;
  const [program, ...entry] = options.program ?? musterCommand;
  const child = spawn(program, [...entry, ...args], {
    env: cliEnvironment(options),
    stdio: [stdinOf(stdin), 'pipe', 'pipe'],
    cwd: options.cwd ?? scratchFor(args, tmpdir()),
  });
  if (typeof stdin === 'string') child.stdin?.end(stdin);
  // Ignore EPIPE: a command may exit without reading its stdin.
  child.stdin?.on('error', () => {});
  return child;
}

function stdinOf(stdin: CliOptions['stdin']): 'ignore' | 'pipe' | number {
  if (stdin === undefined) return 'ignore';
  return typeof stdin === 'object' && 'fd' in stdin ? stdin.fd : 'pipe';
}

/** Runs the CLI as a child process and waits for it to exit. */
export async function runCli(
  args: readonly string[],
  options: CliOptions = {},
): Promise<CliResult> {
  const child = startCli(args, options);
  const ended = once(child, 'close');
  // `startCli` makes both streams pipes.
  const [stdoutBytes, stderr] = await Promise.all([
    buffer(child.stdout as NodeJS.ReadableStream),
    buffer(child.stderr as NodeJS.ReadableStream),
  ]);
  await ended;
  return { code: child.exitCode, stdout: String(stdoutBytes), stderr: String(stderr), stdoutBytes };
}

/**
 * Like `runCli`, but runs commands that only call the API in this process, which saves the start-up
 * time. The command must not depend on the working directory.
 */
export async function runCliToCompletion(
  args: readonly string[],
  options: Pick<CliOptions, 'home' | 'env'> = {},
): Promise<CliResult> {
  if (!canRunInProcess(args)) return await runCli(args, options);
  const { exitCode, ...output } = await runCliInProcess(args, cliEnvironment(options));
  return { code: exitCode, ...output };
}
