/** Witness tasks, which record where and when each of their attempts ran. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * The record of one attempt. Times are in seconds since boot, a clock that all test machines share.
 */
interface Trace {
  readonly attempt: number;
  readonly node: string;
  /** Number of times the attempt started. More than one is a bug. */
  readonly starts: number;
  readonly firstSeen: number;
  readonly lastSeen: number;
}

/**
 * Appends a timestamp ten times per second until the stop file exists, then exits with 5. It sleeps
 * with a timed `read` on an empty pipe, because spawning `sleep` costs too much CPU on a busy
 * machine.
 */
const script = `
  exec 9<> <(:)
  trace="$1.$MUSTER_ATTEMPT_NUMBER"
  now() { read -r up _ </proc/uptime; echo "$1 $MUSTER_NODE $up" >>"$trace"; }
  now start
  echo "begin $MUSTER_ATTEMPT_NUMBER"
  until [ -e "$1.stop" ]; do now alive; read -rt 0.1 <&9; done
  echo "end $MUSTER_ATTEMPT_NUMBER"
  exit 5`;

/** A task that records where and when each of its attempts ran. It must run without a sandbox. */
export class Witness {
  readonly #path: string;
  readonly #directory: string;
  readonly #name: string;

  /** @param directory A directory that every task can write to. */
  constructor(directory: string, name: string) {
    this.#directory = directory;
    this.#name = name;
    this.#path = join(directory, name);
  }

  get command(): string[] {
    return ['bash', '-c', script, 'bash', this.#path];
  }

  stop(): void {
    writeFileSync(`${this.#path}.stop`, '');
  }

  /** Returns the trace of each attempt that has started, oldest first. */
  traces(): readonly Trace[] {
    return readdirSync(this.#directory)
      .flatMap((file) => {
        const [name, attempt] = file.split('.');
        return name === this.#name && attempt !== 'stop' ? [Number(attempt)] : [];
      })
      .sort((one, other) => one - other)
      .flatMap((attempt) => this.trace(attempt) ?? []);
  }

  /** Returns an attempt's trace, or undefined until it has written its first line. */
  trace(attempt: number): Trace | undefined {
    const path = `${this.#path}.${attempt}`;
    const text = existsSync(path) ? readFileSync(path, 'utf8') : '';
    // The last line may be incomplete.
    const end = text.lastIndexOf('\n');
    if (end < 0) return undefined;
    const lines = text.slice(0, end).split('\n');
    const records = lines.map((line) => line.split(' '));
    return {
      attempt,
      node: records[0]?.[1] ?? '',
      starts: records.filter(([kind]) => kind === 'start').length,
      firstSeen: Number(records[0]?.[2]),
      lastSeen: Number(records.at(-1)?.[2]),
    };
  }
}

/** Returns the current time on the clock that traces use. */
export function secondsSinceBoot(): number {
  return Number(readFileSync('/proc/uptime', 'utf8').split(' ')[0]);
}
