/** Runs child processes for tests, with captured output and a timeout. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { delimiter } from 'node:path';
import { longRunningEnvironment } from '../../../src/lib/subprocess.ts';
import { timeoutMs } from '../../support/until.ts';

/** Exit status and output of a process. */
export interface Ended {
  /** Null if a signal killed the process. */
  readonly exitCode: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdoutBytes: Buffer;
  readonly stdout: string;
  readonly stderr: string;
}

export interface ExecuteOptions {
  readonly cwd?: string;
  /** Variables to add to `userEnvironment()`. */
  readonly env?: Readonly<Record<string, string>>;
  /** Data for stdin. If absent, stdin is /dev/null. */
  readonly stdin?: string | Buffer;
  /** Leaves stdin open after writing `stdin`. */
  readonly keepStdinOpen?: boolean;
  /** Disables the timeout, for a process that runs until the test stops it. */
  readonly isLongRunning?: boolean;
}

/** A child process in its own process group, as an interactive shell would start it. */
export class Running {
  readonly child: ChildProcess;
  readonly ended: Promise<Ended>;
  stdout = '';
  stderr = '';

  constructor(program: string, args: readonly string[], options: ExecuteOptions = {}) {
    const { cwd, env = {}, stdin, keepStdinOpen = false, isLongRunning = false } = options;
    this.child = spawn(program, args, {
      detached: true,
      env: { ...userEnvironment(), ...env },
      stdio: [stdin === undefined ? 'ignore' : 'pipe', 'pipe', 'pipe'],
      ...(cwd === undefined ? {} : { cwd }),
    });
    // Ignore EPIPE: the process may exit before it has read all input.
    this.child.stdin?.on('error', () => {});
    if (stdin !== undefined) this.child.stdin?.write(stdin);
    if (!keepStdinOpen) this.child.stdin?.end();
    this.ended = this.#collect(`${program} ${args.join(' ')}`, isLongRunning);
    // Avoid an unhandled rejection if the caller never awaits `ended`.
    this.ended.catch(() => {});
  }

  /** Sends a signal to the whole process group. SIGINT simulates Ctrl-C. */
  signal(signal: NodeJS.Signals): void {
    const leader = this.leader();
    if (leader === undefined) return;
    try {
      process.kill(-leader, signal);
    } catch {
      // The process group has already exited.
    }
  }

  /** PID of the process group leader. */
  protected leader(): number | undefined {
    return this.child.pid;
  }

  async #collect(commandLine: string, isLongRunning: boolean): Promise<Ended> {
    const chunks: Buffer[] = [];
    this.child.stdout?.on('data', (chunk: Buffer) => {
      chunks.push(chunk);
      this.stdout += chunk.toString();
    });
    this.child.stderr?.on('data', (chunk: Buffer) => {
      this.stderr += chunk.toString();
    });
    let hasTimedOut = false;
    const onTimeout = () => {
      hasTimedOut = true;
      this.signal('SIGKILL');
    };
    const timer = isLongRunning ? undefined : setTimeout(onTimeout, timeoutMs);
    try {
      await once(this.child, 'close');
    } finally {
      clearTimeout(timer);
    }
    if (hasTimedOut) {
      throw new Error(
        `did not exit within ${timeoutMs / 1000} s: ${commandLine}\n${this.stdout}${this.stderr}`,
      );
    }
    const { exitCode, signalCode: signal } = this.child;
    const stdoutBytes = Buffer.concat(chunks);
    return { exitCode, signal, stdoutBytes, stdout: stdoutBytes.toString(), stderr: this.stderr };
  }
}

/** Runs a program to completion. Rejects if it cannot be started or times out. */
export function execute(
  program: string,
  args: readonly string[],
  options: ExecuteOptions = {},
): Promise<Ended> {
  return new Running(program, args, options).ended;
}

/**
 * Returns a typical user's environment, without npm, Node.js and Muster variables. The runtime
 * settings in `longRunningEnvironment` apply unless the environment overrides them.
 */
export function userEnvironment(): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(
    ([name]) => !/^(npm|NODE|MUSTER)_/.test(name),
  );
  const directories = process.env['PATH']?.split(delimiter) ?? [];
  const path = directories
    .filter((directory) => !directory.includes('node_modules'))
    .join(delimiter);
  return { ...longRunningEnvironment, ...Object.fromEntries(inherited), PATH: path };
}
