import type { Gpu } from '../../../cluster/inventory/model/schemas.ts';
import { printable } from '../../../lib/printable.ts';
import type { ServiceCount } from '../../../services/model/service.ts';
import type { NodeStatus } from '../../../tasks/model/scheduler/fleet-node.ts';
import type { AlertRuleName } from './rules.ts';

/** How it stands now with one thing that a rule watches. */
export interface Reading {
  readonly rule: AlertRuleName;
  /** What it is about, unique within its rule. */
  readonly subject: string;
  readonly node: string | null;
  readonly nodeId: string | null;
  /** Compared with the threshold; 0 or 1 where there is none. Null: nobody knows now. */
  readonly value: number | null;
  /** The same for people. */
  readonly text: string;
}

/** What is known beside the nodes. */
export interface ReadingFacts {
  /** Tasks that failed lately. */
  readonly failures: number;
  readonly services: readonly ServiceCount[];
  /** Those that people renew themselves. */
  readonly certificates: readonly {
    readonly name: string;
    readonly until: string;
    readonly isSoon: boolean;
  }[];
  /** A copy of the controller that was heard; null: none since the start. */
  readonly copy: { readonly at: string; readonly isRecent: boolean } | null;
  /** The controller has just started: nodes that it has not heard yet may be on their way. */
  readonly isStarting: boolean;
}

/** Every reading of the cluster. */
export function readingsOf(nodes: readonly NodeStatus[], facts: ReadingFacts): readonly Reading[] {
  const members = nodes.filter(({ state }) => state !== 'removed');
  return [
    ...members.flatMap((node) => nodeReadings(node, facts.isStarting)),
    failureReading(facts.failures),
    copyReading(facts.copy),
    ...facts.services.map((service) => serviceReading(service, facts.isStarting)),
    ...facts.certificates.map(certificateReading),
  ];
}

function nodeReadings(node: NodeStatus, isStarting: boolean): readonly Reading[] {
  const { name, metrics, cause } = node;
  const isOnline = node.state === 'online';
  // A machine that was stopped, or is about to be, is missed by nobody.
  const isMissed = !isOnline && node.state !== 'left' && !node.draining;
  const about = { subject: node.id, node: name, nodeId: node.id };
  const measured = (value: number | undefined) => (isOnline ? (value ?? null) : null);
  const percent = (value: number | null) => `${Math.round(value ?? 0)} %`;
  const disk = measured(metrics.disk_usage);
  const memory = measured(metrics.memory_usage);
  const drift = measured(metrics.clock_drift_s);
  return [
    {
      ...about,
      rule: 'node_offline',
      value: isStarting && node.lastSeenAt === null ? null : Number(isMissed),
      text: printable(`${name} is ${node.state}: ${cause}`),
    },
    {
      ...about,
      rule: 'disk_full',
      value: disk,
      text: printable(`the disk for tasks of ${name} is ${percent(disk)} full`),
    },
    {
      ...about,
      rule: 'memory_full',
      value: memory,
      text: printable(`the memory of ${name} is ${percent(memory)} full`),
    },
    {
      ...about,
      rule: 'clock_drift',
      value: drift === null ? null : Math.abs(drift),
      text: printable(`the clock of ${name} is ${(drift ?? 0).toFixed(1)} s off`),
    },
    ...node.gpus.flatMap((gpu) => gpuReadings(node, gpu)),
  ];
}

function gpuReadings({ id, name, state }: NodeStatus, gpu: Gpu): readonly Reading[] {
  const isOnline = state === 'online';
  const gpuState = gpu.state ?? 'ok';
  // By its place where it has no UUID: what stands there is what somebody goes to look at.
  const about = { subject: `${id}/${gpu.uuid ?? gpu.id}`, node: name, nodeId: id };
  const label = `GPU ${gpu.id} of ${name} (${gpu.model})`;
  const temperature = gpuState === 'ok' ? gpu.temperature : undefined;
  const problem = gpuState === 'lost' ? 'is lost' : 'has no driver';
  const why = gpu.problem === undefined ? '' : `: ${gpu.problem}`;
  return [
    {
      ...about,
      rule: 'gpu_hot',
      value: isOnline ? (temperature ?? null) : null,
      text: printable(`${label} has ${temperature ?? '?'} °C`),
    },
    {
      ...about,
      rule: 'gpu_lost',
      value: isOnline ? Number(gpuState !== 'ok') : null,
      text: printable(gpuState === 'ok' ? `${label} works` : `${label} ${problem}${why}`),
    },
  ];
}

function serviceReading({ name, ready, replicas }: ServiceCount, isStarting: boolean): Reading {
  return {
    rule: 'service_short',
    subject: name,
    node: null,
    nodeId: null,
    value: isStarting ? null : Number(ready < replicas),
    text: `${ready} of ${replicas} replicas of ${name} are ready`,
  };
}

function certificateReading({
  name,
  until,
  isSoon,
}: ReadingFacts['certificates'][number]): Reading {
  return {
    rule: 'certificate_ends',
    subject: name,
    node: null,
    nodeId: null,
    value: Number(isSoon),
    text: `the certificate ${name} ends on ${until}; bring the next one: muster certificates set ${name}`,
  };
}

function copyReading(copy: ReadingFacts['copy']): Reading {
  const what = `a copy of the controller was started at ${copy?.at ?? '?'}, and had to stop`;
  return {
    rule: 'controller_copied',
    subject: 'cluster',
    node: null,
    nodeId: null,
    value: copy === null ? null : Number(copy.isRecent),
    text: `${what}; if nobody of you did that, the key of the cluster is stolen: muster ca regen --compromised`,
  };
}

function failureReading(failures: number): Reading {
  return {
    rule: 'tasks_failed',
    subject: 'cluster',
    node: null,
    nodeId: null,
    value: failures,
    text: `${failures === 1 ? '1 task' : `${failures} tasks`} failed or ran out of time in 15 minutes`,
  };
}

/** How often something happened in the last while, in as many steps as it is exact to. */
export class RecentCount {
  readonly #stepMs: number;
  readonly #counts: number[];
  readonly #startMs: number;
  /** Number of the step that is being counted. */
  #step = 0;

  /** @param startMs monotonic: nothing is counted that was before */
  constructor(windowMs: number, stepCount: number, startMs = 0) {
    this.#startMs = startMs;
    this.#stepMs = windowMs / stepCount;
    this.#counts = Array.from({ length: stepCount }, () => 0);
  }

  /** @param nowMs monotonic, never less than before */
  add(nowMs: number): void {
    this.#moveTo(nowMs);
    const place = this.#step % this.#counts.length;
    this.#counts[place] = (this.#counts[place] ?? 0) + 1;
  }

  count(nowMs: number): number {
    this.#moveTo(nowMs);
    return this.#counts.reduce((sum, count) => sum + count, 0);
  }

  #moveTo(nowMs: number): void {
    const step = Math.floor((nowMs - this.#startMs) / this.#stepMs);
    const passed = Math.min(step - this.#step, this.#counts.length);
    for (let back = 0; back < passed; back++) {
      this.#counts[(step - back) % this.#counts.length] = 0;
    }
    if (passed > 0) this.#step = step;
  }
}
