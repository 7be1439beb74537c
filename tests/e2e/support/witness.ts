import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** What one attempt left behind. Times are seconds since boot, which all machines share. */
interface Trace {
  readonly attempt: number;
  readonly node: string;
  /** How often it was begun: more than once is a defect. */
  readonly starts: number;
  readonly firstSeen: number;
  readonly lastSeen: number;
}

/**
 * Says when it is alive, ten times a second, until it is told to stop; ends with 5. It waits by reading where
 * nothing comes: to start `sleep` each time takes a busy machine its processors.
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

/** A task that leaves a trace of where and when each of its attempts ran. It must not be sandboxed. */
export class Witness {
  readonly #path: string;
  readonly #directory: string;
  readonly #name: string;

  /** @param directory that every task may write to */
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

  /** One per attempt that has begun, the oldest first. */
  traces(): readonly Trace[] {
    return readdirSync(this.#directory)
      .flatMap((file) => {
        const [name, attempt] = file.split('.');
        return name === this.#name && attempt !== 'stop' ? [Number(attempt)] : [];
      })
      .sort((one, other) => one - other)
      .flatMap((attempt) => this.trace(attempt) ?? []);
  }

  /** Undefined until the attempt has begun, and written its first line. */
  trace(attempt: number): Trace | undefined {
    const path = `${this.#path}.${attempt}`;
    const text = existsSync(path) ? readFileSync(path, 'utf8') : '';
    // The last line may be half written.
    const end = text.lastIndexOf('\n');
    if (end < 0) return undefined;
    const lines = text.slice(0, end).split('\n');
    const seen = lines.map((line) => line.split(' '));
    return {
      attempt,
      node: seen[0]?.[1] ?? '',
      starts: seen.filter(([what]) => what === 'start').length,
      firstSeen: Number(seen[0]?.[2]),
      lastSeen: Number(seen.at(-1)?.[2]),
    };
  }
}

/** The clock of the traces. */
export function secondsSinceBoot(): number {
  return Number(readFileSync('/proc/uptime', 'utf8').split(' ')[0]);
}
