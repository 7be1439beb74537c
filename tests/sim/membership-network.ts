import { Serf } from '../../src/cluster/gossip/model/serf/serf.ts';
import type {
  MemberChange,
  SerfOptions,
  SerfOutput,
} from '../../src/cluster/gossip/model/serf/serf-types.ts';
import type { Address } from '../../src/cluster/gossip/model/swim/address.ts';
import { profiles } from '../../src/cluster/gossip/model/swim/profile.ts';
import type { SwimRandom } from '../../src/cluster/gossip/model/swim/random.ts';
import type { SwimInput } from '../../src/cluster/gossip/model/swim/swim-types.ts';
import type { WireSettings } from '../../src/cluster/gossip/model/wire/packet.ts';
import { StreamDecoder } from '../../src/cluster/gossip/model/wire/stream.ts';
import { Heap } from '../../src/lib/heap.ts';

export const wire: WireSettings = {
  label: new Uint8Array(0),
  keyRing: null,
  sealVersion: 1,
  compress: false,
  makeNonce: () => new Uint8Array(12),
};

/** Pseudo-random numbers (mulberry32) that a seed replays. */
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

/** A change of a member that some node told of. */
export interface Sighting {
  readonly at: number;
  readonly by: string;
  readonly change: MemberChange;
  readonly about: string;
}

interface SimNode {
  readonly serf: Serf;
  readonly address: Address;
  readonly random: SeededRandom;
  isUp: boolean;
  pausedUntil: number;
  /** What the network brought while the process stood still. */
  waiting: SwimInput[];
  wakeAt: number;
  group: number;
  sentBytes: number;
}

interface Happening {
  readonly at: number;
  readonly order: number;
  readonly run: () => void;
}

/** The production machines under a virtual clock and a faulty network. Everything follows from the seed. */
export class MembershipNetwork {
  readonly seed: number;
  readonly nodes = new Map<string, SimNode>();
  readonly sightings: Sighting[] = [];
  /** User events as they were told: by whom, and which. */
  readonly events: string[] = [];
  /** Part of the packets that get lost, 0…1. */
  lossShare = 0;
  readonly #random: SeededRandom;
  readonly #byHost = new Map<string, SimNode>();
  readonly #happenings = new Heap<Happening>(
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
    if (node === undefined) throw new Error(`there is no ${name}`);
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

  /** The process stands still; what comes for it waits in its sockets. */
  pause(name: string, forMs: number): void {
    const node = this.get(name);
    node.pausedUntil = this.#now + forMs;
    this.after(forMs, () => {
      const { waiting } = node;
      node.waiting = [];
      // As in Node: overdue timers run before the sockets are read.
      this.feed(node, { type: 'wake' });
      for (const input of waiting) this.feed(node, input);
    });
  }

  after(delayMs: number, run: () => void): void {
    this.#order += 1;
    this.#happenings.push({ at: this.#now + delayMs, order: this.#order, run });
  }

  /** Lets time pass; ends early when the condition holds. Returns the ms that passed. */
  run(forMs: number, condition: () => boolean = () => false): number {
    const startedAt = this.#now;
    const endsAt = startedAt + forMs;
    let checkAt = startedAt;
    for (;;) {
      if (this.#now >= checkAt) {
        if (condition()) return this.#now - startedAt;
        checkAt = this.#now + 20;
      }
      const next = this.#happenings.peek();
      if (next === undefined || next.at > endsAt) {
        this.#now = endsAt;
        return forMs;
      }
      this.#happenings.pop();
      this.#now = next.at;
      next.run();
    }
  }

  /** Do all nodes that are up see this many alive? */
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
    for (const output of node.serf.drain()) this.#carryOut(node, output);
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

  #carryOut(node: SimNode, output: SerfOutput): void {
    if (output.type === 'packet') {
      node.sentBytes += output.bytes.length;
      const to = this.#byHost.get(output.to.host);
      if (!this.#reaches(node, to) || this.#random.fraction() < this.lossShare) return;
      const packet: SwimInput = { type: 'packet', from: node.address, bytes: output.bytes };
      this.after(this.#delayMs(), () => this.feed(to, packet));
    } else if (output.type === 'ask') this.#ask(node, output);
    else if (output.type === 'answer') this.#answers.get(output.exchange)?.(output.bytes);
    else if (output.type === 'member') {
      const { change, member } = output;
      this.sightings.push({ at: this.#now, by: node.serf.name, change, about: member.name });
    } else if (output.type === 'userEvent') {
      this.events.push(`${node.serf.name} heard ${output.name}`);
    }
  }

  readonly #answers = new Map<number, (bytes: Uint8Array | undefined) => void>();

  /** Streams lose nothing: TCP sends again, which takes longer when packets get lost. */
  #ask(
    node: SimNode,
    { exchange, to, bytes, timeoutMs }: Extract<SerfOutput, { type: 'ask' }>,
  ): void {
    node.sentBytes += bytes.length;
    let isOver = false;
    const end = (input: SwimInput): void => {
      if (isOver) return;
      isOver = true;
      this.feed(node, input);
    };
    this.after(timeoutMs, () => end({ type: 'failed', exchange, reason: 'it took too long' }));
    const target = this.#byHost.get(to.host);
    if (!this.#reaches(node, target)) return;
    this.#requests -= 1;
    const request = this.#requests;
    this.#answers.set(request, (answer) => {
      this.#answers.delete(request);
      if (answer === undefined || !this.#reaches(target, node)) return;
      target.sentBytes += answer.length;
      const message = new StreamDecoder(wire).push(answer);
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
