import { toHex } from '../../../lib/bytes.ts';
import { limits } from '../../../lib/limits.ts';
import type { Gpu, MachineProfile, SystemMetrics } from '../../inventory/model/schemas.ts';
import {
  canonicalJson,
  integerField,
  isObject,
  type Json,
  type JsonObject,
  listField,
  parseJson,
  textField,
} from './canonical-json.ts';
import { cardPartLengthMax } from './codec.ts';
import { type BeaconFacts, type CardPart, cardDigestBytes } from './messages.ts';

/** How deep the lists and objects of a card may be nested. */
const depthMax = 8;
const encoder = new TextEncoder();

type Sha256 = (data: Uint8Array) => Uint8Array;

/** A card, ready to be sent. Empty digest: there is none, or it is too long. */
export interface PackedCard {
  readonly digest: string;
  readonly parts: readonly CardPart[];
}

export const noCard: PackedCard = { digest: '', parts: [] };

/** Past `limits.beaconCardBytesMax` it is `noCard`. */
export function packCard(sha256: Sha256, card: JsonObject): PackedCard {
  // ASCII alone, so that a part's size does not depend on the language.
  const text = canonicalJson(card).replace(
    /[^ -~]/g,
    (letter) => `\\u${letter.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
  if (text.length > limits.beaconCardBytesMax) return noCard;
  const digest = digestOf(sha256, text);
  const count = Math.ceil(text.length / cardPartLengthMax);
  const parts = Array.from({ length: count }, (_, part) => ({
    digest,
    part,
    parts: count,
    text: text.slice(part * cardPartLengthMax, (part + 1) * cardPartLengthMax),
  }));
  return { digest, parts };
}

/** Puts the parts of one card together, in whatever order they come. */
export class CardAssembly {
  readonly digest: string;
  readonly #texts = new Map<number, string>();

  constructor(digest: string) {
    this.digest = digest;
  }

  /** The card, once its last part is there and the whole is what its digest says. */
  add(sha256: Sha256, { digest, part, parts, text }: CardPart): JsonObject | undefined {
    if (digest !== this.digest) return undefined;
    this.#texts.set(part, text);
    const texts = Array.from({ length: parts }, (_, at) => this.#texts.get(at));
    if (texts.includes(undefined)) return undefined;
    const whole = texts.join('');
    if (digestOf(sha256, whole) !== digest) {
      this.#texts.clear();
      return undefined;
    }
    const card = parseJson(whole, depthMax);
    return isObject(card) ? card : undefined;
  }
}

function digestOf(sha256: Sha256, text: string): string {
  return toHex(sha256(encoder.encode(text)).subarray(0, cardDigestBytes));
}

/** What of a machine its card tells that lists of machines show. */
export interface CardFacts {
  readonly machine: {
    readonly cpu: Pick<MachineProfile['cpu'], 'threads'>;
    readonly memory_bytes: number;
    readonly interfaces: readonly Pick<
      MachineProfile['interfaces'][number],
      'is_default' | 'speed_mbps' | 'speed_max_mbps'
    >[];
  } | null;
  readonly gpus: readonly Gpu[];
}

const textLengthMax = 128;
const countMax = Number.MAX_SAFE_INTEGER;

/** Reads the card of another node: what is not as it should be is not there. */
export function readCard(card: Readonly<Record<string, unknown>> | null): CardFacts {
  // A card was JSON before it was an object.
  const { machine, gpus } = (card ?? {}) as JsonObject;
  return {
    machine: isObject(machine) ? machineOf(machine) : null,
    gpus: listField(gpus, limits.devicesPerNodeMax, gpuOf) ?? [],
  };
}

function machineOf({ cpu, memory_bytes, interfaces }: JsonObject): CardFacts['machine'] {
  return {
    cpu: { threads: (isObject(cpu) && integerField(cpu['threads'], 0, countMax)) || 0 },
    memory_bytes: integerField(memory_bytes, 0, countMax) ?? 0,
    interfaces: listField(interfaces, limits.devicesPerNodeMax, interfaceOf) ?? [],
  };
}

function interfaceOf(value: Json) {
  if (!isObject(value)) return undefined;
  const speed = integerField(value['speed_mbps'], 0, countMax);
  const most = integerField(value['speed_max_mbps'], 0, countMax);
  return {
    is_default: value['is_default'] === true,
    ...(speed !== undefined && { speed_mbps: speed }),
    ...(most !== undefined && { speed_max_mbps: most }),
  };
}

function gpuOf(value: Json): Gpu | undefined {
  if (!isObject(value)) return undefined;
  const id = integerField(value['id'], 0, countMax);
  const model = textField(value['model'], textLengthMax);
  if (id === undefined || model === undefined) return undefined;
  const uuid = textField(value['uuid'], textLengthMax);
  const memory = integerField(value['memory_total_bytes'], 0, countMax);
  const { pcie } = value;
  const bottleneck = isObject(pcie) ? textField(pcie['bottleneck'], textLengthMax) : undefined;
  return {
    id,
    model,
    ...(uuid !== undefined && { uuid }),
    ...(memory !== undefined && { memory_total_bytes: memory }),
    ...(bottleneck !== undefined && { pcie: { max: bottleneck, current: bottleneck, bottleneck } }),
  };
}

/** A machine as it was measured last. */
export interface MeasuredMachine {
  readonly machine: MachineProfile;
  readonly gpus: readonly Gpu[];
  readonly metrics: SystemMetrics;
}

export type MachineFacts = Pick<
  BeaconFacts,
  'gpus' | 'net_kbps' | 'link_speed' | 'link_speed_max' | 'ntp_drift'
>;

const cardDepthMax = 6;
const nothing: MachineFacts = {
  gpus: [],
  net_kbps: 0,
  link_speed: 0,
  link_speed_max: 0,
  ntp_drift: null,
};

/** What a heartbeat says of the machine; null: nothing is known of it yet. */
export function machineFacts(measured: MeasuredMachine | null): MachineFacts {
  if (measured === null) return nothing;
  const { machine, gpus, metrics } = measured;
  const card = machine.interfaces.find((one) => one.is_default) ?? machine.interfaces[0];
  const bytesPerSecond = metrics.muster?.network_bytes_per_s ?? 0;
  return {
    gpus: gpus.map(({ id, model, pcie }) => ({ id, model, limit: pcie?.bottleneck ?? '0.0 x 0' })),
    net_kbps: Math.round(bytesPerSecond * 8) / 1000,
    link_speed: card?.speed_mbps ?? 0,
    link_speed_max: card?.speed_max_mbps ?? card?.speed_mbps ?? 0,
    ntp_drift: metrics.clock_drift_s ?? null,
  };
}

/** What of a machine does not change from second to second. */
export function machineCard({ machine, gpus }: MeasuredMachine): JsonObject | null {
  const lasting = gpus.map(
    ({ id, model, uuid, vendor, bus, driver, memory_total_bytes, pcie }) => ({
      id,
      model,
      uuid,
      vendor,
      bus,
      driver,
      memory_total_bytes,
      pcie: pcie && { max: pcie.max, bottleneck: pcie.bottleneck },
    }),
  );
  // Through JSON: what is undefined is not there.
  const card = parseJson(JSON.stringify({ machine, gpus: lasting }), cardDepthMax);
  return isObject(card) ? card : null;
}
