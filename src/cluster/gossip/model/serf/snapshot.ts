import type { Address } from '../swim/address.ts';
import { addressText } from '../swim/address.ts';

/** Lamport times up to which everything was seen. */
export interface SnapshotClocks {
  readonly clock: number;
  readonly eventClock: number;
  readonly queryClock: number;
}

const noClocks: SnapshotClocks = { clock: 0, eventClock: 0, queryClock: 0 };
/** The file is rewritten when it is longer than this, and than twice what its nodes need. */
const compactBytesMin = 128 * 1024;
const bytesPerNode = 128;

const clockNames = {
  clock: 'clock',
  'event-clock': 'eventClock',
  'query-clock': 'queryClock',
} as const satisfies Record<string, keyof SnapshotClocks>;

/**
 * Serf's snapshot file: who was alive and what was seen, as lines that are appended, so that a node finds
 * back after a restart. Files of Serf agents can be read, and they can read ours.
 */
export class Snapshot {
  readonly #rejoinAfterLeave: boolean;
  #alive = new Map<string, string>();
  #clocks = noClocks;
  #lines: string[] = [];
  #sizeBytes = 0;
  #isLeaving = false;

  /** @param text the file's content; @param rejoinAfterLeave a leave does not make it forget */
  constructor(text: string, rejoinAfterLeave: boolean) {
    this.#rejoinAfterLeave = rejoinAfterLeave;
    this.#sizeBytes = text.length;
    const complete = text.slice(0, text.lastIndexOf('\n') + 1);
    for (const line of complete.split('\n')) this.#replay(line);
  }

  /** Nodes that were alive: name and `host:port`. */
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

  joined(name: string, address: Address): void {
    this.#alive.set(name, addressText(address));
    this.#append(`alive: ${name} ${addressText(address)}`);
  }

  gone(name: string): void {
    this.#alive.delete(name);
    this.#append(`not-alive: ${name}`);
  }

  /** Notes what was seen since; times that did not grow cost nothing. */
  saw(clocks: SnapshotClocks): void {
    for (const [name, field] of Object.entries(clockNames)) {
      if (clocks[field] <= this.#clocks[field]) continue;
      this.#clocks = { ...this.#clocks, [field]: clocks[field] };
      this.#append(`${name}: ${clocks[field]}`);
    }
  }

  /** This node goes on purpose: it will not come back by itself. */
  leave(): void {
    this.#append('leave');
    if (!this.#rejoinAfterLeave) this.#alive.clear();
    this.#isLeaving = true;
  }

  #append(line: string): void {
    // Names come from the network and must not make lines of their own.
    if (!this.#isLeaving && !line.includes('\n')) this.#lines.push(`${line}\n`);
  }

  /** Is there something to write? */
  get isChanged(): boolean {
    return this.#lines.length > 0;
  }

  /** What to write since the last time: appended, or in place of the whole file. */
  drain(): { readonly text: string; readonly replaces: boolean } | undefined {
    if (this.#lines.length === 0) return undefined;
    const text = this.#lines.join('');
    this.#lines = [];
    this.#sizeBytes += text.length;
    const compactAt = Math.max(compactBytesMin, 2 * bytesPerNode * this.#alive.size);
    if (this.#sizeBytes <= compactAt || this.#isLeaving) return { text, replaces: false };
    const whole = [
      ...Array.from(this.#alive, ([name, address]) => `alive: ${name} ${address}\n`),
      ...Object.entries(clockNames).map(([name, field]) => `${name}: ${this.#clocks[field]}\n`),
    ].join('');
    this.#sizeBytes = whole.length;
    return { text: whole, replaces: true };
  }
}

function isClockName(key: string): key is keyof typeof clockNames {
  return Object.hasOwn(clockNames, key);
}
