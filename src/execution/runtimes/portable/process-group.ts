/**
 * The `ProcessTree` of macOS, which also works on Linux: a process group. A process that leaves the
 * group is still found by the MUSTER_ATTEMPT variable in its environment.
 */

import { portableSystem } from '../../../lib/operating-system.ts';
import { runProgramSync, startProgram } from '../../../lib/system/programs.ts';
import { type ListedProcess, parseProcessList, processColumns } from './model/process-list.ts';
import type { AttemptSignal } from './model/protocol.ts';
import type { ProcessTree, TreeUsage } from './ports.ts';

/** Selects every process, with its environment and without truncation. */
const psFlags = portableSystem === 'darwin' ? ['-A', '-E', '-ww'] : ['axeww'];
const listBytesMax = 64 << 20;
const listTimeoutMs = 10_000;

export class ProcessGroup implements ProcessTree {
  readonly #attempt: string;
  #group: number | undefined;

  /** @param attempt The value of MUSTER_ATTEMPT. */
  constructor(attempt: string) {
    this.#attempt = attempt;
  }

  spawn(
    [program = '', ...args]: readonly string[],
    cwd: string,
    env: Readonly<Record<string, string>>,
  ) {
    const child = startProgram(program, args, { cwd, env: { ...env, PWD: cwd }, detached: true });
    this.#group = child.pid;
    return child;
  }

  signal(signal: AttemptSignal): boolean {
    this.#send(signal);
    return false;
  }

  setPaused(isPaused: boolean): void {
    this.#send(isPaused ? 'SIGSTOP' : 'SIGCONT');
  }

  measure(): TreeUsage {
    const members = this.#members();
    return {
      processes: members.length,
      cpuMs: members.reduce((sum, { cpuMs }) => sum + cpuMs, 0),
      memoryBytes: members.reduce((sum, { memoryBytes }) => sum + memoryBytes, 0),
    };
  }

  #send(signal: NodeJS.Signals): void {
    if (this.#group !== undefined) tryKill(-this.#group, signal);
    for (const { pid, group } of this.#members()) if (group !== this.#group) tryKill(pid, signal);
  }

  #members(): readonly ListedProcess[] {
    let listing = '';
    try {
      const options = { env: {}, outputBytesMax: listBytesMax, timeoutMs: listTimeoutMs };
      listing = runProgramSync('/bin/ps', [...psFlags, '-o', processColumns], options);
    } catch {
      // The next measurement tries again.
    }
    return parseProcessList(listing).filter(
      ({ group, attempt }) => group === this.#group || attempt === this.#attempt,
    );
  }
}

function tryKill(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has exited.
  }
}
