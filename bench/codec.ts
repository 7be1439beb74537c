/** Benchmark of the gossip packet codec. */
import { createCipheriv, createDecipheriv, createSecretKey, randomBytes } from 'node:crypto';
import { createNonceSource, makeAesGcmKey } from '../src/cluster/membership/gossip/cipher.ts';
import { serfTypes, userEvent } from '../src/cluster/membership/gossip/model/serf/messages.ts';
import { KeyRing } from '../src/cluster/membership/gossip/model/wire/key-ring.ts';
import {
  ack,
  alive,
  messageTypes,
  ping,
} from '../src/cluster/membership/gossip/model/wire/messages.ts';
import {
  joinMessages,
  makePacket,
  openPacket,
} from '../src/cluster/membership/gossip/model/wire/packet.ts';
import type { WireSettings } from '../src/cluster/membership/gossip/model/wire/settings.ts';
import {
  decode,
  encodeMessage,
  type WireType,
} from '../src/cluster/membership/gossip/model/wire/struct.ts';
import { concatBytes } from '../src/lib/bytes.ts';

const meta = new Uint8Array(40).fill(120);
const payload = new Uint8Array(46).fill(97);
/** Same length as an encoded Serf network coordinate. */
const coordinate = new Uint8Array(245).fill(120);
const roundMs = 300;
const rounds = 8;

/**
 * Encrypted 300-byte packets decoded and encoded per second on one core. Measures two packet types:
 * an ack with a Serf agent's coordinate, and a ping with two
 * piggybacked gossip messages. Packets use AES-GCM with a 32-byte key; the baseline is AES-GCM
 * alone on the same number of bytes.
 */
export async function run(): Promise<void> {
  measure('ping ack', encodeAck, ([message]) => message !== undefined && check(ack, message));
  measure('ping and gossip', encodeGossip, ([first, second, third]) => {
    if (first === undefined || second === undefined || third === undefined) return;
    check(ping, first);
    check(alive, second);
    check(userEvent, third, 2);
  });
}

function measure(
  name: string,
  encode: () => readonly Uint8Array[],
  decodeAll: (messages: readonly Uint8Array[]) => void,
): void {
  const key = randomBytes(32);
  const keyRing = new KeyRing(makeAesGcmKey);
  keyRing.add(key);
  const settings: WireSettings = {
    label: new Uint8Array(0),
    keyRing,
    encryptionVersion: 1,
    compress: false,
    makeNonce: createNonceSource(),
  };
  const write = () => makePacket(joinMessages(encode()), settings, true);
  const packet = write();
  const read = () => {
    const messages = openPacket(packet, settings);
    if (typeof messages === 'string') throw new Error(messages);
    decodeAll(messages);
  };
  const aes = rawAes(key, packet.length - 29);
  const best = { read: 0, write: 0, open: 0, seal: 0 };
  // Interleave the measurements so that machine noise affects them equally.
  for (let round = 0; round < rounds; round++) {
    best.read = Math.max(best.read, perSecond(read));
    best.write = Math.max(best.write, perSecond(write));
    best.open = Math.max(best.open, perSecond(aes.open));
    best.seal = Math.max(best.seal, perSecond(aes.seal));
  }
  const codec = mixedRate(best.read, best.write);
  const alone = mixedRate(best.open, best.seal);
  const show = (figure: number) => Math.round(figure).toLocaleString('en').padStart(9);
  console.log(`${name}: ${packet.length} bytes, ${encode().length} messages`);
  console.log(`              codec   AES-GCM alone`);
  console.log(`read     ${show(best.read)}  ${show(best.open)} /s`);
  console.log(`write    ${show(best.write)}  ${show(best.seal)} /s`);
  console.log(`half each${show(codec)}  ${show(alone)} packets/s`);
  console.log(`${(alone / codec).toFixed(2)} × the time of AES-GCM alone\n`);
}

/** Returns packets per second for an even mix of reads and writes. */
function mixedRate(read: number, write: number): number {
  return 2 / (1 / read + 1 / write);
}

function encodeGossip(): readonly Uint8Array[] {
  const source = {
    sourceAddr: Uint8Array.of(10, 77, 0, 1),
    sourcePort: 7946,
    sourceNode: 'node-1',
  };
  return [
    encodeMessage(messageTypes.ping, ping, { seqNo: 70_000, node: 'node-2', ...source }),
    encodeMessage(messageTypes.alive, alive, {
      incarnation: 3,
      node: 'node-3',
      addr: Uint8Array.of(10, 77, 0, 3),
      port: 7946,
      meta,
      vsn: Uint8Array.of(1, 5, 2, 2, 5, 4),
    }),
    concatBytes(
      Uint8Array.of(messageTypes.user),
      encodeMessage(serfTypes.userEvent, userEvent, {
        lTime: 12,
        name: 'deploy',
        payload,
        canCoalesce: true,
      }),
    ),
  ];
}

function encodeAck(): readonly Uint8Array[] {
  return [encodeMessage(messageTypes.ack, ack, { seqNo: 70_000, payload: coordinate })];
}

function check<T>(type: WireType<T>, message: Uint8Array, start = 1): void {
  const decoded = decode(type, message, start);
  if (decoded.problem !== undefined) throw new Error(decoded.problem);
}

/** Baseline: plain node:crypto calls with a key that is created once. */
function rawAes(key: Uint8Array, bytes: number): { seal: () => void; open: () => void } {
  const secret = createSecretKey(key);
  const plain = randomBytes(bytes);
  const nonce = randomBytes(12);
  const sealer = createCipheriv('aes-256-gcm', secret, nonce);
  const sealed = Buffer.concat([sealer.update(plain), sealer.final()]);
  const tag = sealer.getAuthTag();
  return {
    seal: () => {
      const cipher = createCipheriv('aes-256-gcm', secret, nonce);
      cipher.update(plain);
      cipher.final();
      cipher.getAuthTag();
    },
    open: () => {
      const decipher = createDecipheriv('aes-256-gcm', secret, nonce);
      decipher.setAuthTag(tag);
      decipher.update(sealed);
      decipher.final();
    },
  };
}

function perSecond(work: () => void): number {
  const startedAt = performance.now();
  let done = 0;
  while (performance.now() - startedAt < roundMs) {
    for (let i = 0; i < 500; i++) work();
    done += 500;
  }
  return (1000 * done) / (performance.now() - startedAt);
}
