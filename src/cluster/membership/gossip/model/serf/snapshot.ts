/**
 * Reads and writes Serf's snapshot file, which saves the known members so that a node can rejoin
 * after a restart.
 */
import type { Address } from '../../../../../lib/ip-address.ts';
import { addressText } from '../../../../../lib/ip-address.ts';

/**
 * The last values of Serf's three logical (Lamport) clocks: for membership changes, user events and
 * queries.
 */
export interface SnapshotClocks {
  readonly clock: number;
  readonly eventClock: number;
  readonly queryClock: number;
}

const noClocks: SnapshotClocks = { clock: 0, eventClock: 0, queryClock: 0 };
/**
 * The snapshot is an append-only log. It is rewritten with only the current state when it exceeds
 * both this size and twice the estimated size of that state.
 */
const compactBytesMin = 128 * 1024;
const bytesPerNode = 128;

const clockNames = {
  clock: 'clock',
  'event-clock': 'eventClock',
  'query-clock': 'queryClock',
} as const satisfies Record<string, keyof SnapshotClocks>;

/**
 * An append-only log of alive nodes and Lamport clocks, which lets a node rejoin after a restart.
 * The format is interchangeable with that of Serf agents.
 */
export class Snapshot {
  readonly #rejoinAfterLeave: boolean;
  #alive = new Map<string, string>();
  #clocks = noClocks;
  #lines: string[] = [];
  #sizeBytes = 0;
  #isLeaving = false;

  /**
   * @param text The file's content.
   * @param rejoinAfterLeave If true, known nodes are retained after a leave.
   */
  constructor(text: string, rejoinAfterLeave: boolean) {
    this.#rejoinAfterLeave = rejoinAfterLeave;
    this.#sizeBytes = text.length;
    const complete = text.slice(0, text.lastIndexOf('\n') + 1);
    for (const line of complete.split('\n')) this.#replay(line);
  }

  /** The `host:port` of each alive node, by name. */
  get alive(): ReadonlyMap<string, string> {
    return this.#alive;
  }

  get clocks(): SnapshotClocks {
    return this.#clocks;
  }

  #replay(line: string): void {
    const [, key = '', value = ''] = /^([a-z-]+)(?:: (.*))?$/.exec(line) ?? [];
    if (key === 'alive') {
      const space = value.lastIndexOf(' ');
      if (space > 0) this.#alive.set(value.slice(0, space), value.slice(space + 1));
    } else if (key === 'not-alive') {
      this.#alive.delete(value);
    } else if (key === 'leave') {
      if (!this.#rejoinAfterLeave) {
        this.#alive.clear();
        this.#clocks = noClocks;
      }
    } else if (isClockName(key)) {
      const time = Number(value);
      if (Number.isSafeInteger(time) && time >= 0) {
        this.#clocks = { ...this.#clocks, [clockNames[key]]: time };
      }
    }
  }

  markAlive(name: string, address: Address): void {
    this.#alive.set(name, addressText(address));
    this.#append(`alive: ${name} ${addressText(address)}`);
  }

  markNotAlive(name: string): void {
    this.#alive.delete(name);
    this.#append(`not-alive: ${name}`);
  }

  /** Appends a line for each clock that has advanced. */
  updateClocks(clocks: SnapshotClocks): void {
    for (const [name, field] of Object.entries(clockNames)) {
      if (clocks[field] <= this.#clocks[field]) continue;
      this.#clocks = { ...this.#clocks, [field]: clocks[field] };
      this.#append(`${name}: ${clocks[field]}`);
    }
  }

  /**
   * Records a graceful leave, after which the node does not rejoin unless `rejoinAfterLeave` is
   * set.
   */
  leave(): void {
    this.#append('leave');
    if (!this.#rejoinAfterLeave) this.#alive.clear();
    this.#isLeaving = true;
  }

  #append(line: string): void {
    // Skip a line that contains a newline: node names are untrusted and must not inject lines.
    if (!this.#isLeaving && !line.includes('\n')) this.#lines.push(`${line}\n`);
  }

  /** Whether there are unwritten lines. */
  get isChanged(): boolean {
    return this.#lines.length > 0;
  }

  /**
   * Returns the pending text. If `replaces` is true it replaces the file. Otherwise it is appended.
   */
  drain(): { readonly text: string; readonly replaces: boolean } | undefined {
    if (this.#lines.length === 0) return undefined;
    const text = this.#lines.join('');
    this.#lines = [];
    this.#sizeBytes += text.length;
    const compactAt = Math.max(compactBytesMin, 2 * bytesPerNode * this.#alive.size);
    if (this.#sizeBytes <= compactAt || this.#isLeaving) return { text, replaces: false };
    const compacted = [
      ...Array.from(this.#alive, ([name, address]) => `alive: ${name} ${address}\n`),
      ...Object.entries(clockNames).map(([name, field]) => `${name}: ${this.#clocks[field]}\n`),
    ].join('');
    this.#sizeBytes = compacted.length;
    return { text: compacted, replaces: true };
  }
}

function isClockName(key: string): key is keyof typeof clockNames {
  return Object.hasOwn(clockNames, key);
}
