/** Runs CLI commands in the test process, which is faster than spawning the executable. */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runCommandLine } from '../../src/cli/command-line.ts';
import type { Environment, OutputStream } from '../../src/cli/environment.ts';

/** Commands that inspect the local machine's processes, ports or files. */
const machineCommands = [
  'up',
  'down',
  'system restart',
  'join',
  'leave',
  'admin restore',
  'store',
  'doctor',
  'config',
  'mem',
  'admin backup',
  'uninstall',
  'share',
  'shares',
  'lend',
  'pools',
  'slurm',
  'map',
];

/** Creates an empty working directory for a command that downloads the files that tasks write. */
export function scratchFor([word = '']: readonly string[], parent: string): string | undefined {
  return ['run', 'map', 'fetch'].includes(word) ? mkdtempSync(join(parent, 'cwd-')) : undefined;
}

/** Returns whether a command only calls the API and prints, and can therefore run in-process. */
export function canRunInProcess([word = '', ...rest]: readonly string[]): boolean {
  const isInteractiveFlag = (flag: string) => ['-', '-t', '-it'].includes(flag);
  return (
    ![word, `${word} ${rest[0]}`].some((name) => machineCommands.includes(name)) &&
    !rest.some(isInteractiveFlag)
  );
}

/**
 * Runs a CLI command in this process, without standard input. This skips process start-up, which
 * takes ten times as long as most commands.
 */
export async function runCliInProcess(argv: readonly string[], env: Environment) {
  const stdout = new BufferedOutput();
  const stderr = new BufferedOutput();
  const args = argv[0] === 'run' ? ['run', ...isolatingFlags(argv), ...argv.slice(1)] : argv;
  const context = { env, stdout, stderr, remoteCaller: null, daemonCode: null };
  const exitCode = await runCommandLine(args, context);
  return {
    exitCode,
    stdoutBytes: stdout.bytes,
    stdout: `${stdout.bytes}`,
    stderr: `${stderr.bytes}`,
  };
}

/** Keeps `muster run` from reading this process's standard input, and from writing to its directory. */
function isolatingFlags(argv: readonly string[]): readonly string[] {
  if (argv.some((word) => /^(-d|--detach|--into|--output-dir)\b/.test(word))) return ['--no-stdin'];
  return ['--no-stdin', '--output-dir', mkdtempSync(join(tmpdir(), 'outputs-'))];
}

/** An output stream that buffers everything written to it. */
class BufferedOutput implements OutputStream {
  readonly #chunks: Buffer[] = [];

  get bytes(): Buffer {
    return Buffer.concat(this.#chunks);
  }

  write(data: string | Uint8Array, done: () => void): void {
    this.#chunks.push(Buffer.from(data));
    done();
  }
}
