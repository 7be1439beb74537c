import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';

export interface Answer {
  readonly status: number;
  /** stdout and stderr, as they came. */
  readonly output: string;
}

/**
 * This machine once more, booted with systemd as process 1 and control groups of version 2: a Linux kernel
 * that is a process (user-mode Linux) reads the files of this machine and writes to a disk of its own.
 */
export class BootedMachine {
  readonly #directory = mkdtempSync(join(tmpdir(), 'muster-machine-'));
  readonly #kernel: ChildProcess;
  readonly #shell: Socket;
  readonly #bootLog: Promise<string>;
  #heard = '';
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
    if (!log || !shell) throw new Error('the kernel has no consoles');
    // Both are made by `spawn` as asked above.
    this.#bootLog = text(log as Socket);
    this.#shell = shell as Socket;
    this.#shell.setEncoding('utf8');
  }

  /** To be called first. */
  async boot(): Promise<void> {
    await this.#hear(/the shell is ready\r?\n/);
  }

  /** Runs lines of shell as root, after those before and in the same shell. */
  async run(script: string): Promise<Answer> {
    this.#count += 1;
    const mark = `answer-${this.#count}`;
    // By way of a file, so that programs do not take the console for somebody's terminal.
    const answer = `{ ${script}\n} </dev/null >/run/answer 2>&1; s=$?; cat /run/answer; echo ${mark}:$s`;
    this.#shell.write(`${answer}\n`);
    const [before, status] = await this.#hear(new RegExp(`${mark}:(\\d+)\\r?\\n`));
    return { status: Number(status), output: before };
  }

  /** Resolves to what came before the pattern, and its first group. */
  async #hear(pattern: RegExp): Promise<readonly [string, string | undefined]> {
    for (;;) {
      const found = pattern.exec(this.#heard);
      if (found) {
        const before = this.#heard.slice(0, found.index);
        this.#heard = this.#heard.slice(found.index + found[0].length);
        return [before, found[1]];
      }
      const [more] = await Promise.race([once(this.#shell, 'data'), this.#ended()]);
      this.#heard += String(more);
    }
  }

  async #ended(): Promise<never> {
    throw new Error(`the machine has ended:\n${(await this.#bootLog).slice(-3000)}`);
  }

  async end(): Promise<void> {
    if (this.#kernel.exitCode === null && this.#kernel.signalCode === null) {
      this.#kernel.kill('SIGTERM');
      await once(this.#kernel, 'exit');
    }
    rmSync(this.#directory, { recursive: true });
  }
}
