/** A simulated network of gossip nodes for the membership tests. */
import { Serf } from '../../src/cluster/membership/gossip/model/serf/serf.ts';
import type {
  MemberChange,
  SerfOptions,
  SerfOutput,
} from '../../src/cluster/membership/gossip/model/serf/serf-types.ts';
import type { SwimRandom } from '../../src/cluster/membership/gossip/model/swim/random.ts';
import type { SwimInput } from '../../src/cluster/membership/gossip/model/swim/swim-types.ts';
import type { WireSettings } from '../../src/cluster/membership/gossip/model/wire/settings.ts';
import { StreamDecoder } from '../../src/cluster/membership/gossip/model/wire/stream.ts';
import { profiles } from '../../src/domain/cluster/gossip-profile.ts';
import { Heap } from '../../src/lib/heap.ts';
import type { Address } from '../../src/lib/ip-address.ts';

export const wire: WireSettings = {
  label: new Uint8Array(0),
  keyRing: null,
  encryptionVersion: 1,
  compress: false,
  makeNonce: () => new Uint8Array(12),
};

/** A deterministic pseudo-random number generator (mulberry32). */
export class SeededRandom implements SwimRandom {
  #state: number;

  constructor(seed: number) {
    this.#state = seed >>> 0;
  }

  uint32(): number {
    this.#state = (this.#state + 0x6d2b79f5) >>> 0;
    let mixed = this.#state;
    mixed = Math.imul(mixed ^ (mixed >>> 15), mixed | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return (mixed ^ (mixed >>> 14)) >>> 0;
  }

  fraction(): number {
    return this.uint32() / 2 ** 32;
  }
}

/** A membership change that the node `by` reported for the member `subject`. */
export interface ObservedChange {
  readonly at: number;
  readonly by: string;
  readonly change: MemberChange;
  readonly subject: string;
}

interface SimNode {
  readonly serf: Serf;
  readonly address: Address;
  readonly random: SeededRandom;
  isUp: boolean;
  pausedUntil: number;
  /** Input that arrived while the process was paused. */
  waiting: SwimInput[];
  wakeAt: number;
  group: number;
  sentBytes: number;
}

interface ScheduledEvent {
  readonly at: number;
  readonly order: number;
  readonly run: () => void;
}

/**
 * Runs the production gossip state machines on a virtual clock and a faulty network. The seed
 * determines the whole run.
 */
export class MembershipNetwork {
  readonly seed: number;
  readonly nodes = new Map<string, SimNode>();
  readonly observedChanges: ObservedChange[] = [];
  /** Delivered user events, each as "NODE received EVENT". */
  readonly events: string[] = [];
  /** Fraction of packets that are lost, from 0 to 1. */
  lossShare = 0;
  readonly #random: SeededRandom;
  readonly #byHost = new Map<string, SimNode>();
  readonly #schedule = new Heap<ScheduledEvent>(
    (a, b) => a.at < b.at || (a.at === b.at && a.order < b.order),
  );
  #now = 0;
  #order = 0;
  #requests = 0;

  constructor(seed: number) {
    this.seed = seed;
    this.#random = new SeededRandom(seed);
  }

  get now(): number {
    return this.#now;
  }

  addNode(name: string, options: Partial<SerfOptions> = {}): SimNode {
    const index = this.nodes.size + 1;
    const address = { host: `10.${index >> 16}.${(index >> 8) & 255}.${index & 255}`, port: 7946 };
    const random = new SeededRandom(this.#random.uint32());
    const serf = new Serf({
      name,
      address,
      tags: new Map(),
      profile: profiles.lan,
      wire,
      random,
      snapshot: null,
      ...options,
    });
    const node: SimNode = {
      serf,
      address,
      random,
      isUp: true,
      pausedUntil: 0,
      waiting: [],
      wakeAt: Infinity,
      group: 0,
      sentBytes: 0,
    };
    this.nodes.set(name, node);
    this.#byHost.set(address.host, node);
    serf.start(this.#now);
    this.settle(node);
    return node;
  }

  get(name: string): SimNode {
    const node = this.nodes.get(name);
    if (node === undefined) throw new Error(`unknown node ${name}`);
    return node;
  }

  join(name: string, to: string): void {
    const node = this.get(name);
    node.serf.handle(this.#now, { type: 'wake' });
    node.serf.join([this.get(to).address], false, () => {});
    this.settle(node);
  }

  crash(name: string): void {
    this.get(name).isUp = false;
  }

  /** Stalls a node's process. Incoming data is buffered until it resumes. */
  pause(name: string, forMs: number): void {
    const node = this.get(name);
    node.pausedUntil = this.#now + forMs;
    this.after(forMs, () => {
      const { waiting } = node;
      node.waiting = [];
      // As in Node.js, overdue timers run before sockets are read.
      this.feed(node, { type: 'wake' });
      for (const input of waiting) this.feed(node, input);
    });
  }

  after(delayMs: number, run: () => void): void {
    this.#order += 1;
    this.#schedule.push({ at: this.#now + delayMs, order: this.#order, run });
  }

  /** Advances time by `forMs`, or until the condition holds. Returns the elapsed milliseconds. */
  run(forMs: number, condition: () => boolean = () => false): number {
    const startedAt = this.#now;
    const endOffset = startedAt + forMs;
    let checkAt = startedAt;
    for (;;) {
      if (this.#now >= checkAt) {
        if (condition()) return this.#now - startedAt;
        checkAt = this.#now + 20;
      }
      const next = this.#schedule.peek();
      if (next === undefined || next.at > endOffset) {
        this.#now = endOffset;
        return forMs;
      }
      this.#schedule.pop();
      this.#now = next.at;
      next.run();
    }
  }

  /** Returns whether every running node sees exactly this many alive members. */
  allSee(aliveCount: number): boolean {
    return [...this.nodes.values()].every(
      ({ serf, isUp }) =>
        !isUp || serf.members().filter(({ status }) => status === 'alive').length === aliveCount,
    );
  }

  feed(node: SimNode, input: SwimInput): void {
    if (!node.isUp) return;
    if (this.#now < node.pausedUntil) {
      if (input.type !== 'wake') node.waiting.push(input);
      return;
    }
    node.serf.handle(this.#now, input);
    this.settle(node);
  }

  settle(node: SimNode): void {
    for (const output of node.serf.drain()) this.#perform(node, output);
    const wakeAt = node.serf.wakeAt();
    if (wakeAt === node.wakeAt || wakeAt === Infinity) return;
    node.wakeAt = wakeAt;
    this.after(Math.max(0, wakeAt - this.#now), () => {
      if (node.wakeAt === wakeAt) node.wakeAt = Infinity;
      if (node.serf.wakeAt() <= this.#now) this.feed(node, { type: 'wake' });
      else this.settle(node);
    });
  }

  #delayMs(): number {
    return 0.2 + this.#random.fraction();
  }

  #reaches(from: SimNode, to: SimNode | undefined): to is SimNode {
    return to !== undefined && to.isUp && from.group === to.group;
  }

  #perform(node: SimNode, output: SerfOutput): void {
    if (output.type === 'packet') {
      node.sentBytes += output.bytes.length;
      const to = this.#byHost.get(output.to.host);
      if (!this.#reaches(node, to) || this.#random.fraction() < this.lossShare) return;
      const packet: SwimInput = { type: 'packet', from: node.address, bytes: output.bytes };
      this.after(this.#delayMs(), () => this.feed(to, packet));
    } else if (output.type === 'ask') this.#sendRequest(node, output);
    else if (output.type === 'answer') this.#responseHandlers.get(output.exchange)?.(output.bytes);
    else if (output.type === 'member') {
      const { change, member } = output;
      this.observedChanges.push({
        at: this.#now,
        by: node.serf.name,
        change,
        subject: member.name,
      });
    } else if (output.type === 'userEvent') {
      this.events.push(`${node.serf.name} received ${output.name}`);
    }
  }

  readonly #responseHandlers = new Map<number, (bytes: Uint8Array | undefined) => void>();

  /** Simulates a TCP request. Packet loss causes retransmission delays but loses no data. */
  #sendRequest(
    node: SimNode,
    { exchange, to, bytes, timeoutMs }: Extract<SerfOutput, { type: 'ask' }>,
  ): void {
    node.sentBytes += bytes.length;
    let isSettled = false;
    const end = (input: SwimInput): void => {
      if (isSettled) return;
      isSettled = true;
      this.feed(node, input);
    };
    this.after(timeoutMs, () => end({ type: 'failed', exchange, reason: 'timed out' }));
    const target = this.#byHost.get(to.host);
    if (!this.#reaches(node, target)) return;
    this.#requests -= 1;
    const request = this.#requests;
    this.#responseHandlers.set(request, (response) => {
      this.#responseHandlers.delete(request);
      if (response === undefined || !this.#reaches(target, node)) return;
      target.sentBytes += response.length;
      const message = new StreamDecoder(wire).push(response);
      if (message === undefined) return;
      this.after(this.#streamDelayMs(), () => end({ type: 'answered', exchange, message }));
    });
    const message = new StreamDecoder(wire).push(bytes);
    if (message === undefined) return;
    this.after(this.#streamDelayMs(), () =>
      this.feed(target, { type: 'request', exchange: request, message }),
    );
  }

  #streamDelayMs(): number {
    let delayMs = 2 * this.#delayMs();
    while (this.#random.fraction() < this.lossShare) delayMs += 200;
    return delayMs;
  }
}
