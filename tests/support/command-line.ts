import { runCommandLine } from '../../src/cli/command-line.ts';
import type { Environment, OutputStream } from '../../src/cli/environment.ts';

/** These look at the processes, ports or files of the machine they are typed on. */
const ofTheMachine = ['up', 'down', 'join', 'leave', 'restore', 'doctor', 'config', 'mem'];

/** Is all that a command does to ask the API, and to print? */
export function onlyAsks([word = '', ...rest]: readonly string[]): boolean {
  const sitsThere = (flag: string) => ['-', '-t', '-it'].includes(flag);
  return !ofTheMachine.includes(word) && !rest.some(sitsThere);
}

/**
 * Runs a command line in this process, with nothing to read: all of it but its start, which takes ten times
 * as long as what most commands do.
 */
export async function typeHere(argv: readonly string[], env: Environment) {
  const stdout = new Collected();
  const stderr = new Collected();
  // This process may have a stdin, which is not meant.
  const typed = argv[0] === 'run' ? ['run', '--no-stdin', ...argv.slice(1)] : argv;
  const surroundings = { env, stdout, stderr, guest: null, daemonCode: null };
  const exitCode = await runCommandLine(typed, surroundings);
  return {
    exitCode,
    stdoutBytes: stdout.bytes,
    stdout: `${stdout.bytes}`,
    stderr: `${stderr.bytes}`,
  };
}

/** What would go to a terminal or a file. */
class Collected implements OutputStream {
  readonly #pieces: Buffer[] = [];

  get bytes(): Buffer {
    return Buffer.concat(this.#pieces);
  }

  write(data: string | Uint8Array, done: () => void): void {
    this.#pieces.push(Buffer.from(data));
    done();
  }
}
