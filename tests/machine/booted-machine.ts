/** Boots a User-mode Linux machine with systemd, for tests that need a real init system. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';

export interface ShellResult {
  readonly status: number;
  /** Interleaved stdout and stderr. */
  readonly output: string;
}

/**
 * A copy of the host, booted with systemd as PID 1 and cgroup v2. The User-mode Linux kernel reads
 * the host's files and writes to its own disk.
 */
export class BootedMachine {
  readonly #directory = mkdtempSync(join(tmpdir(), 'muster-machine-'));
  readonly #kernel: ChildProcess;
  readonly #shell: Socket;
  readonly #bootLog: Promise<string>;
  #buffer = '';
  #count = 0;

  constructor() {
    const disk = join(this.#directory, 'disk');
    writeFileSync(disk, '');
    truncateSync(disk, 2 ** 31);
    execFileSync('mkfs.ext4', ['-q', disk], { stdio: 'ignore' });
    const files = ['root=/dev/root', 'rootfstype=hostfs', 'rootflags=/', 'ro', `ubd0=${disk}`];
    const consoles = ['con=null', 'con0=null,fd:1', 'con1=fd:3,fd:3', 'ssl=null'];
    const start = [
      'mem=1500M',
      `init=${join(import.meta.dirname, 'process-1.sh')}`,
      'quiet',
      'systemd.getty_auto=no',
    ];
    this.#kernel = spawn('linux.uml', [...files, ...consoles, ...start], {
      env: { ...process.env, TMPDIR: this.#directory },
      stdio: ['ignore', 'pipe', 'ignore', 'pipe'],
    });
    const [, log, , shell] = this.#kernel.stdio;
    if (!log || !shell) throw new Error("the kernel's console pipes are missing");
    // `spawn` creates sockets for the 'pipe' entries above.
    this.#bootLog = text(log as Socket);
    this.#shell = shell as Socket;
    this.#shell.setEncoding('utf8');
  }

  /** Waits for the machine to boot. Call this before `run`. */
  async boot(): Promise<void> {
    await this.#readUntil(/the shell is ready\r?\n/);
  }

  /** Runs a script as root. All calls share one shell, so shell state persists. */
  async run(script: string): Promise<ShellResult> {
    this.#count += 1;
    const marker = `status-${this.#count}`;
    // Redirect through a file so that programs do not treat the console as an interactive terminal.
    const command = `{ ${script}\n} </dev/null >/run/output 2>&1; s=$?; cat /run/output; echo ${marker}:$s`;
    this.#shell.write(`${command}\n`);
    const [before, status] = await this.#readUntil(new RegExp(`${marker}:(\\d+)\\r?\\n`));
    return { status: Number(status), output: before };
  }

  /** Waits for the pattern, and returns the output before it and its first capture group. */
  async #readUntil(pattern: RegExp): Promise<readonly [string, string | undefined]> {
    for (;;) {
      const found = pattern.exec(this.#buffer);
      if (found) {
        const before = this.#buffer.slice(0, found.index);
        this.#buffer = this.#buffer.slice(found.index + found[0].length);
        return [before, found[1]];
      }
      const [more] = await Promise.race([once(this.#shell, 'data'), this.#ended()]);
      this.#buffer += String(more);
    }
  }

  async #ended(): Promise<never> {
    throw new Error(`the machine shut down unexpectedly:\n${(await this.#bootLog).slice(-3000)}`);
  }

  async end(): Promise<void> {
    if (this.#kernel.exitCode === null && this.#kernel.signalCode === null) {
      this.#kernel.kill('SIGTERM');
      await once(this.#kernel, 'exit');
    }
    rmSync(this.#directory, { recursive: true });
  }
}
