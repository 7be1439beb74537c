import { createSocket, type RemoteInfo, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { BlockList } from 'node:net';
import { networkInterfaces } from 'node:os';
import { listInterfaces } from '../cluster/discovery/lan-sockets.ts';
import type { Clock } from '../lib/ports/clock.ts';
import { mdnsAnswer, mdnsQuery, readMdns } from './model/mdns.ts';

const mdns = { address: '224.0.0.251', port: 5353 } as const;
/** Interfaces come, go and change their address; there is no event for it that every system has. */
const lookAgainMs = 10_000;
/** Who has a name says so within this time when asked. */
const probeMs = 750;
/** For so long a name is left to the machine that has it. */
const takenMs = 3600_000;
/** All gateways know the answer, and so many are enough: each waits a little, and listens. */
const answersEnough = 3;
const waitMinMs = 20;
const waitMaxMs = 120;

interface Voice {
  readonly host: string;
  readonly network: BlockList;
  readonly socket: Socket;
}

export interface MdnsResponderOptions {
  readonly clock: Clock;
  /** Address that the node listens on; `0.0.0.0` stands for all. */
  readonly bind: string;
  /** From 0 to less than 1. */
  random(): number;
  /** Is there a service of this name? */
  isService(name: string): boolean;
}

/** Tells the local networks that `NAME.local` leads here, for every service whose name no machine has. */
export class MdnsResponder {
  readonly #options: MdnsResponderOptions;
  readonly #voices = new Map<string, Voice>();
  /** By name: since when its owner was looked for, monotonic ms. */
  readonly #probed = new Map<string, number>();
  /** By name: until when it is another machine's. */
  readonly #taken = new Map<string, number>();
  /** Answers by others, while this one waits with its own: by name. */
  readonly #waiting = new Map<string, number>();
  #shown = '';
  #cancelLook: () => void = () => {};

  constructor(options: MdnsResponderOptions) {
    this.#options = options;
  }

  /** Resolves when it listens wherever it can. Never rejects. */
  async start(): Promise<void> {
    await this.#look().catch(() => {
      this.#shown = '';
    });
    this.#cancelLook = this.#options.clock.after(lookAgainMs, () => void this.start());
  }

  stop(): void {
    this.#cancelLook();
    for (const { socket } of this.#voices.values()) socket.close();
    this.#voices.clear();
  }

  /** Asks whether a machine has the names of new services, before anybody else asks. */
  probe(names: readonly string[]): void {
    for (const name of names) this.#isFree(`${name}.local`);
    for (const known of this.#probed.keys()) {
      if (!this.#options.isService(serviceOf(known))) this.#probed.delete(known);
    }
  }

  async #look(): Promise<void> {
    const shown = JSON.stringify(networkInterfaces());
    if (shown === this.#shown) return;
    const { addresses } = await listInterfaces({ bind: this.#options.bind, names: [] });
    const wanted = new Map(
      addresses.flatMap((each) => (each.family === 4 ? [[each.host, each.prefix] as const] : [])),
    );
    for (const [host, { socket }] of this.#voices) {
      if (wanted.has(host)) continue;
      socket.close();
      this.#voices.delete(host);
    }
    for (const [host, prefix] of wanted) {
      if (!this.#voices.has(host)) this.#voices.set(host, await this.#speak(host, prefix));
    }
    this.#shown = shown;
  }

  /**
   * Bound to the group: what is for this machine alone stays with its own resolver, and answers leave
   * from the port that they have to come from.
   */
  async #speak(host: string, prefix: number): Promise<Voice> {
    const socket = createSocket({ type: 'udp4', reuseAddr: true });
    const network = new BlockList();
    network.addSubnet(host, prefix, 'ipv4');
    const voice = { host, network, socket };
    socket.bind(mdns.port, mdns.address);
    await once(socket, 'listening');
    socket.on('error', () => {});
    socket.addMembership(mdns.address, host);
    socket.setMulticastInterface(host);
    socket.setMulticastTTL(255);
    socket.on('message', (bytes, from) => this.#heard(voice, bytes, from));
    return voice;
  }

  #heard(voice: Voice, bytes: Buffer, from: RemoteInfo): void {
    // Each socket hears all interfaces.
    if (!voice.network.check(from.address, 'ipv4')) return;
    const message = readMdns(bytes);
    if (message === undefined) return;
    for (const { name, isGateway } of message.answers) {
      const count = this.#waiting.get(name);
      if (isGateway && count !== undefined) this.#waiting.set(name, count + 1);
      if (!isGateway && this.#options.isService(serviceOf(name))) {
        this.#taken.set(name, this.#options.clock.now() + takenMs);
      }
    }
    for (const { name, type, isUnicast } of message.questions) {
      if (!this.#options.isService(serviceOf(name)) || !this.#isFree(name)) continue;
      if (from.port !== mdns.port) {
        const answer = mdnsAnswer(name, voice.host, { id: message.id, type });
        voice.socket.send(answer, from.port, from.address, () => {});
      } else this.#answerLater(voice, name, isUnicast ? from.address : mdns.address);
    }
  }

  #answerLater({ socket, host }: Voice, name: string, to: string): void {
    if (this.#waiting.has(name)) return;
    this.#waiting.set(name, 0);
    const { clock, random } = this.#options;
    clock.after(waitMinMs + random() * (waitMaxMs - waitMinMs), () => {
      const count = this.#waiting.get(name) ?? 0;
      this.#waiting.delete(name);
      if (count >= answersEnough || !this.#isFree(name)) return;
      socket.send(mdnsAnswer(name, host), mdns.port, to, () => {});
    });
  }

  /** No machine has it, as far as was heard. A name that is new is asked for first. */
  #isFree(name: string): boolean {
    const now = this.#options.clock.now();
    if ((this.#taken.get(name) ?? 0) > now) return false;
    this.#taken.delete(name);
    const probedAt = this.#probed.get(name);
    if (probedAt !== undefined) return now - probedAt > probeMs;
    this.#probed.set(name, now);
    for (const { socket } of this.#voices.values()) {
      socket.send(mdnsQuery(name), mdns.port, mdns.address, () => {});
    }
    return false;
  }
}

/** `web` for `web.local`; nothing for other names. */
function serviceOf(name: string): string {
  return /^([^.]+)\.local$/.exec(name)?.[1] ?? '';
}
