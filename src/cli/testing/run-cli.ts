import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { buffer } from 'node:stream/consumers';
import { onlyAsks, typeHere } from '../../../tests/support/command-line.ts';
import { musterProgram } from '../../../tests/support/muster-program.ts';

export interface CliResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
  readonly stdoutBytes: Buffer;
}

export interface CliOptions {
  /** MUSTER_HOME; by default one that does not exist. */
  readonly home?: string;
  readonly env?: Readonly<Record<string, string>>;
  /**
   * Written to its stdin, which then ends; `open` is a pipe that never ends, `fd` an open file. Default:
   * /dev/null.
   */
  readonly stdin?: string | { readonly open: true } | { readonly fd: number };
  readonly cwd?: string;
  /** Program and first arguments; by default those of all tests. */
  readonly program?: readonly [string, ...string[]];
}

/** The surroundings of a command line in a test: nothing of the tester's own but where programs are. */
export function cliEnvironment({ home, env }: CliOptions): Record<string, string> {
  const { PATH = '', HOME = '' } = process.env;
  // Another process for each node, and trying its container engines; tests of these say otherwise.
  const less = { MUSTER_MEMORY_LEND: '0', MUSTER_WORKER_ISOLATION_MAX: 'sandbox' };
  return { PATH, HOME, MUSTER_HOME: home ?? '/tmp/cli-nobody-here', ...less, ...env };
}

/** Starts the real command line as a process of its own. */
export function startCli(args: readonly string[], options: CliOptions = {}) {
  const { stdin } = options;
  const [program, ...entry] = options.program ?? musterProgram;
  const child = spawn(program, [...entry, ...args], {
    env: cliEnvironment(options),
    stdio: [stdinOf(stdin), 'pipe', 'pipe'],
    ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
  });
  if (typeof stdin === 'string') child.stdin?.end(stdin);
  // A command may end without reading its stdin.
  child.stdin?.on('error', () => {});
  return child;
}

function stdinOf(stdin: CliOptions['stdin']): 'ignore' | 'pipe' | number {
  if (stdin === undefined) return 'ignore';
  return typeof stdin === 'object' && 'fd' in stdin ? stdin.fd : 'pipe';
}

/** Runs it to its end. */
export async function runCli(
  args: readonly string[],
  options: CliOptions = {},
): Promise<CliResult> {
  const child = startCli(args, options);
  const ended = once(child, 'close');
  // `stdio` says that both are pipes.
  const [stdoutBytes, stderr] = await Promise.all([
    buffer(child.stdout as NodeJS.ReadableStream),
    buffer(child.stderr as NodeJS.ReadableStream),
  ]);
  await ended;
  return { code: child.exitCode, stdout: String(stdoutBytes), stderr: String(stderr), stdoutBytes };
}

/**
 * The same without a process of its own, whose start takes most of the time, where the command only asks a
 * node. It must not matter in which folder it is typed.
 */
export async function askCli(
  args: readonly string[],
  options: Pick<CliOptions, 'home' | 'env'> = {},
): Promise<CliResult> {
  if (!onlyAsks(args)) return await runCli(args, options);
  const { exitCode, ...said } = await typeHere(args, cliEnvironment(options));
  return { code: exitCode, ...said };
}
