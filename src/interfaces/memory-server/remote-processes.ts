/**
 * Implements the forwarded commands of the memory protocol through the cluster's API: processes,
 * GPUs, the node list, and regions on other nodes.
 */
import { setTimeout as delay } from 'node:timers/promises';
import {
  commands,
  decodeSpawn,
  encodeGpu,
  encodeNodeInfo,
  encodeOutput,
  encodeProcessState,
  type Handle,
  memoryErrors,
  processStates,
} from '../../apps/memory/model/frames.ts';
import type { ForwardedResponse } from '../../apps/memory/model/session-state.ts';
import type { RegionAccess } from '../../apps/memory/ports.ts';
import { connect } from '../../client/connect.ts';
import type { FollowedEvent } from '../../client/follow.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { type AccessCriteria, RemoteMemory } from '../../client/remote-memory.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { type ErrorCode, MusterError, toMusterError } from '../../lib/errors.ts';
import { regionError } from './region-relays.ts';

/** Maximum number of cached API clients. There is one per API key. */
const clientsMax = 64;
/** Maximum number of open output readers, across all clients. */
const readersMax = 256;
const waitMsMax = 60_000;
/** How long a read waits for output before it returns an empty result. */
const outputWaitMs = 100;
/** How long a read that already has data waits for more. */
const soonMs = 5;

type Stream = 'stdout' | 'stderr';

/** The connections that all clients with the same API key share. */
interface KeyClients {
  readonly client: MusterClient;
  readonly memory: RemoteMemory;
}

/**
 * Executes the commands that need the cluster, as described in docs/reference/memory-protocol.md. A
 * process is an ordinary task. Its handle is a prefix of the task id, so no mapping has to be
 * stored.
 */
export class RemoteProcesses {
  /** The URL of this node's API server, such as `https://127.0.0.1:7443`. */
  server = '';
  readonly #clients = new Map<string, Promise<KeyClients>>();
  readonly #readers = new Map<string, OutputReader>();

  /**
   * Executes one command. On failure, resolves with an error payload or a code from `memoryErrors`.
   * Never rejects.
   */
  async execute(
    apiKey: string,
    command: number,
    handle: Handle,
    payload: Uint8Array,
  ): Promise<ForwardedResponse> {
    try {
      const { client, memory } = await this.#client(apiKey);
      if (command <= commands.BATCH)
        return await memory.forwardRequest(command, handle, payload).catch(regionError);
      if (command === commands.NODE_LIST) return { handle, payload: await listNodes(client) };
      if (command === commands.SPAWN) return await spawn(client, payload);
      if (command === commands.GPU_COUNT || command === commands.GPU_INFO)
        return await describeGpu(client, handle, payload);
      return {
        handle,
        payload: await this.#executeOnTask(client, apiKey, command, handle, payload),
      };
    } catch (error) {
      return codes[toMusterError(error).code] ?? memoryErrors.TIMEOUT;
    }
  }

  /** Locates or places a region on behalf of an API key. Rejects with `MusterError`. */
  async accessFor(
    apiKey: string,
    { gpuIndex, ...criteria }: AccessCriteria,
  ): Promise<RegionAccess> {
    const { client } = await this.#client(apiKey);
    if (gpuIndex === undefined) return await client.request('POST /memory/access', criteria);
    const gpu = (await workingGpus(client))[gpuIndex];
    if (gpu === undefined)
      throw new MusterError('NOT_FOUND', `the cluster has no GPU with index ${gpuIndex}`);
    const node = `${gpu.node_id} ${criteria.node ?? ''}`.trim();
    return await client.request('POST /memory/access', { ...criteria, node, gpu_id: gpu.id });
  }

  async #executeOnTask(
    client: MusterClient,
    apiKey: string,
    command: number,
    handle: Handle,
    payload: Uint8Array,
  ): Promise<Uint8Array> {
    const id = taskPrefix(handle);
    const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
    switch (command) {
      case commands.PROC_STATUS:
        return stateOf(await client.request('GET /tasks/:id', { id }));
      case commands.PROC_KILL:
        await client.request('POST /tasks/:id/cancel', { id });
        return new Uint8Array(0);
      case commands.PROC_WAIT:
        return stateOf(await client.waitTask(id, Math.min(view.getUint32(0), waitMsMax)));
      default: {
        const stream = command === commands.PROC_STDOUT ? 'stdout' : 'stderr';
        const reader = this.#reader(client, `${apiKey} ${id} ${stream}`, id, stream);
        return await reader.read(Number(view.getBigUint64(0)), view.getUint32(8));
      }
    }
  }

  async #client(apiKey: string): Promise<KeyClients> {
    const cached = this.#clients.get(apiKey);
    if (cached) return await cached;
    const client = connect({ server: this.server, apiKey }).then((connected) => ({
      client: connected,
      memory: new RemoteMemory((criteria) => this.accessFor(apiKey, criteria)),
    }));
    this.#clients.set(apiKey, client);
    // Do not cache a failed connection.
    client.catch(() => this.#clients.delete(apiKey));
    const [oldest] = this.#clients;
    if (this.#clients.size > clientsMax && oldest !== undefined) {
      this.#clients.delete(oldest[0]);
      void oldest[1].then(async (it) => {
        it.memory.close();
        await it.client.close();
      });
    }
    return await client;
  }

  #reader(client: MusterClient, name: string, id: string, stream: Stream): OutputReader {
    const reader = this.#readers.get(name) ?? new OutputReader(client, id, stream);
    // Reinsert to keep the map in LRU order.
    this.#readers.delete(name);
    this.#readers.set(name, reader);
    const [oldest] = this.#readers;
    if (this.#readers.size > readersMax && oldest !== undefined) {
      this.#readers.delete(oldest[0]);
      oldest[1].close();
    }
    return reader;
  }
}

async function spawn(client: MusterClient, payload: Uint8Array): Promise<ForwardedResponse> {
  const spec = decodeSpawn(payload);
  if (spec === null) return memoryErrors.INVALID;
  const { command, memoryMb, cpuCores, gpuCount, timeoutSeconds } = spec;
  const task = await client.submitTask({
    command: [...command],
    resources: {
      ...(memoryMb > 0 && { memory_bytes: memoryMb * 2 ** 20 }),
      ...(cpuCores > 0 && { cpus: cpuCores }),
      ...(gpuCount > 0 && { gpus: gpuCount }),
    },
    // Disable retries, because the client waits for this process to exit and does not expect a
    // second run.
    max_retries: 0,
    ...(spec.allowUntrusted && { allow_untrusted: true }),
    ...(timeoutSeconds > 0 && { timeout_ms: timeoutSeconds * 1000 }),
  });
  return { handle: handleOfTask(task.id), payload: new TextEncoder().encode(task.id) };
}

async function listNodes(client: MusterClient): Promise<Uint8Array> {
  const nodes = await client.memory.nodes();
  return Buffer.concat(
    nodes.map((node) =>
      encodeNodeInfo({
        id: node.node_id,
        name: node.node,
        host: node.host,
        port: node.port,
        isTrusted: node.trusted,
        lentBytes: node.lent_bytes,
        freeBytes: node.free_bytes,
        cpus: node.cpus,
        gpus: node.gpus,
        lastSeenSeconds: Math.floor(Date.parse(node.last_seen_at) / 1000),
      }),
    ),
  );
}

/** Returns the GPUs of the cluster in the order that defines their indices in the protocol. */
async function workingGpus(client: MusterClient) {
  return (await client.all('GET /gpus')).filter(({ state = 'ok' }) => state === 'ok');
}

/**
 * Handles GPU_INFO, or GPU_COUNT if the payload is empty. Both report the GPUs of the whole
 * cluster, because a spawned process may run on any node.
 */
async function describeGpu(
  client: MusterClient,
  handle: Handle,
  payload: Uint8Array,
): Promise<ForwardedResponse> {
  const gpus = await workingGpus(client);
  const countView = new DataView(new ArrayBuffer(4));
  countView.setUint32(0, gpus.length);
  if (payload.length === 0) return { handle, payload: new Uint8Array(countView.buffer) };
  const index = new DataView(payload.buffer, payload.byteOffset).getUint32(0);
  const gpu = gpus[index];
  if (gpu === undefined) return memoryErrors.NOTFOUND;
  const { memory_total_bytes: totalBytes = 0, memory_used_bytes: usedBytes = 0 } = gpu;
  const { compute_capability: capability = '0', utilization = 0, temperature = 0 } = gpu;
  const info = {
    index,
    name: gpu.model,
    totalBytes,
    utilization,
    temperature,
    freeBytes: gpu.memory_free_bytes ?? totalBytes - usedBytes,
    capability: Math.round(10 * Number.parseFloat(capability)) || 0,
  };
  return { handle, payload: encodeGpu(info) };
}

/** The alphabet of task ids: Crockford's Base32, with five bits per digit. */
const digits = '0123456789abcdefghjkmnpqrstvwxyz';
const prefixLength = 12;

/**
 * Derives a process handle from the first 60 bits of a task id. These bits are effectively random
 * for a task that was submitted with an idempotency key.
 */
function handleOfTask(id: string): Handle {
  let bits = 0n;
  for (const digit of id.slice(0, prefixLength)) bits = bits * 32n + BigInt(digits.indexOf(digit));
  return { node: Number(bits >> 48n), key: Number(bits & 0xffff_ffff_ffffn) };
}

function taskPrefix({ node, key }: Handle): string {
  let bits = (BigInt(node) << 48n) | BigInt(key);
  let text = '';
  for (let count = 0; count < prefixLength; count++) {
    text = digits.charAt(Number(bits & 31n)) + text;
    bits >>= 5n;
  }
  return text;
}

function stateOf({ state, exit_code: exitCode }: TaskView): Uint8Array {
  // Clients take 0 for success, so a stopped process that exited normally has no exit code.
  const reported = exitCode === 0 && state !== 'completed' ? null : exitCode;
  return encodeProcessState(states[state] ?? processStates.pending, reported);
}

const states: Readonly<Partial<Record<TaskView['state'], number>>> = {
  running: processStates.running,
  completed: processStates.completed,
  failed: processStates.failed,
  cancelled: processStates.killed,
  timeout: processStates.timeout,
};

const codes: Readonly<Partial<Record<ErrorCode, number>>> = {
  INVALID_ARGUMENT: memoryErrors.INVALID,
  PAYLOAD_TOO_LARGE: memoryErrors.INVALID,
  UNSATISFIABLE: memoryErrors.NOMEM,
  UNAUTHENTICATED: memoryErrors.DENIED,
  PERMISSION_DENIED: memoryErrors.DENIED,
  NOT_FOUND: memoryErrors.NOTFOUND,
  DATA_LOSS: memoryErrors.CORRUPT,
  RESOURCE_EXHAUSTED: memoryErrors.QUOTA,
};

/** Reads one output stream of a task, continuing where the previous request stopped. */
class OutputReader {
  readonly #client: MusterClient;
  readonly #id: string;
  readonly #stream: Stream;
  #events: AsyncGenerator<FollowedEvent> | null = null;
  #next: Promise<IteratorResult<FollowedEvent, unknown>> | null = null;
  /** The stream offset of `#bytes`. */
  #offset = 0;
  #bytes: Uint8Array = new Uint8Array(0);
  /** Serialises reads. */
  #queue: Promise<unknown> = Promise.resolve();

  constructor(client: MusterClient, id: string, stream: Stream) {
    this.#client = client;
    this.#id = id;
    this.#stream = stream;
  }

  /**
   * Returns a PROC_STDOUT payload. It has fewer bytes than requested, or none, if no more are
   * available yet.
   */
  read(offset: number, length: number): Promise<Uint8Array> {
    const done = this.#queue.then(() => this.#read(offset, length));
    this.#queue = done.catch(() => this.close());
    return done;
  }

  close(): void {
    // Ignore the outcome of the pending read.
    this.#next?.catch(() => {});
    void this.#events?.return(undefined).catch(() => {});
    this.#events = null;
    this.#next = null;
  }

  async #read(offset: number, length: number): Promise<Uint8Array> {
    if (offset < this.#offset || this.#events === null) this.#restart();
    const found: Uint8Array[] = [];
    let end = offset;
    while (end < offset + length) {
      const start = end - this.#offset;
      const chunk = this.#bytes.subarray(start, start + offset + length - end);
      if (chunk.length > 0) found.push(chunk);
      end += chunk.length;
      if (chunk.length > 0) continue;
      const isMore = await this.#fetchNext(found.length > 0 ? soonMs : outputWaitMs);
      if (isMore === true) continue;
      if (found.length === 0) return encodeOutput(isMore === null, new Uint8Array(0));
      break;
    }
    return encodeOutput(true, Buffer.concat(found));
  }

  #restart(): void {
    this.close();
    this.#events = this.#client.followLog(this.#id, { stream: this.#stream });
    this.#offset = 0;
    this.#bytes = new Uint8Array(0);
  }

  /** Fetches the next event. Returns null on timeout and false at the end of the stream. */
  async #fetchNext(timeoutMs: number): Promise<boolean | null> {
    this.#next ??= this.#events?.next() ?? null;
    const event = await Promise.race([this.#next, delay(timeoutMs, null)]);
    if (event === null) return null;
    if (event.done) return false;
    // Prefetch the next event while this one is sent.
    this.#next = this.#events?.next() ?? null;
    this.#next?.catch(() => {});
    if (event.value.type !== 'log') return true;
    // The offset starts over when a new attempt begins.
    const { offset, bytes } = event.value;
    if (offset < this.#offset + this.#bytes.length) this.#offset = offset;
    else this.#offset += this.#bytes.length;
    this.#bytes = bytes;
    return true;
  }
}
