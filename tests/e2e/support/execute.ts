import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { delimiter } from 'node:path';
import { longRunningEnvironment } from '../../../src/lib/executable.ts';
import { timeoutMs } from '../../support/until.ts';

/** How a program ended. */
export interface Ended {
  /** null when a signal ended it. */
  readonly exitCode: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdoutBytes: Buffer;
  readonly stdout: string;
  readonly stderr: string;
}

export interface ExecuteOptions {
  readonly cwd?: string;
  /** On top of the environment of a person. */
  readonly env?: Readonly<Record<string, string>>;
  /** What it reads; nothing when absent. */
  readonly stdin?: string | Buffer;
  /** Whoever writes to its stdin never ends. */
  readonly keepStdinOpen?: boolean;
  /** It runs until somebody ends it, so nobody waits for its end in vain. */
  readonly isLasting?: boolean;
}

/** A program that was started, in a process group of its own, as a shell at a terminal does it. */
export class Running {
  readonly child: ChildProcess;
  readonly ended: Promise<Ended>;
  stdout = '';
  stderr = '';

  constructor(program: string, args: readonly string[], options: ExecuteOptions = {}) {
    const { cwd, env = {}, stdin, keepStdinOpen = false, isLasting = false } = options;
    this.child = spawn(program, args, {
      detached: true,
      env: { ...personalEnvironment(), ...env },
      stdio: [stdin === undefined ? 'ignore' : 'pipe', 'pipe', 'pipe'],
      ...(cwd === undefined ? {} : { cwd }),
    });
    // A program may end before it has read everything.
    this.child.stdin?.on('error', () => {});
    if (stdin !== undefined) this.child.stdin?.write(stdin);
    if (!keepStdinOpen) this.child.stdin?.end();
    this.ended = this.#collect(`${program} ${args.join(' ')}`, isLasting);
    // Who is not interested in its end need not look at it.
    this.ended.catch(() => {});
  }

  /** Sends a signal to the whole group: SIGINT is a Ctrl-C. */
  signal(signal: NodeJS.Signals): void {
    const leader = this.leader();
    if (leader === undefined) return;
    try {
      process.kill(-leader, signal);
    } catch {
      // It has ended.
    }
  }

  /** The process that leads the group of the program. */
  protected leader(): number | undefined {
    return this.child.pid;
  }

  async #collect(commandLine: string, isLasting: boolean): Promise<Ended> {
    const chunks: Buffer[] = [];
    this.child.stdout?.on('data', (chunk: Buffer) => {
      chunks.push(chunk);
      this.stdout += chunk.toString();
    });
    this.child.stderr?.on('data', (chunk: Buffer) => {
      this.stderr += chunk.toString();
    });
    let isLate = false;
    const giveUp = () => {
      isLate = true;
      this.signal('SIGKILL');
    };
    const timer = isLasting ? undefined : setTimeout(giveUp, timeoutMs);
    try {
      await once(this.child, 'close');
    } finally {
      clearTimeout(timer);
    }
    if (isLate) {
      throw new Error(
        `did not end within ${timeoutMs / 1000} s: ${commandLine}\n${this.stdout}${this.stderr}`,
      );
    }
    const { exitCode, signalCode: signal } = this.child;
    const stdoutBytes = Buffer.concat(chunks);
    return { exitCode, signal, stdoutBytes, stdout: stdoutBytes.toString(), stderr: this.stderr };
  }
}

/** Runs a program to its end. Rejects when it cannot be started or takes longer than it may. */
export function execute(
  program: string,
  args: readonly string[],
  options: ExecuteOptions = {},
): Promise<Ended> {
  return new Running(program, args, options).ended;
}

/**
 * The environment of a person: without what npm, Node's test runner and earlier shells put there. Tests start
 * thousands of commands, and to compile the code of one takes a tenth of its time.
 */
export function personalEnvironment(): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(([name]) => !/^(npm|NODE|MUSTER)_/.test(name));
  const directories = process.env['PATH']?.split(delimiter) ?? [];
  const path = directories
    .filter((directory) => !directory.includes('node_modules'))
    .join(delimiter);
  return { ...longRunningEnvironment, ...Object.fromEntries(kept), PATH: path };
}
