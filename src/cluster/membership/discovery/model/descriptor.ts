/**
 * The node descriptor (`card` on the wire): a node's hardware profile, which peers fetch in parts
 * by unicast. This file builds, splits, reassembles and validates descriptors.
 */

import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import {
  type Gpu,
  type MachineProfile,
  networkRateOf,
  type SystemMetrics,
} from '../../../../domain/nodes/inventory.ts';
import { toHex } from '../../../../lib/bytes.ts';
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
import { descriptorPartLengthMax } from './codec.ts';
import { type BeaconFacts, type DescriptorPart, descriptorDigestBytes } from './messages.ts';

/** Maximum nesting depth of a descriptor. */
const depthMax = 8;
const encoder = new TextEncoder();

type Sha256 = (data: Uint8Array) => Uint8Array;

/**
 * A node's hardware profile, split into parts for sending. `digest` is its hash, or empty if there
 * is no profile or it is too large.
 */
export interface PackedDescriptor {
  readonly digest: string;
  readonly parts: readonly DescriptorPart[];
}

export const noDescriptor: PackedDescriptor = { digest: '', parts: [] };

/**
 * Splits a descriptor into parts. Returns `noDescriptor` if it exceeds
 * `clusterLimits.beaconDescriptorBytesMax`.
 */
export function packDescriptor(sha256: Sha256, card: JsonObject): PackedDescriptor {
  // Escape non-ASCII characters, so that a part's length in characters equals its size in bytes.
  const text = canonicalJson(card).replace(
    /[^ -~]/g,
    (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
  if (text.length > clusterLimits.beaconDescriptorBytesMax) return noDescriptor;
  const digest = digestOf(sha256, text);
  const count = Math.ceil(text.length / descriptorPartLengthMax);
  const parts = Array.from({ length: count }, (_, part) => ({
    digest,
    part,
    parts: count,
    text: text.slice(part * descriptorPartLengthMax, (part + 1) * descriptorPartLengthMax),
  }));
  return { digest, parts };
}

/** Reassembles a descriptor from parts that may arrive in any order. */
export class DescriptorAssembly {
  readonly digest: string;
  readonly #texts = new Map<number, string>();

  constructor(digest: string) {
    this.digest = digest;
  }

  /** Adds a part. Returns the descriptor once it is complete and matches its digest. */
  add(sha256: Sha256, { digest, part, parts, text }: DescriptorPart): JsonObject | undefined {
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
  return toHex(sha256(encoder.encode(text)).subarray(0, descriptorDigestBytes));
}

/** The fields of a node's hardware profile that node listings show. */
export interface DescriptorInfo {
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

/** Validates another node's descriptor. Invalid fields are treated as absent. */
export function readDescriptor(card: Readonly<Record<string, unknown>> | null): DescriptorInfo {
  // Descriptors are always parsed from JSON.
  const { machine, gpus } = (card ?? {}) as JsonObject;
  return {
    machine: isObject(machine) ? machineOf(machine) : null,
    gpus: listField(gpus, clusterLimits.devicesPerNodeMax, gpuOf) ?? [],
  };
}

function machineOf({ cpu, memory_bytes, interfaces }: JsonObject): DescriptorInfo['machine'] {
  return {
    cpu: { threads: (isObject(cpu) && integerField(cpu['threads'], 0, countMax)) || 0 },
    memory_bytes: integerField(memory_bytes, 0, countMax) ?? 0,
    interfaces: listField(interfaces, clusterLimits.devicesPerNodeMax, interfaceOf) ?? [],
  };
}

function interfaceOf(value: Json) {
  if (!isObject(value)) return undefined;
  const speed = integerField(value['speed_mbps'], 0, countMax);
  const maxSpeed = integerField(value['speed_max_mbps'], 0, countMax);
  return {
    is_default: value['is_default'] === true,
    ...(speed !== undefined && { speed_mbps: speed }),
    ...(maxSpeed !== undefined && { speed_max_mbps: maxSpeed }),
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

/** The latest measurements of a machine. */
export interface MeasuredMachine {
  readonly machine: MachineProfile;
  readonly gpus: readonly Gpu[];
  readonly metrics: SystemMetrics;
}

export type MachineFacts = Pick<
  BeaconFacts,
  'gpus' | 'net_kbps' | 'link_speed' | 'link_speed_max' | 'ntp_drift'
>;

const machineDepthMax = 6;
const unmeasured: MachineFacts = {
  gpus: [],
  net_kbps: 0,
  link_speed: 0,
  link_speed_max: 0,
  ntp_drift: null,
};

/** The hardware fields of a heartbeat. `measured` is null before the first measurement. */
export function machineFacts(measured: MeasuredMachine | null): MachineFacts {
  if (measured === null) return unmeasured;
  const { machine, gpus, metrics } = measured;
  const card = machine.interfaces.find((one) => one.is_default) ?? machine.interfaces[0];
  const bytesPerSecond = networkRateOf(metrics) ?? 0;
  return {
    gpus: gpus.map(({ id, model, pcie }) => ({ id, model, limit: pcie?.bottleneck ?? '0.0 x 0' })),
    net_kbps: Math.round(bytesPerSecond * 8) / 1000,
    link_speed: card?.speed_mbps ?? 0,
    link_speed_max: card?.speed_max_mbps ?? card?.speed_mbps ?? 0,
    ntp_drift: metrics.clock_drift_s ?? null,
  };
}

/**
 * Builds the hardware profile (descriptor) that peers can request, from the machine's slowly
 * changing properties.
 */
export function machineDescriptor({ machine, gpus }: MeasuredMachine): JsonObject | null {
  const staticGpus = gpus.map(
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
  // The JSON round trip removes undefined fields.
  const card = parseJson(JSON.stringify({ machine, gpus: staticGpus }), machineDepthMax);
  return isObject(card) ? card : null;
}
